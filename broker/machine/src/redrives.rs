//! Redrives that go on by themselves: the last few of each dead-letter queue.

use millrace_model::jobs::job::JobState;
use millrace_model::jobs::redrive::{RedriveCursor, RedriveTask};
use millrace_model::log::command::QueueHistory;
use millrace_model::{QueueId, Timestamp, limit};
use serde::{Deserialize, Serialize};

use crate::keys;
use crate::records::{Record, Records};

/// The redrives of one queue.
///
/// Invariant: only the last one can be running.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QueueRedrives {
    /// The number of the last one.
    last: u64,
    /// The last few, the oldest first.
    tasks: Vec<RedriveTask>,
    /// When the running one goes on.
    next_at: Timestamp,
    /// The position of the last one. Never set at format 1, and not written when unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cursor: Option<RedriveCursor>,
}

impl Record for QueueRedrives {
    type Id = QueueId;
    const TAG: u8 = keys::REDRIVES;
    const NAME: &str = "redrives of a queue";

    fn violation(&self) -> Option<&'static str> {
        let before = self
            .tasks
            .split_last()
            .map_or(&[][..], |(_, before)| before);
        let two_run = before.iter().any(RedriveTask::is_running);
        two_run.then_some("one runs that is not the last")
    }
}

impl QueueRedrives {
    /// The redrives that came with a queue; `None` if it never had one.
    pub(crate) fn from_history(history: &QueueHistory) -> Option<Self> {
        Some(Self {
            last: history.redrives.last()?.id,
            tasks: history.redrives.clone(),
            next_at: history.redrive_at,
            cursor: history.redrive_cursor.clone(),
        })
    }

    /// The history with which the queue is handed over.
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

    /// The one that runs.
    pub(crate) fn running(&self) -> Option<&RedriveTask> {
        self.tasks.last().filter(|task| task.is_running())
    }

    /// Begins one, which gets its number here.
    pub(crate) fn begin(&mut self, mut task: RedriveTask) -> &RedriveTask {
        assert!(self.running().is_none(), "one runs at a time");
        self.last += 1;
        task.id = self.last;
        self.next_at = task.started_at;
        if self.tasks.len() == limit::REDRIVES_KEPT_MAX {
            self.tasks.remove(0);
        }
        self.tasks.push(task);
        &self.tasks[self.tasks.len() - 1]
    }

    /// The one of this number, to be changed.
    pub(crate) fn task(&mut self, id: u64) -> Option<&mut RedriveTask> {
        self.tasks.iter_mut().find(|task| task.id == id)
    }

    /// So many messages more have moved; `end` says how it ended, if it has. It goes on after
    /// `pause_ms`.
    pub(crate) fn moved(
        &mut self,
        at: Timestamp,
        moved: u64,
        end: Option<JobState>,
        pause_ms: u64,
    ) {
        let task = self.tasks.last_mut().expect("one is running");
        task.moved += moved;
        if let Some(state) = end {
            task.end(at, state);
        }
        self.next_at = at.plus_ms(pause_ms);
    }
}

/// The redrives of all queues of the group.
pub(crate) type Redrives = Records<QueueRedrives>;

impl Redrives {
    /// The queues with a running redrive, and when each goes on.
    pub(crate) fn due(&self) -> impl Iterator<Item = (Timestamp, QueueId)> {
        let running = self.iter().filter(|(_, it)| it.running().is_some());
        running.map(|(id, it)| (it.next_at, id))
    }
}
