//! The result types of an event's explanation.

use millrace_model::base::unknown::Unknowns;
use millrace_model::log::delivered::RecordedDelivery;
use millrace_model::log::query::{EntryState, PeekedEntry, RetainedEventRef};
use millrace_model::messaging::decision::{Resent, Verdict};
use millrace_model::messaging::timeline::{NamedExit, Timeline};
use millrace_model::observe::plugin_log::LogLine;
use millrace_model::rollout::change::Side;
use millrace_model::{Name, QueueId};

use crate::limits::memory::ReservedPage;

/// An event with what became of it.
#[derive(Debug)]
pub struct Explanation {
    /// The event.
    pub event: ReservedPage<RetainedEventRef>,
    /// Each subscription that the event came to.
    pub subscriptions: Vec<SubscriptionDecision>,
    /// What became of the event in each queue.
    pub timelines: Vec<Timeline>,
    /// The number of the change that routed it, and the side that it took.
    pub change: Option<(u64, Side)>,
    /// Whether the redo of a change has replaced its record.
    pub is_redone: bool,
    /// What the decisions leave out.
    pub unknown: Unknowns,
}

/// What one subscription decided about an event.
#[derive(Debug)]
pub struct SubscriptionDecision {
    /// The topic, where that is not the one that the event was published to.
    pub topic: Option<Name>,
    /// The subscription; `None` when it was changed or deleted so long ago that it is forgotten.
    pub name: Option<Name>,
    /// The number of its version that decided, if that is known.
    pub version: Option<u64>,
    /// The outcome.
    pub outcome: Verdict,
    /// The plugin version that ran, as `name@version`.
    pub plugin: Option<String>,
    /// The digest of its configuration.
    pub config_digest: Option<String>,
    /// The lookups that its stages pinned, as `name@version`.
    pub lookups: Vec<String>,
    /// Instructions that the plugin used, to the next [`millrace_model::Decision::FUEL_UNIT`].
    pub fuel: u64,
    /// Bytes of the changed forms that the plugin made of the event.
    pub edited_bytes: u32,
    /// Why, for people.
    pub reason: Option<String>,
    /// Where it brought the event.
    pub to: Vec<DeliveryStatus>,
    /// What the plugin wrote while it ran for the event, each line with its node.
    pub log: Vec<(u64, LogLine)>,
    /// The messages that the topic has recorded for it.
    pub(crate) messages: Vec<RecordedDelivery>,
    /// Whether the publish made them.
    pub(crate) is_at_publish: bool,
    pub(crate) resends: Vec<Resent>,
}

impl SubscriptionDecision {
    /// About how many bytes it takes in an answer.
    pub(crate) fn bytes(&self) -> usize {
        let reason = self.reason.as_ref().map_or(0, String::len);
        let log = self.log.iter().map(|(_, line)| line.bytes());
        let exit_count: usize = self.to.iter().map(|delivery| delivery.exits.len()).sum();
        size_of::<Self>()
            + reason
            + self.lookups.iter().map(String::len).sum::<usize>()
            + size_of_val(&*self.to)
            + exit_count * size_of::<NamedExit>()
            + log.sum::<usize>()
    }
}

/// Where a subscription brought an event.
#[derive(Debug, Default)]
pub struct DeliveryStatus {
    /// The queue; `None` for a topic or parked list, and when it was deleted and is forgotten.
    pub queue: Option<Name>,
    /// The topic, whose subscriptions decide in turn.
    pub topic: Option<Name>,
    /// The sequence in the queue or parked list, where that is known.
    pub sequence: Option<u64>,
    /// Where the event is now; `None` for a topic.
    pub state: Option<DeliveryState>,
    /// The queue that now has a message that is gone or carried, and its entry there.
    pub found: Option<(Name, PeekedEntry)>,
    /// Whether a queue that could have it was not searched to its end.
    pub is_search_incomplete: bool,
    /// The recorded exits of the message, oldest first.
    pub exits: Vec<NamedExit>,
    /// The id of the queue, if the caller may read it.
    pub(crate) queue_id: Option<QueueId>,
    /// The message, if it waits under its recorded sequence.
    pub(crate) entry: Option<PeekedEntry>,
    /// Whether the queue's history shows that the message exists no more.
    pub(crate) has_left: bool,
    /// Whether a replay has delivered a later copy. Such a message is shown only while it may
    /// exist.
    pub(crate) is_superseded: bool,
    /// What the topic recorded of the message, and of its copies from before a replay. A search
    /// identifies it by these.
    pub(crate) records: Vec<RecordedDelivery>,
}

/// Where a delivery or parked event is now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryState {
    /// A receive may take it.
    Ready,
    /// Its time has not come.
    Delayed,
    /// It is under a lease.
    Leased,
    /// It waits in the parked list.
    Parked,
    /// It was acknowledged, dropped as too old, purged, moved as a dead letter, or redriven.
    Gone,
    /// It was carried to a queue or list of another data group, which numbers it.
    Carried,
}

impl DeliveryState {
    /// The word of the API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Delayed => "delayed",
            Self::Leased => "leased",
            Self::Parked => "parked",
            Self::Gone => "gone",
            Self::Carried => "carried",
        }
    }
}

impl From<EntryState> for DeliveryState {
    fn from(state: EntryState) -> Self {
        match state {
            EntryState::Ready => Self::Ready,
            EntryState::Delayed => Self::Delayed,
            EntryState::Leased => Self::Leased,
        }
    }
}
