//! The metric series of queues, topics, subscriptions, plugins, groups, nodes, links and users.
//!
//! [`Stats::TABLE`] is the only place where a series is declared. `GET /v1/series`, the history,
//! `GET /v1/live`, `/metrics/objects` and the documentation are derived from it.

mod group;
mod link;
mod node;
mod plugin;
mod queue;
mod receivers;
mod subscription;
mod topic;
mod user;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::with_stats;

pub use group::GroupStats;
pub use link::LinkStats;
pub use node::NodeStats;
pub use plugin::PluginStats;
pub use queue::{QueueState, QueueStats};
pub use receivers::ReceiverStats;
pub use subscription::SubscriptionStats;
pub use topic::{ArrivalStats, TopicState, TopicStats};
pub use user::UserStats;

/// A kind of resource that has series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Object {
    /// A queue.
    Queue,
    /// A topic.
    Topic,
    /// A subscription, named `TOPIC/SUBSCRIPTION`.
    Subscription,
    /// A plugin version, named `NAME@VERSION`.
    Plugin,
    /// A group, named by its number.
    Group,
    /// A node, named by its number.
    Node,
    /// A link.
    Link,
    /// A user.
    User,
}

impl Object {
    /// All kinds, in display order.
    pub const ALL: [Self; 8] = [
        Self::Queue,
        Self::Topic,
        Self::Subscription,
        Self::Plugin,
        Self::Group,
        Self::Node,
        Self::Link,
        Self::User,
    ];

    /// Its name, as in `queue:orders` and `queue.ready`.
    #[must_use]
    pub fn name(self) -> &'static str {
        with_stats!(self, S => S::KIND)
    }

    /// The kind with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Whether an object without a report has no stats, rather than zeros: a node that has not
    /// reported yet need not be down.
    #[must_use]
    pub fn is_unknown_until_reported(self) -> bool {
        matches!(self, Self::Group | Self::Node)
    }
}

/// Evaluates an expression with a kind's stats type: `with_stats!(object, S => S::COUNT)`.
#[macro_export]
macro_rules! with_stats {
    ($object:expr, $stats:ident => $body:expr) => {
        match $object {
            $crate::observe::metric::Object::Queue => {
                type $stats = $crate::observe::metric::QueueStats;
                $body
            }
            $crate::observe::metric::Object::Topic => {
                type $stats = $crate::observe::metric::TopicStats;
                $body
            }
            $crate::observe::metric::Object::Subscription => {
                type $stats = $crate::observe::metric::SubscriptionStats;
                $body
            }
            $crate::observe::metric::Object::Plugin => {
                type $stats = $crate::observe::metric::PluginStats;
                $body
            }
            $crate::observe::metric::Object::Group => {
                type $stats = $crate::observe::metric::GroupStats;
                $body
            }
            $crate::observe::metric::Object::Link => {
                type $stats = $crate::observe::metric::LinkStats;
                $body
            }
            $crate::observe::metric::Object::User => {
                type $stats = $crate::observe::metric::UserStats;
                $body
            }
            $crate::observe::metric::Object::Node => {
                type $stats = $crate::observe::metric::NodeStats;
                $body
            }
        }
    };
}

/// Implements [`Stats`] for a flat list of numbers, given its kind, its `/metrics/objects`
/// families and its series.
macro_rules! impl_stats {
    ($name:ident, $kind:literal, [$($family:expr,)*], [$($row:expr,)*]) => {
        impl super::Stats for $name {
            const COUNT: usize = Self::COUNT;
            const KIND: &'static str = $kind;
            const FAMILIES: &'static [(&'static str, &'static str)] = &[$($family,)*];
            const TABLE: &'static [Metric<Self>] = &[$($row,)*];

            fn write(&self, values: &mut [u64]) {
                values.copy_from_slice(&self.values());
            }

            fn read(values: &[u64]) -> Option<Self> {
                Some(<[u64; Self::COUNT]>::try_from(values).ok()?.into())
            }

            fn ended(self) -> Self {
                Self::default()
            }

            fn combine(self, other: Self) -> Self {
                sums(self.values(), other.values()).into()
            }
        }
    };
}
pub(crate) use impl_stats;

