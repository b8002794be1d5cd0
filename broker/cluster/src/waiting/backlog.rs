//! Commands that wait for a batch, and their number and size.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use millrace_model::observe::histogram::Histogram;
use millrace_model::{Outcome, Proposal, Unavailable, limit};
use tokio::sync::oneshot;

/// The result of a command.
pub(crate) type CommandResult = Result<Outcome, Unavailable>;

/// A command that waits for a batch.
pub(crate) struct Waiting {
    pub(crate) proposal: Proposal,
    /// Its [`Proposal::bytes`].
    pub(crate) bytes: usize,
    /// Whether the command may be delayed briefly to share a sync with the next one.
    pub(crate) is_deferrable: bool,
    /// The channel to the caller that waits for the outcome.
    pub(crate) reply: oneshot::Sender<CommandResult>,
}

/// The size of the backlog, and totals of the commands proposed so far.
#[derive(Debug, Default)]
pub(crate) struct Load {
    commands: AtomicUsize,
    bytes: AtomicUsize,
    /// How long batches took from their proposal until they were committed and applied here.
    pub(crate) commits: Histogram,
    /// Batches proposed so far.
    pub(crate) batches: AtomicU64,
    /// Commands proposed so far.
    pub(crate) proposed: AtomicU64,
    /// Receives among those commands that were proposed on behalf of sleeping receivers.
    pub(crate) piggybacked: AtomicU64,
}

impl Load {
    /// Adds a command of `bytes` to the backlog; refuses it if the backlog is full.
    pub(crate) fn admit(&self, bytes: usize) -> Result<(), Unavailable> {
        let commands = self.commands.fetch_add(1, Ordering::Relaxed);
        let waiting = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        if commands >= limit::PROPOSALS_WAITING_MAX || waiting >= limit::PROPOSALS_WAITING_BYTES_MAX
        {
            self.leave(1, bytes);
            return Err(Unavailable::Overloaded);
        }
        Ok(())
    }

    pub(crate) fn leave(&self, commands: usize, bytes: usize) {
        self.commands.fetch_sub(commands, Ordering::Relaxed);
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Commands that wait for a batch.
    pub(crate) fn waiting(&self) -> usize {
        self.commands.load(Ordering::Relaxed)
    }
}
