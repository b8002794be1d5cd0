//! Returns leases whose receiver disconnected before it got them.
//!
//! Otherwise the entries would be unavailable until the leases end. No consumer has seen the
//! messages, so the receive does not count.

use std::sync::Arc;

use arc_swap::ArcSwap;
use millrace_model::log::command::{Settle, SettleVerb};
use millrace_model::log::outcome::Lease;
use millrace_model::{Catalog, Command, FormatVersion, Outcome, Proposal, Unavailable};
use tokio::sync::{mpsc, oneshot};

use crate::waiting::backlog::{CommandResult, Load, Waiting};

/// The command that gives back leases of one queue; `None` if there are none.
pub(crate) fn unseen(leases: &[Lease], version: FormatVersion) -> Option<Proposal> {
    let queue = leases.first()?.receipt.queue;
    let receipts = leases.iter().map(|lease| lease.receipt);
    let settle = Settle::all(queue, receipts, SettleVerb::unseen(version));
    Some(Proposal::bare(Command::Settle(settle)))
}

/// A sender to a batcher's queue. It does not keep the batcher alive.
#[derive(Clone)]
pub(crate) struct BatcherSender(Arc<ReturnPath>);

struct ReturnPath {
    queue: mpsc::WeakUnboundedSender<Waiting>,
    load: Arc<Load>,
    catalog: Arc<ArcSwap<Catalog>>,
}

impl BatcherSender {
    /// Returns leases through `queue`, counted in `load`. `catalog` has the format version.
    pub(crate) fn new(
        queue: &mpsc::UnboundedSender<Waiting>,
        load: &Arc<Load>,
        catalog: Arc<ArcSwap<Catalog>>,
    ) -> Self {
        Self(Arc::new(ReturnPath {
            queue: queue.downgrade(),
            load: Arc::clone(load),
            catalog,
        }))
    }

    /// A handle without a batcher.
    #[cfg(test)]
    pub(crate) fn nowhere() -> Self {
        Self::new(
            &mpsc::unbounded_channel().0,
            &Arc::default(),
            Arc::default(),
        )
    }

    /// Gives back the leases of an outcome that reached no caller.
    pub(crate) fn undelivered(&self, outcome: &Outcome) {
        if let Outcome::Received(leases) = outcome {
            self.give_back(leases);
        }
    }

    /// Gives back leases of one queue. If the backlog is full or the group has stopped, they expire
    /// instead.
    pub(crate) fn give_back(&self, leases: &[Lease]) {
        let proposal = unseen(leases, self.0.catalog.load().version);
        let (Some(proposal), Some(queue)) = (proposal, self.0.queue.upgrade()) else {
            return;
        };
        let bytes = proposal.bytes();
        if self.0.load.admit(bytes).is_err() {
            return;
        }
        let waiting = Waiting {
            is_deferrable: false,
            proposal,
            bytes,
            // No caller waits for the outcome.
            reply: oneshot::channel().0,
        };
        if queue.send(waiting).is_err() {
            self.0.load.leave(1, bytes);
        }
    }
}

/// A result that a caller waits for. If it is dropped unread, its leases are given back.
pub(crate) struct PendingResult {
    answer: oneshot::Receiver<CommandResult>,
    returns: BatcherSender,
}

impl PendingResult {
    /// Wraps `answer`. Unread leases go to `returns`.
    pub(crate) fn new(answer: oneshot::Receiver<CommandResult>, returns: BatcherSender) -> Self {
        Self { answer, returns }
    }

    /// Waits for the result.
    pub(crate) async fn answered(&mut self) -> CommandResult {
        let answer = (&mut self.answer).await;
        answer.unwrap_or(Err(Unavailable::OutcomeUnknown))
    }
}

impl Drop for PendingResult {
    fn drop(&mut self) {
        // Close first, so that a later send fails and the sender gives the leases back.
        self.answer.close();
        if let Ok(Ok(outcome)) = self.answer.try_recv() {
            self.returns.undelivered(&outcome);
        }
    }
}

/// Leases on their way to the receiver. They are given back if this value is dropped first.
pub(crate) struct UndeliveredLeases<'a> {
    returns: &'a BatcherSender,
    leases: Vec<Lease>,
}

impl<'a> UndeliveredLeases<'a> {
    /// Guards `leases`, which go to `returns` on drop.
    pub(crate) fn new(returns: &'a BatcherSender, leases: Vec<Lease>) -> Self {
        Self { returns, leases }
    }

    /// Takes the leases out, so that they are not given back.
    pub(crate) fn taken(mut self) -> Vec<Lease> {
        std::mem::take(&mut self.leases)
    }
}

impl Drop for UndeliveredLeases<'_> {
    fn drop(&mut self) {
        self.returns.give_back(&self.leases);
    }
}
