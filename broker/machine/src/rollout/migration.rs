//! Migrates a plugin's state. The next plugin of a subscription builds its state from the current
//! one, under separate keys. The log entry that activates the plugin swaps the two states.

use millrace_model::log::command::Migrate;
use millrace_model::log::query::EventsWanted;
use millrace_model::messaging::state::Migration;
use millrace_model::{Fault, Outcome, Refusal, Revision, SubscriptionId, Tables};

use crate::Machine;
use crate::plugin_state::values::EXPIRE_NOTHING;

impl Machine<dyn Tables> {
    /// Starts a migration. The current state is read-only until it ends.
    pub(crate) fn begin_migration(
        &mut self,
        id: SubscriptionId,
        revision: Revision,
    ) -> Result<(), Fault> {
        let Some(mut cursor) = self.cursors.get(id).cloned() else {
            return Ok(());
        };
        let from_next = EventsWanted::From(cursor.next);
        let page = self.topics.page(&self.tables, cursor.topic, from_next, 1)?;
        let next_event = page.events.first();
        cursor.migration = Some(Migration {
            revision,
            at: next_event.map_or(self.state.time, |event| event.accepted_at),
            ..Migration::default()
        });
        self.set_cursor(id, cursor)
    }

    /// Stores the next plugin's output for a range of keys.
    pub(crate) fn migrate(&mut self, migrate: &Migrate) -> Result<Outcome, Fault> {
        let id = migrate.subscription;
        let stale = Outcome::Refused(Refusal::StalePlan(self.state.revision));
        let mut cursor = match self.cursors.get(id) {
            Some(cursor) if cursor.step == migrate.step => cursor.clone(),
            _ => return Ok(stale),
        };
        let Some(migration) = cursor
            .migration
            .as_mut()
            .filter(|migration| !migration.is_done)
        else {
            return Ok(stale);
        };

        self.write_state(&mut migration.size, &migrate.writes, EXPIRE_NOTHING)?;
        migration.upto.clone_from(&migrate.upto);
        migration.is_done = migrate.upto.is_none();
        self.set_cursor(id, cursor)?;
        Ok(self.cursor_outcome(id))
    }

    /// Ends a migration. If the next plugin takes over and the migration is done, the new state
    /// replaces the old one. Otherwise the new state is dropped.
    pub(crate) fn end_migration(
        &mut self,
        id: SubscriptionId,
        takes_over: bool,
    ) -> Result<(), Fault> {
        let Some(mut cursor) = self.cursors.get(id).cloned() else {
            return Ok(());
        };
        let Some(migration) = cursor.migration.take() else {
            return Ok(());
        };
        let mut unused_state = migration.size;
        if takes_over && migration.is_done {
            std::mem::swap(&mut unused_state, &mut cursor.state);
        }
        self.drop_space(unused_state);
        self.set_cursor(id, cursor)
    }
}
