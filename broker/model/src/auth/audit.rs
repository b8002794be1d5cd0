//! The audit log of changes, which the catalog group stores.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::digest::{self, Digest};
use crate::base::id::{KeyId, Revision};
use crate::base::name::Name;
use crate::base::row;
use crate::time::Timestamp;

/// The principal who requested a change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Actor {
    /// The user, if the request had a user's token or certificate.
    pub user: Option<Name>,
    /// The key that the token belongs to.
    pub key: Option<KeyId>,
    /// The subject of an identity provider, if not a user, as in `github/repo:acme/shop`.
    pub subject: Option<String>,
    /// Whether the request had a token from the node's own file.
    pub is_operator: bool,
    /// The source address of the request.
    pub from: Option<IpAddr>,
    /// The requested action of another protocol, as in `sqs:CreateQueue`.
    pub via: Option<String>,
}

/// One change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEntry {
    /// The number of the record, from 1, without gaps.
    pub sequence: u64,
    /// When it was made.
    pub at: Timestamp,
    /// Who requested it.
    pub actor: Actor,
    /// The action, as in `queue:put`.
    pub action: String,
    /// The resource, as in `queue/orders`.
    pub resource: String,
    /// The revision of the catalog after the change.
    pub revision: Revision,
    /// What a step of a redo has done.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redo: Option<RedoCounts>,
    /// What a step of an erasure deletes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erasure: Option<ErasureCounts>,
}

/// What a step of an erasure deletes from one topic, queue or parked list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = AuditedErasure)]
pub struct ErasureCounts {
    /// The number of events or messages.
    pub count: u64,
    /// The caller's reference, such as the number of a ticket.
    pub reference: Option<String>,
}

/// The messages that a step of a redo has sent and deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = AuditedRedo)]
pub struct RedoCounts {
    /// The number of the change; `null` for the redo of one subscription.
    pub change: Option<u64>,
    /// The counts by queue.
    pub queues: Vec<QueueCounts>,
}

/// The messages that redos have sent to one queue, and deleted from it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = RedoneMessages)]
pub struct QueueCounts {
    /// The queue.
    pub queue: String,
    /// Missing messages that were sent.
    pub sent: u64,
    /// Wrong messages that were deleted.
    pub retracted: u64,
}

/// A record with the hash that chains it to the previous one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainedRecord {
    /// The record.
    pub record: AuditEntry,
    /// The digest of the record and the previous hash. Changing, dropping or reordering records
    /// changes all later hashes.
    pub hash: Digest,
}

impl ChainedRecord {
    /// Chains `record` to the one with the hash `before`, which is `None` for the first record.
    #[must_use]
    pub fn new(before: Option<Digest>, record: AuditEntry) -> Self {
        let hash = link(before, &record);
        Self { record, hash }
    }

    /// Whether this record was written directly after the one with the hash `before`.
    #[must_use]
    pub fn follows(&self, before: Option<Digest>) -> bool {
        self.hash == link(before, &self.record)
    }
}

/// BLAKE3 of the previous hash as 64 hex digits (empty for the first record) and the record's JSON.
fn link(before: Option<Digest>, record: &AuditEntry) -> Digest {
    let before = before.map_or_else(String::new, |hash| hash.to_string());
    digest::of(&[before.as_bytes(), &row::encode_json(record)].concat())
}
