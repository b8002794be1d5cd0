//! Puts the cluster on hold, and ends that.

use std::sync::Arc;

use millrace_model::Outcome;

use super::Changing;
use crate::group::recovery;

impl Changing<'_> {
    /// The data groups adopt the new state with the revision.
    pub(super) fn hold(&mut self, is_on: bool) -> Outcome {
        if self.catalog.recovery.is_held() != is_on {
            self.revise();
            let state = &mut Arc::make_mut(self.catalog).recovery;
            state.hold = Some(is_on);
            recovery::write(self.tables, *state);
        }
        Outcome::Adopted(self.state.revision)
    }
}
