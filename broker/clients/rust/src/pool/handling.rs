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

            let messages = batch.start(now, self.reporter.hook.is_some());
            let call = (self.handler)(messages, batch.cancellation.clone());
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
        let verdict = match (mem::replace(&mut batch.stage, Stage::Ended), result) {
            // A cancelled handler that returns has not necessarily done its work.
            (Stage::WindingDown(verdict, _), _) => verdict,
            (Stage::Aborted(_), _) => return,
            (_, Err(failure)) if failure.is_unexpected() => {
                self.report(number, &failure);
                failure.verdict
            }
            (_, result) => {
                self.pace.restore();
                result.map_or_else(|failure| failure.verdict, |()| Verdict::Ack)
            }
        };
        self.settle_batch(number, &verdict);
    }

    /// Reports a handler's error for each message that it fails.
    fn report(&mut self, number: u64, failure: &Failure) {
        let Some(batch) = self.batches.get(&number) else {
            return;
        };
        let size = batch.jobs.len();

        // The error for a single message belongs to it, even if the handler has settled it.
        let copies = batch.messages.iter().zip(&batch.jobs);
        let failed = copies.filter(|(_, job)| job.is_held() || size == 1);
        let messages: Vec<_> = failed.map(|(message, _)| message).collect();
        self.reporter.report(&self.leases.path, failure, &messages);

        self.record_failure(number);
    }

    fn record_failure(&mut self, number: u64) {
        let Some(batch) = self.batches.get(&number) else {
            return;
        };

        let is_retry = batch.jobs.iter().all(|job| job.is_retry);
        if self.pace.record_failure(batch.jobs.len(), is_retry) {
            let why = "every call fails, so the worker takes one message at a time";
            self.leases.warn("slowing down", why);
        }
    }

    fn settle_batch(&mut self, number: u64, outcome: &Verdict) {
        let Some(batch) = self.batches.get(&number) else {
            return;
        };
        for (job_number, verdict) in batch.verdicts(outcome, self.is_ordered) {
            self.settle(job_number, verdict);
        }
    }

    /// Leaves these messages of running calls to the application, which is settling them.
    pub(super) fn accept_verdict(&mut self, receipts: &HashSet<String>, verdict: &Verdict) {
        let batches = self.batches.values_mut();
        let running = batches.filter(|batch| batch.task.is_some());

        for job in running.flat_map(|batch| &mut batch.jobs) {
            if job.is_held() && receipts.contains(&job.receipt) {
                job.lease = Lease::Over;
                job.is_returned = matches!(verdict, Verdict::Nack(..) | Verdict::Release);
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
