//! IO errors and data corruption.

use std::sync::Arc;

/// An IO error or data corruption. Below Raft a fault stops the node, so that it never serves data
/// that it cannot trust.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{context}: {reason}")]
pub struct Fault {
    context: Arc<str>,
    reason: Arc<str>,
    is_damage: bool,
    is_disk_full: bool,
}

impl Fault {
    /// A fault that occurred while doing `context`.
    pub fn new(context: &str, reason: impl std::fmt::Display) -> Self {
        Self {
            context: context.into(),
            reason: reason.to_string().into(),
            is_damage: false,
            is_disk_full: false,
        }
    }

    /// As [`Fault::new`], for corrupt data on disk. A retry will not help.
    pub fn damage(context: &str, reason: impl std::fmt::Display) -> Self {
        Self {
            is_damage: true,
            ..Self::new(context, reason)
        }
    }

    /// As [`Fault::new`], for a write that found no space.
    pub fn disk_full(context: &str, reason: impl std::fmt::Display) -> Self {
        Self {
            is_disk_full: true,
            ..Self::new(context, reason)
        }
    }

    /// Whether a full disk is known to be the cause.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        self.is_disk_full
    }

    /// Whether data on disk is known to be corrupt.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        self.is_damage
    }
}
