//! Backtests: compare a plugin version with a subscription's current one on retained events,
//! without delivering anything.

mod forecast;
mod task;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::base::digest::{self, Digest};
use crate::config::subscription::Destinations;
use crate::decimal::Decimal;
use crate::rollout::deployment::{Candidate, Candidates};
use crate::rollout::score::Both;

pub use forecast::{QueueForecast, RedoForecast};
pub use task::{BacktestTask, BacktestsWanted, LocalBacktests};

/// The plugin version to compare with a subscription's current one, and the events to use. Default:
/// the newest 10,000.
#[derive(Clone, Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Backtest {
    /// The candidate plugin version.
    #[serde(default)]
    #[schema(nullable = false)]
    pub plugin: Option<Candidate>,
    /// Instead of `plugin`, a pipeline; empty for no plugin.
    #[serde(default)]
    #[schema(nullable = false, max_items = 8)]
    pub plugins: Option<Vec<Candidate>>,
    /// The destinations of the version, as in a subscription. Default: those that it has on trial,
    /// or else the current ones.
    #[serde(default)]
    #[schema(nullable = false)]
    pub to: Option<Destinations>,
    /// Number of recent events to compare.
    #[serde(default, deserialize_with = "crate::whole::optional")]
    #[schema(minimum = 1)]
    pub last: Option<u64>,
    /// First sequence to include.
    #[serde(default, deserialize_with = "crate::whole::optional")]
    #[schema(minimum = 0)]
    pub from_sequence: Option<u64>,
    /// Last sequence to include.
    #[serde(default, deserialize_with = "crate::whole::optional")]
    #[schema(minimum = 0)]
    pub to_sequence: Option<u64>,
    /// Percentage of the events to sample. The sample of a range is deterministic. Default: all.
    #[serde(default)]
    #[schema(value_type = Option<f64>, minimum = 0, maximum = 100)]
    pub sample: Option<Decimal>,
}

impl Backtest {
    /// The version to compare.
    #[must_use]
    pub fn candidates(&self) -> Candidates<'_> {
        Candidates::of(self.plugin.as_ref(), self.plugins.as_deref())
    }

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

/// The results of a backtest. Each event is counted once: as `filtered`, as `same`, or as one of
/// the four kinds of change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct BacktestReport {
    /// The plugin version of the subscription, as `name@version`; absent when it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub from: Option<String>,
    /// The version that was compared with it: `name@version`, `a@1 | b@2` for a pipeline, or `none`.
    pub to: String,
    /// The first sequence of the range.
    pub from_sequence: u64,
    /// The last sequence of the range.
    pub to_sequence: u64,
    /// Events that were compared.
    pub events: u64,
    /// Events of the range that the topic no longer retains.
    pub gone: u64,
    /// Events that do not match the subscription's filter.
    pub filtered: u64,
    /// Events for which both versions have the same result, or both fail.
    pub same: u64,
    /// Events with different results: the sum of the four kinds of change.
    pub changed: u64,
    /// Events that go to different destinations.
    pub rerouted: Reroutes,
    /// Events that go to the same destinations, but with different content or delay.
    pub edited: Edits,
    /// Events that only the new version fails on.
    pub newly_failing: Failures,
    /// Events that only the current version fails on.
    pub newly_passing: Failures,
    /// WebAssembly instructions that the versions used for all events.
    pub fuel: Both,
    /// The costs of one event.
    pub costs: Costs,
    /// What a redo with the candidate would do. Absent where there can be no such redo.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub redo: Option<RedoForecast>,
    /// The temporary states of the versions; absent unless one of them is stateful.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub state: Option<BacktestState>,
}

/// The temporary states of a backtest. The subscription's stored state is neither read nor changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BacktestState {
    /// The state with which each version starts at `from_sequence`.
    pub start: InitialState,
    /// Unexpired keys after the last compared event.
    pub keys: Both,
    /// Bytes of these keys and their values, and of the pending timers.
    pub bytes: Both,
    /// The timers of the versions; absent if they set none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub timers: Option<BacktestTimers>,
}

/// The timers of a backtest. They fire until the next event after the range, or until now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BacktestTimers {
    /// Firings that were compared, by key and due time. Each counts as one of the report's `events`,
    /// with the sequence of the event before it. A version without that timer delivers nothing.
    pub compared: u64,
    /// Timers that fired.
    pub fired: Both,
    /// Timers that were not due yet.
    pub pending: Both,
}

/// The state with which a version starts a backtest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = BacktestInitialState)]
pub enum InitialState {
    /// No keys. The stored state would already include the events of the range.
    #[default]
    Empty,
}

/// Events that go to different destinations.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Reroutes {
    /// Number of events.
    pub count: u64,
    /// The first 100 distinct route changes, with up to 64 KiB of names in total.
    pub routes: Vec<Reroute>,
}

/// Events with the same change of destinations.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Reroute {
    /// The queues and topics that get them now; empty if they are dropped.
    pub from: Vec<String>,
    /// The queues and topics that would get these events.
    pub to: Vec<String>,
    /// Number of events.
    pub count: u64,
    /// Sequences of the first ten.
    pub examples: Vec<u64>,
}

/// Events that go to the same destinations, but with different content or delay.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Edits {
    /// Number of events.
    pub count: u64,
    /// The first ten.
    pub examples: Vec<Edit>,
}

/// An event that would be delivered in a different form.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Edit {
    /// Its sequence.
    pub sequence: u64,
    /// JSON Patch (RFC 6902) from the current deliveries to those of the new version, each `{to,
    /// delay_ms, event}`. Limited to the first 4 KiB.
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
    /// Number of events.
    pub count: u64,
    /// The first 100 distinct reasons, by code.
    pub reasons: Vec<FailureReason>,
}

/// Events that a version fails on for the same reason.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FailureReason {
    /// The error code.
    pub code: String,
    /// The error message of the first event.
    pub detail: String,
    /// Number of events.
    pub count: u64,
    /// Sequences of the first ten.
    pub examples: Vec<u64>,
}

/// The cost per event of each version: median (`p50`) and 99th percentile (`p99`), with a
/// resolution of 25 percent.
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
