//! The commands that change the state of a group.
//!
//! Catalog commands go to group 0, all others to the data group of their topic or queue. A command
//! refers to its payloads by their index in [`crate::Proposal::payloads`].

mod access_request;
mod across;
mod adopt;
mod catalog;
mod change;
mod close;
mod conclude;
mod correct;
mod cursor;
mod erase;
mod expect;
mod import;
mod keyed;
mod link;
mod moving;
mod paired;
mod parked;
mod publish;
mod redo;
mod redrives;
mod settle;
mod split;
mod topic_move;
mod within;

use serde::{Deserialize, Serialize};

use crate::base::encoding::json_text;
use crate::base::id::QueueId;
use crate::time::Timestamp;

pub use across::{Deliver, Delivered, OutboxItem, OutboxTarget, Receiver, RemoteTargets};
pub use adopt::{Adopt, CatalogUpdate};
pub use catalog::CatalogCommand;
pub use change::{ChangeAction, Clearance, MemberWrite, OpenChange, UpdateChange};
pub use close::{Close, CloseIf};
pub use conclude::{Concluded, EndTransaction};
pub use correct::{CorrectEvents, EventCorrection, RedoNote, RestoreOrder, Retract, Withhold};
pub use cursor::{Advance, Migrate, Replay, SetState, StageState};
pub use erase::{EraseEvents, EraseMessages, ErasureNote};
pub use expect::Expect;
pub use import::{CopiedMessage, CopiedPark, Import, ImportItem, ImportTarget};
pub use keyed::IdempotentCommand;
pub use link::{Confirm, ConfirmWithTally, Pull, PullKind, PullOrigin, Transfer, Transferred};
pub use moving::{
    MoveChunk, Moved, MovedAcked, QueueDeparture, QueueHistory, StoredResult, TakeOver,
};
pub use paired::TypedCommand;
pub use parked::{Discard, RedriveParked, Replanned, TimerChanges};
pub use publish::{
    Deduplication, Delivery, EventDeduplication, EventOptions, Park, Publish, Routed, Send,
};
pub use redo::{MessageLocation, Redo, RedoDetails, StartRedo, StopRedo};
pub use redrives::{Redrive, RedriveSelected, RedriveStep, StartRedrive, StopRedrive};
pub use settle::{
    Receive, ReceiveAfter, ReceiveUntried, RetryNow, Rewind, Settle, SettleVerb, Settlement,
};
pub use split::SplitPart;
pub use topic_move::TopicMovePart;
pub use within::WithRemoteQueues;

pub use crate::log::outcome::TopicStage;

