//! Builders of [`Failure`].

use crate::{Failure, Reason};

impl Failure {
    /// Creates a permanent failure. `code` is a stable, machine-readable code that matches
    /// `[a-z][a-z0-9_]*`, and `detail` is a human-readable explanation.
    #[must_use]
    pub fn reject(code: &str, detail: &str) -> Self {
        Self::Reject(Reason {
            code: code.to_owned(),
            detail: detail.to_owned(),
        })
    }

    /// Creates a temporary failure. The broker immediately retries the event once, alone and in a
    /// new instance. If the event fails again, the subscription's `on_failure` applies.
    #[must_use]
    pub fn retry(code: &str, detail: &str) -> Self {
        Self::Retry(Reason {
            code: code.to_owned(),
            detail: detail.to_owned(),
        })
    }
}
