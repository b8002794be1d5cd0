//! Sends the waiting retries of a queue now.

use millrace_model::log::command::RetryNow;
use millrace_model::{Feature, messaging::partition};

use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::{Messaging, Principal, ServiceError};

impl Messaging<'_> {
    /// Ends the retry delays of a queue's messages, or only that of `sequence`, and returns how many
    /// it ended. A push queue also ends its pauses. Messages that were never received stay delayed.
    ///
    /// # Errors
    /// `queue_not_found`, `invalid_name`, `upgrade_first`, `queue_moving`, or an availability error.
    pub async fn retry_now(
        self,
        principal: Principal,
        queue: &str,
        sequence: Option<u64>,
    ) -> Result<u64, ServiceError> {
        self.auth()
            .authorize_audited(principal, Action::Redrive, Resource::Queue(queue))
            .await?;
        let count = self.partition_count(queue).await?;
        check_feature(&self.context.full_catalog(), Feature::Pressure, "a retry")?;

        let mut retried = 0;
        for index in 0..count {
            let next = match sequence {
                None => (0, None),
                Some(sequence) if partition::of_sequence(sequence) == index => {
                    (sequence, Some(sequence.saturating_add(1)))
                }
                Some(_) => continue,
            };
            retried += self.retry_in_partition(queue, index, next).await?;
        }

        let queue = self.context.queue(queue).await?;
        if queue.settings.config.push.is_some() {
            for partition in queue.partitions() {
                self.state.reports.resume_pushes(partition.id).await;
            }
        }
        Ok(retried)
    }

    async fn retry_in_partition(
        self,
        queue: &str,
        index: u32,
        (mut from, mut until): (u64, Option<u64>),
    ) -> Result<u64, ServiceError> {
        let mut retried = 0;
        loop {
            let step = self.context.locate(queue, |_, queue| async move {
                let partition = queue.partition(index);
                let command = RetryNow {
                    queue: partition.id,
                    from,
                    until,
                };
                self.context.commit_bare(partition.group, command).await
            });
            let step = step.await?;
            retried += step.moved;

            let Some((next, end)) = step.next else {
                return Ok(retried);
            };
            (from, until) = (next, Some(end));
        }
    }
}
