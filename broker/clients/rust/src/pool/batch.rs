//! The messages that a handler gets together, and its deadlines. One message is a batch of one.

use std::collections::HashSet;
use std::mem;
use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::job::{Job, Lease};
use super::narrowing::Narrowing;
use super::{Options, WIND_DOWN};
use crate::message::Message;
use crate::verdict::Verdict;

/// How far a batch's handler is.
pub(super) enum Stage {
    Waiting,
    Running,
    /// It is cancelled, and has until then to return. The verdict replaces its own.
    WindingDown(Verdict, Instant),
    /// It was aborted then, which takes effect when it next yields.
    Aborted(Instant),
    /// It has returned, or will never start.
    Ended,
}

/// What a batch needs now.
pub(super) enum Need {
    Nothing(Option<Instant>),
    Lose,
    Release,
    Cancel { is_timed_out: bool },
    Abort(Verdict),
}

/// Occupies a slot until its leases are over and its handler has ended.
pub(super) struct Batch {
    /// The number of its first job. The others have the following ones.
    pub(super) number: u64,
    pub(super) jobs: Vec<Job>,
    /// Those of the next call, until the handler takes them.
    messages: Vec<Message>,
    pub(super) narrowing: Narrowing,
    capacity: usize,
    pub(super) stage: Stage,
    /// While its handler runs.
    pub(super) task: Option<AbortHandle>,
    pub(super) cancellation: CancellationToken,
    /// When it may start, and then when its latest call has started.
    pub(super) since: Instant,
}

impl Batch {
    pub(super) fn new(number: u64, capacity: usize, starts_by: Instant) -> Self {
        Self {
            number,
            jobs: Vec::new(),
            messages: Vec::new(),
            narrowing: Narrowing::default(),
            capacity,
            stage: Stage::Waiting,
            task: None,
            cancellation: CancellationToken::new(),
            since: starts_by,
        }
    }

    pub(super) fn is_waiting(&self) -> bool {
        matches!(self.stage, Stage::Waiting)
    }

    /// How many more messages it takes.
    pub(super) fn room(&self) -> usize {
        if self.is_waiting() {
            self.capacity - self.jobs.len()
        } else {
            0
        }
    }

    pub(super) fn add(&mut self, job: Job, message: Message, now: Instant) {
        self.jobs.push(job);
        self.messages.push(message);

        if self.room() == 0 {
            self.end_wait(now);
        }
    }

    pub(super) fn end_wait(&mut self, now: Instant) {
        self.since = self.since.min(now);
    }

    pub(super) fn numbered_jobs(&self) -> impl Iterator<Item = (u64, &Job)> {
        (self.number..).zip(&self.jobs)
    }

    pub(super) fn jobs_in_call(&self) -> impl Iterator<Item = &Job> {
        self.jobs.iter().filter(|job| job.is_in_call)
    }

    /// Whether the latest call had more than one message, and at least one is still unsettled.
    pub(super) fn is_divisible(&self) -> bool {
        self.jobs_in_call().count() > 1 && self.jobs_in_call().any(Job::is_held)
    }

    /// Messages whose acks can go with the next receive no longer count.
    pub(super) fn takes_slot(&self) -> bool {
        let is_unsettled = |job: &Job| matches!(job.lease, Lease::Held | Lease::Settling);
        self.task.is_some() || self.jobs.iter().any(is_unsettled)
    }

    /// A handler that has settled its messages itself still gets its grace.
    pub(super) fn delays_stop(&self) -> bool {
        matches!(self.stage, Stage::Running) || self.jobs.iter().any(Job::is_held)
    }

    pub(super) fn is_over(&self) -> bool {
        self.task.is_none() && !self.jobs.iter().any(Job::is_leased)
    }

    /// Makes the messages at these positions those of the next call.
    pub(super) fn select(&mut self, part: &[usize]) {
        for job in &mut self.jobs {
            job.is_in_call = false;
        }

        for position in part {
            let job = &mut self.jobs[*position];
            job.is_in_call = true;
            self.messages.extend(job.message().cloned());
        }
    }

    /// Takes the messages for the handler.
    pub(super) fn start(&mut self, now: Instant) -> Vec<Message> {
        self.stage = Stage::Running;
        self.since = now;

        // The handler gets a child, so that only the worker can cancel the batch.
        let child = self.cancellation.child_token();
        for message in &mut self.messages {
            message.cancellation = child.clone();
        }
        mem::take(&mut self.messages)
    }

    pub(super) fn cancel(&mut self, verdict: Verdict, now: Instant) {
        match self.stage {
            Stage::Waiting => self.stage = Stage::Ended,
            Stage::Running => self.stage = Stage::WindingDown(verdict, now + WIND_DOWN),
            _ => {}
        }
        self.cancellation.cancel();
    }

    pub(super) fn abort(&mut self, now: Instant) {
        self.stage = Stage::Aborted(now);
        self.task.iter().for_each(AbortHandle::abort);
    }

    /// What an outcome for the chosen messages means for those that are still held.
    pub(super) fn verdicts(
        &self,
        outcome: &Verdict,
        is_chosen: impl Fn(&Job) -> bool,
        is_ordered: bool,
    ) -> Vec<(u64, Verdict)> {
        let mut returned_keys = HashSet::new();
        let mut verdicts = Vec::new();

        for (number, job) in self.numbered_jobs() {
            let gets_outcome = job.is_held() && is_chosen(job);

            // No message may overtake an earlier one of its key that goes back to the queue.
            if job.is_held() && returned_keys.contains(&job.key) {
                verdicts.push((number, Verdict::Release));
            } else if gets_outcome {
                verdicts.push((number, outcome.clone()));
            }

            if is_ordered && (job.is_returned || (gets_outcome && outcome.returns_message())) {
                returned_keys.insert(&job.key);
            }
        }
        verdicts
    }

    /// `grace_ends` is that of a stop.
    pub(super) fn need(
        &self,
        now: Instant,
        options: &Options,
        grace_ends: Option<Instant>,
        is_paused: bool,
    ) -> Need {
        let held = self.jobs.iter().filter(|job| job.is_held());
        let oldest_renewal = held.map(|job| job.renewed).min();
        let lease_ends = oldest_renewal.map(|renewed| renewed + options.lease);
        if lease_ends.is_some_and(|end| now >= end) {
            return Need::Lose;
        }

        let time_ends = self.since + options.handler_timeout;
        let call_ends = grace_ends.map_or(time_ends, |end| end.min(time_ends));
        let until = |at: Instant| Need::Nothing(Some(lease_ends.map_or(at, |end| end.min(at))));
        match &self.stage {
            Stage::Waiting if is_paused || grace_ends.is_some() => Need::Release,
            Stage::Waiting if now < self.since => until(self.since),
            Stage::Waiting if now < time_ends => until(time_ends),
            Stage::Waiting => Need::Release,
            Stage::Running if now < call_ends => until(call_ends),
            Stage::Running => Need::Cancel {
                is_timed_out: now >= time_ends,
            },
            Stage::WindingDown(_, at) if now < *at => until(*at),
            Stage::WindingDown(verdict, _) => Need::Abort(verdict.clone()),
            // It has lost another of its leases before it could start.
            Stage::Ended if lease_ends.is_some() => Need::Release,
            Stage::Aborted(_) | Stage::Ended => Need::Nothing(None),
        }
    }
}

pub(super) fn timed_out(after: Duration) -> String {
    format!("the handler timed out after {} s", after.as_secs_f64())
}
