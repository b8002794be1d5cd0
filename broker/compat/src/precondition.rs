//! Preconditions for creating a resource, and for updating it by read-modify-write.

use millrace_model::Revision;
use millrace_service::{Precondition, Tag};

/// The maximum number of attempts at an update that conflicts with concurrent updates.
const ATTEMPTS_MAX: usize = 8;

/// A protocol's error type, from which a conflict can be recognised.
pub(crate) trait ProtocolError {
    /// Returns the broker's own code for the error.
    fn problem(&self) -> &str;
}

/// Runs a read-modify-write update, and repeats it while it conflicts with concurrent updates.
pub(crate) async fn retry_conflicts<T, E, F>(attempt: impl Fn() -> F) -> Result<T, E>
where
    E: ProtocolError,
    F: Future<Output = Result<T, E>>,
{
    for _ in 1..ATTEMPTS_MAX {
        match attempt().await {
            Err(error) if error.problem() == "precondition_failed" => {}
            result => return result,
        }
    }
    attempt().await
}

/// Requires that the resource does not exist yet.
pub(crate) fn absent() -> Precondition {
    Precondition {
        matches: Vec::new(),
        matches_none: vec![Tag::Any],
    }
}

/// Requires that the resource still has `version`.
pub(crate) fn unchanged(version: Revision) -> Precondition {
    Precondition {
        matches: vec![Tag::Version(version)],
        matches_none: Vec::new(),
    }
}
