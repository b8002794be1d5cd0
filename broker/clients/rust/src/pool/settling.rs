//! How a worker extends and settles its leases.

use std::collections::HashMap;
use std::sync::Arc;

use tokio::time::Instant;

use super::Pool;
use super::job::Lease;
use crate::error::Result;
use crate::leases::{Failed, RECEIPTS_MAX};
use crate::retry::{FOREVER, Retries, backoff};
use crate::verdict::Verdict;

#[derive(Default)]
pub(super) struct Extender {
    is_busy: bool,
    /// The attempts since all leases were last fresh.
    attempts: u32,
    not_before: Option<Instant>,
}

impl Pool {
    pub(super) fn settle(&mut self, number: u64, verdict: Verdict) {
        self.health.count(&verdict);

        let Some(job) = self.job_mut(number) else {
            return;
        };
        job.is_returned = verdict.returns_message();

        if verdict == Verdict::Ack {
            job.lease = Lease::AckDue;
        } else {
            job.lease = Lease::Settling;
            self.verdicts.push((number, verdict));
        }
    }

    pub(super) fn mark(&mut self, numbers: &[u64], lease: Lease) {
        for number in numbers {
            if let Some(job) = self.job_mut(*number) {
                job.lease = lease;
            }
        }
    }

    pub(super) fn receipts(&self, numbers: &[u64]) -> Vec<String> {
        let jobs = numbers.iter().filter_map(|number| self.job(*number));
        jobs.map(|job| job.receipt.clone()).collect()
    }

    pub(super) fn due_acks(&self) -> Vec<u64> {
        let due = self.jobs().filter(|(_, job)| job.lease == Lease::AckDue);
        due.map(|(number, _)| number).take(RECEIPTS_MAX).collect()
    }

    /// Pairs each job of a request with its failure, if it has one.
    pub(super) fn failures(
        &self,
        numbers: Vec<u64>,
        failed: Vec<Failed>,
    ) -> Vec<(u64, Option<Failed>)> {
        let mut failed: HashMap<_, _> = failed
            .into_iter()
            .map(|it| (it.receipt.clone(), it))
            .collect();
        let pair = |number| Some((number, failed.remove(&self.job(number)?.receipt)));
        numbers.into_iter().filter_map(pair).collect()
    }

    /// Gives acks a request of their own, unless a receive can take them soon.
    pub(super) fn ack_if_due(&mut self) {
        let will_be_taken = self.is_working() && self.receiver.returns_at_once();
        let acks = self.due_acks();
        if !(acks.is_empty() || will_be_taken || self.is_acking) {
            self.is_acking = true;
            self.send(acks, Verdict::Ack, false, |pool| pool.is_acking = false);
        }
    }

    /// Sends one batch of equal verdicts. Concurrent batches could starve lease extensions.
    pub(super) fn send_verdicts_if_due(&mut self) {
        if self.is_sending_verdicts || self.verdicts.is_empty() {
            return;
        }
        // Releases go first: they share one request, and cost an attempt if a stop gives up.
        let release = self.verdicts.iter().find(|it| it.1 == Verdict::Release);
        let first = release.unwrap_or(&self.verdicts[0]).1.clone();
        let same = self.verdicts.extract_if(.., |(_, it)| *it == first);
        let numbers = same.map(|(number, _)| number).collect();
        self.is_sending_verdicts = true;
        self.send(numbers, first, false, |it| it.is_sending_verdicts = false);
    }

    /// Settles messages, however long that takes.
    pub(super) fn send(
        &mut self,
        numbers: Vec<u64>,
        verdict: Verdict,
        in_doubt: bool,
        then: fn(&mut Self),
    ) {
        self.mark(&numbers, Lease::Settling);
        let (leases, receipts) = (self.leases.clone(), self.receipts(&numbers));
        let request = async move {
            let mut retries = Retries::until(Instant::now() + FOREVER, true);
            retries.in_doubt = in_doubt;
            let lost = leases.settle(&verdict, receipts, &mut retries).await?;
            // Except for an ack, an attempt without a response may be what ended the lease.
            if !lost.is_empty() && (matches!(verdict, Verdict::Ack) || !retries.in_doubt) {
                leases.warn("lost a lease", "it ended before the message was settled");
            }
            Ok(())
        };
        self.spawn(request, move |pool, result: Result<()>| {
            pool.mark(&numbers, Lease::Over);
            if let Err(mut error) = result {
                // The cause says more than that the outcome is unknown.
                pool.fail(error.cause.take().map_or(error, Arc::unwrap_or_clone));
            }
            then(pool);
        });
    }

    /// Extends the held leases once the oldest has used a third of its duration.
    pub(super) fn extend_if_due(&mut self, now: Instant) {
        if self.extender.is_busy {
            return;
        }
        let lease = self.options.lease;
        let leased = self.jobs().filter(|(_, job)| job.is_leased());
        let mut leased: Vec<_> = leased.map(|(number, job)| (job.renewed, number)).collect();
        let oldest = leased.iter().min();
        if !oldest.is_some_and(|(renewed, _)| self.is_due(*renewed + lease / 3, now)) {
            self.extender = Extender::default();
            return;
        }
        if !self.is_due(self.extender.not_before.unwrap_or(now), now) {
            return;
        }
        leased.sort_unstable();
        let numbers: Vec<_> = leased.iter().take(RECEIPTS_MAX).map(|it| it.1).collect();
        let (leases, receipts) = (self.leases.clone(), self.receipts(&numbers));
        self.extender.is_busy = true;
        let request = async move { leases.extend(&receipts, lease).await };
        self.spawn(request, move |pool, result| {
            pool.extended(numbers, now, result)
        });
    }

    fn extended(&mut self, numbers: Vec<u64>, sent: Instant, result: Result<Vec<Failed>>) {
        let attempts = self.extender.attempts.saturating_add(1);
        let not_before = Some(Instant::now() + backoff(attempts).min(self.options.lease / 12));
        self.extender = Extender {
            is_busy: false,
            attempts,
            not_before,
        };
        let failed = match result {
            Ok(failed) => failed,
            Err(error) if error.is_transient => return,
            Err(error) => return self.fail(error),
        };
        for (number, failure) in self.failures(numbers, failed) {
            let Some(job) = self.job_mut(number) else {
                continue;
            };
            match failure {
                Some(it) if !it.is_lost() => {}
                Some(it) if job.lease == Lease::Held => self.lose(number, &it.code),
                // If it is being settled, that request reports the loss or has caused it.
                _ => job.renewed = sent,
            }
        }
    }
}
