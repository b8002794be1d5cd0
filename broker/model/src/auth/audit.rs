//! The trail: who changed what, as the group of the catalog keeps it.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::base::digest::{self, Digest};
use crate::base::id::{KeyId, Revision};
use crate::base::name::Name;
use crate::base::row;
use crate::time::Timestamp;

/// Who asked for a change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Actor {
    /// The user, if the request had the token or the certificate of one.
    pub user: Option<Name>,
    /// The key that the token belongs to.
    pub key: Option<KeyId>,
    /// Whom an identity provider knows, if it was no user, as in `github/repo:acme/shop`.
    pub subject: Option<String>,
    /// Whether the request had a token of the node's own file.
    pub is_operator: bool,
    /// The address that the request came from.
    pub from: Option<IpAddr>,
    /// The action of another protocol that the request asked for, as in `sqs:CreateQueue`.
    pub via: Option<String>,
}

/// One change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The number of the record, from 1, without gaps.
    pub sequence: u64,
    /// When it was made.
    pub at: Timestamp,
    /// Who asked.
    pub actor: Actor,
    /// The action, as in `queue:put`.
    pub action: String,
    /// The thing, as in `queue/orders`.
    pub resource: String,
    /// The revision of the catalog after the change.
    pub revision: Revision,
}

/// A record with what binds it to the one before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainedRecord {
    /// The record.
    pub record: Record,
    /// The digest of the record and of the hash before. Whoever changes, drops or reorders records
    /// changes all hashes behind them.
    pub hash: Digest,
}

impl ChainedRecord {
    /// The record behind the one with the hash `before`; the first one follows none.
    #[must_use]
    pub fn new(before: Option<Digest>, record: Record) -> Self {
        let hash = link(before, &record);
        Self { record, hash }
    }

    /// Whether this is the record that was written behind the one with the hash `before`.
    #[must_use]
    pub fn follows(&self, before: Option<Digest>) -> bool {
        self.hash == link(before, &self.record)
    }
}

/// BLAKE3 of the hash before, as 64 hex digits (none for the first record), and of the record as
/// JSON.
fn link(before: Option<Digest>, record: &Record) -> Digest {
    let before = before.map_or_else(String::new, |hash| hash.to_string());
    digest::of(&[before.as_bytes(), &row::encode_json(record)].concat())
}
