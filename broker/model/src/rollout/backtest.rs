//! Backtests: compare a plugin version with a subscription's current one on retained events,
//! without delivering anything.

mod forecast;
mod task;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::base::digest::{self, Digest};
use crate::base::unknown::Unknowns;
use crate::config::routing::{Destinations, OwnFilter};
use crate::decimal::Decimal;
use crate::filter::FilterConfig;
use crate::observe::printout::Printed;
use crate::rollout::deployment::{Candidate, Candidates, VersionRequest};
use crate::rollout::score::Both;

pub use forecast::{QueueForecast, RedoForecast};
pub use task::{BacktestTask, BacktestsWanted, LocalBacktests};

/// The plugin version to compare with a subscription's current one, and the events to use. Default:
/// the newest 10,000.
#[derive(Clone, Debug, Default, Deserialize, ToSchema)]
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
    /// The filter of the version; `null` for none. Default: as for `to`.
    #[serde(default, deserialize_with = "OwnFilter::read")]
    #[schema(value_type = Option<FilterConfig>)]
    pub filter: Option<OwnFilter>,
    /// Instead of the fields above, the number of a kept version.
    #[serde(default, deserialize_with = "crate::whole::optional")]
    #[schema(minimum = 1)]
    pub use_version: Option<u64>,
    /// Whether the timers that are pending at the end fire once, and are compared too.
    #[serde(default)]
    #[schema(required = false)]
    pub fire_pending: bool,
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
    pub fn wanted(&self) -> VersionRequest<'_> {
        VersionRequest {
            stages: Candidates::of(self.plugin.as_ref(), self.plugins.as_deref()),
            filter: self.filter.as_ref(),
            to: self.to.as_ref(),
            number: self.use_version,
            may_be_empty: false,
        }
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
    pub from: Option<String>,
    /// The version that was compared with it: `name@version`, `a@1 | b@2` for a pipeline, or `none`.
    pub to: String,
    /// The number of the current version. Absent before format 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_version: Option<u64>,
    /// The number of the other version, if it is a kept one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_version: Option<u64>,
    /// The first sequence of the range.
    pub from_sequence: u64,
    /// The last sequence of the range.
    pub to_sequence: u64,
    /// Events that were compared.
    pub events: u64,
    /// Events of the range that the topic no longer retains.
    pub gone: u64,
    /// Events that match the filter of neither version.
    pub filtered: u64,
    /// Events that only the current version's filter takes.
    #[serde(default)]
    #[schema(required = false)]
    pub excluded: u64,
    /// Events that only the new version's filter takes.
    #[serde(default)]
    #[schema(required = false)]
    pub included: u64,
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
    pub redo: Option<RedoForecast>,
    /// The temporary states of the versions; absent unless one of them is stateful.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<BacktestState>,
    /// What the figures leave out.
    #[serde(default, skip_serializing_if = "Unknowns::is_empty")]
    #[schema(required = false)]
    pub unknown: Unknowns,
    /// What the new version has printed. Absent if the caller may not use its lookups.
    #[serde(default, skip_serializing_if = "Printed::is_empty")]
    #[schema(required = false)]
    pub printed: Printed,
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
    /// With `fire_pending`: whether those have fired too. They are then part of `fired`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    pub fired_pending: bool,
    /// Events that only set or cancelled a timer, and have no output. They are part of `same`.
    #[serde(default)]
    #[schema(required = false)]
    pub stored: u64,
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
    /// The keys of the timers among those ten.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub timers: Vec<String>,
}

/// Events that go to the same destinations, but with different content or delay.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Edits {
    /// Number of events.
    pub count: u64,
    /// The first ten.
    pub examples: Vec<Edit>,
    /// The first 100 distinct edits. They include those of rerouted events, and an event counts
    /// once for each of its edits.
    #[serde(default)]
    #[schema(required = false)]
    pub paths: Vec<PathEdit>,
    /// Events with an edit beyond those 100.
    #[serde(default)]
    #[schema(required = false)]
    pub other_paths: u64,
}

/// Events with the same edit.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PathEdit {
    /// `add`, `remove` or `replace`.
    pub op: String,
    /// A JSON Pointer into the event, with `*` for array indexes, such as `/data/items/*/price`.
    /// `/delay_ms` is the delay.
    pub path: String,
    /// Number of events.
    pub count: u64,
    /// Sequences of the first ten.
    pub examples: Vec<u64>,
    /// The keys of the timers among those ten.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub timers: Vec<String>,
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
        let changes = self.changes.iter().map(|change| change.get());
        self.sequence == other.sequence
            && changes.eq(other.changes.iter().map(|change| change.get()))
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
    /// The keys of the timers among those ten.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub timers: Vec<String>,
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
