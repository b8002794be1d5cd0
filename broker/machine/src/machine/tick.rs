//! Ticks, which do the work that is due in bounded steps.

use millrace_model::{Fault, Outcome, Tables, Timestamp, TopicId, limit};

use super::Machine;
use super::sweep::Swept;
use crate::topic::ROW_WORK_MAX;

/// The shares of a tick, so that no kind of work starves the others. Sweeps get the rest. Unused
/// budget goes to redrives, and then to queues, topics and histories again.
const QUEUES_SHARE: usize = limit::TICK_WORK_MAX / 2;
const IDEMPOTENCY_SHARE: usize = limit::TICK_WORK_MAX / 4;
const TOPICS_SHARE: usize = limit::TICK_WORK_MAX / 8;
const HISTORIES_SHARE: usize = limit::TICK_WORK_MAX / 32;

const _: () = assert!(
    QUEUES_SHARE + IDEMPOTENCY_SHARE + TOPICS_SHARE + HISTORIES_SHARE < limit::TICK_WORK_MAX
);
const _: () = assert!(TOPICS_SHARE >= ROW_WORK_MAX);

impl Machine<dyn Tables> {
    /// Does the work that is due, up to [`limit::TICK_WORK_MAX`] units.
    pub(crate) fn tick(&mut self) -> Result<Outcome, Fault> {
        self.queues.reindex_touched();
        self.topics.write_pending(&mut self.tables);
        let mut budget = limit::TICK_WORK_MAX;
        budget -= self.expire_queues(QUEUES_SHARE)?;
        budget -=
            self.deduplications
                .expire(&mut self.tables, &mut self.state, IDEMPOTENCY_SHARE)?;
        budget -= self.expire_topics(TOPICS_SHARE)?;
        budget -= self.expire_state_import();
        budget -= self.expire_histories(budget.min(HISTORIES_SHARE))?;
        budget -= self.sweep(budget)?;
        budget -= self.step_redrives(budget)?;
        budget -= self.expire_queues(budget)?;
        budget -= self.expire_topics(budget)?;
        budget -= self.expire_histories(budget)?;
        Ok(Outcome::Ticked {
            work: (limit::TICK_WORK_MAX - budget) as u64,
        })
    }

    /// Removes the rows that purges and deletions have left behind. Returns the work done.
    pub(crate) fn sweep(&mut self, budget: usize) -> Result<usize, Fault> {
        let gaps = &self.state_gaps;
        let mut swept = Swept::default();
        let work = self
            .sweeps
            .run(&mut self.tables, gaps, budget, &mut swept)?;
        self.note_purged(&swept.entries)?;

        for (queue, exits) in swept.exits {
            self.histories
                .record(&mut self.tables, self.state.time, queue, exits)?;
        }
        Ok(work)
    }

    fn expire_topics(&mut self, budget: usize) -> Result<usize, Fault> {
        if self.is_held() {
            return Ok(0);
        }
        self.topics
            .expire_due(&mut self.tables, self.state.time, budget)
    }

    fn expire_histories(&mut self, budget: usize) -> Result<usize, Fault> {
        if self.is_held() {
            return Ok(0);
        }
        self.histories
            .expire(&mut self.tables, self.state.time, budget)
    }

    /// Does the due work of queues, earliest first.
    fn expire_queues(&mut self, budget: usize) -> Result<usize, Fault> {
        let at = self.state.time;
        let mut work = 0;
        while work < budget
            && let Some((due, id)) = self.queues.first_due()
            && due <= at
        {
            let remaining = budget - work;
            let (queue_work, dead_letters) =
                self.queues.expire(&mut self.tables, at, id, remaining)?;
            self.move_dead_letters(dead_letters)?;
            work += queue_work;
        }
        Ok(work)
    }

    /// Returns when a tick next has work, or `None` if only a command can create any.
    #[must_use]
    pub fn next_due(&self) -> Option<Timestamp> {
        let histories = if self.is_held() {
            None
        } else {
            self.histories.due()
        };
        self.next_deadline().into_iter().chain(histories).min()
    }

    /// As [`Self::next_due`], without the histories.
    pub(super) fn next_deadline(&self) -> Option<Timestamp> {
        let sweep = (!self.sweeps.is_empty()).then_some(self.state.time);
        let queues = self.queues.first_due().map(|(due, _)| due);
        let topics = if self.is_held() {
            None
        } else {
            self.topics.first_due().map(|(due, _)| due)
        };
        let redrives = self.first_redrive().map(|(due, _)| due);
        let import = self.first_state_import().map(|(due, _)| due);
        let deduplications = self.deduplications.due();
        let due_times = [sweep, queues, topics, redrives, import, deduplications];
        due_times.into_iter().flatten().min()
    }

    /// Drops the oldest retained events of `topic`, or else of the largest, in a bounded step.
    pub(crate) fn free_disk_space(
        &mut self,
        topic: Option<TopicId>,
        bytes: u64,
    ) -> Result<Outcome, Fault> {
        self.topics.write_pending(&mut self.tables);
        let dropped =
            self.topics
                .free_disk_space(&mut self.tables, topic, bytes, limit::TICK_WORK_MAX)?;
        Ok(Outcome::GaveWay(dropped))
    }

    /// Estimates the bytes of a topic's retained events that cursors have yet to process.
    #[must_use]
    pub fn pinned_bytes(&self, topic: TopicId) -> u64 {
        self.topics.pinned_bytes(topic)
    }
}
