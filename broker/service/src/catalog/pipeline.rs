//! Resolves and checks the plugins of a requested version, which has any number of stages.

use millrace_model::config::pipeline::{Fields, PluginBinding};
use millrace_model::config::plugin::World;
use millrace_model::config::routing::Routing;
use millrace_model::config::subscription::{Canary, Destinations};
use millrace_model::filter::FilterConfig;
use millrace_model::rollout::deployment::{Candidates, Permissions, VersionRequest};
use millrace_model::{Catalog, Feature, Name, Pipeline, SubscriptionConfig, limit};

use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::{CatalogApi, Principal, ServiceError};

/// A requested version, with the JSON Pointer of each stage in the request.
#[derive(Debug)]
pub(crate) struct Proposed {
    pub(crate) pipeline: Pipeline,
    /// The destinations, if they can differ from those of the stored version.
    pub(crate) to: Option<Destinations>,
    /// The filter. It applies only if `to` is set.
    pub(crate) filter: Option<FilterConfig>,
    pointers: Vec<String>,
}

impl Proposed {
    /// Resolves the candidates for a subscription or topic that has `current` now.
    pub(crate) fn new(
        wanted: &Candidates<'_>,
        current: &[PluginBinding],
    ) -> Result<Self, ServiceError> {
        let pipeline = wanted.resolve(current);
        let pipeline = pipeline.map_err(|problem| ServiceError::Problems(vec![problem]))?;
        let pointers = (0..pipeline.len())
            .map(|index| wanted.pointer(index))
            .collect();
        Ok(Self {
            pipeline,
            to: None,
            filter: None,
            pointers,
        })
    }

    /// Builds a version from stages that already have their configurations.
    pub(crate) fn of(fields: Fields<'_, PluginBinding>) -> Self {
        Self::from_located(fields.located().collect())
    }

    /// As [`Self::of`], for stages with their JSON Pointers.
    pub(crate) fn from_located(stages: Vec<(String, &PluginBinding)>) -> Self {
        let (pointers, stages) = stages
            .into_iter()
            .map(|(pointer, stage)| (pointer, stage.clone()))
            .unzip();
        Self {
            pipeline: Pipeline(stages),
            to: None,
            filter: None,
            pointers,
        }
    }

    /// As [`Self::of`], for stages that the request does not name.
    pub(crate) fn from_stages(stages: &[PluginBinding]) -> Self {
        let (plugin, plugins) = Pipeline::from(stages).into_fields();
        Self::of(Fields {
            parent: "",
            plugin: plugin.as_ref(),
            plugins: plugins.as_deref(),
        })
    }

    /// As [`Self::from_stages`], with a filter and destinations.
    pub(crate) fn from_routing(routing: Routing) -> Self {
        let stages = Self::from_stages(&routing.stages);
        Self {
            to: routing.to,
            filter: routing.filter,
            ..stages
        }
    }

    /// Returns the content of the version.
    pub(crate) fn routing(&self) -> Routing {
        Routing {
            filter: self.filter.clone(),
            stages: self.pipeline.clone(),
            to: self.to.clone(),
        }
    }

    /// Returns each stage with its JSON Pointer.
    pub(crate) fn located(&self) -> impl Iterator<Item = (&String, &PluginBinding)> {
        self.pointers.iter().zip(self.pipeline.iter())
    }
}

