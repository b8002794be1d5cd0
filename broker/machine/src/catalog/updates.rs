//! Catalog updates: the changes that data groups must adopt, stored until all of them have.

use millrace_model::base::row;
use millrace_model::log::command::{Adopt, CatalogUpdate};
use millrace_model::{Fault, GroupId, Outcome, Revision, Tables, limit};
use serde::{Deserialize, Serialize};

use super::CatalogEdit;
use crate::group::GroupState;
use crate::storage::keys;
use crate::storage::scan::{damaged, each_row};

/// The row of one change for one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Update {
    pub(super) group: GroupId,
    pub(super) change: CatalogUpdate,
}

/// Returns the changes for `group` after the revision `after`. Stops at the end of the revision
/// that reaches [`limit::NEWS_BYTES_MAX`].
pub(crate) fn updates(
    tables: &dyn Tables,
    state: &GroupState,
    after: Revision,
    group: GroupId,
) -> Result<Adopt, Fault> {
    let mut changes = Vec::new();
    let mut bytes = 0;
    let mut last_revision = state.revision;

    let from = keys::update(Revision(after.0.saturating_add(1)), 0);
    let until = keys::after_tag(keys::UPDATE);
    each_row(tables, &from, &until, |key, value| {
        let revision = keys::update_revision(key).ok_or_else(|| damaged("a catalog update"))?;
        if revision > last_revision {
            return Ok(());
        }

        let update: Update = row::decode_json("a catalog update", value)?;
        if update.group == group {
            changes.push(update.change);
            bytes += value.len();
        }
        if bytes >= limit::NEWS_BYTES_MAX {
            // A group must adopt all changes of a revision together, so finish this one.
            last_revision = revision;
        }
        Ok(())
    })?;

    Ok(Adopt {
        revision: last_revision,
        after,
        changes,
    })
}

impl CatalogEdit<'_> {
    /// Deletes the updates up to and including a revision.
    pub(super) fn delete_updates(&mut self, upto: Revision) -> Result<Outcome, Fault> {
        let mut row_keys = Vec::new();
        let until = keys::update(Revision(upto.0.saturating_add(1)), 0);
        let from = keys::update(*self.updates_from, 0);
        *self.updates_from = upto.min(self.state.revision).max(*self.updates_from);
        each_row(self.tables, &from, &until, |key, _| {
            row_keys.push(key.to_vec());
            Ok(())
        })?;
        row_keys.iter().for_each(|key| self.tables.remove(key));
        Ok(Outcome::Deleted)
    }
}
