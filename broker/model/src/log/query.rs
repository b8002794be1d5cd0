//! What can be asked of a group without changing it.

use serde::{Deserialize, Serialize};

use crate::auth::audit::ChainedRecord;
use crate::base::digest::Digest;
use crate::base::id::{
    DeduplicationKey, KeyScope, PayloadRef, QueueId, Revision, SubscriptionId, TopicId,
};
use crate::base::refusal::Refusal;
use crate::catalog::Catalog;
use crate::config::queue::QueueCounters;
use crate::jobs::cursor::Cursor;
use crate::jobs::redrive::RedriveTask;
use crate::log::outcome::{Accepted, Lease};
use crate::messaging::dead_letter::DeadLetterOrigin;
use crate::messaging::decision::{Decisions, EventOutputs};
use crate::messaging::intake::Vacancy;
use crate::messaging::partition::Handover;
use crate::messaging::receipt::Receipt;
use crate::messaging::stamp::Stamp;
use crate::messaging::state;
use crate::rollout::redo::RedoTask;
use crate::time::Timestamp;
use std::sync::Arc;

/// A question. Answered between two batches, from what is applied.
///
/// It travels between nodes, so variants are only ever added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// The catalog (group 0).
    Catalog,
    /// The bytes of a component (group 0), by digest (`sha256:…`).
    Component(String),
    /// The counters of a queue.
    Counters(QueueId),
    /// Entries of a queue without leasing them.
    Peek {
        /// The queue.
        queue: QueueId,
        /// Which entries.
        states: States,
        /// Only entries with a larger sequence.
        after: Option<u64>,
        /// Most entries.
        limit: u32,
    },
    /// Parked events of a subscription, oldest first.
    Parked {
        /// The subscription.
        subscription: SubscriptionId,
        /// Only those with a larger sequence.
        after: Option<u64>,
        /// Most events.
        limit: u32,
    },
    /// The digest of all tables, and whether every invariant holds.
    Audit,
    /// The remembered result of a request with this key in this group.
    Remembered {
        /// The scope in which the key is unique.
        scope: KeyScope,
        /// The key and the digest of the request.
        key: DeduplicationKey,
        /// Whether the queue must have left the group: then nothing more is accepted there, and the
        /// answer stands.
        has_left: bool,
    },
    /// How many entries of a queue that moves are not handed over yet.
    Moving(QueueId),
    /// Events that a topic keeps.
    Events {
        /// The topic.
        topic: TopicId,
        /// Which events.
        wanted: EventsWanted,
        /// Most events.
        limit: u32,
    },
    /// The decisions about an event that a topic keeps.
    Decisions {
        /// The topic.
        topic: TopicId,
        /// The sequence of the event.
        sequence: u64,
    },
    /// The last redrives of a queue that go on, or went on, by themselves.
    Redrives(QueueId),
    /// Which of these receipts still name a lease.
    Leased {
        /// The queue.
        queue: QueueId,
        /// The receipts.
        receipts: Vec<Receipt>,
    },
    /// What is leased by the receive with this nonce.
    LeasesOf {
        /// The queue.
        queue: QueueId,
        /// The nonce.
        nonce: u64,
    },
    /// When somebody received last from a queue with [`crate::QueueConfig::idle_seconds`].
    LastUse(QueueId),
    /// Records of changes (group 0), the newest first.
    Trail {
        /// Only those with a smaller number.
        before: Option<u64>,
        /// Most records.
        limit: u32,
    },
    /// The position of a subscription that runs over the events of its topic.
    Cursor(SubscriptionId),
    /// What the plugin of a subscription remembers.
    State {
        /// The subscription.
        subscription: SubscriptionId,
        /// The answer must be as of this step of its cursor.
        step: Option<u64>,
        /// Whether to read the state that a migration builds for the next plugin, not the present
        /// one.
        of_next: bool,
        /// Which part.
        wanted: state::StateSelection,
    },
    /// The last redo of a subscription; without one, every redo that runs.
    Redos(Option<SubscriptionId>),
    /// The deliveries that a subscription made of events that its topic keeps.
    Made(MadeWanted),
    /// Continues the search for keys that a partition has yet to hand over.
    Handover {
        /// The partition.
        queue: QueueId,
        /// The partition count that its group must have adopted.
        count: u32,
        /// Where to continue.
        from: Handover,
    },
    /// The mark of a link's stream, or with stream 0 the progress in a link's buffer. The response is
    /// [`Answer::Remembered`], with one number in each `sequence`. Refused during a move.
    LinkRecord(KeyScope, u64),
    /// A [`Query::Peek`] at a link's buffer that is refused during a move, and so omits no entry.
    LinkBuffer {
        /// The buffer.
        queue: QueueId,
        /// Only entries with a larger sequence.
        after: u64,
        /// Most entries.
        limit: u32,
    },
    /// How far a queue is below its limits.
    Vacancy(QueueId),
    /// What a move of a queue would copy.
    QueueFootprint(QueueId),
    /// What a move of a topic with these subscriptions would copy.
    TopicFootprint(TopicId, Vec<SubscriptionId>),
    /// As [`Query::Events`], but not refused during a move. The old group has the events up to the
    /// start of the move, and the new one knows the last sequence.
    EventsSoFar {
        /// The topic.
        topic: TopicId,
        /// Which events.
        wanted: EventsWanted,
        /// Most events.
        limit: u32,
    },
}

/// An estimate of what a move copies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Footprint {
    /// Messages, retained and parked events, rewind history, plugin state and idempotency keys.
    pub bytes: u64,
    /// The part of it for which consumers would wait.
    pub stalling_bytes: u64,
}

