//! Settles leases: ack, nack, extend and reject.

use futures::future::join_all;
use millrace_model::log::command::{Settle, SettleVerb, Settlement};
use millrace_model::log::outcome::Settled;
use millrace_model::{
    Feature, FormatVersion, Problem, Receipt, Refusal, limit, messaging::partition,
};
use std::collections::BTreeMap;
use tokio::time::Instant;

use crate::auth::access::{Action, Resource};
use crate::base::backoff::wait;
use crate::base::feature::check_feature;
use crate::context::locate::{MOVE_MAX, moving};
use crate::messaging::metrics::Metrics;
use crate::messaging::receive::check_visibility;
use crate::{Messaging, Principal, ServiceError};

/// How leases are settled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettleAction {
    /// Ends the leases, and marks the messages as done.
    Ack {
        /// Whether the ack counts even if the lease has expired or been replaced. Does not apply to
        /// FIFO queues.
        is_late: bool,
    },
    /// Ends the leases, and makes the messages ready again.
    Nack {
        /// The delay before they are ready. Defaults to the queue's setting.
        delay_seconds: Option<u64>,
        /// Stored with messages that become dead letters because this was their last attempt.
        reason: Option<String>,
    },
    /// Makes the messages dead letters with this reason, or deletes them if the queue has no
    /// dead-letter queue.
    Reject(Option<String>),
    /// Sets a new end for the leases.
    Extend {
        /// The time from now until the leases end. 0 ends them at once.
        seconds: u32,
        /// As with an ack.
        is_late: bool,
    },
    /// Makes messages that no client has seen ready again, without counting the receive.
    Return,
    /// As `Return`, but refused at format 1, where the receive would count.
    Release,
    /// An endpoint accepted the messages. It counts even if their leases have ended.
    Succeed,
    /// An endpoint did not accept the messages. The queue decides whether they are retried.
    Fail {
        /// The delay before a retry, in seconds.
        rest_seconds: u64,
        /// Stored with them if they become dead letters.
        reason: String,
    },
}

impl SettleAction {
    /// An ack that requires the leases to be current.
    pub const ACK: Self = Self::Ack { is_late: false };

    /// Builds a nack without a reason.
    #[must_use]
    pub const fn nack(delay_seconds: Option<u64>) -> Self {
        Self::Nack {
            delay_seconds,
            reason: None,
        }
    }

    pub(super) fn is_late(&self) -> bool {
        matches!(
            self,
            Self::Ack { is_late: true } | Self::Extend { is_late: true, .. } | Self::Succeed
        )
    }

    fn action(&self) -> Action {
        match self {
            Self::Ack { .. } | Self::Succeed => Action::Ack,
            Self::Nack { .. } | Self::Return | Self::Release => Action::Nack,
            Self::Reject(_) | Self::Fail { .. } => Action::Reject,
            Self::Extend { .. } => Action::Extend,
        }
    }

    fn check(&self) -> Result<(), ServiceError> {
        let bytes = self.reason().map_or(0, String::len);
        let max = limit::REJECT_REASON_BYTES_MAX;
        if bytes > max {
            let detail = format!("must have at most {max} bytes, got {bytes}");
            // A list, so that the response has `errors`, as those of other range checks do.
            return ServiceError::check(vec![Problem::new("/reason", "out_of_range", detail)]);
        }

        match self {
            Self::Ack { .. }
            | Self::Return
            | Self::Release
            | Self::Succeed
            | Self::Reject(_)
            | Self::Fail { .. } => Ok(()),
            Self::Nack { delay_seconds, .. } => {
                let max = limit::DURATION_SECONDS_MAX;
                ServiceError::check_range("/delay_seconds", delay_seconds.unwrap_or(0), 0, max)
            }
            Self::Extend { seconds, .. } => check_visibility(*seconds),
        }
    }

    fn reason(&self) -> Option<&String> {
        match self {
            Self::Reject(reason) | Self::Nack { reason, .. } => reason.as_ref(),
            Self::Fail { reason, .. } => Some(reason),
            _ => None,
        }
    }

