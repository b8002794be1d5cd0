//! The outcomes of commands.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::auth::user::Key;
use crate::base::encoding::json_text;
use crate::base::id::SubscriptionId;
use crate::base::id::{PayloadRef, Revision};
use crate::base::refusal::Refusal;
use crate::catalog::{
    Account, Alarm, Collaborator, Link, Notifier, Policy, Queue, ResourcePolicy, Schedule, Silence,
    Subscription, Team, Topic, User,
};
use crate::config::lookup::LookupVersion;
use crate::config::plugin::PluginVersion;
use crate::jobs::cursor::Cursor;
use crate::jobs::redrive::{RedriveProgress, RedriveTask};
use crate::messaging::dead_letter::DeadLetterOrigin;
use crate::messaging::receipt::Receipt;
use crate::messaging::stamp::{Stamp, Stamped};
use crate::rollout::redo::RedoTask;
use crate::time::Timestamp;

/// The outcome of one command.
///
/// It travels between nodes, so variants are only ever added at the end; configuration in it is
/// JSON text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The command as a whole was refused; nothing changed.
    Refused(Refusal),
    /// A topic was created, updated or confirmed.
    Topic {
        /// The topic as it is now.
        #[serde(with = "json_text")]
        topic: Arc<Topic>,
        /// It is new.
        created: bool,
    },
    /// A subscription was created, updated or confirmed.
    Subscription {
        /// The subscription as it is now.
        #[serde(with = "json_text")]
        subscription: Arc<Subscription>,
        /// It is new.
        created: bool,
    },
    /// A queue was created, updated or confirmed.
    Queue {
        /// The queue as it is now.
        #[serde(with = "json_text")]
        queue: Arc<Queue>,
        /// It is new.
        created: bool,
    },
    /// A plugin version was added or confirmed.
    Plugin {
        /// The version.
        #[serde(with = "json_text")]
        version: Arc<PluginVersion>,
        /// It is new.
        created: bool,
    },
    /// A resource of the catalog was deleted.
    Deleted,
    /// The group is at this revision.
    Adopted(Revision),
    /// The results of the events for a topic or queue, in order. For a request with a key, there is
    /// one result for each event of the request, including those refused before the command.
    Accepted(Vec<Result<Accepted, Refusal>>),
    /// The leased entries; may be empty.
    Received(Vec<Lease>),
    /// Receipts were settled (acked, nacked or extended).
    Settled(Settled),
    /// The number of entries or parked events that were dropped.
    Purged(u64),
    /// The number of entries that were moved.
    Redriven(u64),
    /// Parked events were replanned.
    ParkedRedriven(ParkedRedriven),
    /// A tick ran.
    Ticked {
        /// Entries, windows and rows that were moved or dropped.
        work: u64,
    },
    /// The outbox is stored ([`crate::Command::Deliver`]) or dropped
    /// ([`crate::Command::Delivered`]) up to this sequence.
    Carried(u64),
    /// The progress of each queue of a [`crate::Command::TakeOver`], in order.
    TakenOver(Vec<MoveProgress>),
    /// Acked entries were restored.
    Rewound(Rewound),
    /// The status of a redrive.
    RedriveTask(RedriveTask),
    /// A schedule was created, updated or confirmed.
    Schedule {
        /// The schedule as it is now.
        #[serde(with = "json_text")]
        schedule: Arc<Schedule>,
        /// It is new.
        created: bool,
    },
    /// A user was created, updated or confirmed.
    User {
        /// The user as it is now.
        #[serde(with = "json_text")]
        user: Arc<User>,
        /// It is new.
        created: bool,
    },
    /// A team was created, updated or confirmed.
    Team {
        /// The team as it is now.
        #[serde(with = "json_text")]
        team: Arc<Team>,
        /// It is new.
        created: bool,
    },
    /// A policy was created, updated or confirmed.
    Policy {
        /// The policy as it is now.
        #[serde(with = "json_text")]
        policy: Arc<Policy>,
        /// It is new.
        created: bool,
    },
    /// A key was created.
    Key {
        /// The key.
        #[serde(with = "json_text")]
        key: Arc<Key>,
    },
    /// An alarm was created, updated or confirmed.
    Alarm {
        /// The alarm as it is now.
        #[serde(with = "json_text")]
        alarm: Arc<Alarm>,
        /// It is new.
        created: bool,
    },
    /// A notifier was created, updated or confirmed.
    Notifier {
        /// The notifier as it is now.
        #[serde(with = "json_text")]
        notifier: Arc<Notifier>,
        /// It is new.
        created: bool,
    },
    /// A silence was created, updated or confirmed.
    Silence {
        /// The silence as it is now.
        #[serde(with = "json_text")]
        silence: Arc<Silence>,
        /// It is new.
        created: bool,
    },
    /// The number of the record in the alarm log, whether new or existing.
    AlarmNoted(u64),
    /// The policy of a queue or topic was set or confirmed.
    ResourcePolicy {
        /// The policy as it is now.
        #[serde(with = "json_text")]
        policy: Arc<ResourcePolicy>,
        /// There was none before.
        created: bool,
    },
    /// An account was created, updated or confirmed.
    Account {
        /// The account as it is now.
        #[serde(with = "json_text")]
        account: Arc<Account>,
        /// It is new.
        created: bool,
    },
    /// A collaborator was created, updated or confirmed.
    Collaborator {
        /// The collaborator as it is now.
        #[serde(with = "json_text")]
        collaborator: Arc<Collaborator>,
        /// It is new.
        created: bool,
    },
    /// The position of a subscription.
    Cursor(Cursor),
    /// The status of a redo.
    Redo(Box<RedoTask>),
    /// The progress of an import.
    Imported(Imported),
    /// The deadline for deleting a queue that was closed; `None` if the condition does not hold.
    Closed(Option<crate::Timestamp>),
    /// The progress after a redrive step.
    RedriveProgress(RedriveProgress),
    /// The stage that the target of a topic's move needs next.
    TopicTaken(TopicStage),
    /// A link was created, updated or confirmed.
    Link {
        /// The link as it is now.
        #[serde(with = "json_text")]
        link: Arc<Link>,
        /// It is new.
        created: bool,
    },
    /// The position of a subscription after a step with timers, and how many of them fired.
    Fired(Cursor, u64),
    /// The results of the first corrections of a command.
    Corrected(Vec<CorrectionResult>),
    /// The topic and the sequences of the events that were dropped for disk space, if any were.
    /// Only a leader proposes that, so this is never sent to another node.
    GaveWay(Option<(crate::TopicId, std::ops::RangeInclusive<u64>)>),
    /// A version of a lookup was stored, sealed again or confirmed.
    Lookup {
        /// The version as it is now.
        #[serde(with = "json_text")]
        version: Arc<LookupVersion>,
        /// It is new.
        created: bool,
    },
    /// The milliseconds by which the group's time stays ahead of real time, or behind if negative.
    TimeSynced(i64),
}

