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
}

impl Fault {
    /// A fault that occurred while doing `context`.
    pub fn new(context: &str, reason: impl std::fmt::Display) -> Self {
        Self {
            context: context.into(),
            reason: reason.to_string().into(),
            is_damage: false,
        }
    }

    /// As [`Fault::new`], for corrupt data on disk. A retry will not help.
    pub fn damage(context: &str, reason: impl std::fmt::Display) -> Self {
        Self {
            is_damage: true,
            ..Self::new(context, reason)
        }
    }

    /// Whether data on disk is known to be corrupt.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        self.is_damage
    }
}
