//! Turns the cluster's *hold* on and off: a recovery mode in which nothing expires.

use std::sync::Arc;

use millrace_model::Outcome;

use super::CatalogEdit;
use crate::group::recovery;

impl CatalogEdit<'_> {
    /// Sets the hold. The data groups adopt it with the new revision.
    pub(super) fn set_hold(&mut self, is_on: bool) -> Outcome {
        if self.catalog.recovery.is_held() != is_on {
            self.start_revision();
            let state = &mut Arc::make_mut(self.catalog).recovery;
            state.hold = Some(is_on);
            recovery::write(self.tables, *state);
        }
        Outcome::Adopted(self.state.revision)
    }
}