impl CatalogApi<'_> {
    /// Validates a request for a version, and authorizes the use of each plugin that it names.
    /// Its lookups may be inherited, so the resolved version needs [`Self::authorize_stages`].
    pub(crate) async fn authorize_version(
        self,
        principal: Principal,
        wanted: &VersionRequest<'_>,
    ) -> Result<(), ServiceError> {
        ServiceError::check(wanted.problem().into_iter().collect())?;
        let names = wanted.stages.stages().iter().map(|stage| &stage.name);
        self.authorize_plugins(principal, names.collect()).await
    }

    /// Authorizes the use of the plugins and lookups of a version.
    pub(crate) async fn authorize_stages(
        self,
        principal: Principal,
        stages: &[PluginBinding],
    ) -> Result<(), ServiceError> {
        let names = stages.iter().map(|stage| &stage.name);
        self.authorize_plugins(principal, names.collect()).await?;
        self.authorize_pins(principal, stages).await
    }

    async fn authorize_plugins(
        self,
        principal: Principal,
        names: Vec<&Name>,
    ) -> Result<(), ServiceError> {
        for name in names {
            let plugin = Resource::Plugin(name.as_str());
            self.auth()
                .authorize(principal, Action::Use, plugin)
                .await?;
        }
        Ok(())
    }

    /// Checks each stage as [`Self::check_plugin`] does, and that at most one is stateful. Returns
    /// the permissions of each.
    pub(crate) async fn check_stages(
        self,
        catalog: &Catalog,
        version: &Proposed,
        to: Option<&Destinations>,
    ) -> Result<Vec<Permissions>, ServiceError> {
        check_config_bytes(&version.pipeline)?;
        let to = version.to.as_ref().or(to);

        let mut by_stage: Vec<Permissions> = Vec::new();
        for (pointer, stage) in version.located() {
            let permissions = self
                .check_plugin(catalog, stage, to)
                .await
                .map_err(|error| error.at_plugin(pointer))?;
            if permissions.world == World::Stateful
                && let Some(other) = by_stage
                    .iter()
                    .position(|earlier| earlier.world == World::Stateful)
            {
                let detail = format!(
                    "{stage} is stateful, and so is stage {}: a subscription has one state, so a \
                     pipeline can have only one stateful plugin",
                    other + 1
                );
                return Err(ServiceError::problem(
                    pointer,
                    "conflicting_settings",
                    detail,
                ));
            }
            by_stage.push(permissions);
        }
        Ok(by_stage)
    }
}

/// Limits the configurations of all stages to the size of one. The size of a request does not
/// bound them, since each stage may inherit the same configuration.
fn check_config_bytes(stages: &[PluginBinding]) -> Result<(), ServiceError> {
    let max = limit::PLUGIN_CONFIG_BYTES_MAX;
    let sizes = stages.iter().map(|stage| stage.config.0.to_string().len());
    if stages.len() < 2 || sizes.sum::<usize>() <= max {
        return Ok(());
    }
    let detail = format!("the configurations of all stages must be at most {max} bytes in total");
    Err(ServiceError::problem("/plugins", "out_of_range", detail))
}

/// Refuses versions that the format of the cluster cannot store.
pub(crate) fn check_format(
    catalog: &Catalog,
    config: &SubscriptionConfig,
) -> Result<(), ServiceError> {
    match &config.canary {
        Some(canary) => {
            if config.canary_to() != &config.to {
                check_destinations_format(catalog)?;
            }
            if config.all_plugins().next().is_none() {
                check_feature(catalog, Feature::Versions, "a trial without plugins")?;
            }
            check_canary_format(catalog, canary)?;
            check_version_format(catalog, config.stages())?;
            check_version_format(catalog, canary.stages())
        }
        None if config.stages().is_empty() => Ok(()),
        None => check_version_format(catalog, config.stages()),
    }
}

/// Refuses the options of a canary that the format of the cluster cannot store.
pub(crate) fn check_canary_format(catalog: &Catalog, canary: &Canary) -> Result<(), ServiceError> {
    if canary.needs_guards() {
        let what = "a deployment with `step_seconds_max` or accepted objections";
        check_feature(catalog, Feature::Guards, what)?;
    }
    if !canary.needs_versions() {
        return Ok(());
    }
    let what = "a trial with its own filter, a fallback or steps";
    check_feature(catalog, Feature::Versions, what)
}

/// Refuses a version of a canary or a redo that the format of the cluster cannot store.
pub(crate) fn check_version_format(
    catalog: &Catalog,
    stages: &[PluginBinding],
) -> Result<(), ServiceError> {
    let (feature, what) = match stages {
        [] => (
            Feature::EmptyPipelines,
            "a guard, canary, shadow or redo that involves no plugin",
        ),
        [_] => return Ok(()),
        _ => (Feature::Pipelines, "a pipeline"),
    };
    check_feature(catalog, feature, what)
}

/// Refuses a deployment of an admission plugin if the format of the cluster cannot record it.
pub(crate) fn check_admission_format(catalog: &Catalog) -> Result<(), ServiceError> {
    let what = "a deployment or canary of an admission plugin";
    check_feature(catalog, Feature::AdmissionDeployments, what)
}

/// Refuses a version with its own destinations if the format of the cluster cannot record them.
pub(crate) fn check_destinations_format(catalog: &Catalog) -> Result<(), ServiceError> {
    let what = "a deployment with other destinations";
    check_feature(catalog, Feature::VersionedDestinations, what)
}