/// The stats of a resource, as integers.
pub trait Stats: Copy + Default + Sized + 'static {
    /// The number of values.
    const COUNT: usize;
    /// The kind of resource, as in `queue:orders`.
    const KIND: &'static str;
    /// The families of `/metrics/objects`, without the kind's prefix, each with its help text.
    const FAMILIES: &'static [(&'static str, &'static str)];
    /// Its series.
    const TABLE: &'static [Metric<Self>];

    /// Writes the numbers to a list of [`Stats::COUNT`].
    fn write(&self, values: &mut [u64]);

    /// Reads what [`Stats::write`] has written; `None` if the list has another length.
    fn read(values: &[u64]) -> Option<Self>;

    /// The stats that remain when the resource is deleted.
    #[must_use]
    fn ended(self) -> Self;

    /// Combines the stats of two resources.
    #[must_use]
    fn combine(self, other: Self) -> Self;

    /// The series of a name.
    #[must_use]
    fn series(name: &str) -> Option<&'static Metric<Self>> {
        let mut named = Self::TABLE.iter().filter(|metric| !metric.name.is_empty());
        named.find(|metric| metric.name == name)
    }
}

/// The type of a series.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = SeriesKind)]
pub enum Kind {
    /// A counter since the object was created. It never decreases, so the difference of two values
    /// is the activity between them.
    Total,
    /// A gauge: the value at that time.
    State,
}

/// The unit of a series.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = SeriesUnit)]
pub enum Unit {
    /// Messages, or events.
    Messages,
    /// Bytes.
    Bytes,
    /// Requests.
    Requests,
    /// Seconds.
    Seconds,
    /// A share, from 0 to 1.
    Ratio,
    /// Other counts: instructions, lines, log entries.
    Count,
    /// 1 for yes, 0 for no.
    Flag,
}

/// The encoding of a value as an integer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// As it is.
    Whole,
    /// In millionths.
    Millionths,
    /// An age, stored as its start in seconds since 1970, so that it does not change as time
    /// passes. 0 means none.
    Since,
    /// A remaining time, stored as its end in seconds since 1970. 0 means infinite.
    Until,
}

/// One series.
#[derive(Debug)]
pub struct Metric<S: 'static> {
    /// Its name; empty if only `/metrics/objects` has it.
    pub name: &'static str,
    /// Its type.
    pub kind: Kind,
    /// The unit of the series.
    pub unit: Unit,
    /// The meaning of the series.
    pub help: &'static str,
    /// The family of `/metrics/objects` that has it.
    pub export: Option<Export>,
    encoding: Encoding,
    read: fn(&S) -> u64,
}

/// The place of a series in `/metrics/objects`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Export {
    /// The family, without the kind's prefix.
    pub family: &'static str,
    /// The label by which it differs from others of the family.
    pub label: Option<(&'static str, &'static str)>,
}

impl<S: Stats> Metric<S> {
    const fn new(
        name: &'static str,
        kind: Kind,
        unit: Unit,
        encoding: Encoding,
        read: fn(&S) -> u64,
        help: &'static str,
    ) -> Self {
        Self {
            name,
            kind,
            unit,
            help,
            export: None,
            encoding,
            read,
        }
    }

    /// A series without a name: the difference of two totals. Stats are read during writes
    /// ([`crate::observe::board`]), so `read` must allow for a part that exceeds the whole.
    const fn unnamed(kind: Kind, unit: Unit, read: fn(&S) -> u64) -> Self {
        Self::new("", kind, unit, Encoding::Whole, read, "")
    }

    const fn export(self, family: &'static str, label: &'static str, value: &'static str) -> Self {
        let label = if label.is_empty() {
            None
        } else {
            Some((label, value))
        };
        let export = Some(Export { family, label });
        Self { export, ..self }
    }

