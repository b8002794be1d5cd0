//! Links, which move events between this cluster and another system
//! (`docs/internals/link-protocol.md`).

mod path;
mod progress;
mod remote;
mod status;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use path::{ClusterTag, LINK_HEADER, Path};
pub use progress::{BatchHead, BatchReceipt, BatchRefusal, Mark, Progress, StoredLinkState, Tally};
pub use remote::{Remote, RemoteKind};
pub use status::{Activities, Activity, Cause, LinkCounters, LinkState};

use crate::config::subscription::{
    Destination, DestinationRef, Destinations, OnFailure, PluginBinding,
};
use crate::filter::FilterConfig;
use crate::jobs::cursor::{Run, Start};
use crate::problem::out_of_range;
use crate::{
    Account, Feature, FormatVersion, Labels, Name, Problem, QueueConfig, SubscriptionConfig, limit,
};

/// The prefix that turns an outbound link's name into that of its subscription and its buffer.
const PREFIX: &str = "link.";

/// The configuration of a link (`docs/reference/api.md`, Links).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LinkConfig {
    /// Which way the events go. Cannot be changed later.
    pub direction: Direction,
    /// The topic that an outbound link reads, or where an inbound link stores messages. Cannot be
    /// changed later.
    pub local: Destination,
    /// The other end.
    pub remote: Remote,
    /// Outbound: selects the events. Default: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<FilterConfig>,
    /// Outbound: the plugins that events pass before they leave.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 8)]
    pub plugins: Vec<PluginBinding>,
    /// Outbound: what happens when a plugin fails on an event. Default: `stop`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_failure: Option<OnFailure>,
    /// Outbound: the first event of a new link. Default: the next published event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<Start>,
    /// Inbound: pulls only while consumers wait on the empty local queue.
    #[serde(default)]
    pub on_demand: bool,
    /// Inbound: whether a full `drop_oldest` queue drops its oldest messages for pulled ones.
    /// Otherwise the link waits. Default: the link's present value, or false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drop_oldest: Option<bool>,
    /// Inbound: how long a second delivery of a message is recognized, in seconds. Default: 3,600.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "crate::whole::optional"
    )]
    #[schema(minimum = 60, maximum = 604_800)]
    pub deduplication_seconds: Option<u64>,
    /// A local queue for events that the destination rejects. Without it, an outbound link stops at
    /// such an event, and an inbound link leaves it at the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letter: Option<Name>,
    /// Maximum events per second. Default: unlimited.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "crate::whole::optional"
    )]
    #[schema(minimum = 1, maximum = 1_000_000)]
    pub max_per_second: Option<u32>,
    /// Whether the link is paused. Events stay at their source meanwhile.
    #[serde(default)]
    pub paused: bool,
}

/// Which way a link moves events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = LinkDirection)]
pub enum Direction {
    /// Copies a local topic's events to another Millrace cluster.
    Outbound,
    /// Takes messages out of a remote queue.
    Inbound,
}

/// The names of the resources that an outbound link owns.
#[derive(Clone, Debug)]
pub struct Parts {
    /// The topic of the subscription.
    pub topic: Name,
    /// The subscription that runs the link's filter and plugins.
    pub subscription: Name,
    /// The queue that holds their output until the target has it.
    pub buffer: Name,
}

impl Parts {
    /// Longest name of a link that leaves space for the prefix of its parts, in bytes.
    pub const LINK_NAME_BYTES_MAX: usize = limit::NAME_BYTES_MAX - PREFIX.len();

    /// Returns the full name that the buffer of `link` has, or would have if it were outbound.
    #[must_use]
    pub fn buffer_name(link: &Name) -> String {
        let (account, short) = Account::split(link.as_str());
        let name = [PREFIX, short].concat();
        account.unwrap_or_default().full(&name).into_owned()
    }

    /// Returns the name of the link that would give a part this name; both lack an account prefix.
    /// Users may choose such names too, so only the `owner` of a resource proves ownership.
    #[must_use]
    pub fn link_name(part: &str) -> Option<&str> {
        part.strip_prefix(PREFIX)
    }
}

impl LinkConfig {
    /// The parts of the link `name`; `None` for an inbound link, or a name that is too long.
    #[must_use]
    pub fn parts(&self, name: &Name) -> Option<Parts> {
        let (Direction::Outbound, Destination::Topic(topic)) = (self.direction, &self.local) else {
            return None;
        };
        let (account, own) = Account::split(name.as_str());
        let subscription = Name::new(&[PREFIX, own].concat()).ok()?;
        Some(Parts {
            topic: topic.clone(),
            buffer: subscription.full(account.unwrap_or_default()),
            subscription,
        })
    }