    pub(super) fn verb(&self, format: FormatVersion) -> SettleVerb {
        match self {
            Self::Ack { .. } => SettleVerb::Ack,
            Self::Nack { delay_seconds, .. } => SettleVerb::Nack {
                delay_ms: delay_seconds.map(|seconds| seconds * 1_000),
            },
            Self::Reject(_) => SettleVerb::Reject,
            Self::Extend { seconds, .. } => SettleVerb::Extend {
                visibility_ms: u64::from(*seconds) * 1_000,
            },
            Self::Return | Self::Release => SettleVerb::unseen(format),
            Self::Succeed => SettleVerb::Succeed,
            Self::Fail { rest_seconds, .. } => SettleVerb::Fail {
                delay_ms: rest_seconds.saturating_mul(1_000),
            },
        }
    }
}

impl Messaging<'_> {
    /// Settles receipts of one queue independently. `None` stands for a malformed receipt. The
    /// result lists the failures by their index in `receipts`, in order.
    ///
    /// # Errors
    /// `queue_not_found`, `invalid_name`, `out_of_range`, `batch_too_large`, or an availability
    /// error; nothing is settled then.
    pub async fn settle(
        self,
        principal: Principal,
        queue: &str,
        receipts: Vec<Option<Receipt>>,
        settling: SettleAction,
    ) -> Result<Settled, ServiceError> {
        self.auth()
            .authorize(principal, settling.action(), Resource::Queue(queue))
            .await?;
        settling.check()?;
        self.check_settle(&settling, receipts.len())?;

        // Each receipt keeps its index in the request. The malformed ones fail at once.
        let mut open = Vec::with_capacity(receipts.len());
        let mut settled = Settled::default();
        for (index, receipt) in (0..).zip(receipts) {
            match receipt {
                Some(receipt) => open.push((index, receipt)),
                None => settled.failed.push((index, Refusal::ReceiptInvalid)),
            }
        }

        let last_attempts = self.last_attempts(queue, &settling, &open);
        let has_partitions = open
            .iter()
            .any(|(_, receipt)| partition::of_sequence(receipt.sequence) > 0);
        if open.is_empty() {
            // An unknown queue is reported even without a valid receipt.
            self.context.queue(queue).await?;
        } else if has_partitions {
            Box::pin(self.settle_partitions(queue, open, &settling, &mut settled)).await?;
        } else {
            self.settle_all(queue, open, &settling, &mut settled)
                .await?;
        }
        settled.failed.sort_unstable_by_key(|(index, _)| *index);

        let Metrics {
            acked, rejected, ..
        } = &*self.state.metrics;
        let (counter, count) = match settling {
            SettleAction::Ack { .. } => (acked, settled.done),
            SettleAction::Reject(_) => (rejected, settled.done),
            SettleAction::Succeed if !self.keeps_transactions(queue) => (acked, settled.done),
            _ => (rejected, last_attempts.min(settled.done)),
        };
        counter.inc_by(count.into());
        Ok(settled)
    }

    /// Refuses an action that the cluster's format lacks, and too many receipts.
    fn check_settle(self, settling: &SettleAction, count: usize) -> Result<(), ServiceError> {
        if matches!(settling, SettleAction::Release) && !self.has_uncounted_return() {
            let detail = "a release requires format 2: finish the cluster's upgrade, or nack";
            return Err(ServiceError::problem("", "upgrade_first", detail));
        }
        if let SettleAction::Nack {
            reason: Some(_), ..
        } = settling
        {
            let catalog = self.context.full_catalog();
            check_feature(&catalog, Feature::FlowControl, "the `reason` of a nack")?;
        }

        let max = limit::RECEIVE_MESSAGES_MAX;
        if count > max as usize {
            let detail =
                format!("a request may have at most {max} receipts: send several requests");
            return Err(ServiceError::problem(
                "/receipts",
                "batch_too_large",
                detail,
            ));
        }
        Ok(())
    }

    /// Estimates how many failed pushes become dead letters. Only the metrics use this.
    fn last_attempts(self, queue: &str, settling: &SettleAction, open: &[(u32, Receipt)]) -> u32 {
        if !matches!(settling, SettleAction::Fail { .. }) {
            return 0;
        }

        let queue = self.context.known_queue(queue);
        let max =
            queue.and_then(|queue| Some(queue.settings.config.dead_letter.as_ref()?.max_receives));
        let is_last = |receipt: &Receipt| max.is_some_and(|max| receipt.receive_count >= max);
        open.iter().filter(|(_, receipt)| is_last(receipt)).count() as u32
    }

    fn keeps_transactions(self, queue: &str) -> bool {
        let queue = self.context.known_queue(queue);
        queue.is_some_and(|queue| queue.settings.config.transactions.is_some())
    }

    /// Settles the receipts of each partition. If only some partitions fail, so do their receipts.
    async fn settle_partitions(
        self,
        name: &str,
        open: Vec<(u32, Receipt)>,
        settling: &SettleAction,
        total: &mut Settled,
    ) -> Result<(), ServiceError> {
        let last = open.iter().map(|(_, receipt)| receipt.sequence).max();
        self.context
            .learn_partition(name, last.unwrap_or(0))
            .await?;
        let queue = self.context.queue(name).await?;

        // Receipts from before a restore get batches of their own, which cannot be settled late.
        let recovery = self.context.recovery();
        let mut batches = BTreeMap::<_, Vec<_>>::new();
        for (index, receipt) in open {
            let partition = queue.partition_with(receipt.sequence).id;
            let predates_restore = recovery.predates(receipt.nonce);
            let batch = batches.entry((partition, predates_restore)).or_default();
            batch.push((index, receipt));
        }

        let results = join_all(batches.values().cloned().map(|batch| async move {
            let mut settled = Settled::default();
            self.settle_all(name, batch, settling, &mut settled)
                .await
                .map(|()| settled)
        }))
        .await;

        let have_all_failed = results.iter().all(Result::is_err);
        for (batch, result) in batches.values().zip(results) {
            match result {
                Ok(settled) => {
                    total.done += settled.done;
                    total.failed.extend(settled.failed);
                }
                Err(error) if have_all_failed => return Err(error),
                Err(error) => {
                    let refusal = || Refusal::EarlyRejection(Box::new(error.to_declined()));
                    total
                        .failed
                        .extend(batch.iter().map(|(index, _)| (*index, refusal())));
                }
            }
        }
        Ok(())
    }

    /// Settles receipts. Those whose entries are still moving to another group are retried for up
    /// to `MOVE_MAX`.
    async fn settle_all(
        self,
        queue: &str,
        mut open: Vec<(u32, Receipt)>,
        settling: &SettleAction,
        total: &mut Settled,
    ) -> Result<(), ServiceError> {
        let until = Instant::now() + MOVE_MAX;
        let mut attempt = 0;
        loop {
            let settled = match self.settle_once(queue, &open, settling).await {
                Ok(settled) => settled,
                // An earlier attempt may have settled some receipts, and the caller must learn
                // that.
                Err(_) if attempt > 0 => {
                    total
                        .failed
                        .extend(open.iter().map(|(index, _)| (*index, moving(queue))));
                    return Ok(());
                }
                Err(error) => return Err(error),
            };

            total.done += settled.done;
            let refused = settled.failed.into_iter();
            let refused = refused.map(|(position, refusal)| (open[position as usize], refusal));
            let is_last_attempt = Instant::now() >= until;
            let (to_retry, failed): (Vec<_>, Vec<_>) = refused.partition(|(_, refusal)| {
                matches!(refusal, Refusal::QueueMoving(_)) && !is_last_attempt
            });
            total.failed.extend(
                failed
                    .into_iter()
                    .map(|((index, _), refusal)| (index, refusal)),
            );

            if to_retry.is_empty() {
                return Ok(());
            }
            open = to_retry.into_iter().map(|(receipt, _)| receipt).collect();
            attempt += 1;
            wait(attempt).await;
        }
    }

    /// Commits one command for `open`, which is not empty and belongs to one partition.
    async fn settle_once(
        self,
        queue: &str,
        open: &[(u32, Receipt)],
        settling: &SettleAction,
    ) -> Result<Settled, ServiceError> {
        let settled = self.context.locate(queue, |catalog, queue| async move {
            let receipts = open
                .iter()
                .map(|(_, receipt)| queue.partition_receipt(*receipt));
            let queue = queue.partition_with(open[0].1.sequence);
            let mut settle = Settle::all(queue.id, receipts, settling.verb(catalog.version));

            // A late settlement trusts the sequence, which a restore may have given to another
            // message.
            settle.is_late =
                settling.is_late() && !self.context.recovery().predates(open[0].1.nonce);
            settle.reason = settling.reason().cloned();

            if !catalog.has(Feature::UncountedReturn) {
                // Never a reject, which deletes the message if the dead-letter queue has just been
                // removed. A nack makes a dead letter too, though without the reason.
                let transactions = queue.settings.config.transactions;
                for Settlement { receipt, verb } in &mut settle.items {
                    *verb = verb.resolve(receipt.receive_count, transactions, None);
                }
            }
            self.context.commit_bare(queue.group, settle).await
        });
        settled.await
    }
}
