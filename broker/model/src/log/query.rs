//! Read-only queries of a group, and their responses.

mod held;
mod peeked;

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
use crate::log::outcome::{Accepted, Lease, Rewound};
use crate::messaging::decision::{Decisions, EventOutputs};
use crate::messaging::exit::{ExitFilter, ExitPage, ExitPosition};
use crate::messaging::intake::FreeCapacity;
use crate::messaging::partition::Handover;
use crate::messaging::receipt::Receipt;
use crate::messaging::state;
use crate::messaging::timer::{TimerPage, TimerSelection};
use crate::rollout::change::Acceptance;
use crate::rollout::redo::RedoTask;
use crate::time::Timestamp;
use std::sync::Arc;

pub use held::{EventState, HeldMessage, HeldPage, MessageHolder};
pub use peeked::{EntryState, PeekedEntry};

/// A query. It runs between two batches, against the applied state.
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
        /// The maximum number of entries.
        limit: u32,
    },
    /// Parked events of a subscription, oldest first.
    Parked {
        /// The subscription.
        subscription: SubscriptionId,
        /// Only those with a larger sequence.
        after: Option<u64>,
        /// The maximum number of events.
        limit: u32,
    },
    /// The digest of all tables, and whether every invariant holds.
    Audit,
    /// The stored result of a request with this key in this group.
    #[serde(rename = "Remembered")]
    IdempotentResult {
        /// The scope in which the key is unique.
        scope: KeyScope,
        /// The key and the digest of the request.
        key: DeduplicationKey,
        /// Whether the queue must have left the group. The group then accepts nothing more for it,
        /// so the response is final.
        has_left: bool,
    },
    /// The number of entries of a moving queue that are not handed over yet.
    Moving(QueueId),
    /// Retained events of a topic.
    Events {
        /// The topic.
        topic: TopicId,
        /// Which events.
        wanted: EventsWanted,
        /// The maximum number of events.
        limit: u32,
    },
    /// The decisions about a retained event.
    Decisions {
        /// The topic.
        topic: TopicId,
        /// The sequence of the event.
        sequence: u64,
    },
    /// The last background redrives of a queue.
    Redrives(QueueId),
    /// Which of these receipts still name a lease.
    Leased {
        /// The queue.
        queue: QueueId,
        /// The receipts.
        receipts: Vec<Receipt>,
    },
    /// The leases of the receive with this nonce.
    LeasesOf {
        /// The queue.
        queue: QueueId,
        /// The nonce.
        nonce: u64,
    },
    /// The time of the last receive from a queue with [`crate::QueueConfig::idle_seconds`].
    LastUse(QueueId),
    /// Audit log records (group 0), newest first.
    Trail {
        /// Only those with a smaller number.
        before: Option<u64>,
        /// The maximum number of records.
        limit: u32,
    },
    /// The position of a subscription that processes its topic's retained events.
    Cursor(SubscriptionId),
    /// The plugin state of a subscription.
    State {
        /// The subscription.
        subscription: SubscriptionId,
        /// The response must be as of this step of its cursor.
        step: Option<u64>,
        /// Whether to read the state that a migration builds, instead of the current one.
        of_next: bool,
        /// Which part.
        wanted: state::StateSelection,
    },
    /// The last redo of a subscription; without one, every redo that runs.
    Redos(Option<SubscriptionId>),
    /// The deliveries that a subscription made of retained events.
    Made(DeliveryRecordQuery),
    /// Continues the search for keys that a partition has yet to hand over.
    Handover {
        /// The partition.
        queue: QueueId,
        /// The partition count that its group must have adopted.
        count: u32,
        /// Where to continue.
        from: Handover,
    },
    /// The mark of a link's stream, or with stream 0 the progress in a link's buffer. The response
    /// is [`QueryResponse::IdempotentResult`], with one number in each `sequence`. Refused during a
    /// move.
    LinkRecord(KeyScope, u64),
    /// A [`Query::Peek`] at a link's buffer that is refused during a move, and so omits no entry.
    LinkBuffer {
        /// The buffer.
        queue: QueueId,
        /// Only entries with a larger sequence.
        after: u64,
        /// The maximum number of entries.
        limit: u32,
    },
    /// The remaining capacity of a queue.
    #[serde(rename = "Vacancy")]
    FreeCapacity(QueueId),
    /// The size of the data that a move of a queue would copy.
    QueueFootprint(QueueId),
    /// The size of the data that a move of a topic with these subscriptions would copy.
    TopicFootprint(TopicId, Vec<SubscriptionId>),
    /// As [`Query::Events`], but not refused during a move. The old group has the events up to the
    /// start of the move, and the new one knows the last sequence.
    EventsSoFar {
        /// The topic.
        topic: TopicId,
        /// Which events.
        wanted: EventsWanted,
        /// The maximum number of events.
        limit: u32,
    },
    /// The pending timers of a subscription. Needs [`crate::Feature::Timers`].
    Timers {
        /// The subscription.
        subscription: SubscriptionId,
        /// The response must be as of this step of its cursor.
        step: Option<u64>,
        /// Which timers.
        wanted: TimerSelection,
    },
    /// The group's time. The machine knows that of its last entry, and a cluster responds with the
    /// time that a new entry would get. Needs [`crate::Feature::Timers`].
    Time,
    /// How retained events were accepted. Needs [`crate::Feature::Changes`].
    Acceptances {
        /// The topic.
        topic: TopicId,
        /// The lowest sequence.
        from: u64,
        /// The maximum number of events.
        limit: u32,
    },
    /// The whole delivery records of retained events. Needs [`crate::Feature::Changes`].
    Records {
        /// The topic.
        topic: TopicId,
        /// The lowest sequence.
        from: u64,
        /// The maximum number of events. Large records make a shorter page.
        limit: u32,
    },
    /// The delays that publishers gave retained events. Needs [`crate::Feature::Repairs`].
    Delays {
        /// The topic.
        topic: TopicId,
        /// The first sequence.
        from: u64,
        /// The maximum number of events.
        limit: u32,
    },
    /// The exits that this group has recorded for a queue, also after the queue has left it. Needs
    /// [`crate::Feature::History`].
    Exits {
        /// The queue or partition.
        queue: QueueId,
        /// The first to examine.
        from: ExitPosition,
        /// Which exits.
        filter: ExitFilter,
        /// The maximum number of exits.
        limit: u32,
    },
    /// What one step of a rewind would restore if its queue had no limits. Needs
    /// [`crate::Feature::History`].
    Rewindable {
        /// The queue or partition.
        queue: QueueId,
        /// The times at which the entries were accepted.
        accepted: std::ops::Range<Timestamp>,
        /// The first sequence to examine.
        from: u64,
    },
    /// The messages of a place. Refused during a move, and so omits none. Needs
    /// [`crate::Feature::Erasure`].
    Held {
        /// The place.
        holder: MessageHolder,
        /// The lowest sequence.
        from: u64,
        /// The maximum number of messages.
        limit: u32,
    },
    /// The state of each of these events. Needs [`crate::Feature::Erasure`].
    EventStates {
        /// The topic.
        topic: TopicId,
        /// Their sequences, in order.
        sequences: Vec<u64>,
    },
    /// Those of these messages that a queue still has. Needs [`crate::Feature::Feeds`].
    HeldAt {
        /// The queue or partition.
        queue: QueueId,
        /// Their sequences.
        sequences: Vec<u64>,
    },
}

