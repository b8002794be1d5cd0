//! A receive that carries the acknowledgements of the previous one.

use std::future::pending;

use millrace_model::catalog::Queue;
use millrace_model::log::command::Settle;
use millrace_model::log::outcome::Settled;
use millrace_model::{Feature, Outcome, Receipt, limit, messaging::partition};

use super::{Leased, ReceiveRequest, Received};
use crate::auth::access::{Action, Resource};
use crate::{Messaging, Principal, ServiceError, SettleAction};

impl Messaging<'_> {
    /// Acknowledges `receipts` as [`Self::settle`] does. With `may_lease`, the same commit leases
    /// ready messages, if the queue allows that. A caller that gets no messages continues with
    /// [`Self::receive`]. If the client of a long poll disconnects (`left`) before the commit, the
    /// leases are returned.
    ///
    /// # Errors
    /// Those of both operations. An invalid or unauthorized request acknowledges nothing.
    pub async fn ack_before_receive(
        self,
        principal: Principal,
        name: &str,
        receipts: Vec<Option<Receipt>>,
        request: ReceiveRequest,
        may_lease: bool,
        left: impl Future<Output = ()>,
    ) -> Result<(Settled, Received), ServiceError> {
        for action in [Action::Receive, Action::Ack] {
            self.auth()
                .authorize(principal, action, Resource::Queue(name))
                .await?;
        }
        self.check_receive(name, request).await?;
        let max = limit::RECEIVE_MESSAGES_MAX;
        if receipts.len() > max as usize {
            return Err(ServiceError::problem(
                "/ack",
                "batch_too_large",
                format!("must have at most {max} receipts"),
            ));
        }

        // Try to do both in one commit.
        if may_lease
            && !request.untried
            && let Some(valid) = receipts.iter().copied().collect::<Option<Vec<_>>>()
            && self.context.responses().check().is_ok()
            && let Some(queue) = self.context.known_queue(name)
        {
            // A disconnect is only noted, since the acknowledgements must still be committed.
            let mut has_left = false;
            let watch_client = async {
                left.await;
                has_left = true;
                pending().await
            };
            let ack = &SettleAction::ACK;
            let exchanged = tokio::select! {
                biased;
                exchanged = self.settle_and_lease(&queue, &valid, ack, request) => exchanged?,
                never = watch_client, if !request.wait(&queue).is_zero() => never,
            };

            if let Some((settled, leased)) = exchanged {
                if has_left || leased.messages.is_empty() {
                    return Ok((settled, Received::default()));
                }
                let received = self.load_unless_withdrawn(principal, name, leased);
                return Ok((settled, received.await));
            }
        }

        let settled = self.settle(principal, name, receipts, SettleAction::ACK);
        Ok((Box::pin(settled).await?, Received::default()))
    }

    /// Loads the leased messages. Returns none if that fails, or if the principal loses the right
    /// to receive meanwhile.
    async fn load_unless_withdrawn(
        self,
        principal: Principal,
        name: &str,
        leased: Leased,
    ) -> Received {
        let withdrawn = async { Box::pin(self.auth().withdrawn(principal, name)).await };
        tokio::select! {
            biased;
            () = withdrawn, if principal.who.is_revocable() => Received::default(),
            received = self.load_messages(leased, None) => received.unwrap_or_default(),
        }
    }

    /// Settles and leases in one commit. `None` means that nothing was done, because the queue
    /// needs the separate operations.
    pub(super) async fn settle_and_lease(
        self,
        queue: &Queue,
        receipts: &[Receipt],
        action: &SettleAction,
        request: ReceiveRequest,
    ) -> Result<Option<(Settled, Leased)>, ServiceError> {
        let config = &queue.settings.config;
        let format = self.context.format();

        // The local catalog may predate the first partitions.
        let is_partitioned = config.partitions_max() > 1
            || receipts
                .iter()
                .any(|receipt| partition::of_sequence(receipt.sequence) > 0);
        let recovery = self.context.recovery();
        let can_combine = format.has(Feature::SettleAndReceive)
            && !is_partitioned
            && queue.moving.is_none()
            && config.max_received_per_second.is_none()
            && config.transactions.is_none()
            && !receipts
                .iter()
                .any(|receipt| recovery.predates(receipt.nonce));
        if !can_combine {
            return Ok(None);
        }

        let mut settle = Settle::all(queue.id, receipts.iter().copied(), action.verb(format));
        settle.is_late = action.is_late();
        let receive = request.command(queue, self.context.nonce());
        let wait = request.wait(queue);
        let (outcome, messages) = self
            .context
            .log()
            .settle_and_receive(queue.group, settle, receive, !wait.is_zero())
            .await?;

        let leased = self.leased(queue, messages);
        let Outcome::Settled(settled) = outcome else {
            return Ok(None);
        };
        self.state.metrics.acked.inc_by(settled.done.into());
        Ok(Some((settled, leased)))
    }
}
