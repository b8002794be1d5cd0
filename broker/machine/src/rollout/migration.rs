//! Migration of a plugin's state: the next plugin of a subscription builds its state from the
//! present one, in a separate space. The log entry with which it takes over swaps the two states.

use millrace_model::log::command::Migrate;
use millrace_model::log::query::EventsWanted;
use millrace_model::messaging::state::Migration;
use millrace_model::{Fault, Outcome, Refusal, Revision, SubscriptionId, Tables, Timestamp};

use crate::Machine;

impl Machine<dyn Tables> {
    /// A migration begins. Until it ends, nothing changes what the present plugin remembers.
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

    /// Stores what the next plugin makes of some keys.
    pub(crate) fn migrate(&mut self, migrate: &Migrate) -> Result<Outcome, Fault> {
        let id = migrate.subscription;
        let cursor = self.cursors.get(id).filter(|it| it.step == migrate.step);
        let mut cursor = cursor.cloned().unwrap_or_default();
        let Some(mut migration) = cursor.migration.take().filter(|it| !it.is_done) else {
            return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
        };
        self.remember(&mut migration.size, &migrate.writes, Timestamp(0))?;
        migration.upto.clone_from(&migrate.upto);
        migration.is_done = migrate.upto.is_none();
        cursor.migration = Some(migration);
        self.set_cursor(id, cursor)?;
        let cursor = self.cursors.get(id).expect("it was just set");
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
        let mut gone = migration.size;
        if takes_over && migration.is_done {
            std::mem::swap(&mut gone, &mut cursor.state);
        }
        self.forget_all(gone);
        self.set_cursor(id, cursor)
    }
}
