//! Imports a plugin's state. An import fills two new spaces (numbered key ranges), one for values
//! and one for timers. Its last part makes them the subscription's state.

use millrace_model::log::command::StageState;
use millrace_model::messaging::state::Size;
use millrace_model::{Fault, Outcome, Refusal, SubscriptionId, Tables, Timestamp, limit};
use serde::{Deserialize, Serialize};

use super::commands::refusal_if_too_large;
use super::values::EXPIRE_NOTHING;
use crate::Machine;
use crate::storage::keys;
use crate::storage::records::{Record, Records};

/// The last import of each subscription, until it expires.
pub(crate) type StateImports = Records<StateImport>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StateImport {
    /// The number that the client chose.
    pub(crate) id: u64,
    /// The number of parts that have arrived.
    pub(crate) parts: u32,
    pub(crate) values: Size,
    pub(crate) timers: Size,
    /// Whether its spaces have become the state. The record then only recognizes retries.
    pub(crate) is_done: bool,
    pub(crate) expires_at: Timestamp,
}

impl Record for StateImport {
    type Id = SubscriptionId;
    const TAG: u8 = keys::STATE_IMPORT;
    const NAME: &str = "an import of a state";

    fn violation(&self) -> Option<&'static str> {
        let has_spaces = self.values.state_id > 0 || self.timers.state_id > 0;
        (self.is_done && has_spaces).then_some("it is done, and still has spaces")
    }
}

impl Machine<dyn Tables> {
    /// Applies the next part of an import. A part that was applied before has no effect.
    pub(crate) fn stage_state(&mut self, stage: &StageState) -> Result<Outcome, Fault> {
        let id = stage.subscription;
        let part = stage.part;
        let cursor = self
            .cursors
            .get(id)
            .filter(|cursor| cursor.migration.is_none());
        let Some(mut cursor) = cursor.cloned() else {
            return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
        };

        let same_import = self
            .state_imports
            .get(id)
            .filter(|import| import.id == part.id);
        let is_new = same_import.is_none();
        let mut import = same_import.copied().unwrap_or_default();
        if part.part < import.parts {
            return Ok(Outcome::Cursor(cursor));
        }

        let has_state = cursor.state.keys > 0 || self.timers_size(id).keys > 0;
        let refusal = if part.part > import.parts || import.is_done {
            Some(Refusal::ImportNotFound)
        } else if has_state && !stage.clears {
            Some(Refusal::StateNotEmpty)
        } else {
            refusal_if_too_large(import.values, &stage.writes)
                .or_else(|| refusal_if_too_large(import.timers, &stage.timers))
        };
        if let Some(refusal) = refusal {
            return Ok(Outcome::Refused(refusal));
        }

        if is_new {
            self.drop_state_import(id);
        }
        // A timer's due time is stored as an expiry, so these writes must not expire anything.
        self.write_state(&mut import.values, &stage.writes, EXPIRE_NOTHING)?;
        self.write_state(&mut import.timers, &stage.timers, EXPIRE_NOTHING)?;

        // The last part replaces the subscription's state and timers by the imported ones.
        if part.last {
            self.drop_space(cursor.state);
            cursor.state = std::mem::take(&mut import.values);
            self.drop_timers(id);
            if import.timers.state_id > 0 {
                self.timers.edit(id).size = std::mem::take(&mut import.timers);
            }
            self.set_cursor(id, cursor)?;
        }

        *self.state_imports.edit(id) = StateImport {
            id: part.id,
            parts: part.part.saturating_add(1),
            is_done: part.last,
            expires_at: (self.state.time).plus_ms(limit::STATE_IMPORT_SECONDS_MAX * 1_000),
            ..import
        };
        Ok(self.cursor_outcome(id))
    }

    /// Ends the import of a subscription, if it has one. Ticks remove its rows.
    pub(crate) fn drop_state_import(&mut self, id: SubscriptionId) {
        if let Some(import) = self.state_imports.get(id).copied() {
            self.state_imports.remove(&mut self.tables, id);
            self.drop_space(import.values);
            self.drop_space(import.timers);
        }
    }

    /// Returns the import that expires first.
    pub(crate) fn first_state_import(&self) -> Option<(Timestamp, SubscriptionId)> {
        let imports = self.state_imports.iter();
        imports.map(|(id, import)| (import.expires_at, id)).min()
    }

    /// Drops the first expired import. Returns how many it dropped: 0 or 1.
    pub(crate) fn expire_state_import(&mut self) -> usize {
        match self.first_state_import() {
            Some((expires_at, id)) if expires_at <= self.state.time => {
                self.drop_state_import(id);
                1
            }
            _ => 0,
        }
    }
}