/// All that a topic has recorded of an event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventRecord {
    /// The event.
    pub event: RetainedEventRef,
    /// How it was accepted.
    pub acceptance: Acceptance,
    /// The decisions of its publish, and then the later ones.
    pub decisions: Vec<Decisions>,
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
pub struct DeliveryRecordQuery {
    /// The topic.
    pub topic: TopicId,
    /// The subscription.
    pub subscription: SubscriptionId,
    /// The first event to examine.
    pub from: u64,
    /// The maximum number of events to examine.
    pub limit: u32,
}

/// A selection of a topic's retained events.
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

/// The response to a [`Query`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueryResponse {
    /// The query was refused.
    Refused(Refusal),
    /// The catalog.
    Catalog(Arc<Catalog>),
    /// A component.
    Component(Vec<u8>),
    /// Counters, as of the last batch.
    Counters(QueueCounters),
    /// Entries, in order of their sequence.
    Peeked(Vec<PeekedEntry>),
    /// Parked events, in order of their sequence.
    Parked(Vec<ParkedEvent>),
    /// The audit.
    Audit(Audit),
    /// The stored result of the request, if any: one item per event.
    IdempotentResult(Option<Vec<Result<Accepted, Refusal>>>),
    /// Entries that are not handed over yet.
    Moving(u64),
    /// Events of a topic.
    Events(RetainedEvents),
    /// The decisions about an event; `None` if the topic does not retain it. First those of the
    /// publish, then those of deliveries from a subscription's parked list, which replace that
    /// subscription's first decision.
    Decisions(Option<Vec<Decisions>>),
    /// Redrives, the oldest first.
    Redrives(Vec<RedriveTask>),
    /// Receipts that name a lease.
    Leased(Vec<Receipt>),
    /// Leases, by sequence.
    LeasesOf(Vec<Lease>),
    /// The time of the last receive; the Unix epoch if there was none.
    LastUse(Timestamp),
    /// The records asked for.
    Trail(Vec<ChainedRecord>),
    /// The position of a subscription, and the last sequence of its topic.
    Cursor(Cursor, u64),
    /// The keys that exist with their values, in order.
    State(Vec<state::Entry>),
    /// Redos, by subscription.
    Redos(Vec<(SubscriptionId, RedoTask)>),
    /// The deliveries of a subscription.
    Made(DeliveryRecords),
    /// The position of the handover search.
    Handover(Handover),
    /// The vacancy of a queue.
    FreeCapacity(FreeCapacity),
    /// The size of a queue or topic.
    Footprint(Footprint),
    /// Timers of a subscription.
    Timers(TimerPage),
    /// The group's time.
    Time(Timestamp),
    /// How retained events were accepted, oldest first.
    Acceptances(Vec<Acceptance>),
    /// The records of retained events, oldest first.
    Records(Vec<EventRecord>),
    /// The sequence of each event, and its delay in milliseconds. Events from before format 7 are
    /// missing.
    Delays(Vec<(u64, Option<u64>)>),
    /// Exits of a queue.
    Exits(ExitPage),
    /// The count of one step of a rewind.
    Rewindable(Rewound),
    /// Messages of a place.
    Held(HeldPage),
    /// The states of events, in the order of the query.
    EventStates(Vec<EventState>),
}

