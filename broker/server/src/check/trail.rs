//! `millrace check FILE`: verifies the hash chain of the records that `millrace audit --save`
//! wrote.

use std::net::IpAddr;
use std::path::Path;

use anyhow::{Context as _, ensure};
use data_encoding::HEXLOWER_PERMISSIVE;
use millrace_cli::output::Output;
use millrace_model::auth::audit::{Actor, AuditEntry, ChainedRecord, ErasureCounts, RedoCounts};
use millrace_model::base::digest::Digest;
use millrace_model::base::id::{KeyId, Revision};
use millrace_model::{Name, Timestamp};
use serde::Deserialize;
use serde_json::json;

/// A record as `GET /v1/audit` shows it.
#[derive(Deserialize)]
struct Saved {
    sequence: u64,
    at: String,
    user: Option<Name>,
    key: Option<u64>,
    subject: Option<String>,
    operator: bool,
    from: Option<IpAddr>,
    via: Option<String>,
    action: String,
    resource: String,
    version: u64,
    hash: String,
    redo: Option<RedoCounts>,
    erasure: Option<ErasureCounts>,
}

/// Checks that each record follows the one before it.
///
/// # Errors
/// When a record does not follow, or a line is not a record.
pub(super) fn run(file: &Path, out: Output) -> anyhow::Result<()> {
    let name = file.display();
    let text = millrace_trust::text::read(file)?;

    let mut before = None;
    let mut count = 0;
    for line in text.lines() {
        count += 1;
        let linked = serde_json::from_str(line).ok().and_then(Saved::linked);
        let linked =
            linked.with_context(|| format!("{name}: line {count} is not an audit record"))?;

        let sequence = linked.record.sequence;
        // The broker may have dropped earlier records.
        let is_first = count == 1 && sequence > 1;
        ensure!(
            is_first || linked.follows(before),
            "{name}: change {sequence} was edited, or the one before it is missing"
        );
        before = Some(linked.hash);
    }

    let sentence = format!("{name} is intact: {count} changes, as the broker recorded them.");
    out.done(&sentence, &json!({ "changes": count }))
}

impl Saved {
    fn linked(self) -> Option<ChainedRecord> {
        let actor = Actor {
            user: self.user,
            key: self.key.map(KeyId),
            subject: self.subject,
            is_operator: self.operator,
            from: self.from,
            via: self.via,
        };
        let record = AuditEntry {
            sequence: self.sequence,
            at: Timestamp::read(&self.at)?,
            actor,
            action: self.action,
            resource: self.resource,
            revision: Revision(self.version),
            redo: self.redo,
            erasure: self.erasure,
        };
        let hash = digest(&self.hash)?;
        Some(ChainedRecord { record, hash })
    }
}

/// Reads 64 hex digits.
fn digest(text: &str) -> Option<Digest> {
    let digits = text.as_bytes().get(..64)?;
    let bytes = HEXLOWER_PERMISSIVE.decode(digits).ok()?;
    bytes.try_into().ok().map(Digest)
}
