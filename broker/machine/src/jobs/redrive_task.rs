//! Background redrives, which take one step per tick. Each dead-letter queue stores its last few.
//!
//! A *pass* scans the queue once. Entries that were leased or had to wait need another pass.

use millrace_model::jobs::job::JobState;
use millrace_model::jobs::redrive::{RedriveCursor, RedriveTask};
use millrace_model::log::command::{QueueHistory, Redrive, StartRedrive, StopRedrive};
use millrace_model::{Fault, Feature, Outcome, QueueId, Refusal, Tables, Timestamp, limit};
use serde::{Deserialize, Serialize};

use crate::Machine;
use crate::storage::keys;
use crate::storage::records::{Record, Records};

/// The redrive tasks of one queue.
///
/// Invariant: only the last task can be running.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QueueRedrives {
    /// The id of the last task.
    last: u64,
    /// The latest tasks, oldest first.
    tasks: Vec<RedriveTask>,
    /// When the running task takes its next step.
    next_at: Timestamp,
    /// The position of the last task. Never set at format 1, and omitted when unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cursor: Option<RedriveCursor>,
}

impl Record for QueueRedrives {
    type Id = QueueId;
    const TAG: u8 = keys::REDRIVES;
    const NAME: &str = "redrives of a queue";

    fn violation(&self) -> Option<&'static str> {
        let (_, earlier_tasks) = self.tasks.split_last()?;
        let is_earlier_running = earlier_tasks.iter().any(RedriveTask::is_running);
        is_earlier_running.then_some("an earlier task is still running")
    }
}

impl QueueRedrives {
    /// Restores the tasks of a moved queue, if it has any.
    pub(crate) fn from_history(history: &QueueHistory) -> Option<Self> {
        Some(Self {
            last: history.redrives.last()?.id,
            tasks: history.redrives.clone(),
            next_at: history.redrive_at,
            cursor: history.redrive_cursor.clone(),
        })
    }

    /// Converts the tasks into the history that moves with the queue.
    pub(crate) fn into_history(self, acked_from: Option<u64>) -> QueueHistory {
        QueueHistory {
            acked_from,
            redrives: self.tasks,
            redrive_at: self.next_at,
            redrive_cursor: self.cursor,
        }
    }

    pub(crate) fn tasks(&self) -> &[RedriveTask] {
        &self.tasks
    }

    pub(crate) fn running(&self) -> Option<&RedriveTask> {
        self.tasks.last().filter(|task| task.is_running())
    }

    /// Assigns the next id to a task, and starts it.
    pub(crate) fn begin(&mut self, mut task: RedriveTask) -> &RedriveTask {
        assert!(self.running().is_none(), "only one task runs at a time");
        self.last += 1;
        task.id = self.last;
        self.next_at = task.started_at;
        if self.tasks.len() == limit::REDRIVES_KEPT_MAX {
            self.tasks.remove(0);
        }
        self.tasks.push(task);
        &self.tasks[self.tasks.len() - 1]
    }

    pub(crate) fn task_mut(&mut self, id: u64) -> Option<&mut RedriveTask> {
        self.tasks.iter_mut().find(|task| task.id == id)
    }

    /// Records a step of the running task. The task ends in the state `end`, if that is set, and
    /// otherwise continues after `pause_ms`.
    pub(crate) fn record_step(
        &mut self,
        at: Timestamp,
        moved: u64,
        end: Option<JobState>,
        pause_ms: u64,
    ) {
        let task = self.tasks.last_mut().expect("a task is running");
        task.moved += moved;
        if let Some(state) = end {
            task.end(at, state);
        }
        self.next_at = at.plus_ms(pause_ms);
    }
}

pub(crate) type Redrives = Records<QueueRedrives>;

impl Redrives {
    /// Returns the queues with a running task, and the time of each next step.
    pub(crate) fn due(&self) -> impl Iterator<Item = (Timestamp, QueueId)> {
        let running = self
            .iter()
            .filter(|(_, redrives)| redrives.running().is_some());
        running.map(|(id, redrives)| (redrives.next_at, id))
    }
}

