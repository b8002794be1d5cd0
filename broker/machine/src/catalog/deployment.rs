//! The deployment history of a subscription, or of a topic's admission.

use millrace_model::auth::audit::Actor;
use millrace_model::config::subscription::{Canary, Destinations, PluginBinding};
use millrace_model::rollout::deployment::{Cause, Deployment};
use millrace_model::{SubscriptionConfig, TopicConfig, Versioned, limit};

/// A configuration with a current version of plugins, and perhaps a canary.
pub(super) trait HasPlugins {
    fn versions(&self) -> (&[PluginBinding], Option<&Canary>);
}

impl HasPlugins for SubscriptionConfig {
    fn versions(&self) -> (&[PluginBinding], Option<&Canary>) {
        (self.stages(), self.canary.as_ref())
    }
}

impl HasPlugins for TopicConfig {
    fn versions(&self) -> (&[PluginBinding], Option<&Canary>) {
        (self.stages(), self.admission_canary.as_ref())
    }
}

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
    before: &[Deployment],
    settings: &Versioned<impl HasPlugins>,
    moved: Option<DestinationChange<'_>>,
    by: Option<Actor>,
    cause: Cause,
) -> Vec<Deployment> {
    let (mut all, config) = (before.to_vec(), &settings.config);
    if is_last(before, config) && !cause.deploys_routing {
        if let Some((last, DestinationChange { from, to })) = all.last_mut().zip(moved)
            && from.names() != to.names()
        {
            last.previous_to.get_or_insert_with(|| from.clone());
        }
        return all;
    }
    if let Some(ended) = all.last_mut().filter(|last| last.canary.is_some()) {
        ended.score = cause.score;
    }
    let (stages, canary) = config.versions();
    all.push(Deployment {
        number: before.last().map_or(1, |last| last.number + 1),
        revision: settings.version,
        at: settings.updated_at,
        by,
        pipeline: stages.into(),
        canary: canary.cloned(),
        reason: cause.reason,
        score: None,
        old_state: cause.old_state,
        follows_no_plugin: false,
        to: moved.map(|it| it.to.clone()),
        previous_to: moved.map(|it| it.from.clone()),
        version: None,
        previous_version: None,
    });
    let is_full = |all: &[Deployment]| {
        let bytes: usize = all.iter().map(config_bytes).sum();
        all.len() > limit::DEPLOYMENTS_KEPT_MAX || bytes > limit::CONFIG_BYTES_MAX
    };
    while all.len() > 2 && is_full(&all) {
        all.remove(0);
    }
    all
}

/// Whether a configuration has the plugin and the canary of its last deployment.
pub(super) fn is_last(all: &[Deployment], config: &impl HasPlugins) -> bool {
    let last = all.last();
    let last = last.map(|last| (&last.pipeline[..], last.canary.as_ref()));
    last.unwrap_or_default() == config.versions()
}

fn config_bytes(deployment: &Deployment) -> usize {
    let canary = deployment.canary.iter().flat_map(Canary::stages);
    let plugins = deployment.pipeline.iter().chain(canary);
    let configs = plugins.map(|plugin| plugin.config.0.to_string().len());
    let tried = deployment.canary.iter().flat_map(|it| &it.to);
    let destinations = deployment
        .to
        .iter()
        .chain(&deployment.previous_to)
        .chain(tried);
    let destinations = destinations.map(|it| it.iter().count() * 2 * limit::NAME_BYTES_MAX);
    configs.chain(destinations).sum()
}

#[cfg(test)]
mod tests {
    use millrace_model::document::JsonDocument;
    use millrace_model::{Revision, Timestamp};
    use serde_json::{Value, json};

    use super::*;

    fn plugin(version: usize, config: Value) -> PluginBinding {
        PluginBinding {
            name: "router".parse().expect("a name"),
            version: version.to_string(),
            config: JsonDocument(config),
        }
    }

    fn history(plugins: &[Option<PluginBinding>]) -> Vec<Deployment> {
        let add = |all: Vec<_>, plugin: &Option<PluginBinding>| {
            let to = json!({"to": {"queue": "q"}, "plugin": plugin});
            let settings = Versioned::<SubscriptionConfig> {
                version: Revision(7),
                created_at: Timestamp(7),
                updated_at: Timestamp(7),
                project: None,
                config: serde_json::from_value(to).expect("a configuration"),
            };
            record(&all, &settings, None, None, Cause::default())
        };
        plugins.iter().fold(Vec::new(), add)
    }

    #[test]
    fn only_a_change_of_plugin_is_a_deployment() {
        let it = Some(plugin(1, json!({})));
        let same = history(&[None, it.clone(), it.clone()]);
        assert_eq!(same.len(), 1);
        let other = Some(plugin(1, json!({"a": 1})));
        let all = history(&[it.clone(), other, None, it]);
        let numbers: Vec<_> = all.iter().map(|it| it.number).collect();
        assert_eq!(numbers, [1, 2, 3, 4]);
    }

    #[test]
    fn the_oldest_deployments_are_dropped_except_the_last_two() {
        let small: Vec<_> = (0..130)
            .map(|version| Some(plugin(version, json!({}))))
            .collect();
        let all = history(&small);
        assert_eq!(
            (all.len(), all[0].number),
            (limit::DEPLOYMENTS_KEPT_MAX, 31)
        );
        let config = json!("x".repeat(limit::CONFIG_BYTES_MAX));
        let large: Vec<_> = (0..4)
            .map(|version| Some(plugin(version, config.clone())))
            .collect();
        let numbers: Vec<_> = history(&large).iter().map(|it| it.number).collect();
        assert_eq!(numbers, [3, 4]);
    }
}