/// The result of the correction of one event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CorrectionResult {
    /// It was made.
    Done,
    /// A consumer has received a wrong message, so nothing was changed.
    Consumed,
    /// It cannot be made now. Later events have no result, so that they stay in order.
    Blocked(Refusal),
}

/// The result of one step of a rewind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rewound {
    /// The number of restored entries.
    pub moved: u64,
    /// `from` and `until` of the next step; `None` when all is done.
    pub next: Option<(u64, u64)>,
}

/// The part of a moving queue that its new group needs next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveProgress {
    /// Stale rows of the queue are being deleted first: retry shortly.
    Waits,
    /// Entries from this sequence on.
    Entries {
        /// The sequence.
        next: u64,
    },
    /// Stored results after this key; from the first if `None`.
    Keys {
        /// The key.
        after: Option<[u8; 16]>,
    },
    /// Nothing: the move is complete, the queue is deleted, or the move had already ended.
    Done,
    /// The first part: the group is ready.
    Begin,
    /// Acked entries from this sequence on.
    Acked {
        /// The sequence.
        next: u64,
    },
    /// The urgent entries from this sequence on.
    Urgent {
        /// The sequence.
        next: u64,
    },
    /// The entries from this sequence on that are not urgent.
    Rest {
        /// The sequence.
        next: u64,
    },
}

