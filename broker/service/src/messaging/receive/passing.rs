//! Receives that pass over messages which keep failing.

use std::time::Duration;

use millrace_model::Feature;
use millrace_model::catalog::Queue;
use millrace_model::log::command::{Receive, ReceiveAfter, ReceiveUntried, TypedCommand};
use millrace_model::log::outcome::Lease;
use millrace_model::messaging::partition;
use tokio::time::Instant;

use super::{Leased, ReceiveRequest, Received};
use crate::base::feature::check_feature;
use crate::context::commit::GroupResult;
use crate::context::locate::Binding;
use crate::messaging::attempt::to_unread_messages;
use crate::{Messaging, ServiceError};

/// How long an untried receive waits for the queue's limits. A worker takes an empty response to
/// mean that none is left, and pauses. Its shortest timeout is half a second.
const LIMIT_WAIT: Duration = Duration::from_millis(400);

impl Messaging<'_> {
    pub(super) fn check_untried(self, request: ReceiveRequest) -> Result<(), ServiceError> {
        if request.wait_seconds.is_some_and(|seconds| seconds > 0) {
            return Err(ServiceError::problem(
                "/wait_seconds",
                "conflicting_settings",
                "a receive with `untried` cannot wait",
            ));
        }
        let catalog = self.context.full_catalog();
        check_feature(&catalog, Feature::UntriedReceives, "`untried`")
    }

    /// Leases and loads messages that were never received.
    pub(super) async fn receive_untried(
        self,
        nonce: u64,
        binding: Binding,
        queue: &str,
        request: ReceiveRequest,
    ) -> Result<Received, ServiceError> {
        let leased = self
            .context
            .locate_as(queue, binding, |_, queue| async move {
                self.await_free_lease(&queue).await;
                let receive = request.command(&queue, nonce);
                let command = |_, receive| ReceiveUntried(receive);
                self.lease_from_partitions(&queue, receive, 0, LIMIT_WAIT, command)
                    .await
            });

        let leased = leased.await?;
        if leased.messages.is_empty() {
            return Ok(Received::default());
        }
        self.load_messages(leased, None).await
    }

    async fn await_free_lease(self, queue: &Queue) {
        let config = &queue.settings.config;
        if config.max_leased.is_some() || config.max_leased_per_key.is_some() {
            // The receive that follows reports any error.
            let log = self.context.log();
            drop(log.ready(queue.group, queue.id, LIMIT_WAIT).await);
        }
    }

    /// Leases messages with a sequence larger than `after`.
    pub(super) async fn lease_after(
        self,
        queue: &Queue,
        receive: Receive,
        after: u64,
        wait: Duration,
    ) -> GroupResult<Leased> {
        let first = queue.partition_with(after).partitioning.index;
        let command = |index, receive| {
            let after = after.max(partition::first_sequence(index) - 1);
            ReceiveAfter { after, receive }
        };
        self.lease_from_partitions(queue, receive, first, wait, command)
            .await
    }

    /// Commits `command` for each partition from `first` on, until one leases messages. `wait`
    /// bounds the wait for the queue's `max_received_per_second`.
    async fn lease_from_partitions<C: TypedCommand<Outcome = Vec<Lease>>>(
        self,
        queue: &Queue,
        receive: Receive,
        first: u32,
        wait: Duration,
        command: impl Fn(u32, Receive) -> C,
    ) -> GroupResult<Leased> {
        let until = Instant::now() + wait;
        let reservation = self.state.rates.reserve(queue, receive.max, until).await;
        let max = reservation.count;

        let mut leases = Ok(Vec::new());
        for index in first..queue.partition_count() {
            let partition = queue.partition(index);
            let receive = Receive {
                queue: partition.id,
                max,
                ..receive
            };
            let committed = self
                .context
                .commit_bare(partition.group, command(index, receive));
            leases = match committed.await {
                Err(_) if index > 0 => continue,
                leased => leased?,
            };
            if !leases.as_ref().is_ok_and(Vec::is_empty) {
                break;
            }
        }

        Ok(leases.map(|leases| {
            reservation.spend(leases.len());
            self.leased(queue, to_unread_messages(leases))
        }))
    }
}
