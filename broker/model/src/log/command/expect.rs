//! The precondition of a change of the catalog.

use serde::{Deserialize, Serialize};

use crate::base::id::Revision;

/// What a change expects of the thing it changes (`If-Match`, `If-None-Match: *`).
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
    /// It does not exist, and no queue whose name differs in the case of letters alone. For other
    /// things than queues the same as [`Expect::Absent`].
    Unlike,
}