    /// The configuration of the link's subscription.
    #[must_use]
    pub fn subscription(&self, parts: &Parts) -> SubscriptionConfig {
        SubscriptionConfig {
            filter: self.filter.clone(),
            unmatched: false,
            plugin: None,
            plugins: (!self.plugins.is_empty()).then(|| self.plugins.clone()),
            canary: None,
            fuel_per_second: None,
            to: Destinations::Queue(parts.buffer.clone()),
            run: Run::FromEvents,
            start: self.start,
            on_failure: self.on_failure.unwrap_or(OnFailure::Stop),
            paused: self.paused,
            notification: None,
            labels: Labels::default(),
        }
    }

    /// The configuration of a buffer. The machine stores it, so a change needs a format feature.
    #[must_use]
    pub fn buffer() -> QueueConfig {
        QueueConfig {
            retention_seconds: None,
            max_entries: Some(limit::LINK_BUFFER_EVENTS_MAX),
            max_bytes: Some(limit::LINK_BUFFER_BYTES_MAX),
            ..QueueConfig::default()
        }
    }

    /// The local topics and queues that the link names.
    pub fn uses(&self) -> impl Iterator<Item = DestinationRef<'_>> {
        self.dead_letter
            .iter()
            .map(DestinationRef::Queue)
            .chain([self.local.as_ref()])
    }

    /// Whether a full `drop_oldest` queue drops messages for this link, in a cluster of `format`.
    /// Before format 3 it always does.
    #[must_use]
    pub fn drops_oldest(&self, format: FormatVersion) -> bool {
        self.drop_oldest == Some(true) || !format.has(Feature::AccountableLinks)
    }

    /// The deduplication window, in milliseconds.
    #[must_use]
    pub fn window_ms(&self) -> u64 {
        self.deduplication_seconds.unwrap_or(3_600) * 1_000
    }

    /// Whether both configurations connect the same resources.
    #[must_use]
    pub fn has_ends_of(&self, other: &Self) -> bool {
        self.direction == other.direction
            && self.local == other.local
            && self.remote.kind == other.remote.kind
            && self.remote.topic == other.remote.topic
            && self.remote.queue == other.remote.queue
    }

    /// The problems of the configuration, apart from those of its subscription.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let is_inbound = self.direction == Direction::Inbound;
        let is_queue = matches!(self.local, Destination::Queue(_));

        let outbound_only =
            "only outbound links have this setting: pull into a topic, and use a subscription";
        let inbound_only = "only inbound links have this setting";
        let conflicts = [
            (
                is_inbound && self.filter.is_some(),
                "/filter",
                outbound_only,
            ),
            (
                is_inbound && !self.plugins.is_empty(),
                "/plugins",
                outbound_only,
            ),
            (
                is_inbound && self.on_failure.is_some(),
                "/on_failure",
                outbound_only,
            ),
            (is_inbound && self.start.is_some(), "/start", outbound_only),
            (
                !is_inbound && self.deduplication_seconds.is_some(),
                "/deduplication_seconds",
                inbound_only,
            ),
            (
                !is_inbound && is_queue,
                "/local",
                "an outbound link reads a topic: to move a queue, pull from the other side",
            ),
            (
                self.on_demand && !(is_inbound && is_queue),
                "/on_demand",
                "requires an inbound link into a queue",
            ),
            (
                self.drop_oldest == Some(true) && !(is_inbound && is_queue),
                "/drop_oldest",
                "requires an inbound link into a queue",
            ),
            (
                self.dead_letter.as_ref().map(DestinationRef::Queue) == Some(self.local.as_ref()),
                "/dead_letter",
                "must differ from the link's local queue",
            ),
        ];

        conflicts
            .into_iter()
            .filter(|(is_conflict, ..)| *is_conflict)
            .map(|(_, pointer, detail)| Problem::new(pointer, "conflicting_settings", detail))
            .chain(self.range_problems())
            .chain(self.remote.problems(is_inbound))
            .collect()
    }

    fn range_problems(&self) -> Vec<Problem> {
        let ranges = out_of_range([
            (
                "/max_per_second",
                self.max_per_second.unwrap_or(1).into(),
                1,
                limit::EVENTS_PER_SECOND_MAX.into(),
            ),
            (
                "/deduplication_seconds",
                self.deduplication_seconds.unwrap_or(60),
                60,
                limit::DEDUPLICATION_SECONDS_MAX,
            ),
        ]);
        ranges.into_iter().collect()
    }
}
