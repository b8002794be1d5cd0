//! Trials: a plugin version runs on events, and nothing is delivered.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::base::name::Name;
use crate::config::lookup::Pins;
use crate::config::plugin::PluginVersion;
use crate::document::{self, JsonDocument};
use crate::event::Event;
use crate::messaging::memory::PluginStateAccess;
use crate::messaging::state::Entry;
use crate::observe::printout::Printout;
use crate::time::Timestamp;

/// The input of a plugin trial. A plugin's test file has the same format.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Trial {
    /// The configuration of the plugin; `{}` when absent.
    pub config: Option<JsonDocument>,
    /// The version of each lookup that the plugin may use, by the lookup's name.
    #[schema(value_type = BTreeMap<String, String>)]
    #[serde(skip_serializing_if = "Pins::is_empty")]
    pub lookups: Pins,
    /// The destinations that a subscription would declare. Without any, the plugin may name all.
    #[schema(value_type = Vec<String>)]
    pub destinations: Vec<Name>,
    /// When the events were accepted (RFC 3339). Default: now, or for stored events the time of the
    /// first one.
    #[schema(value_type = Option<String>, format = DateTime)]
    pub accepted_at: Option<String>,
    /// The state of another version of the plugin, as key-value strings. The plugin migrates it
    /// before the first event.
    pub old_state: BTreeMap<String, String>,
    /// The events, each with its expected result. At most 1,000.
    pub cases: Vec<TrialCase>,
    /// Retained events of a topic, instead of `cases`.
    pub stored: Option<StoredEvents>,
}

/// An event with its expected result.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TrialCase {
    /// A display name.
    #[serde(default)]
    pub name: Option<String>,
    /// The event as CloudEvents JSON; `specversion`, `id`, `source` and `type` may be left out.
    #[schema(value_type = JsonDocument)]
    pub event: Box<RawValue>,
    /// The expected result, in the format of `answer` in the results. Only the members given here
    /// are compared.
    #[serde(default)]
    #[schema(value_type = Option<JsonDocument>)]
    pub expect: Option<Box<RawValue>>,
}

/// A range of a topic's retained events.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StoredEvents {
    /// The topic.
    #[schema(value_type = String)]
    pub topic: Name,
    /// First sequence to include.
    #[serde(default, deserialize_with = "crate::whole::number")]
    #[schema(minimum = 0)]
    pub from_sequence: u64,
    /// Maximum number of events, 1 to 1,000. Default: 100.
    #[serde(default, deserialize_with = "crate::whole::optional")]
    #[schema(minimum = 1, maximum = 1_000)]
    pub limit: Option<u32>,
}

/// Events for a plugin version, with the settings that a subscription would have.
#[derive(Clone, Debug)]
pub struct TrialRequest {
    /// The plugin version.
    pub version: Arc<PluginVersion>,
    /// Its configuration.
    pub config: JsonDocument,
    /// The lookups that it may use.
    pub lookups: Pins,
    /// Destinations that it may name; empty for all.
    pub destinations: Vec<String>,
    /// The events.
    pub events: Vec<Event>,
    /// When they were accepted.
    pub accepted_at: Timestamp,
    /// The plugin's state, if it is stateful.
    pub memory: Option<Arc<dyn PluginStateAccess>>,
    /// The state that the plugin migrates first: keys with their values, in order.
    pub old_state: Vec<Entry>,
    /// Gets the lines that the plugin prints. They are in no log.
    pub printout: Option<Printout>,
}

/// A plugin's results for one event.
#[derive(Clone, Debug, PartialEq)]
pub struct TrialOutcome {
    /// The result when all events were passed at once.
    pub answer: PluginAnswer,
    /// The result when the event was passed alone, if different. The plugin is then unusable, since
    /// the broker batches events as they arrive.
    pub alone: Option<PluginAnswer>,
    /// Resource usage when the event runs alone. `None` if the plugin was not called.
    pub cost: Option<CallCost>,
}

/// The results of a trial.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TrialRun {
    /// One for each event, in order.
    pub outcomes: Vec<TrialOutcome>,
    /// Resource usage of the setup. `None` if no instance started.
    pub setup: Option<SetupCost>,
}

/// The resource usage and limits of one plugin call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct CallCost {
    /// WebAssembly instructions.
    pub fuel: u64,
    /// The limit on `fuel`.
    pub fuel_max: u64,
    /// Processor time, in microseconds.
    pub micros: u64,
    /// The limit on `micros`.
    pub micros_max: u64,
    /// The memory of the instance after the call, in bytes. It never shrinks.
    pub memory_bytes: u64,
    /// The limit on `memory_bytes`.
    pub memory_bytes_max: u64,
}

/// The resource usage of each setup phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct SetupCost {
    /// Starting the component.
    pub startup: CallCost,
    /// The call of `configure`.
    pub configure: CallCost,
    /// The first call, in which libraries may set themselves up; measured with the last event that
    /// gets a result. Absent for a stateful plugin, whose first event shows this cost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_call: Option<CallCost>,
}

/// The result of a plugin for one event.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum PluginAnswer {
    /// The result of a filter: whether the event passes. An admission plugin returns `true` if the
    /// event is accepted unchanged.
    Keep(bool),
    /// The result of a router: the destinations. If empty, the event is dropped.
    To(Vec<String>),
    /// The result of a transform: the events that are delivered instead of this one. For an
    /// admission plugin: the one event that is accepted.
    Outputs(Vec<PluginOutput>),
    /// The event failed.
    Reject(PluginReason),
}

/// Why an event failed.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub struct PluginReason {
    /// The error code.
    pub code: String,
    /// A human-readable message.
    pub detail: String,
    /// A JSON Pointer into the event, if an admission plugin reported one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pointer: Option<String>,
}

/// An output event of a transform or an admission plugin.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub struct PluginOutput {
    /// The destinations; if empty, all destinations of the subscription.
    pub to: Vec<String>,
    /// Attributes that are changed, or removed (`null`).
    pub attributes: BTreeMap<String, Option<String>>,
    /// The new data, as text if it is not JSON; absent if the data is unchanged.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Value>)]
    pub data: Option<OutputData>,
    /// Its delay, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delay_ms: Option<u64>,
}

/// The data of a [`PluginOutput`]. It is reported as the plugin wrote it, and compared by value.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub enum OutputData {
    /// JSON that a [`serde_json::Value`] can hold, if need be with rounded numbers.
    Json(Box<RawValue>),
    /// All other data.
    Text(String),
}

impl OutputData {
    /// Classifies the bytes that a plugin returned.
    #[must_use]
    pub fn new(bytes: &[u8]) -> Self {
        match document::value(bytes).and_then(|_| serde_json::from_slice(bytes)) {
            Ok(json) => Self::Json(json),
            Err(_) => Self::Text(String::from_utf8_lossy(bytes).into_owned()),
        }
    }
}

impl PartialEq for OutputData {
    fn eq(&self, other: &Self) -> bool {
        serde_json::to_value(self).ok() == serde_json::to_value(other).ok()
    }
}
