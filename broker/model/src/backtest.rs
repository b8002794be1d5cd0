//! Backtests: a plugin version is compared with that of a subscription on events that the topic
//! keeps, and nothing is delivered.

mod task;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::decimal::Decimal;
use crate::deployment::Candidate;
use crate::digest::{self, Digest};
use crate::score::Both;

pub use task::{BacktestTask, BacktestsWanted, LocalBacktests};

/// What is compared with a subscription as it is, and on which events: by default on the newest
/// 10,000.
#[derive(Clone, Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Backtest {
    /// The plugin version that may take the place of the one that the subscription has.
    pub plugin: Candidate,
    /// Only the newest events, so many.
    #[serde(default, deserialize_with = "crate::whole::optional")]
    #[schema(minimum = 1)]
    pub last: Option<u64>,
    /// Only events with this sequence and larger ones.
    #[serde(default, deserialize_with = "crate::whole::optional")]
    #[schema(minimum = 0)]
    pub from_sequence: Option<u64>,
    /// Only events with this sequence and smaller ones.
    #[serde(default, deserialize_with = "crate::whole::optional")]
    #[schema(minimum = 0)]
    pub to_sequence: Option<u64>,
    /// Only a sample of them, in percent: always the same events of a range. All when absent.
    #[serde(default)]
    #[schema(value_type = Option<f64>, minimum = 0, maximum = 100)]
    pub sample: Option<Decimal>,
}

impl Backtest {
    /// Whether an event is to be compared.
    #[must_use]
    pub fn takes(&self, sequence: u64) -> bool {
        let Some(sample) = self.sample else {
            return true;
        };
        let Digest([a, b, c, d, ..]) = digest::of(&sequence.to_le_bytes());
        let place = u64::from(u32::from_le_bytes([a, b, c, d]));
        !sample.is_passed_by(place + 1, 1 << 32)
    }
}

/// What a backtest found. Each event is counted once, as `filtered`, as `same`, or as one of the
/// four kinds of change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct BacktestReport {
    /// The plugin version of the subscription, as `name@version`; absent when it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub from: Option<String>,
    /// The plugin version that was compared with it, as `name@version`.
    pub to: String,
    /// The first sequence of the range.
    pub from_sequence: u64,
    /// The last sequence of the range.
    pub to_sequence: u64,
    /// Events that were compared.
    pub events: u64,
    /// Events of the range that the topic does not keep any more.
    pub gone: u64,
    /// Events that the filter of the subscription does not take.
    pub filtered: u64,
    /// Events for which both versions do the same, or which both fail on.
    pub same: u64,
    /// Events for which they do not: the sum of the four kinds of change.
    pub changed: u64,
    /// Events that go to other destinations.
    pub rerouted: Reroutes,
    /// Events that go to the same destinations, but with other content or another delay.
    pub edited: Edits,
    /// Events that only the new version fails on.
    pub newly_failing: Failures,
    /// Events that only the present version fails on.
    pub newly_passing: Failures,
    /// WebAssembly instructions that the versions used for all events.
    pub fuel: Both,
    /// The costs of one event.
    pub costs: Costs,
}

/// Events that go to other destinations.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Reroutes {
    /// How many.
    pub count: u64,
    /// From where to where: the first 100 different ones, with names of up to 64 KiB together.
    pub routes: Vec<Reroute>,
}

/// Events that went to some destinations, and would go to others.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Reroute {
    /// The queues and topics that get them now; none when they are dropped.
    pub from: Vec<String>,
    /// The queues and topics that would get these events.
    pub to: Vec<String>,
    /// How many events.
    pub count: u64,
    /// Sequences of the first ten.
    pub examples: Vec<u64>,
}

/// Events that go to the same destinations, but with other content or another delay.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Edits {
    /// How many.
    pub count: u64,
    /// The first ten.
    pub examples: Vec<Edit>,
}

/// One event that would be delivered in another form.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Edit {
    /// Its sequence.
    pub sequence: u64,
    /// The changes (RFC 6902) from the present deliveries to those of the new version, each
    /// `{to, delay_ms, event}`. The first 4 KiB of them.
    #[schema(value_type = Vec<Value>)]
    pub changes: Vec<Box<RawValue>>,
}

impl PartialEq for Edit {
    fn eq(&self, other: &Self) -> bool {
        let changes = self.changes.iter().map(|it| it.get());
        self.sequence == other.sequence && changes.eq(other.changes.iter().map(|it| it.get()))
    }
}

/// Events that only one of the versions fails on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Failures {
    /// How many.
    pub count: u64,
    /// Why, by code: the first 100 different ones.
    pub reasons: Vec<FailureReason>,
}

/// Events that a version fails on for the same reason.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FailureReason {
    /// The code.
    pub code: String,
    /// For people, of the first of them.
    pub detail: String,
    /// How many events.
    pub count: u64,
    /// Sequences of the first ten.
    pub examples: Vec<u64>,
}

/// What the versions took for an event: half of the events took no more than `p50`, and 99 of 100
/// no more than `p99`, in steps of a quarter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = BacktestCosts)]
pub struct Costs {
    /// Instructions.
    pub fuel_p50: Both,
    /// Instructions.
    pub fuel_p99: Both,
    /// Nanoseconds.
    pub time_ns_p50: Both,
    /// Nanoseconds.
    pub time_ns_p99: Both,
}
