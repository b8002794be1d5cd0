//! The record of a cluster's restore, and whether the cluster is on hold.

use serde::{Deserialize, Serialize};

use crate::base::version::{Feature, FormatVersion};
use crate::time::Timestamp;

/// The bits of a lease's nonce that identify the restore after which it was granted.
pub(crate) const RESTORE_BITS: u64 = 0xff_ffff << 32;

/// Transaction ids count from 2026, at `TRANSACTIONS_PER_MS`. That fits into the sequences of a
/// partition for 34 years.
const TRANSACTIONS_SINCE: Timestamp = Timestamp(1_767_225_600_000);
const TRANSACTIONS_PER_MS: u64 = 64;
const FIRST_TRANSACTION_MAX: u64 = 1 << 46;

/// Stored in every group. It has no effect before [`Feature::Recovery`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// When the cluster was created by a restore.
    pub restored_at: Option<Timestamp>,
    /// The backup contains everything that was accepted up to this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_at: Option<Timestamp>,
    /// Whether the cluster of the backup had several nodes.
    pub was_replicated: bool,
    /// Whether the cluster is on hold; `None` if it never was.
    pub hold: Option<bool>,
}

impl Recovery {
    /// The state in effect at `format`: the default before [`Feature::Recovery`].
    #[must_use]
    pub fn at(self, format: FormatVersion) -> Self {
        if format.has(Feature::Recovery) {
            self
        } else {
            Self::default()
        }
    }

    /// Whether expiry, pushes, schedules and links are suspended.
    #[must_use]
    pub fn is_held(self) -> bool {
        self.hold == Some(true)
    }

    /// The lowest id of a new transaction. It is above every id issued before the restore, even in
    /// queues that the backup lacks.
    #[must_use]
    pub fn first_transaction(self) -> u64 {
        let ms = self
            .restored_at
            .map_or(0, |at| at.since(TRANSACTIONS_SINCE));
        (ms.saturating_mul(TRANSACTIONS_PER_MS)).min(FIRST_TRANSACTION_MAX)
    }

    /// Marks the nonce of a new lease as granted after the restore.
    #[must_use]
    pub fn mark(self, nonce: u64) -> u64 {
        self.restored_at.map_or(nonce, |at| {
            (nonce & !RESTORE_BITS) | ((at.0 << 32) & RESTORE_BITS)
        })
    }

    /// Whether a lease was granted before the restore. Its sequence may now name another message.
    #[must_use]
    pub fn predates(self, nonce: u64) -> bool {
        self.mark(nonce) != nonce
    }
}