    /// The value at a time, in seconds since 1970.
    #[must_use]
    #[expect(
        clippy::cast_precision_loss,
        reason = "15 digits are enough for whoever looks at a chart"
    )]
    pub fn value(&self, stats: &S, at: u64) -> f64 {
        let value = (self.read)(stats);
        match self.encoding {
            Encoding::Whole => value as f64,
            Encoding::Millionths => value as f64 / 1e6,
            Encoding::Since if value == 0 => 0.0,
            Encoding::Since => at.saturating_sub(value) as f64,
            Encoding::Until if value == 0 => f64::INFINITY,
            Encoding::Until => value.saturating_sub(at) as f64,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn check<S: Stats + PartialEq + std::fmt::Debug>() {
        let named = S::TABLE.iter().filter(|metric| !metric.name.is_empty());
        let names: Vec<_> = named.map(|metric| metric.name).collect();
        let all: BTreeSet<_> = names.iter().collect();
        assert_eq!(all.len(), names.len(), "a name stands for one series");
        let families = S::TABLE
            .iter()
            .filter_map(|metric| Some(metric.export?.family));
        let families: BTreeSet<_> = families.collect();
        assert_eq!(
            families,
            S::FAMILIES.iter().map(|(name, _)| *name).collect()
        );
        let exports: Vec<_> = S::TABLE.iter().filter_map(|metric| metric.export).collect();
        let places = exports.iter().map(|export| (export.family, export.label));
        assert_eq!(places.collect::<BTreeSet<_>>().len(), exports.len());
        let values: Vec<_> = (1..=S::COUNT as u64).map(|value| value * value).collect();
        let stats = S::read(&values).expect("as many as there are");
        let mut again = vec![0; S::COUNT];
        stats.write(&mut again);
        assert_eq!(again, values);
        assert_eq!(S::read(&values[1..]), None);
    }

    #[test]
    fn each_series_is_declared_once_and_stats_round_trip() {
        for object in Object::ALL {
            with_stats!(object, S => check::<S>());
            assert_eq!(Object::from_name(object.name()), Some(object));
        }
    }

    /// Simulates a torn read: each value is from a different batch.
    fn torn<S: Stats>() {
        for newest_first in [true, false] {
            let count = S::COUNT as u64;
            let values = (0..count).map(|at| if newest_first { count - at } else { at });
            let stats = S::read(&values.collect::<Vec<_>>()).expect("as many as there are");
            for metric in S::TABLE {
                assert!(metric.value(&stats, 0) <= 1e3, "{:?}", metric.export);
            }
        }
    }

    #[test]
    fn a_torn_read_does_not_underflow() {
        torn::<QueueStats>();
        torn::<TopicStats>();
    }

    #[test]
    fn ages_grow_and_shares_are_parts_of_one() {
        let state = QueueState {
            oldest: 1_000,
            fill: 250_000,
            ..QueueState::default()
        };
        let stats = QueueStats {
            state,
            ..QueueStats::default()
        };
        let value = |name, at| QueueStats::series(name).map(|it| it.value(&stats, at));
        assert_eq!(value("oldest_seconds", 1_060), Some(60.0));
        assert_eq!(value("fill_ratio", 0), Some(0.25));
        assert_eq!(value("ready", 0), Some(0.0));
        assert_eq!(value("", 0), None);
        let unattended = |ready, leased, received_at| {
            let mut stats = stats;
            (stats.state.ready, stats.state.leased) = (ready, leased);
            stats.receivers.received_at = received_at;
            let series = QueueStats::series("unattended_seconds").expect("one");
            series.value(&stats, 1_060)
        };
        assert_eq!((unattended(1, 0, 0), unattended(1, 0, 1_040)), (60.0, 20.0));
        assert_eq!(
            (unattended(0, 0, 1_040), unattended(1, 1, 1_040)),
            (0.0, 0.0)
        );
        let node = |certificate_ends| NodeStats {
            certificate_ends,
            ..NodeStats::default()
        };
        let ends = NodeStats::series("certificate_seconds").expect("one");
        assert_eq!(ends.value(&node(1_060), 1_000), 60.0);
        assert_eq!(ends.value(&node(0), 1_000), f64::INFINITY);
    }
}
