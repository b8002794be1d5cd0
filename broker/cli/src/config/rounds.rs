//! [`Rounds`]: the order in which changes are tried.

use crate::failure;

/// The errors of refused changes, each with the index of its change.
pub(super) type Refusals = Vec<(usize, anyhow::Error)>;

/// The order of attempts: a change that waits for another one is tried again after the others.
pub(super) struct Rounds {
    /// The changes of the next round.
    pub(super) pending: Vec<usize>,
    pub(super) refused: Refusals,
}

impl Rounds {
    pub(super) fn new(changes: usize) -> Self {
        Self {
            pending: (0..changes).collect(),
            refused: Vec::new(),
        }
    }

    /// Ends a round in which these of the pending changes were refused.
    pub(super) fn finish(&mut self, refusals: Refusals) {
        let waits = |(_, error): &(usize, anyhow::Error)| {
            failure::code(error).ends_with("_not_found") || failure::is(error, "in_use")
        };
        let (mut later, refused): (Refusals, Refusals) = refusals.into_iter().partition(waits);
        self.refused.extend(refused);
        if later.len() == self.pending.len() {
            self.refused.append(&mut later);
        }
        self.pending = later.into_iter().map(|(at, _)| at).collect();
    }
}