/// Pause of a task whose entries are still moving to this group, in milliseconds.
const ARRIVAL_PAUSE_MS: u64 = 100;

/// The bounds of the pause between two passes. The pause is 1 ms for each sequence that the next
/// pass covers, so that waiting for a lease does not keep the group busy.
const RETRY_PAUSE_MS_MIN: u64 = 1_000;
const RETRY_PAUSE_MS_MAX: u64 = 60_000;

impl Machine<dyn Tables> {
    /// Starts a task for the dead letters that are ready now.
    pub(crate) fn start_redrive(&mut self, start: StartRedrive) -> Outcome {
        let id = start.queue;
        let to = start.to.as_ref().map(|(queue, _)| *queue);
        if let Err(refusal) = self.check_redrive(&self.step_command(id, to, 0)) {
            return Outcome::Refused(refusal);
        }
        let running = self
            .redrives
            .get(id)
            .and_then(|redrives| redrives.running());
        if let Some(running) = running {
            return Outcome::Refused(Refusal::RedriveRunning(running.id));
        }

        let queue = self.queues.get(id).expect("the queue is local");
        let (ready, cursor) = if self.format.has(Feature::RedriveCursor) {
            // The stats include entries that are still in transit.
            let cursor = RedriveCursor::new(queue.tail());
            (queue.stats().state.ready, Some(cursor))
        } else {
            (queue.ready(), None)
        };
        let task = RedriveTask {
            id: 0, // Assigned by `begin`.
            to: start.to,
            per_second: start.per_second,
            total: ready.min(start.max.unwrap_or(u64::MAX)),
            moved: 0,
            started_at: self.state.time,
            ended_at: None,
            state: JobState::Running,
        };

        let redrives = self.redrives.edit(id);
        redrives.cursor = cursor;
        Outcome::RedriveTask(redrives.begin(task).clone())
    }

    pub(crate) fn stop_redrive(&mut self, stop: StopRedrive) -> Outcome {
        let at = self.state.time;
        if self.queues.get(stop.queue).is_none() {
            return self.refuse_queue(stop.queue);
        }

        let redrives = self.redrives.edit_existing(stop.queue);
        let Some(task) = redrives.and_then(|redrives| redrives.task_mut(stop.id)) else {
            return Outcome::Refused(Refusal::RedriveNotFound(stop.id));
        };
        if task.is_running() {
            task.end(at, JobState::Cancelled);
        }
        Outcome::RedriveTask(task.clone())
    }

    /// Returns the task that is due first. A frozen queue's task continues in the target group.
    pub(crate) fn first_redrive(&self) -> Option<(Timestamp, QueueId)> {
        let due = self.redrives.due();
        due.filter(|(_, id)| self.moves.frozen(*id).is_none()).min()
    }

    /// Advances the tasks that are due, over at most `budget` entries.
    pub(crate) fn step_redrives(&mut self, budget: usize) -> Result<usize, Fault> {
        let mut work = 0;
        while work < budget
            && let Some((due, id)) = self.first_redrive()
            && due <= self.state.time
        {
            work += self.step_redrive(id, budget - work)?;
        }
        self.queues.reindex_touched();
        Ok(work)
    }

