//! Plugin versions as the catalog stores them.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::encoding::json_text;
use crate::base::name::Name;
use crate::document::JsonDocument;
use crate::limit;
use crate::messaging::timer;

/// The type of a plugin: the world of the WIT package that its component targets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum World {
    /// Keeps or drops each event.
    Filter,
    /// Chooses destinations.
    Router,
    /// Produces zero or more outputs for each event.
    Transform,
    /// Validates, enriches or rejects each event before a topic accepts it.
    Admission,
    /// Processes events in order, and keeps state between them.
    Stateful,
}

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Filter => "filter",
            Self::Router => "router",
            Self::Transform => "transform",
            Self::Admission => "admission",
            Self::Stateful => "stateful",
        })
    }
}

/// The metadata of a component, read once at upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Description {
    /// Which world the component targets.
    pub world: World,
    /// The host interfaces that it imports.
    pub imports: Vec<String>,
    /// A one-sentence description.
    pub description: String,
    /// JSON Schema 2020-12 of its configuration.
    pub config_schema: JsonDocument,
    /// The destinations that it may name; empty when its configuration decides.
    pub destinations: Vec<PluginDestination>,
    /// Whether it can migrate the state of another version.
    pub migrates: bool,
}

impl Description {
    /// Whether the plugin imports the interface `timers`.
    #[must_use]
    pub fn has_timers(&self) -> bool {
        self.imports
            .iter()
            .any(|import| import.starts_with(timer::IMPORT))
    }
}

/// A destination that a plugin declares.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PluginDestination {
    /// Its name.
    pub name: String,
    /// A one-sentence description.
    pub summary: String,
}

/// The parts of each event that a configured plugin reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wishes {
    /// Names of attributes.
    pub attributes: Vec<String>,
    /// Whether the plugin reads the data.
    pub data: bool,
}

/// The sandbox limits, which are the same for all plugins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct PluginLimits {
    /// Size of the component, in bytes.
    pub component_bytes: u64,
    /// Memory of an instance, in bytes.
    pub memory_bytes: u64,
    /// Running time of a call, in milliseconds. A call has up to 64 events; one that exceeds a
    /// limit is split in half and retried, down to single events. A call gets this time and
    /// `call_fuel` once for each started 16 KiB of data in its largest event.
    pub call_ms: u64,
    /// WebAssembly instructions of a call.
    pub call_fuel: u64,
    /// Size of a call's result, in bytes.
    pub output_bytes: u64,
}

impl Default for PluginLimits {
    fn default() -> Self {
        Self {
            component_bytes: limit::COMPONENT_BYTES_MAX as u64,
            memory_bytes: limit::PLUGIN_MEMORY_BYTES_MAX as u64,
            call_ms: limit::PLUGIN_CALL_MS_MAX,
            call_fuel: limit::PLUGIN_CALL_FUEL_MAX,
            output_bytes: limit::PLUGIN_OUTPUT_BYTES_MAX as u64,
        }
    }
}

json_text::texts!(PluginVersion);

/// An immutable version of a plugin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PluginVersion {
    /// Name of the plugin.
    pub name: Name,
    /// Version, as uploaded: a path segment of 1 to 64 letters, digits, `.`, `_`, `+`, `-`.
    pub version: String,
    /// `sha256:` and the hex digest of the component's bytes.
    pub digest: String,
    /// Size of the component, in bytes.
    pub bytes: u64,
    /// When it was uploaded, in milliseconds since the epoch.
    #[schema(value_type = u64)]
    pub uploaded_at: crate::time::Timestamp,
    /// The plugin's own metadata.
    pub description: Description,
    /// The version that the component declares, if it was uploaded under another one, such as a
    /// digest. Needs [`crate::Feature::DeclaredVersions`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declared_version: Option<String>,
}

/// Whether `text` can be a version: 1 to 64 letters, digits, `.`, `_`, `+` or `-`.
#[must_use]
pub fn is_version(text: &str) -> bool {
    (1..=64).contains(&text.len())
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"._+-".contains(&byte))
}
