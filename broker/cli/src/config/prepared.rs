//! What `config apply` is about to do, for an exported document or a project file.

use anyhow::Result;

use super::change::PlannedRequest;
use super::pause::KeptPause;
use super::rounds::Refusals;

/// The changes that a file makes.
pub(super) struct Prepared {
    pub(super) changes: Vec<PlannedRequest>,
    /// The changes that the broker would refuse, or the reason why it cannot check them.
    pub(super) refused: Result<Refusals>,
    pub(super) kept_pauses: Vec<KeptPause>,
}
