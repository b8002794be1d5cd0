//! The deployment history of a subscription, or of a topic's admission.

use millrace_model::auth::audit::Actor;
use millrace_model::config::subscription::{Canary, Destinations, PluginBinding};
use millrace_model::rollout::deployment::{Deployment, DeploymentDetails};
use millrace_model::{SubscriptionConfig, TopicConfig, Versioned, limit};

/// The estimated size of one destination in a deployment.
const DESTINATION_BYTES: usize = 2 * limit::NAME_BYTES_MAX;

/// A configuration with a pipeline of plugins, and perhaps a canary.
pub(super) trait HasPlugins {
    fn pipeline(&self) -> &[PluginBinding];
    fn canary(&self) -> Option<&Canary>;
}

impl HasPlugins for SubscriptionConfig {
    fn pipeline(&self) -> &[PluginBinding] {
        self.stages()
    }

    fn canary(&self) -> Option<&Canary> {
        self.canary.as_ref()
    }
}

impl HasPlugins for TopicConfig {
    fn pipeline(&self) -> &[PluginBinding] {
        self.stages()
    }

    fn canary(&self) -> Option<&Canary> {
        self.admission_canary.as_ref()
    }
}

/// The destinations of a subscription before and after a write.
#[derive(Clone, Copy)]
pub(super) struct DestinationChange<'a> {
    pub(super) from: &'a Destinations,
    pub(super) to: &'a Destinations,
}

/// Returns the deployment history after a write of `settings`. Appends a deployment if the plugins
/// or the canary have changed, or if `cause` asks for one.
///
/// Drops the oldest deployments beyond [`limit::DEPLOYMENTS_KEPT_MAX`], or while their plugin
/// configurations and destinations exceed [`limit::CONFIG_BYTES_MAX`]. The last two always stay.
pub(super) fn record(
    old_history: &[Deployment],
    settings: &Versioned<impl HasPlugins>,
    destinations: Option<DestinationChange<'_>>,
    by: Option<Actor>,
    cause: DeploymentDetails,
) -> Vec<Deployment> {
    let mut history = old_history.to_vec();
    let config = &settings.config;
    if matches_last(old_history, config) && !cause.deploys_routing {
        // This is not a deployment. But plugins refer to destinations by name, so if the names
        // change, a rollback of the last deployment must also restore the old destinations.
        if let Some(last) = history.last_mut()
            && let Some(DestinationChange { from, to }) = destinations
            && from.names() != to.names()
        {
            last.previous_to.get_or_insert_with(|| from.clone());
        }
        return history;
    }

    // A new deployment ends the trial of a canary, which gets its final score.
    if let Some(trial) = history.last_mut().filter(|last| last.canary.is_some()) {
        trial.score = cause.score;
    }
    history.push(Deployment {
        number: old_history.last().map_or(1, |last| last.number + 1),
        revision: settings.version,
        at: settings.updated_at,
        by,
        pipeline: config.pipeline().into(),
        canary: config.canary().cloned(),
        reason: cause.reason,
        score: None,
        old_state: cause.old_state,
        follows_no_plugin: false,
        to: destinations.map(|change| change.to.clone()),
        previous_to: destinations.map(|change| change.from.clone()),
        version: None,
        previous_version: None,
    });

    let is_full = |history: &[Deployment]| {
        let bytes: usize = history.iter().map(config_bytes).sum();
        history.len() > limit::DEPLOYMENTS_KEPT_MAX || bytes > limit::CONFIG_BYTES_MAX
    };
    while history.len() > 2 && is_full(&history) {
        history.remove(0);
    }
    history
}

/// Returns whether `config` has the pipeline and the canary of the last deployment. An empty
/// history matches a configuration without plugins.
pub(super) fn matches_last(history: &[Deployment], config: &impl HasPlugins) -> bool {
    match history.last() {
        Some(last) => {
            last.pipeline[..] == *config.pipeline() && last.canary.as_ref() == config.canary()
        }
        None => config.pipeline().is_empty() && config.canary().is_none(),
    }
}

/// Estimates the size of a deployment's plugin configurations and destinations.
fn config_bytes(deployment: &Deployment) -> usize {
    let canary_plugins = deployment.canary.iter().flat_map(Canary::stages);
    let plugins = deployment.pipeline.iter().chain(canary_plugins);
    let plugin_bytes: usize = plugins.map(|stage| stage.settings_text().len()).sum();

    let canary_destinations = deployment.canary.iter().flat_map(|canary| &canary.to);
    let destinations = deployment.to.iter().chain(&deployment.previous_to);
    let destinations = destinations.chain(canary_destinations);
    let destination_count: usize = destinations.map(|to| to.iter().count()).sum();
    plugin_bytes + destination_count * DESTINATION_BYTES
}

#[cfg(test)]
mod tests {
    use millrace_model::{Revision, Timestamp};
    use serde_json::{Value, json};

    use super::*;

    fn plugin(version: usize, config: &Value) -> Option<Value> {
        Some(json!({"name": "router", "version": version.to_string(), "config": config}))
    }

    /// Writes a subscription with each plugin in turn. Returns the numbers in its history.
    fn deploy_each(plugins: impl IntoIterator<Item = Option<Value>>) -> Vec<u64> {
        let mut history = Vec::new();
        for plugin in plugins {
            let subscription = json!({"to": {"queue": "q"}, "plugin": plugin});
            let settings = Versioned::<SubscriptionConfig> {
                version: Revision(7),
                created_at: Timestamp(7),
                updated_at: Timestamp(7),
                project: None,
                config: serde_json::from_value(subscription).expect("the configuration is valid"),
            };
            history = record(
                &history,
                &settings,
                None,
                None,
                DeploymentDetails::default(),
            );
        }
        history.iter().map(|it| it.number).collect()
    }

    #[test]
    fn only_a_change_of_plugin_is_a_deployment() {
        let first = || plugin(1, &json!({}));
        assert_eq!(deploy_each([None, first(), first()]), [1]);
        let second = plugin(1, &json!({"a": 1}));
        assert_eq!(deploy_each([first(), second, None, first()]), [1, 2, 3, 4]);
    }

    #[test]
    fn the_oldest_deployments_are_dropped_except_the_last_two() {
        let numbers = deploy_each((0..130).map(|version| plugin(version, &json!({}))));
        assert_eq!(numbers.len(), limit::DEPLOYMENTS_KEPT_MAX);
        assert_eq!(numbers[0], 31);
        let large_config = json!("x".repeat(limit::CONFIG_BYTES_MAX));
        let large_plugins = (0..4).map(|version| plugin(version, &large_config));
        assert_eq!(deploy_each(large_plugins), [3, 4]);
    }
}
