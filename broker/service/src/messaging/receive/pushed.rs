//! The receive of a pusher, which leases no more than its queue's share of the memory for pushes.

use millrace_model::Feature;
use millrace_model::Receipt;
use millrace_model::catalog::Queue;
use millrace_model::ports::LeasedEvent;

use super::Share;
use super::{Leased, ReceiveRequest, Received};
use crate::SettleAction;
use crate::limits::memory::response_bytes;
use crate::limits::memory::shares::Holder;
use crate::{Messaging, ServiceError};

impl Messaging<'_> {
    /// Returns whether the cluster's format lets a pusher return leases uncounted, and skip
    /// messages.
    #[must_use]
    pub fn has_uncounted_return(self) -> bool {
        self.context.full_catalog().has(Feature::UncountedReturn)
    }

    /// Leases messages of a queue to push them. With `after`, leases only larger sequences and does
    /// not long-poll; this needs [`Self::has_uncounted_return`]. While the queue has used up its
    /// share of memory, waits without holding a lease.
    ///
    /// # Errors
    /// As [`Self::receive`].
    pub async fn receive_to_push(
        self,
        queue: &Queue,
        request: ReceiveRequest,
        after: Option<u64>,
    ) -> Result<Received, ServiceError> {
        let holder = Holder::of(queue, self.context.account());
        let shares = self.context.responses().shares();

        let mut needed_bytes = 1;
        loop {
            // Wait until the share has capacity for the first message of the last attempt.
            drop(shares.take(holder, needed_bytes).await);
            let mut leased = self.lease_to_push(queue, request, after).await?;
            let Some(first) = leased.messages.first() else {
                return Ok(Received::default());
            };

            needed_bytes = bytes(first);
            let share = self.fit_share(&mut leased).await;
            if !leased.messages.is_empty() {
                return self.load_messages(leased, Some(share)).await;
            }
        }
    }

    /// Settles `accepted` messages as [`SettleAction::Succeed`], and leases ready messages in the
    /// same commit. After `None`, the caller must settle them itself.
    pub async fn succeed_and_receive(
        self,
        queue: &Queue,
        accepted: &[Receipt],
        request: ReceiveRequest,
    ) -> Option<Received> {
        let queue = self
            .context
            .known_queue(queue.name.as_str())
            .filter(|current| current.id == queue.id)?;
        let (_, mut leased) = self
            .settle_and_lease(&queue, accepted, &SettleAction::Succeed, request)
            .await
            .ok()??;

        let share = self.fit_share(&mut leased).await;
        if leased.messages.is_empty() {
            return Some(Received::default());
        }
        Some(
            self.load_messages(leased, Some(share))
                .await
                .unwrap_or_default(),
        )
    }

    /// Charges the messages to the queue's share of memory, and releases those that exceed it.
    async fn fit_share(self, leased: &mut Leased) -> Share {
        let mut share = self.context.responses().shares().open(leased.holder);
        let messages = leased.messages.iter();
        let fitting = messages
            .take_while(|message| share.try_grow(bytes(message)))
            .count();

        if !self.has_uncounted_return() {
            // Giving the rest back would use up their attempts.
            share.grow(leased.messages[fitting..].iter().map(bytes).sum());
        } else if fitting < leased.messages.len() {
            let rest = Leased {
                messages: leased.messages.split_off(fitting),
                context: self.context.clone(),
                ..*leased
            };
            self.give_back(rest).await;
        }
        share
    }

    async fn lease_to_push(
        self,
        queue: &Queue,
        request: ReceiveRequest,
        after: Option<u64>,
    ) -> Result<Leased, ServiceError> {
        let nonce = self.context.nonce();
        let id = queue.id;
        // There is no client that could disconnect.
        let never_leaves = &std::future::pending::<()>;
        let leased = self
            .context
            .locate(queue.name.as_str(), |_, queue| async move {
                let receive = request.command(&queue, nonce);
                let wait = request.wait(&queue);
                match after {
                    // The queue was recreated, and the new queue has its own push task.
                    _ if queue.id != id => Ok(Ok(self.leased(&queue, Vec::new()))),
                    Some(after) => self.lease_after(&queue, receive, after, wait).await,
                    None => self.lease(queue, receive, wait, never_leaves).await,
                }
            });
        leased.await
    }
}

fn bytes(message: &LeasedEvent) -> usize {
    response_bytes(std::iter::once(message.lease.payload))
}
