//! A data group learns what changed in the catalog.

use millrace_model::log::command::{Adopt, Change};
use millrace_model::{Fault, FormatVersion, Outcome, QueueId, SubscriptionId, Tables};

use super::Machine;
use crate::catalog::format;
use crate::queue::{Queue, Rules, Settings};
use crate::storage::keys;

impl Machine<dyn Tables> {
    /// Adopts all changes up to a revision. Does nothing unless the changes start exactly at the
    /// group's revision. The outcome tells the proposer the group's revision.
    pub(crate) fn adopt(&mut self, adopt: Adopt) -> Result<Outcome, Fault> {
        self.topics.write_fresh(&mut self.tables);
        let have = self.state.revision;
        if adopt.revision > have && adopt.after == have {
            for change in adopt.changes {
                self.change(change)?;
            }
            self.state.revision = adopt.revision;
        }
        Ok(Outcome::Adopted(self.state.revision))
    }

    pub(crate) fn change(&mut self, change: Change) -> Result<(), Fault> {
        match change {
            Change::Queue {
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
            Change::QueueAwaited {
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
                self.queue_awaited(id, &settings, from, revision);
            }
            Change::QueueLeaves { id, to, revision } => self.queue_leaves(id, to, revision)?,
            Change::QueueStays { id } => self.queue_stays(id),
            Change::QueueLeft { id, revision } => self.queue_left(id, revision),
            Change::QueueDeleted { id } => self.drop_queue(id),
            Change::TopicKeeps { id, retention } => {
                let dead = self.topics.keep(id, retention);
                self.sweeps.kept(&mut self.tables, id, dead);
            }
            Change::TopicLeaves {
                id,
                subscriptions,
                to,
                revision,
            } => self.topic_leaves(id, subscriptions, to, revision),
            Change::TopicLeft { id } => self.topic_left(id),
            Change::OfMovingTopic { id, change } => self.change_moving_topic(id, *change)?,
            Change::TopicDeleted { id } => {
                self.end_topic_move(id)?;
                let dead = self.topics.remove(&mut self.tables, id);
                self.sweeps.kept(&mut self.tables, id, dead);
            }
            Change::SubscriptionDeleted { id } => {
                self.drop_cursor(id);
                self.drop_parked(id);
                self.redos.remove(&mut self.tables, id);
            }
            Change::SubscriptionFollows { id, topic, start } => {
                self.begin_cursor(id, topic, start)?;
            }
            Change::SubscriptionForgets { id } => self.reset_state(id)?,
            Change::SubscriptionMigrates { id, revision } => self.begin_migration(id, revision)?,
            Change::SubscriptionMigrated { id, takes_over } => {
                self.end_migration(id, takes_over)?;
            }
            Change::Format { version } => self.adopt_format(version)?,
            Change::Recovery(recovery) if recovery == self.recovery => {}
            Change::Recovery(recovery) => {
                crate::group::recovery::write(&mut self.tables, recovery);
                self.recovery = recovery;
                self.queues.set_conditions(self.conditions());
            }
        }
        Ok(())
    }

    fn adopt_format(&mut self, format: FormatVersion) -> Result<(), Fault> {
        if format > self.format {
            format::write(&mut self.tables, format)?;
            self.format = format;
            self.queues.set_conditions(self.conditions());
        }
        Ok(())
    }

    pub(crate) fn set_queue(&mut self, id: QueueId, settings: &Settings) -> Result<(), Fault> {
        let key = keys::numbered(keys::QUEUE_CONFIG, id.0);
        self.tables.put(&key, settings.encode());
        let rules = Rules::new(settings, self.conditions());
        match self.queues.touch(id) {
            Some(queue) => {
                let has_new_limit = queue.rules().key_leased_max != rules.key_leased_max;
                queue.configure(rules);
                if has_new_limit {
                    queue.begin_review(&mut self.tables, self.state.at)?;
                }
            }
            // The queue is read with this row when it comes here.
            None if self.moves.is_elsewhere(id) => {}
            None => self.queues.insert(id, Queue::new(id, rules)),
        }
        Ok(())
    }

    /// Drops what is parked for a deleted subscription, and notes that it is gone: something may be
    /// under way to its list, even from a topic that was deleted before.
    pub(crate) fn drop_parked(&mut self, id: SubscriptionId) {
        if let Some(dead) = self.parked.delete(&mut self.tables, id) {
            self.sweeps.parked(&mut self.tables, id, dead);
        }
        let gone = keys::numbered(keys::GONE, id.0);
        self.tables.put(&gone, Vec::new());
    }

    fn drop_queue(&mut self, id: QueueId) {
        self.redrives.remove(&mut self.tables, id);
        match self.queues.remove(id) {
            Some(queue) => self.sweep_queue(id, queue),
            None => self.forget_move(id),
        }
    }
}
