//! Applies catalog updates in a data group.

use millrace_model::log::command::{Adopt, CatalogUpdate};
use millrace_model::{Fault, Feature, FormatVersion, Outcome, QueueId, SubscriptionId, Tables};

use super::Machine;
use crate::catalog::format;
use crate::queue::{Queue, Rules, Settings};
use crate::storage::keys;

impl Machine<dyn Tables> {
    /// Adopts all changes up to a revision. Does nothing unless the changes start exactly at the
    /// group's revision. The outcome has the group's revision.
    pub(crate) fn adopt(&mut self, adopt: Adopt) -> Result<Outcome, Fault> {
        self.topics.write_pending(&mut self.tables);
        if adopt.revision > self.state.revision && adopt.after == self.state.revision {
            for change in adopt.changes {
                self.change(change)?;
            }
            self.state.revision = adopt.revision;
        }
        Ok(Outcome::Adopted(self.state.revision))
    }

    /// Applies one change. Rows that it makes obsolete are *dead*, and left to a later sweep.
    pub(crate) fn change(&mut self, change: CatalogUpdate) -> Result<(), Fault> {
        match change {
            CatalogUpdate::Queue {
                id,
                name,
                config,
                dead_letter,
                partition,
            } => {
                let settings = Settings {
                    name,
                    config,
                    dead_letter,
                    partition,
                };
                self.set_queue(id, &settings)?;
            }
            CatalogUpdate::QueueAwaited {
                id,
                name,
                config,
                dead_letter,
                partition,
                from,
                revision,
            } => {
                let settings = Settings {
                    name,
                    config,
                    dead_letter,
                    partition,
                };
                self.await_queue(id, &settings, from, revision);
            }
            CatalogUpdate::QueueLeaves { id, to, revision } => {
                self.freeze_queue(id, to, revision)?;
            }
            CatalogUpdate::QueueStays { id } => self.cancel_awaited(id),
            CatalogUpdate::QueueLeft { id, revision } => self.finish_departure(id, revision),
            CatalogUpdate::QueueDeleted { id } => self.drop_queue(id)?,
            CatalogUpdate::SetTopicRetention { id, retention } => {
                let dead = self.topics.set_retention(id, retention);
                self.sweeps.add_retained(&mut self.tables, id, dead);
            }
            CatalogUpdate::TopicLeaves {
                id,
                subscriptions,
                to,
                revision,
            } => self.begin_topic_move(id, subscriptions, to, revision),
            CatalogUpdate::TopicLeft { id } => self.finish_topic_departure(id),
            CatalogUpdate::OfMovingTopic { id, change } => self.change_moving_topic(id, *change)?,
            CatalogUpdate::TopicDeleted { id } => {
                self.end_topic_move(id)?;
                let dead = self.topics.remove(&mut self.tables, id);
                self.sweeps.add_retained(&mut self.tables, id, dead);
            }
            CatalogUpdate::SubscriptionDeleted { id } => {
                self.drop_cursor(id);
                self.drop_parked(id);
                self.redos.remove(&mut self.tables, id);
            }
            CatalogUpdate::CreateCursor { id, topic, start } => {
                self.begin_cursor(id, topic, start)?;
            }
            CatalogUpdate::SubscriptionForgets { id } => self.reset_state(id)?,
            CatalogUpdate::SubscriptionMigrates { id, revision } => {
                self.begin_migration(id, revision)?;
            }
            CatalogUpdate::SubscriptionMigrated { id, takes_over } => {
                self.end_migration(id, takes_over)?;
            }
            CatalogUpdate::Format { version } => self.adopt_format(version)?,
            CatalogUpdate::Recovery(recovery) if recovery == self.recovery => {}
            CatalogUpdate::Recovery(recovery) => {
                crate::group::recovery::write(&mut self.tables, recovery);
                self.recovery = recovery;
                self.queues.set_conditions(self.conditions());
            }
        }
        Ok(())
    }

    fn adopt_format(&mut self, format: FormatVersion) -> Result<(), Fault> {
        if format > self.format {
            // A group that has never had a queue has missed no exit.
            let begins_history = format.has(Feature::History) && !self.format.has(Feature::History);
            if begins_history && self.has_had_queues()? {
                self.histories.begin_all(&mut self.tables, self.state.time);
            }

            format::write(&mut self.tables, format)?;
            self.format = format;
            self.queues.set_conditions(self.conditions());
        }
        Ok(())
    }

    /// Whether a queue is in this group, or has moved away from it.
    fn has_had_queues(&self) -> Result<bool, Fault> {
        for tag in [keys::QUEUE_CONFIG, keys::DEPARTED] {
            let (from, until) = keys::tag_range(tag);
            if !self.tables.scan(&from, &until, 1)?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Stores the settings of a queue, and creates the queue if it is new.
    pub(crate) fn set_queue(&mut self, id: QueueId, settings: &Settings) -> Result<(), Fault> {
        let key = keys::numbered(keys::QUEUE_CONFIG, id.0);
        if settings.config.history
            && self.format.has(Feature::History)
            && let Some(former) = self.tables.get(&key)?
            && !Settings::decode(&former)?.config.history
        {
            self.histories
                .begin(&mut self.tables, self.state.time, id)?;
        }

        self.tables.put(&key, settings.encode());
        let rules = Rules::new(settings, self.conditions());
        match self.queues.edit(id) {
            Some(queue) => {
                let has_new_limit = queue.rules().key_leased_max != rules.key_leased_max;
                queue.configure(rules);
                // Each key must be checked against the new limit on its leased entries.
                if has_new_limit {
                    queue.begin_review(&mut self.tables, self.state.time)?;
                }
            }
            // The queue is moving, and is opened from this row when it arrives.
            None if self.moves.is_elsewhere(id) => {}
            None => self.queues.insert(id, Queue::new(id, rules)),
        }
        Ok(())
    }

    /// Drops the parked list of a deleted subscription, and marks the subscription as deleted.
    /// The mark is needed because other groups may still send events to park for it.
    pub(crate) fn drop_parked(&mut self, id: SubscriptionId) {
        if let Some(dead) = self.parked.delete(&mut self.tables, id) {
            self.sweeps.add_parked(&mut self.tables, id, dead);
        }
        let deleted_key = keys::numbered(keys::DELETED_SUBSCRIPTION, id.0);
        self.tables.put(&deleted_key, Vec::new());
    }

    fn drop_queue(&mut self, id: QueueId) -> Result<(), Fault> {
        self.redrives.remove(&mut self.tables, id);
        match self.queues.remove(id) {
            Some(queue) => self.sweep_queue(id, queue),
            None => self.drop_move(id),
        }
        self.histories.forget(&mut self.tables, id)
    }
}