/// One command. Variants are only ever added at the end: their order is part of the log's format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Changes the catalog. As JSON text, so that configuration stays extensible.
    // This variant is boxed to keep `Command` small and cheap to move.
    Catalog(#[serde(with = "json_text")] Box<CatalogCommand>),
    /// Applies the catalog's changes to a data group, up to a revision.
    Adopt(#[serde(with = "json_text")] Adopt),
    /// Accepts events of a topic, with their plans.
    Publish(Publish),
    /// Accepts events for one queue.
    Send(Send),
    /// Leases entries.
    Receive(Receive),
    /// Ends or extends leases: ack, nack and extend.
    Settle(Settle),
    /// Deletes one entry of a queue, or all.
    Purge(Purge),
    /// Moves dead letters back.
    Redrive(Redrive),
    /// Delivers parked events by a new plan.
    RedriveParked(RedriveParked),
    /// Runs due work: ends leases and delays, applies retention, expires deduplication windows, and
    /// cleans up after purges.
    Tick,
    /// Stores events that another group accepted for this group's queues and parked lists.
    Deliver(Deliver),
    /// Drops the outbox items that another group has stored.
    Delivered(Delivered),
    /// Takes over a part of a queue that moves here.
    TakeOver(TakeOver),
    /// Drops parked events.
    Discard(Discard),
    /// Drops the oldest retained events, because most members' disks are nearly full.
    GiveWay {
        /// The bytes to drop, from the topic that retains the most.
        bytes: u64,
    },
    /// Ends a transaction.
    #[serde(rename = "Conclude")]
    EndTransaction(EndTransaction),
    /// Restores acked entries.
    Rewind(Rewind),
    /// Starts a background redrive.
    StartRedrive(StartRedrive),
    /// Cancels a redrive.
    StopRedrive(StopRedrive),
    /// Advances the cursor of a subscription over the events of its topic.
    Advance(Advance),
    /// Makes a subscription reprocess past events.
    Replay(Replay),
    /// Changes the state of a subscription's plugin.
    SetState(SetState),
    /// Adds to the state that a migration builds for the next plugin of a subscription.
    Migrate(Migrate),
    /// Begins a redo, which corrects the deliveries that a plugin made.
    StartRedo(StartRedo),
    /// Ends a redo.
    StopRedo(StopRedo),
    /// Advances a redo.
    Redo(Redo),
    /// Leases entries after a sequence.
    ReceiveAfter(ReceiveAfter),
    /// Stores copies of another broker's messages or parked events.
    Import(Import),
    /// Closes a queue for a conditional deletion.
    Close(Close),
    /// Runs another command once for an idempotency key.
    #[serde(rename = "Keyed")]
    Idempotent(IdempotentCommand),
    /// Moves dead letters back, from a cursor on.
    RedriveStep(RedriveStep),
    /// Takes over a part of a topic that moves here.
    TopicMovePart(TopicMovePart),
    /// Moves chosen dead letters back.
    RedriveSelected(RedriveSelected),
    /// Accepts events from a link.
    Transfer(Box<Transfer>),
    /// Deletes what the target of a link has confirmed.
    Confirm(Confirm),
    /// Runs another command within the limits of queues in other groups.
    #[serde(rename = "Within")]
    WithRemoteQueues(WithRemoteQueues),
    /// Stores messages that a link has pulled, or its dead letters.
    Pull(Box<Pull>),
    /// Deletes what the target of a link has confirmed, and stores the link's tally.
    ConfirmWithTally(Box<ConfirmWithTally>),
    /// Adds to an import of the state of a subscription's plugin.
    StageState(StageState),
    /// Needs [`crate::Feature::Changes`].
    CorrectEvents(CorrectEvents),
    /// Needs [`crate::Feature::Changes`].
    Withhold(Withhold),
    /// Accepts all events of a part of a split body, or none.
    SplitPart(Box<SplitPart>),
    /// Ends the delays of entries that wait for a retry.
    RetryNow(RetryNow),
    /// Needs [`crate::Feature::TimeSync`].
    SyncTime(SyncTime),
    /// As [`Command::GiveWay`], for a chosen topic. Needs [`crate::Feature::TopicRelief`].
    TopicGivesWay {
        /// The topic.
        topic: crate::TopicId,
        /// The bytes to drop.
        bytes: u64,
    },
    /// Needs [`crate::Feature::UntriedReceives`].
    ReceiveUntried(ReceiveUntried),
    /// Needs [`crate::Feature::History`].
    Retract(Retract),
    /// Drops a part of the queues' histories, because most members' disks are nearly full. Needs
    /// [`crate::Feature::History`].
    DropHistory,
    /// Needs [`crate::Feature::Erasure`].
    EraseEvents(EraseEvents),
    /// Needs [`crate::Feature::Erasure`].
    EraseMessages(EraseMessages),
}

json_text::texts!(CatalogCommand, Adopt);

impl From<CatalogCommand> for Command {
    fn from(command: CatalogCommand) -> Self {
        Self::Catalog(Box::new(command))
    }
}

/// Records how far the group's time is from real time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncTime {
    /// The real time at which this was proposed.
    pub real: Timestamp,
}

/// Deletes entries of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Purge {
    /// The queue.
    pub queue: QueueId,
    /// Only this entry, unless it is leased. `None` deletes all, whatever their state.
    pub sequence: Option<u64>,
}
