//! The precondition of a change of the catalog.

use serde::{Deserialize, Serialize};

use crate::base::id::Revision;

/// A precondition on the changed resource (`If-Match`, `If-None-Match: *`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expect {
    /// Nothing.
    #[default]
    Any,
    /// It does not exist.
    Absent,
    /// It exists.
    Present,
    /// It has this version.
    Version(Revision),
    /// Neither it nor a queue whose name differs only in case exists. For resources other than
    /// queues, the same as [`Expect::Absent`].
    Unlike,
}
