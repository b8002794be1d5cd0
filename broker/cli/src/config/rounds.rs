//! Retries the changes that depend on other changes.

use crate::failure;

/// The code of a change that is not sent, because it has to follow another one.
pub(super) const POSTPONED: &str = "postponed";

/// The errors of refused changes, each with the index of its change.
pub(super) type Refusals = Vec<(usize, anyhow::Error)>;

/// Tracks rounds of attempts. A change that was refused for a missing or used resource, or for a
/// loop, is tried again in the next round, until a round makes no progress.
pub(super) struct Rounds {
    /// The indexes of the changes for the next round.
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
        let may_succeed_later = |(_, error): &(usize, anyhow::Error)| {
            let code = failure::code(error);
            code.ends_with("_not_found") || ["in_use", "topic_cycle", POSTPONED].contains(&code)
        };
        let (mut retries, final_refusals): (Refusals, Refusals) =
            refusals.into_iter().partition(may_succeed_later);
        self.refused.extend(final_refusals);
        // If all pending changes need a retry, another round would have the same result.
        if retries.len() == self.pending.len() {
            self.refused.append(&mut retries);
        }
        self.pending = retries.into_iter().map(|(index, _)| index).collect();
    }
}
