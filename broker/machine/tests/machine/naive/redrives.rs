//! The model of redrives with a cursor, and of background redrives.

use millrace_machine::{Machine, MemoryTables};
use millrace_model::jobs::job::JobState;
use millrace_model::jobs::redrive::{RedriveCursor, RedriveProgress, RedriveTask};
use millrace_model::log::command::{OutboxTarget, Redrive, RedriveStep, StartRedrive, StopRedrive};
use millrace_model::messaging::exit::Exit;
use millrace_model::messaging::totals::Entrance;
use millrace_model::{
    Feature, Outcome, Query, QueryResponse, QueueId, QueueKind, Refusal, Revision, Timestamp, limit,
};

use super::queue::{Entry, State};
use super::{Naive, missing};

/// All redrive tasks of a queue, with the next step and the position of the last one.
#[derive(Clone, Debug, Default)]
pub(super) struct Tasks {
    tasks: Vec<RedriveTask>,
    next_at: Timestamp,
    cursor: RedriveCursor,
}

impl Tasks {
    /// Returns the tasks that the machine still stores.
    fn known(&self) -> &[RedriveTask] {
        &self.tasks[self.tasks.len().saturating_sub(limit::REDRIVES_KEPT_MAX)..]
    }
}

impl Naive {
    pub(super) fn redrive_step(&mut self, step: &RedriveStep) -> Outcome {
        let nothing = Redrive {
            max: 0,
            ..step.redrive
        };
        let refused = match nothing.group {
            Some(group) => self.redrive_across(&nothing, group),
            None => self.redrive(&nothing),
        };
        if matches!(refused, Outcome::Refused(_)) {
            return refused;
        }
        let start = RedriveCursor::new(self.queues[&nothing.queue].next);
        let mut cursor = step.cursor.clone().unwrap_or(start);
        let moved = self.redrive_from(&step.redrive, &mut cursor);
        let next = (!cursor.is_at_end()).then_some(cursor);
        Outcome::RedriveProgress(RedriveProgress { moved, next })
    }

    /// Models `skip_removed` during a move: after a redrive, `taken` advances past the `absent`
    /// entries, which are in transit. It stops before `end`, the position of the first pass.
    pub(crate) fn skip_absent(&mut self, id: QueueId, absent: &[u64], end: Option<u64>) {
        let behind = self.behind(id, Some(self.queues[&id].taken)).into_iter();
        let skipped =
            behind.take_while(|it| absent.contains(it) && end.is_none_or(|end| *it < end));
        if let Some(last) = skipped.last() {
            self.queues.get_mut(&id).unwrap().taken = last;
        }
    }

    /// Goes through the entries by sequence, and returns how many moved.
    fn redrive_from(&mut self, redrive: &Redrive, cursor: &mut RedriveCursor) -> u64 {
        let mut moved = 0;
        while moved < u64::from(redrive.max) && !cursor.is_at_end() {
            let mut entries = self.queues[&redrive.queue].entries.iter();
            let next = entries.find(|it| (cursor.next..cursor.until).contains(&it.sequence));
            let Some(entry) = next.cloned() else {
                cursor.next = cursor.until;
                break;
            };
            cursor.next = entry.sequence + 1;
            moved += u64::from(self.redrive_one(redrive, cursor, &entry));
        }
        moved
    }

    fn redrive_one(
        &mut self,
        redrive: &Redrive,
        cursor: &mut RedriveCursor,
        entry: &Entry,
    ) -> bool {
        let (at, queue) = (self.at, &self.queues[&redrive.queue]);
        if queue.is_held(entry) {
            cursor.retry_from.get_or_insert(entry.sequence);
        }
        if !matches!(entry.state, State::Ready) || queue.is_overdue(at, entry) {
            return false;
        }
        let to = redrive.to.or(entry.letter.as_ref().map(|it| it.queue));
        let target = to.and_then(|to| Some((to, self.queues.get(&to)?)));
        let has_capacity = target.is_some_and(|(to, it)| {
            !(it.is_at_entry_limit()
                || it.is_at_byte_limit()
                || it.would_drop(1, entry.payload.len)
                || cursor.full.contains(&to))
        });
        if !has_capacity && redrive.group.is_none() {
            cursor.has_leftovers = true;
            match target {
                _ if redrive.to.is_some() => {
                    (cursor.next, cursor.retry_from) = (cursor.until, None);
                }
                Some((to, _)) if !cursor.full.contains(&to) => cursor.full.push(to),
                _ => {}
            }
            return false;
        }
        let is_postponed = |it: &Entry| {
            matches!(it.state, State::Ready)
                && cursor.retry_from.is_some_and(|at| it.sequence >= at)
        };
        let earlier = queue
            .entries
            .iter()
            .filter(|it| it.sequence < entry.sequence);
        let mut earlier = earlier.filter(|it| it.lane == entry.lane);
        if queue.config.kind == QueueKind::Fifo
            && earlier.any(|it| queue.is_held(it) || is_postponed(it))
        {
            cursor.retry_from.get_or_insert(entry.sequence);
            return false;
        }
        let (to, marks) = (to.unwrap(), entry.marks());
        let queue = self.queues.get_mut(&redrive.queue).unwrap();
        queue.remove(entry.sequence, Exit::Redriven(to));
        if let Some(group) = redrive.group {
            let to = OutboxTarget::entry(to, Some(0), marks, self.format.has(Feature::SafeRepairs));
            self.wait(group, entry.payload, to);
        } else {
            let target = self.queues.get_mut(&to).unwrap();
            target.append_anyway(at, entry.payload, 0, marks, None, Entrance::Redriven);
        }
        true
    }