/// The deliveries that a subscription made of a range of retained events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryRecords {
    /// The events that it matched, oldest first.
    pub events: Vec<(RetainedEventRef, EventOutputs)>,
    /// The first event that was not examined.
    pub next: u64,
}

/// A page of a topic's retained events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedEvents {
    /// The events, in the order that was asked for.
    pub events: Vec<RetainedEventRef>,
    /// The sequence at which the next page continues (from it, or before it), if there is more.
    pub next: Option<u64>,
    /// The first retained sequence; greater than `last` if the topic retains no event.
    pub first: u64,
    /// The sequence of the last event of the topic.
    pub last: u64,
}

/// One retained event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedEventRef {
    /// Its sequence.
    pub sequence: u64,
    /// When it was accepted.
    pub accepted_at: Timestamp,
    /// The stored event. That of an erased one is empty, and must not be read.
    pub payload: PayloadRef,
}

impl RetainedEventRef {
    /// Whether only the event's position is left.
    #[must_use]
    pub fn is_erased(&self) -> bool {
        self.payload.len == 0
    }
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
    /// A human-readable reason.
    pub detail: String,
    /// The plugin version that failed, as `name@version`.
    pub plugin: Option<String>,
    /// Instructions that the plugin used for the event.
    pub fuel: u64,
    /// The stored event.
    pub payload: PayloadRef,
}

/// The result of an audit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Audit {
    /// Digest of all rows.
    pub digest: Digest,
    /// Index of the last applied log entry.
    pub applied: u64,
    /// The group's revision.
    pub revision: Revision,
    /// The number of rows.
    pub rows: u64,
    /// Invariants that do not hold, in words; empty when all do.
    pub violations: Vec<String>,
}