/// Asks for the deliveries that a subscription made of a range of events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MadeWanted {
    /// The topic.
    pub topic: TopicId,
    /// The subscription.
    pub subscription: SubscriptionId,
    /// The first event that is looked at.
    pub from: u64,
    /// Most events that are looked at.
    pub limit: u32,
}

/// Which of the events that a topic keeps are wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventsWanted {
    /// The events from this sequence on, oldest first.
    From(u64),
    /// The events that were accepted at this time or later, oldest first.
    Since(Timestamp),
    /// The events that were accepted since the group adopted this revision of the catalog, oldest
    /// first.
    Following(Revision),
    /// The events whose `id` has this CRC-32C, newest first: another `id` may have it too.
    WithId {
        /// The CRC-32C.
        id_crc: [u8; 4],
        /// Only smaller sequences.
        before: u64,
    },
}

/// A set of entry states.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct States {
    /// Ready entries.
    pub ready: bool,
    /// Delayed entries.
    pub delayed: bool,
    /// Leased entries.
    pub leased: bool,
}

impl States {
    /// Every state.
    pub const ALL: Self = Self {
        ready: true,
        delayed: true,
        leased: true,
    };
}

/// The answer, in the shape of the question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// There is nothing to answer about.
    Refused(Refusal),
    /// The catalog.
    Catalog(Arc<Catalog>),
    /// A component.
    Component(Vec<u8>),
    /// Counters, by the time of the last batch.
    Counters(QueueCounters),
    /// Entries, in order of their sequence.
    Peeked(Vec<Peeked>),
    /// Parked events, in order of their sequence.
    Parked(Vec<ParkedEvent>),
    /// The audit.
    Audit(Audit),
    /// The result of the request, if it is remembered: one result an event.
    Remembered(Option<Vec<Result<Accepted, Refusal>>>),
    /// Entries that are not handed over yet.
    Moving(u64),
    /// Events of a topic.
    Events(KeptEvents),
    /// What became of an event; `None` when the topic does not keep it. First what was decided when
    /// it was published, then what came of it when a subscription delivered it from its parked
    /// list, which counts in place of that subscription's first decision.
    Decisions(Option<Vec<Decisions>>),
    /// Redrives, the oldest first.
    Redrives(Vec<RedriveTask>),
    /// Receipts that name a lease.
    Leased(Vec<Receipt>),
    /// Leases, by sequence.
    LeasesOf(Vec<Lease>),
    /// When somebody received last; the start of 1970 if nobody has.
    LastUse(Timestamp),
    /// The records asked for.
    Trail(Vec<ChainedRecord>),
    /// How far a subscription is, and the sequence of the last event of its topic.
    Cursor(Cursor, u64),
    /// Keys with their values, in order: those that there are.
    State(Vec<state::Entry>),
    /// Redos, by subscription.
    Redos(Vec<(SubscriptionId, RedoTask)>),
    /// What a subscription made of events.
    Made(MadeEvents),
    /// How far that search has come.
    Handover(Handover),
    /// The vacancy of a queue.
    Vacancy(Vacancy),
    /// The size of a queue or topic.
    Footprint(Footprint),
}

/// The deliveries that a subscription made of some of the events that its topic keeps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MadeEvents {
    /// The events that it took, oldest first.
    pub events: Vec<(KeptEvent, EventOutputs)>,
    /// The first event that was not looked at.
    pub next: u64,
}

/// Some of the events that a topic keeps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptEvents {
    /// The events, in the order that was asked for.
    pub events: Vec<KeptEvent>,
    /// Where to go on, if there is more to look at: the sequence to ask from, or before.
    pub next: Option<u64>,
    /// The first sequence that the topic keeps; behind `last` when it keeps none.
    pub first: u64,
    /// The sequence of the last event of the topic.
    pub last: u64,
}

/// One event that a topic keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptEvent {
    /// Its sequence.
    pub sequence: u64,
    /// When it was accepted.
    pub accepted_at: Timestamp,
    /// The stored event.
    pub payload: PayloadRef,
}

/// One entry as peek shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peeked {
    /// Its sequence.
    pub sequence: u64,
    /// Its state.
    pub state: EntryState,
    /// When it came into the queue.
    pub enqueued_at: Timestamp,
    /// How often it was received.
    pub receive_count: u32,
    /// When it was received first.
    pub first_received_at: Option<Timestamp>,
    /// When its lease or delay ends.
    pub visible_at: Option<Timestamp>,
    /// Where it comes from, if it is a dead letter.
    pub dead_letter: Option<Box<DeadLetterOrigin>>,
    /// The stored event.
    pub payload: PayloadRef,
    /// Its stamp. It is not sent between nodes, so only a read at the leader has it.
    #[serde(skip)]
    pub stamp: Stamp,
}

/// Where an entry of a queue stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum EntryState {
    /// A receive may take it.
    Ready,
    /// Its time has not come.
    Delayed,
    /// It is under a lease.
    Leased,
}

/// One parked event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParkedEvent {
    /// Its sequence in the parked list.
    pub sequence: u64,
    /// When it was parked.
    pub parked_at: Timestamp,
    /// Stable code of the reason.
    pub code: String,
    /// The reason, for people.
    pub detail: String,
    /// The plugin version that failed, as `name@version`.
    pub plugin: Option<String>,
    /// Instructions that the plugin used for the event.
    pub fuel: u64,
    /// The stored event.
    pub payload: PayloadRef,
}

/// What an audit found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Audit {
    /// Digest of all rows.
    pub digest: Digest,
    /// Index of the last applied log entry.
    pub applied: u64,
    /// The revision that the group stands at.
    pub revision: Revision,
    /// How many rows there are.
    pub rows: u64,
    /// Invariants that do not hold, in words; empty when all do.
    pub violations: Vec<String>,
}