    /// One step of a task with a cursor. It takes another pass for entries that had to wait.
    fn step_task(&mut self, id: QueueId, step: &Redrive) {
        let mut cursor = self.redrives[&id].cursor.clone();
        let moved = self.redrive_from(step, &mut cursor);
        let Tasks {
            tasks,
            next_at,
            cursor: stored,
        } = self.redrives.get_mut(&id).unwrap();
        let task = tasks.last_mut().unwrap();
        task.moved += moved;
        let rate = task.per_second.map(u64::from);
        let mut pause_ms = rate.map_or(0, |rate| (moved * 1_000).div_ceil(rate));
        match cursor.retry_from {
            _ if task.moved == task.total => task.end(self.at, JobState::Done),
            _ if !cursor.is_at_end() => {}
            Some(from) => (cursor.next, cursor.retry_from, pause_ms) = (from, None, 1_000),
            None if cursor.has_leftovers => task.end(self.at, JobState::Failed),
            None => task.end(self.at, JobState::Done),
        }
        (*next_at, *stored) = (self.at.plus_ms(pause_ms), cursor);
    }

    pub(super) fn start_redrive(&mut self, start: &StartRedrive) -> Outcome {
        let to = start.to.as_ref().map(|(queue, _)| *queue);
        let refused = self.redrive(&step_command(start.queue, to, 0));
        if matches!(refused, Outcome::Refused(_)) {
            return refused;
        }
        let (ready, at) = (self.ready(start.queue), self.at);
        let Tasks {
            tasks,
            next_at,
            cursor,
        } = self.redrives.entry(start.queue).or_default();
        if let Some(running) = tasks.iter().find(|task| task.is_running()) {
            return Outcome::Refused(Refusal::RedriveRunning(running.id));
        }
        (*next_at, *cursor) = (at, RedriveCursor::new(self.queues[&start.queue].next));
        tasks.push(RedriveTask {
            id: tasks.len() as u64 + 1,
            to: start.to.clone(),
            per_second: start.per_second,
            total: start.max.map_or(ready, |max| max.min(ready)),
            moved: 0,
            started_at: at,
            ended_at: None,
            state: JobState::Running,
        });
        Outcome::RedriveTask(tasks[tasks.len() - 1].clone())
    }

    pub(super) fn stop_redrive(&mut self, stop: StopRedrive) -> Outcome {
        if !self.queues.contains_key(&stop.queue) {
            return missing(stop.queue);
        }
        let tasks = self.redrives.entry(stop.queue).or_default();
        if !tasks.known().iter().any(|task| task.id == stop.id) {
            return Outcome::Refused(Refusal::RedriveNotFound(stop.id));
        }
        let task = &mut tasks.tasks[stop.id as usize - 1];
        if task.is_running() {
            task.end(self.at, JobState::Cancelled);
        }
        Outcome::RedriveTask(task.clone())
    }

    /// Advances each due task by a tenth of its rate per second.
    pub(super) fn step_redrives(&mut self) {
        while let Some((at, id)) = self.next_redrive()
            && at <= self.at
        {
            let task = self.redrives[&id].tasks.last().unwrap().clone();
            let to = task.to.map(|(queue, _)| queue);
            let (left, rate) = (task.total - task.moved, task.per_second.map(u64::from));
            let share = rate.map_or(u64::MAX, |rate| (rate / 10).max(1));
            let max = share.min(left);
            if self.format.has(Feature::RedriveCursor) {
                self.step_task(id, &step_command(id, to, max as u32));
                continue;
            }
            let moved = match self.redrive(&step_command(id, to, max as u32)) {
                Outcome::Redriven(moved) => moved,
                _ => 0,
            };
            let end = match moved {
                _ if moved == left => Some(JobState::Done),
                _ if moved == max => None,
                _ if self.ready(id) > 0 => Some(JobState::Failed),
                _ => Some(JobState::Done),
            };
            let Tasks { tasks, next_at, .. } = self.redrives.get_mut(&id).unwrap();
            let task = tasks.last_mut().unwrap();
            task.moved += moved;
            end.into_iter().for_each(|state| task.end(self.at, state));
            let rests_ms = rate.map_or(0, |rate| (share * 1_000).div_ceil(rate));
            *next_at = self.at.plus_ms(rests_ms);
        }
    }

    /// Returns the task that is due first.
    fn next_redrive(&self) -> Option<(Timestamp, QueueId)> {
        let running = self
            .redrives
            .iter()
            .filter_map(|(id, Tasks { tasks, next_at, .. })| {
                let last = tasks.last()?;
                last.is_running().then_some((*next_at, *id))
            });
        running.min()
    }

    fn ready(&self, queue: QueueId) -> u64 {
        let entries = self.queues[&queue].entries.iter();
        let ready = entries.filter(|entry| matches!(entry.state, State::Ready));
        ready.count() as u64
    }

    /// Asserts that the machine stores the same tasks.
    pub(super) fn check_redrives(&self, machine: &Machine<MemoryTables>, id: QueueId) {
        let known = self.redrives.get(&id).map_or(&[][..], Tasks::known);
        let answer = machine.query(&Query::Redrives(id)).unwrap();
        assert_eq!(answer, QueryResponse::Redrives(known.to_vec()));
    }
}

/// Builds the command for one step.
fn step_command(queue: QueueId, to: Option<QueueId>, max: u32) -> Redrive {
    Redrive {
        queue,
        to,
        group: None,
        revision: Revision(0),
        max,
    }
}
