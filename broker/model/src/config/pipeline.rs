//! [`Pipeline`]: the plugins that a subscription runs, in order. It is deployed, compared and
//! rolled back as one version.
//!
//! The API has two fields for it: `plugin` for one stage, and `plugins` for a list.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::{Deref, DerefMut};

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{self, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use utoipa::ToSchema;

use crate::auth::access::Resource;
use crate::base::account::Account;
use crate::base::encoding::json_text;
use crate::base::name::Name;
use crate::config::lookup::{Pins, pins_problem};
use crate::document::JsonDocument;
use crate::limit;
use crate::problem::Problem;

/// The [`label`] of a version without plugins.
pub const NO_PLUGIN: &str = "none";

/// Separates the stages in a [`label`].
pub const SEPARATOR: &str = " | ";

/// A plugin version with its configuration, as a subscription or a topic uses it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PluginBinding {
    /// Name of the plugin.
    pub name: Name,
    /// Version of the plugin, as it was uploaded.
    pub version: String,
    /// The plugin's configuration document; `{}` when absent.
    #[serde(default = "empty_object")]
    pub config: JsonDocument,
    /// The version of each lookup that the plugin may use, by the lookup's name. At most 8.
    #[serde(default, skip_serializing_if = "Pins::is_empty")]
    #[schema(value_type = std::collections::BTreeMap<String, String>, required = false)]
    pub lookups: Pins,
}

impl PluginBinding {
    /// The keys of its lookups in the catalog. They have an account number if the plugin has one.
    pub fn pins(&self) -> impl Iterator<Item = (Name, String)> {
        let account = self.name.account().unwrap_or_default();
        self.lookups
            .iter()
            .map(move |(name, version)| (name.full(account), version.clone()))
    }

    /// The resources whose `use` it needs: the plugin and each lookup.
    pub fn resources(&self) -> impl Iterator<Item = Resource<'_>> {
        let lookups = self
            .lookups
            .keys()
            .map(|name| Resource::Lookup(name.as_str()));
        std::iter::once(Resource::Plugin(self.name.as_str())).chain(lookups)
    }

    /// Its configuration and its pins as text, for digests and sizes. Without pins this is the
    /// configuration alone, as in the digests that earlier releases have stored.
    #[must_use]
    pub fn settings_text(&self) -> String {
        let mut text = self.config.0.to_string();
        for (name, version) in &self.lookups {
            text.extend([" ", name.as_str(), "@", version]);
        }
        text
    }

    /// Validates the binding at `pointer`, without calling the plugin.
    #[must_use]
    pub fn problem(&self, pointer: &str) -> Option<Problem> {
        if let Some(problem) = pins_problem(&self.lookups, &format!("{pointer}/lookups")) {
            return Some(problem);
        }

        let bytes_max = limit::PLUGIN_CONFIG_BYTES_MAX;
        let pointer = format!("{pointer}/config");
        if self.config.0.to_string().len() > bytes_max {
            let detail = format!("must be at most {bytes_max} bytes");
            return Some(Problem::new(pointer, "out_of_range", detail));
        }
        self.config.depth_problem(&pointer)
    }
}

impl fmt::Display for PluginBinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.name, self.version)
    }
}

pub(crate) fn empty_object() -> JsonDocument {
    JsonDocument(serde_json::json!({}))
}

/// From 0 to [`limit::PIPELINE_STAGES_MAX`] plugins, each of which gets the outputs of the one
/// before. It is stored as `null`, as its only stage, or as a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pipeline(pub Vec<PluginBinding>);

json_text::texts!(Pipeline);

impl Pipeline {
    /// The fields `plugin` and `plugins`. Exactly one of them is set.
    #[must_use]
    pub fn into_fields(mut self) -> (Option<PluginBinding>, Option<Vec<PluginBinding>>) {
        match self.len() {
            1 => (self.0.pop(), None),
            _ => (None, Some(self.0)),
        }
    }
}

impl Deref for Pipeline {
    type Target = [PluginBinding];

    fn deref(&self) -> &[PluginBinding] {
        &self.0
    }
}

impl DerefMut for Pipeline {
    fn deref_mut(&mut self) -> &mut [PluginBinding] {
        &mut self.0
    }
}

impl From<&[PluginBinding]> for Pipeline {
    fn from(stages: &[PluginBinding]) -> Self {
        Self(stages.to_vec())
    }
}

impl From<PluginBinding> for Pipeline {
    fn from(plugin: PluginBinding) -> Self {
        Self(vec![plugin])
    }
}

