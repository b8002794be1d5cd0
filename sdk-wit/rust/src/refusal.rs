//! Builders of [`Refusal`].

use crate::{Failure, Refusal};

impl Refusal {
    /// Creates a refusal of the value at `pointer`, a JSON Pointer into the event such as
    /// `/data/total`. An empty pointer refers to the whole event. `code` is a stable,
    /// machine-readable code that matches `[a-z][a-z0-9_]*`, and `detail` is a human-readable
    /// explanation.
    #[must_use]
    pub fn at(pointer: &str, code: &str, detail: &str) -> Self {
        Self {
            code: code.to_owned(),
            detail: detail.to_owned(),
            pointer: pointer.to_owned(),
        }
    }
}

/// Lets an admission plugin use `?` on [`Event::json`](crate::Event::json). The refusal points at
/// `/data`.
impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        let (Failure::Reject(reason) | Failure::Retry(reason)) = failure;
        Self::at("/data", &reason.code, &reason.detail)
    }
}
