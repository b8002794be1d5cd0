//! Migrates a plugin's state. The next plugin of a subscription builds its state from the current
//! one, in a separate space. The log entry that activates the plugin swaps the two states.

use millrace_model::log::command::Migrate;
use millrace_model::log::query::EventsWanted;
use millrace_model::messaging::state::Migration;
use millrace_model::{Fault, Outcome, Refusal, Revision, SubscriptionId, Tables, Timestamp};

use crate::Machine;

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
        let next = EventsWanted::From(cursor.next);
        let next = self.topics.page(&self.tables, cursor.topic, next, 1)?;
        let next = next.events.first();
        cursor.migration = Some(Migration {
            revision,
            at: next.map_or(self.state.at, |event| event.accepted_at),
            ..Migration::default()
        });
        self.set_cursor(id, cursor)
    }

    /// Stores the next plugin's output for a range of keys.
    pub(crate) fn migrate(&mut self, migrate: &Migrate) -> Result<Outcome, Fault> {
        let id = migrate.subscription;
        let cursor = self.cursors.get(id).filter(|it| it.step == migrate.step);
        let mut cursor = cursor.cloned().unwrap_or_default();
        let Some(mut migration) = cursor.migration.take().filter(|it| !it.is_done) else {
            return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
        };
        self.write_state(&mut migration.size, &migrate.writes, Timestamp(0))?;
        migration.upto.clone_from(&migrate.upto);
        migration.is_done = migrate.upto.is_none();
        cursor.migration = Some(migration);
        self.set_cursor(id, cursor)?;
        let cursor = self.cursors.get(id).expect("the cursor was stored");
        Ok(Outcome::Cursor(cursor.clone()))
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
        let mut dropped = migration.size;
        if takes_over && migration.is_done {
            std::mem::swap(&mut dropped, &mut cursor.state);
        }
        self.drop_space(dropped);
        self.set_cursor(id, cursor)
    }
}