impl fmt::Display for Pipeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&label(self))
    }
}

impl Serialize for Pipeline {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self[..] {
            [] => serializer.serialize_none(),
            [only] => only.serialize(serializer),
            stages => stages.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Pipeline {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Stored)
    }
}

struct Stored;

impl<'de> Visitor<'de> for Stored {
    type Value = Pipeline;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("null, a plugin or a list of plugins")
    }

    fn visit_unit<E: de::Error>(self) -> Result<Pipeline, E> {
        Ok(Pipeline::default())
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Pipeline, A::Error> {
        PluginBinding::deserialize(MapAccessDeserializer::new(map)).map(Pipeline::from)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Pipeline, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(list)).map(Pipeline)
    }
}

/// A version as text: `a@1`, `a@1 | b@2`, or [`NO_PLUGIN`]. Only the first name keeps its account,
/// so that a label can be shortened like a name.
#[must_use]
pub fn label(stages: &[PluginBinding]) -> String {
    let Some((first, rest)) = stages.split_first() else {
        return NO_PLUGIN.to_owned();
    };
    let mut label = first.to_string();
    for stage in rest {
        let (_, name) = Account::split(stage.name.as_str());
        label.extend([SEPARATOR, name, "@", &stage.version]);
    }
    label
}

/// The distinct pins of these stages, as `name@version`.
#[must_use]
pub fn pin_labels(stages: &[PluginBinding]) -> Vec<String> {
    let pins = BTreeSet::from_iter(stages.iter().flat_map(|stage| &stage.lookups));
    pins.into_iter()
        .map(|(name, version)| format!("{name}@{version}"))
        .collect()
}

/// The fields `plugin` and `plugins` of a document. They hold bindings or candidates.
#[derive(Debug)]
pub struct Fields<'f, T> {
    /// The JSON Pointer of the object that has the fields.
    pub parent: &'static str,
    /// The field `plugin`.
    pub plugin: Option<&'f T>,
    /// The field `plugins`.
    pub plugins: Option<&'f [T]>,
}

impl<'f, T> Fields<'f, T> {
    /// The stages, in order.
    #[must_use]
    pub fn stages(&self) -> &'f [T] {
        let only = self.plugin.map(std::slice::from_ref);
        only.or(self.plugins).unwrap_or_default()
    }

    /// The JSON Pointer of the stage at `index`.
    #[must_use]
    pub fn pointer(&self, index: usize) -> String {
        match self.plugin {
            Some(_) => format!("{}/plugin", self.parent),
            None => format!("{}/plugins/{index}", self.parent),
        }
    }

    /// Each stage with its JSON Pointer.
    pub fn located(self) -> impl Iterator<Item = (String, &'f T)> {
        let stages = self.stages().iter().enumerate();
        stages.map(move |(index, stage)| (self.pointer(index), stage))
    }

    /// The problem if both fields are set, if there are too many stages, or if neither field is set
    /// although one `is_required`.
    #[must_use]
    pub fn problem(&self, is_required: bool) -> Option<Problem> {
        let stages_max = limit::PIPELINE_STAGES_MAX;
        let (field, code, detail) = match (self.plugin, self.plugins) {
            (Some(_), Some(_)) => {
                let detail = "specify either one plugin or the list `plugins`, not both";
                ("plugins", "conflicting_settings", detail.to_owned())
            }
            (None, Some(stages)) if stages.len() > stages_max => {
                let detail = format!(
                    "a pipeline has at most {stages_max} stages, got {}",
                    stages.len()
                );
                ("plugins", "out_of_range", detail)
            }
            (None, None) if is_required => {
                let detail = "specify `plugin`, or `plugins` for a pipeline or for no plugin";
                ("plugin", "missing_field", detail.to_owned())
            }
            _ => return None,
        };

        let pointer = format!("{}/{field}", self.parent);
        Some(Problem::new(pointer, code, detail))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn up_to_one_stage_is_stored_like_an_optional_plugin() {
        let stage = |name: &str| json!({"name": name, "version": "1", "config": {}});
        for (stored, label) in [
            (json!(null), "none"),
            (stage("a"), "a@1"),
            (json!([stage("a"), stage("b")]), "a@1 | b@1"),
        ] {
            let pipeline: Pipeline = serde_json::from_str(&stored.to_string()).expect("a pipeline");
            assert_eq!(pipeline.to_string(), label);
            assert_eq!(json!(pipeline), stored);
        }
    }
}
