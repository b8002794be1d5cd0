//! Preconditions for creating a resource, and for updating it by read-modify-write.

use millrace_model::Revision;
use millrace_service::{Precondition, Tag};

/// The maximum number of attempts at an update that conflicts with concurrent updates.
pub(crate) const ATTEMPTS_MAX: usize = 8;

/// The resource must not exist yet.
pub(crate) fn absent() -> Precondition {
    Precondition {
        matches: Vec::new(),
        matches_none: vec![Tag::Any],
    }
}

/// The resource must still have this version.
pub(crate) fn unchanged(version: Revision) -> Precondition {
    Precondition {
        matches: vec![Tag::Version(version)],
        matches_none: Vec::new(),
    }
}
