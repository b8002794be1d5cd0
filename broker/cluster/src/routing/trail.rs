//! The wire forms of audit records. Their stored form omits empty fields, which only JSON allows.

use millrace_model::auth::audit::{Actor, AuditEntry, ChainedRecord, RedoCounts};
use millrace_model::base::digest::Digest;
use millrace_model::{Revision, Timestamp};
use serde::{Deserialize, Serialize};

use super::forward::WireQueryResponse;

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

/// A record with the counts of a redo, if it has any.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RedoRecord(PlainRecord, Option<RedoCounts>);

impl From<PlainRecord> for RedoRecord {
    fn from(plain: PlainRecord) -> Self {
        Self(plain, None)
    }
}

/// Chooses the oldest form that holds the records.
pub(super) fn to_wire(records: Vec<ChainedRecord>) -> WireQueryResponse {
    let has_redo = records.iter().any(|chained| chained.record.redo.is_some());
    let records = records.into_iter().map(|ChainedRecord { record, hash }| {
        let AuditEntry {
            sequence,
            at,
            actor,
            action,
            resource,
            revision,
            redo,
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
        RedoRecord(plain, redo)
    });

    if has_redo {
        WireQueryResponse::RedoTrail(records.collect())
    } else {
        WireQueryResponse::Trail(records.map(|RedoRecord(plain, _)| plain).collect())
    }
}

pub(super) fn from_wire(records: Vec<impl Into<RedoRecord>>) -> Vec<ChainedRecord> {
    let chain = |RedoRecord(plain, redo)| ChainedRecord {
        record: AuditEntry {
            sequence: plain.sequence,
            at: plain.at,
            actor: plain.actor,
            action: plain.action,
            resource: plain.resource,
            revision: plain.revision,
            redo,
        },
        hash: plain.hash,
    };
    records.into_iter().map(Into::into).map(chain).collect()
}

#[cfg(test)]
mod tests {
    use millrace_model::QueryResponse;

    use super::*;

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
                };
                ChainedRecord::new(None, record)
            }));

            let bytes = postcard::to_stdvec(&to_wire(records.clone())).expect("bytes");
            let received: WireQueryResponse = postcard::from_bytes(&bytes).expect("a response");
            assert!(matches!(received.into(), QueryResponse::Trail(read) if read == records));
        }
    }
}
