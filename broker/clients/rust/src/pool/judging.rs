//! Decides from a handler's result which messages to ack, nack, reject or release.

use super::Pool;
use super::batch::Batch;
use super::job::Job;
use super::narrowing::FAILURES_MAX;
use crate::handler::Failure;
use crate::verdict::Verdict;

impl Pool {
    /// The messages that are still held afterwards wait in the batch's `narrowing`.
    pub(super) fn judge(&mut self, number: u64, result: Result<(), Failure>) {
        let Err(failure) = result else {
            self.settle_where(number, &Verdict::Ack, |job| job.is_in_call);
            return self.record_success(number);
        };

        if self.reject_named(number, &failure) || self.divide(number, &failure) {
            return;
        }
        if failure.is_unexpected() {
            return self.fail_call(number, &failure);
        }

        if failure.is_reject() {
            self.settle_where(number, &failure.verdict, |job| job.is_in_call);
        } else {
            self.settle_batch(number, &failure.verdict);
        }
        self.record_success(number);
    }

    /// Gives the verdict to the messages of the latest call, and releases the others.
    pub(super) fn settle_batch(&mut self, number: u64, verdict: &Verdict) {
        self.settle_where(number, verdict, |job| job.is_in_call);
        self.settle_where(number, &Verdict::Release, |_| true);
    }

    /// Counts the messages of the latest call towards slowing down.
    pub(super) fn record_failure(&mut self, number: u64) {
        let Some(batch) = self.batches.get_mut(&number) else {
            return;
        };
        batch.narrowing.record_failure();

        let attempts = batch.jobs_in_call().map(|job| job.receive_count);
        let lowest_attempt = attempts.min().unwrap_or(1);
        let size = batch.jobs_in_call().count();
        if self.pace.record_failure(size, lowest_attempt) {
            let why = "every call fails; `slow_down(false)` turns this off";
            self.leases.warn("slowing down", why);
        }
    }

    fn record_success(&mut self, number: u64) {
        self.pace.restore();
        if let Some(batch) = self.batches.get_mut(&number) {
            batch.narrowing.record_success();
        }
    }

    /// Applies a rejection that names a message of the call. Tells whether it is one.
    fn reject_named(&mut self, number: u64, failure: &Failure) -> bool {
        let Some(batch) = self.batches.get_mut(&number) else {
            return false;
        };
        let is_named = |job: &Job| failure.named_receipt.as_ref() == Some(&job.receipt);
        if !batch.jobs_in_call().any(is_named) {
            return false;
        }

        batch.narrowing.repeat(&batch.jobs);
        self.settle_where(number, &failure.verdict, is_named);
        self.record_success(number);
        true
    }

    /// Keeps a failure from the messages that it may not be about. Tells whether it has.
    fn divide(&mut self, number: u64, failure: &Failure) -> bool {
        let is_narrowed = self.options.narrow && (failure.is_unexpected() || failure.is_reject());
        if !is_narrowed || !self.batches.get(&number).is_some_and(Batch::is_divisible) {
            return false;
        }

        // This releases the messages behind one that the handler has returned itself.
        self.settle_where(number, &Verdict::Release, |_| false);

        if let Some(batch) = self.batches.get_mut(&number) {
            batch.narrowing.record_failure();
            if batch.narrowing.halve(&batch.jobs) {
                let subject = "narrowing down a failed batch";
                self.leases.warn(subject, cause_of_division(failure));
            }
        }
        true
    }

    /// Nacks the messages of a call that has ended with an error, and reports it for each.
    fn fail_call(&mut self, number: u64, failure: &Failure) {
        self.give_up_at_bound(number);
        self.report(number, failure);
        self.record_failure(number);
        self.settle_where(number, &failure.verdict, |job| job.is_in_call);
    }

    /// After too many failed calls, also fails the unsettled messages on their first attempt.
    /// A retry may be on its last attempt, so it fails only alone.
    fn give_up_at_bound(&mut self, number: u64) {
        let Some(batch) = self.batches.get_mut(&number) else {
            return;
        };
        let fails = |job: &Job| job.is_held() && (job.is_in_call || job.receive_count == 1);
        if !batch.narrowing.is_last_chance() || !batch.jobs.iter().any(fails) {
            return;
        }

        for job in &mut batch.jobs {
            job.is_in_call = fails(job);
        }

        let size = batch.jobs_in_call().count();
        if size > 1 {
            let why = format!(
                "over {FAILURES_MAX} calls in a row have failed, so {size} messages fail together"
            );
            self.leases.warn("stopped narrowing down a batch", why);
        }
    }

    fn report(&self, number: u64, failure: &Failure) {
        let Some(batch) = self.batches.get(&number) else {
            return;
        };

        // The error for a single message belongs to it, even if the handler has settled it.
        let is_single = batch.jobs_in_call().count() == 1;
        let jobs = batch.jobs_in_call();
        let failed = jobs.filter(|job| job.is_held() || is_single);
        let messages = failed.filter_map(Job::message);
        self.reporter.report(&self.leases.path, failure, messages);
    }

    /// Settles the chosen messages that are held, and releases what would overtake a returned one.
    fn settle_where(&mut self, number: u64, verdict: &Verdict, is_chosen: impl Fn(&Job) -> bool) {
        let Some(batch) = self.batches.get(&number) else {
            return;
        };
        for (job_number, verdict) in batch.verdicts(verdict, is_chosen, self.is_ordered) {
            self.settle(job_number, verdict);
        }
    }
}

fn cause_of_division(failure: &Failure) -> &str {
    if failure.is_reject() {
        "its rejection names no message"
    } else {
        failure.reason().unwrap_or("an error without a text")
    }
}