    /// Takes one step of a task, and returns how many entries it examined, at least 1.
    fn step_redrive(&mut self, id: QueueId, budget: usize) -> Result<usize, Fault> {
        let redrives = self.redrives.get(id).expect("a due task is running");
        if redrives.cursor.is_none() && !self.format.has(Feature::RedriveCursor) {
            return self.step_from_front(id, budget);
        }

        let task = redrives.running().expect("a due task is running").clone();
        let queue = self.queues.get(id).expect("a task's queue is local");
        let at = self.state.time;
        let cursor = redrives.cursor.clone();
        let mut cursor = cursor.unwrap_or_else(|| RedriveCursor::new(queue.tail()));
        if queue.in_transit_count() > 0 {
            let redrives = self.redrives.edit(id);
            redrives.record_step(at, 0, None, ARRIVAL_PAUSE_MS);
            return Ok(1);
        }

        let remaining = task.total - task.moved;
        let paced_max = pace(task.per_second).messages;
        let max = paced_max.min(u32::try_from(remaining).unwrap_or(u32::MAX));
        let step = self.step_command(id, task.to.map(|(queue, _)| queue), max);
        // If the target is gone, the first ready entry ends the task.
        let counts = self.redrive_from(&step, &mut cursor, budget as u64)?;

        let rate = task.per_second.map(|rate| u64::from(rate.max(1)));
        let mut pause_ms = rate.map_or(0, |rate| (counts.moved * 1_000).div_ceil(rate));
        let end = if counts.moved == remaining {
            Some(JobState::Done)
        } else if !cursor.is_at_end() {
            None
        } else if let Some(from) = cursor.retry_from.take() {
            // Start another pass at the first entry that had to wait.
            cursor.next = from;
            cursor.full.retain(|id| !self.is_awaited_target(*id));
            let retry_ms = (cursor.until - from).clamp(RETRY_PAUSE_MS_MIN, RETRY_PAUSE_MS_MAX);
            pause_ms = pause_ms.max(retry_ms);
            None
        } else if cursor.has_leftovers {
            Some(JobState::Failed)
        } else {
            Some(JobState::Done)
        };

        let redrives = self.redrives.edit(id);
        redrives.cursor = end.is_none().then_some(cursor);
        redrives.record_step(at, counts.moved, end, pause_ms);
        Ok(usize::try_from(counts.examined).unwrap_or(budget).max(1))
    }

    /// Takes a step of format 1, which has no cursor. A step that moves fewer entries than
    /// requested ends the task.
    fn step_from_front(&mut self, id: QueueId, budget: usize) -> Result<usize, Fault> {
        let running = self
            .redrives
            .get(id)
            .and_then(|redrives| redrives.running());
        let task = running.expect("a due task is running");
        let Pace { messages, pause_ms } = pace(task.per_second);
        let remaining = task.total - task.moved;
        let max = remaining.min(messages.into()).min(budget as u64);
        let to = task.to.as_ref().map(|(queue, _)| *queue);
        let step = self.step_command(id, to, u32::try_from(max).unwrap_or(u32::MAX));
        let moved = match self.redrive(&step)? {
            Outcome::Redriven(moved) => moved,
            // A queue is gone.
            _ => 0,
        };
        let has_ready = self.queues.get(id).is_some_and(|queue| queue.ready() > 0);
        let end = match moved {
            _ if moved == remaining => Some(JobState::Done),
            _ if moved == max => None,
            // Ready entries stayed behind, so their target is missing or full.
            _ if has_ready => Some(JobState::Failed),
            _ => Some(JobState::Done),
        };
        let redrives = self.redrives.edit(id);
        redrives.record_step(self.state.time, moved, end, pause_ms);
        Ok(usize::try_from(moved).unwrap_or(budget).max(1))
    }

    /// Builds the command for a step that moves at most `max` entries to a local queue.
    fn step_command(&self, queue: QueueId, to: Option<QueueId>, max: u32) -> Redrive {
        Redrive {
            queue,
            to,
            group: None,
            revision: self.state.revision,
            max,
        }
    }
}

/// The size of a step, and the pause after it.
struct Pace {
    messages: u32,
    pause_ms: u64,
}

/// Splits a rate into at most ten steps per second.
fn pace(per_second: Option<u32>) -> Pace {
    let Some(rate) = per_second else {
        return Pace {
            messages: limit::REDRIVE_MESSAGES_MAX,
            pause_ms: 0,
        };
    };
    let messages = (rate / 10).max(1);
    let pause_ms = (u64::from(messages) * 1_000).div_ceil(rate.max(1).into());
    Pace { messages, pause_ms }
}
