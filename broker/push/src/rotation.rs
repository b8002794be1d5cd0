//! Chooses which messages to lease next, so that failing messages never starve others.
//!
//! A queue gives its oldest ready messages first, and those are the ones that keep failing. So the
//! time that failed retries took is owed to untried messages, and retries take turns.

use std::time::Duration;

use millrace_model::{QueueKind, Receipt};

/// The least time that a request is counted with.
const COST_MIN: Duration = Duration::from_millis(1);

/// Where a receive looks for messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pick {
    /// In the queue's own order.
    Next,
    /// Behind this sequence, where the untried messages are.
    Untried(u64),
    /// Behind this sequence, up to which retries have had their turn.
    Retries(u64),
}

impl Pick {
    /// The sequence behind which the receive looks, if any.
    pub(crate) fn after(self) -> Option<u64> {
        match self {
            Self::Next => None,
            Self::Untried(after) | Self::Retries(after) => Some(after),
        }
    }
}

/// The positions of a pusher in its queue.
#[derive(Debug)]
pub(crate) struct Rotation {
    /// Whether the queue's own order is that of the sequences.
    is_sequential: bool,
    /// The highest sequence that was leased.
    highest: u64,
    /// Untried messages are looked for behind this sequence.
    tried_to: u64,
    /// Request time that untried messages get before the next retry.
    owed: Duration,
    /// The current round of retries: how far it has come, and where it ends.
    round: Option<(u64, u64)>,
}

impl Rotation {
    pub(crate) fn new(kind: QueueKind) -> Self {
        Self {
            is_sequential: !kind.has_lanes(),
            highest: 0,
            tried_to: 0,
            owed: Duration::ZERO,
            round: None,
        }
    }

    /// Where the next receive should look.
    pub(crate) fn pick(&self, untried_only: bool) -> Pick {
        if untried_only || !self.owed.is_zero() {
            return Pick::Untried(self.tried_to);
        }
        self.round
            .map_or(Pick::Next, |(after, _)| Pick::Retries(after))
    }

    /// Notes the leases that a receive got.
    pub(crate) fn received(&mut self, pick: Pick, receipts: &[Receipt]) {
        let last = receipts.iter().map(|receipt| receipt.sequence).max();
        self.highest = self.highest.max(last.unwrap_or(0));
        if self.is_sequential || matches!(pick, Pick::Untried(_)) {
            self.tried_to = self.tried_to.max(last.unwrap_or(0));
        }

        let end = match pick {
            Pick::Untried(_) if last.is_none() => {
                self.owed = Duration::ZERO;
                return;
            }
            Pick::Untried(_) => return,
            Pick::Retries(_) => self.round.map(|(_, end)| end),
            Pick::Next => {
                let has_retry = receipts.iter().any(|receipt| receipt.receive_count > 1);
                has_retry.then_some(self.highest)
            }
        };
        self.round = last.zip(end).filter(|(last, end)| last < end);
    }

    /// Notes a message that was given back without a request.
    pub(crate) fn returned(&mut self, receipt: Receipt) {
        if receipt.receive_count == 1 {
            self.tried_to = self.tried_to.min(receipt.sequence - 1);
        }
    }

    /// Notes a request that has ended.
    pub(crate) fn posted(&mut self, is_retry: bool, is_taken: bool, took: Duration) {
        let cost = took.max(COST_MIN);
        if !is_retry {
            self.owed = self.owed.saturating_sub(cost);
        } else if !is_taken {
            self.owed += cost;
        }
    }
}