/// One accepted event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "EncodedAccepted", into = "EncodedAccepted")]
pub struct Accepted {
    /// Its number in the topic or queue.
    pub sequence: u64,
    /// How many entries it became.
    pub deliveries: u32,
    /// Whether the same event was accepted before. The other fields are then the earlier result.
    pub is_duplicate: bool,
    /// The stamp of its entry, if it went straight to a queue.
    pub stamp: Stamp,
}

/// A `bool` has the bytes of an `Option<()>`.
#[derive(Serialize, Deserialize)]
struct EncodedAccepted(u64, u32, Stamped<()>);

impl From<Accepted> for EncodedAccepted {
    fn from(accepted: Accepted) -> Self {
        let duplicate = Stamped::new(accepted.is_duplicate.then_some(()), accepted.stamp);
        Self(accepted.sequence, accepted.deliveries, duplicate)
    }
}

impl From<EncodedAccepted> for Accepted {
    fn from(EncodedAccepted(sequence, deliveries, duplicate): EncodedAccepted) -> Self {
        let (duplicate, stamp) = duplicate.split();
        Self {
            sequence,
            deliveries,
            is_duplicate: duplicate.is_some(),
            stamp,
        }
    }
}

/// One leased entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "EncodedLease", into = "EncodedLease")]
pub struct Lease {
    /// The right to settle it. Holds sequence and receive count.
    pub receipt: Receipt,
    /// When it was enqueued.
    pub enqueued_at: Timestamp,
    /// When it was received first.
    pub first_received_at: Timestamp,
    /// When the lease ends.
    pub visible_at: Timestamp,
    /// Its origin, if it is a dead letter.
    pub dead_letter: Option<Box<DeadLetterOrigin>>,
    /// The stored event.
    pub payload: PayloadRef,
    /// Makes the id of the message unique.
    pub stamp: Stamp,
}

#[derive(Serialize, Deserialize)]
struct EncodedLease {
    receipt: Receipt,
    enqueued_at: Timestamp,
    first_received_at: Timestamp,
    visible_at: Timestamp,
    dead_letter: Stamped<Box<DeadLetterOrigin>>,
    payload: PayloadRef,
}

impl From<Lease> for EncodedLease {
    fn from(lease: Lease) -> Self {
        Self {
            receipt: lease.receipt,
            enqueued_at: lease.enqueued_at,
            first_received_at: lease.first_received_at,
            visible_at: lease.visible_at,
            dead_letter: Stamped::new(lease.dead_letter, lease.stamp),
            payload: lease.payload,
        }
    }
}

impl From<EncodedLease> for Lease {
    fn from(lease: EncodedLease) -> Self {
        let (dead_letter, stamp) = lease.dead_letter.split();
        Self {
            receipt: lease.receipt,
            enqueued_at: lease.enqueued_at,
            first_received_at: lease.first_received_at,
            visible_at: lease.visible_at,
            dead_letter,
            payload: lease.payload,
            stamp,
        }
    }
}

/// The result of settling receipts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settled {
    /// How many were settled.
    pub done: u32,
    /// The others: ordinal in the request, and why.
    pub failed: Vec<(u32, Refusal)>,
}

/// The result of a redrive of parked events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParkedRedriven {
    /// How many left the parked list.
    pub redriven: u64,
    /// How many stay in it.
    pub parked: u64,
}

/// The outcome of an [`crate::Command::Import`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Imported {
    /// The last sequence that was taken from the origin, now or earlier; 0 if none.
    pub position: u64,
    /// Items that this command stored.
    pub stored: u32,
    /// Items up to `position` that were refused, now or earlier.
    pub refused: u32,
    /// Whether the item after `position` did not fit.
    pub is_full: bool,
}

/// The stage that the target of a topic's move needs next. Variants are only ever added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopicStage {
    /// Waits until the target has deleted stale rows of the topic and these subscriptions.
    Prepare(Vec<SubscriptionId>),
    /// Copies the next sequence, cursors and parked ranges. The target then accepts publishes.
    Begin,
    /// The idempotency keys after this one.
    Keys(Option<[u8; 16]>),
    /// Plugin state, redos and parked events, from this row key on.
    Rows(Vec<u8>),
    /// The retained events before this sequence, newest first.
    Events(u64),
    /// Confirms that the source's deliveries have arrived, so that cursors may continue.
    Finish,
    /// Nothing.
    Done,
}
