//! The wire forms of audit records. Their stored form omits empty fields, which only JSON allows.

use millrace_model::auth::audit::{Actor, AuditEntry, ChainedRecord, ErasureCounts, RedoCounts};
use millrace_model::base::digest::Digest;
use millrace_model::{Revision, Timestamp};
use serde::{Deserialize, Serialize};

/// A record with the fields that it has in every format.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PlainRecord {
    sequence: u64,
    at: Timestamp,
    actor: Actor,
    action: String,
    resource: String,
    revision: Revision,
    hash: Digest,
}

/// A record with the counts of a redo or an erasure, if it has any.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CountedRecord(PlainRecord, Option<RedoCounts>, Option<ErasureCounts>);

impl From<PlainRecord> for CountedRecord {
    fn from(plain: PlainRecord) -> Self {
        Self(plain, None, None)
    }
}

pub(super) fn to_wire(records: Vec<ChainedRecord>) -> Vec<CountedRecord> {
    let records = records.into_iter().map(|ChainedRecord { record, hash }| {
        let AuditEntry {
            sequence,
            at,
            actor,
            action,
            resource,
            revision,
            redo,
            erasure,
        } = record;
        let plain = PlainRecord {
            sequence,
            at,
            actor,
            action,
            resource,
            revision,
            hash,
        };
        CountedRecord(plain, redo, erasure)
    });

    records.collect()
}

/// Returns the records in the form that every release reads, if that holds them.
pub(super) fn plain(records: Vec<CountedRecord>) -> Result<Vec<PlainRecord>, Vec<CountedRecord>> {
    let has_counts =
        |CountedRecord(_, redo, erasure): &CountedRecord| redo.is_some() || erasure.is_some();
    if records.iter().any(has_counts) {
        return Err(records);
    }
    Ok(records
        .into_iter()
        .map(|CountedRecord(plain, ..)| plain)
        .collect())
}

pub(super) fn from_wire(records: Vec<impl Into<CountedRecord>>) -> Vec<ChainedRecord> {
    let chain = |CountedRecord(plain, redo, erasure)| ChainedRecord {
        record: AuditEntry {
            sequence: plain.sequence,
            at: plain.at,
            actor: plain.actor,
            action: plain.action,
            resource: plain.resource,
            revision: plain.revision,
            redo,
            erasure,
        },
        hash: plain.hash,
    };
    records.into_iter().map(Into::into).map(chain).collect()
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;

    use super::*;

    fn transmitted<T: Serialize + DeserializeOwned>(sent: &T) -> T {
        let bytes = postcard::to_vec(sent).expect("bytes");
        postcard::from_bytes(&bytes).expect("the same form")
    }

    #[test]
    fn audit_records_reach_another_node_with_or_without_a_redo() {
        let counts = RedoCounts {
            change: Some(3),
            queues: Vec::new(),
        };
        for redo in [None, Some(counts)] {
            let records = Vec::from_iter([None, redo].map(|redo| {
                let record = AuditEntry {
                    sequence: 1,
                    at: Timestamp(2),
                    actor: Actor::default(),
                    action: "queue:put".to_owned(),
                    resource: "queue/orders".to_owned(),
                    revision: Revision(4),
                    redo,
                    erasure: None,
                };
                ChainedRecord::new(None, record)
            }));

            let received = match plain(to_wire(records.clone())) {
                Ok(sent) => from_wire(transmitted(&sent)),
                Err(sent) => from_wire(transmitted(&sent)),
            };
            assert_eq!(received, records);
        }
    }
}
