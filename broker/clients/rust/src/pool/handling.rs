//! How a worker starts, cancels and ends the calls of its handler.

use std::collections::HashSet;
use std::mem;

use tokio::task::{self, JoinError};
use tokio::time::Instant;

use super::batch::{Batch, Need, Stage, timed_out};
use super::job::{Job, Lease};
use super::{Phase, Pool, WIND_DOWN};
use crate::error::{Error, ErrorKind};
use crate::handler::Failure;
use crate::verdict::Verdict;

type Returned = Result<(task::Id, Result<(), Failure>), JoinError>;

impl Pool {
    pub(super) fn review_batch(&mut self, number: u64, now: Instant) {
        let Some(batch) = self.batches.get_mut(&number) else {
            return;
        };
        let grace_ends = match self.phase {
            Phase::Working => None,
            Phase::Stopping { grace_ends } => Some(grace_ends),
            Phase::Settling { .. } => Some(now),
        };

        match batch.need(now, &self.options, grace_ends, self.is_paused) {
            Need::Nothing(until) => self.due = until.map_or(self.due, |at| at.min(self.due)),
            Need::Lose => self.lose_expired(number, now),
            Need::Release => {
                batch.stage = Stage::Ended;
                self.settle_batch(number, &Verdict::Release);
            }
            Need::Abort(verdict) => {
                batch.abort(now);
                self.settle_batch(number, &verdict);
                let why = "it has not returned since its cancellation";
                self.leases.warn("dropping a handler", why);
            }
            Need::Cancel { is_timed_out: true } => {
                let reason = timed_out(self.options.handler_timeout);
                self.leases.warn("cancelling a handler", &reason);
                batch.cancel(Verdict::Nack(None, Some(reason)), now);
                self.due = now;

                self.record_failure(number);
            }
            Need::Cancel { .. } => {
                batch.cancel(Verdict::Release, now);
                self.due = now;
            }
        }
    }

    pub(super) fn start_handlers(&mut self, now: Instant) {
        let is_ready = |batch: &Batch| batch.is_waiting() && batch.since <= now;
        if !self.batches.values().any(is_ready) {
            return;
        }

        let mut busy_keys = self.busy_keys();
        for batch in self.batches.values_mut().filter(|batch| is_ready(batch)) {
            // A poll for the rest of a batch can return after that batch has taken the last slot.
            if self.handlers.len() >= self.options.concurrency {
                break;
            }
            if batch.jobs.iter().any(|job| busy_keys.contains(&job.key)) {
                continue;
            }

            let call = (self.handler)(batch.start(now), batch.cancellation.clone());
            batch.task = Some(self.handlers.spawn(call));
            self.due = self.due.min(now + self.options.handler_timeout);

            if self.is_ordered {
                let keys = batch.jobs.iter().map(|job| &job.key);
                busy_keys.extend(keys.filter(|key| key.is_some()).cloned());
            }
        }
    }

    /// The broker frees a key when its lease ends, although the handler may still run.
    fn busy_keys(&self) -> HashSet<Option<String>> {
        let mut keys = HashSet::new();
        if !self.is_ordered {
            return keys;
        }

        for batch in self.batches.values().filter(|batch| batch.task.is_some()) {
            // Messages that a subscription delivered without a key are ordered too, under its name.
            let blocking = batch.jobs.iter();
            let blocking = blocking.filter(|job| job.key.is_some() || !job.is_held());
            keys.extend(blocking.map(|job| job.key.clone()));
        }
        keys
    }

    pub(super) fn finish(&mut self, returned: Returned) {
        // A verdict that the handler has given itself comes before its outcome.
        self.read_signals();

        let (id, result) = returned.unwrap_or_else(|error| (error.id(), Err(failure_of(error))));
        let has_id = |batch: &Batch| batch.task.as_ref().is_some_and(|task| task.id() == id);
        let Some(batch) = self.batches.values_mut().find(|batch| has_id(batch)) else {
            return;
        };
        batch.task = None;

        let number = batch.number;
        match mem::replace(&mut batch.stage, Stage::Ended) {
            // A cancelled handler that returns has not necessarily done its work.
            Stage::WindingDown(verdict, _) => self.settle_batch(number, &verdict),
            Stage::Aborted(_) => {}
            _ => {
                self.judge(number, result);
                self.start_next_part(number);
            }
        }
    }

    /// Goes on with a batch that is narrowed down. It starts at once, to keep its slot and keys.
    fn start_next_part(&mut self, number: u64) {
        let Some(batch) = self.batches.get_mut(&number) else {
            return;
        };
        let Some(part) = batch.narrowing.next_part(&batch.jobs, self.is_ordered) else {
            return;
        };
        if self.phase != Phase::Working || self.health.paused() {
            return self.settle_batch(number, &Verdict::Release);
        }

        batch.select(&part);
        let call = (self.handler)(batch.start(Instant::now()), batch.cancellation.clone());
        batch.task = Some(self.handlers.spawn(call));
    }

    /// Leaves these messages of running calls to the application, which is settling them.
    pub(super) fn accept_verdict(&mut self, receipts: &HashSet<String>, verdict: &Verdict) {
        let batches = self.batches.values_mut();
        let running = batches.filter(|batch| batch.task.is_some());

        for job in running.flat_map(|batch| &mut batch.jobs) {
            if job.is_held() && receipts.contains(&job.receipt) {
                job.lease = Lease::Over;
                job.is_returned = verdict.returns_message();
                self.health.count(verdict);
            }
        }
    }

    fn lose_expired(&mut self, number: u64, now: Instant) {
        let Some(batch) = self.batches.get(&number) else {
            return;
        };
        let has_expired = |job: &Job| job.is_held() && now >= job.renewed + self.options.lease;
        let expired = batch.numbered_jobs().filter(|(_, job)| has_expired(job));
        let job_numbers: Vec<_> = expired.map(|(job_number, _)| job_number).collect();

        for job_number in job_numbers {
            self.lose(job_number, "it could not be extended in time");
        }
    }

    /// Gives up a job's lease, and cancels its whole batch.
    pub(super) fn lose(&mut self, job_number: u64, why: &str) {
        self.mark(&[job_number], Lease::Over);
        self.leases.warn("lost a lease", why);

        let now = Instant::now();
        self.due = now;
        if let Some(batch) = self.batch_of(job_number) {
            batch.cancel(Verdict::Release, now);
        }
    }

    /// Only a handler that blocks its thread outlasts being aborted.
    pub(super) fn fail_if_stuck(&mut self, now: Instant) {
        if !self.is_working() || self.free_slots() > 0 || self.count(Job::is_settling) > 0 {
            return;
        }

        let allowed = self.options.handler_timeout + self.options.grace;
        let mut latest = None;
        for batch in self.batches.values() {
            match batch.stage {
                // It is still filling, and may yet start.
                Stage::Waiting if now < batch.since => return,
                _ if batch.task.is_none() => {}
                Stage::Aborted(at) => {
                    latest = latest.max(Some((at + WIND_DOWN).max(batch.since + allowed)));
                }
                _ => return,
            }
        }

        if latest.is_some_and(|at| self.is_due(at, now)) {
            let detail = format!("the handlers of {} block their threads", self.leases.path);
            self.fail(Error::new(ErrorKind::HandlersStuck, detail));
        }
    }
}

fn failure_of(error: JoinError) -> Failure {
    match error.try_into_panic() {
        Ok(payload) => Failure::panicked(&*payload),
        Err(error) => error.into(),
    }
}
