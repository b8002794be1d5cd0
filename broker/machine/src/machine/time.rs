//! Relates the group's time to real time.

use millrace_model::admin::time_sync::{TimeSync, offset_ms};
use millrace_model::log::command::SyncTime;
use millrace_model::{Outcome, Tables};

use super::Machine;

/// A smaller offset may be the time that the command took to reach the log.
const OFFSET_MS_MIN: u64 = 5_000;

impl Machine<dyn Tables> {
    /// Records the group's offset from real time. No stored deadline comes any closer.
    pub(crate) fn sync_time(&mut self, SyncTime { real }: SyncTime) -> Outcome {
        if !self.depends_on_time() {
            self.state.time = self.state.time.max(real);
        }

        let offset_ms = offset_ms(self.state.time, real);
        self.state.sync = if offset_ms.unsigned_abs() < OFFSET_MS_MIN {
            TimeSync::default()
        } else {
            TimeSync {
                at: real,
                offset_ms,
            }
        };
        self.queues.set_conditions(self.conditions());

        // Republish the statistics of non-empty queues, whose message age depends on the offset.
        let waiting = self.queues.iter().filter(|(_, queue)| queue.ready() > 0);
        for id in Vec::from_iter(waiting.map(|(id, _)| id)) {
            self.queues.edit(id);
        }
        Outcome::TimeSynced(self.state.sync.offset_ms)
    }

    /// Whether a jump of the time could end anything early, other than a history.
    fn depends_on_time(&mut self) -> bool {
        // Include what earlier commands of this batch have stored.
        self.queues.reindex_touched();
        self.topics.write_pending(&mut self.tables);

        let mut queues = self.queues.iter();
        let mut outboxes = self.outboxes();
        self.next_deadline().is_some()
            || self.is_held()
            || self.retained_bytes() > 0
            // Plugin states and timers belong to cursors.
            || !self.cursors.is_empty()
            || !self.topic_moves.is_empty()
            || queues.any(|(_, queue)| queue.rules().is_temporary || queue.incoming().is_some())
            || outboxes.any(|(_, outbox)| outbox.rows() > 0)
    }

    /// Returns how the group's time relates to real time.
    #[must_use]
    pub fn time_sync(&self) -> TimeSync {
        self.state.sync
    }
}
