//! The version that a request asks for, before it has inherited configurations.

use serde::Deserialize;
use utoipa::ToSchema;

use crate::base::name::Name;
use crate::config::lookup::Pins;
use crate::config::pipeline::{Fields, Pipeline, PluginBinding, empty_object};
use crate::config::routing::{Destinations, OwnFilter};
use crate::document::JsonDocument;
use crate::problem::Problem;

/// A plugin version for a subscription.
#[derive(Clone, Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Candidate {
    /// Name of the plugin.
    #[schema(value_type = String)]
    pub name: Name,
    /// Version of the plugin.
    pub version: String,
    /// Its configuration; when absent, that of the subscription if it has a version of the same
    /// plugin, else `{}`.
    #[serde(default)]
    pub config: Option<JsonDocument>,
    /// The version of each lookup that it may use, by name. When absent, they are inherited like
    /// the configuration; `{}` removes them.
    #[serde(default)]
    #[schema(value_type = Option<std::collections::BTreeMap<String, String>>, nullable = false)]
    pub lookups: Option<Pins>,
}

/// The fields `plugin` and `plugins` of a request.
pub type Candidates<'c> = Fields<'c, Candidate>;

/// The fields of a request that describe a version. Each part that it does not name stays.
#[derive(Debug)]
pub struct VersionRequest<'c> {
    /// The fields `plugin` and `plugins`.
    pub stages: Candidates<'c>,
    /// The field `filter`.
    pub filter: Option<&'c OwnFilter>,
    /// The field `to`.
    pub to: Option<&'c Destinations>,
    /// The field `use_version`.
    pub number: Option<u64>,
    /// Whether the request has an effect even if it names nothing.
    pub may_be_empty: bool,
}

impl<'c> VersionRequest<'c> {
    /// A request that names only its stages.
    #[must_use]
    pub fn of(stages: Candidates<'c>) -> Self {
        Self {
            stages,
            filter: None,
            to: None,
            number: None,
            may_be_empty: false,
        }
    }

    /// Whether the request has `plugin` or `plugins`.
    #[must_use]
    pub fn names_stages(&self) -> bool {
        self.stages.plugin.is_some() || self.stages.plugins.is_some()
    }

    /// The problem if the request names nothing, or both a number and parts.
    #[must_use]
    pub fn problem(&self) -> Option<Problem> {
        let names_others = self.filter.is_some() || self.to.is_some();
        if self.number.is_some() && (names_others || self.names_stages()) {
            let detail = "a version includes its plugins, filter and destinations: omit those";
            return Some(Problem::new("/use_version", "conflicting_settings", detail));
        }
        let needs_stages = self.number.is_none() && !names_others && !self.may_be_empty;
        self.stages.problem(needs_stages)
    }
}

impl<'c> Candidates<'c> {
    /// The fields at the top of a request.
    #[must_use]
    pub fn of(plugin: Option<&'c Candidate>, plugins: Option<&'c [Candidate]>) -> Self {
        Self {
            parent: "",
            plugin,
            plugins,
        }
    }

    /// The version for a subscription that has `present` now. A stage without a configuration or
    /// without `lookups` inherits those of the present stage of the same plugin. Stages of a
    /// repeated plugin are matched in order.
    ///
    /// # Errors
    /// As [`Fields::problem`], and when it is ambiguous from which stage one inherits.
    pub fn resolve(&self, present: &[PluginBinding]) -> Result<Pipeline, Problem> {
        if let Some(problem) = self.problem(true) {
            return Err(problem);
        }

        let mut stages = Vec::new();
        for (index, stage) in self.stages().iter().enumerate() {
            let config = match &stage.config {
                Some(config) => config.clone(),
                None => self
                    .predecessor(index, present, "config")?
                    .map_or_else(empty_object, |old| old.config.clone()),
            };
            let lookups = match &stage.lookups {
                Some(lookups) => lookups.clone(),
                None => self.inherited_pins(index, present)?,
            };
            stages.push(PluginBinding {
                name: stage.name.clone(),
                version: stage.version.clone(),
                config,
                lookups,
            });
        }
        Ok(Pipeline(stages))
    }

    fn inherited_pins(&self, index: usize, present: &[PluginBinding]) -> Result<Pins, Problem> {
        // Where there is nothing to inherit, it does not matter which stage precedes this one.
        let name = &self.stages()[index].name;
        let mut same_plugin = present.iter().filter(|old| old.name == *name);
        if same_plugin.all(|old| old.lookups.is_empty()) {
            return Ok(Pins::new());
        }

        let predecessor = self.predecessor(index, present, "lookups")?;
        Ok(predecessor
            .map(|old| old.lookups.clone())
            .unwrap_or_default())
    }

    /// Finds the present stage from which the one at `index` inherits `field`.
    fn predecessor<'p>(
        &self,
        index: usize,
        present: &'p [PluginBinding],
        field: &str,
    ) -> Result<Option<&'p PluginBinding>, Problem> {
        let stages = self.stages();
        let name = &stages[index].name;
        let count = |stages: &[Candidate]| stages.iter().filter(|new| new.name == *name).count();
        let same_plugin = Vec::from_iter(present.iter().filter(|old| old.name == *name));

        if same_plugin.len() <= 1 {
            return Ok(same_plugin.first().copied());
        }
        if same_plugin.len() == count(stages) {
            return Ok(Some(same_plugin[count(&stages[..index])]));
        }

        let what = if field == "config" {
            "configuration"
        } else {
            field
        };
        let detail = format!(
            "the current version has {} stages of {name}: specify this stage's {what}",
            same_plugin.len()
        );
        let pointer = format!("{}/{field}", self.pointer(index));
        Err(Problem::new(pointer, "missing_field", detail))
    }
}
