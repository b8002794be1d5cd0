//! The findings for plugins whose failures leave no parked event behind.

use std::collections::BTreeSet;

use millrace_model::config::subscription::{OnFailure, PluginBinding};
use millrace_model::observe::finding::{Cause, Evidence, Finding, ResourceFinding, Severity};
use millrace_model::observe::metric::Object;
use millrace_model::{Advice, SubscriptionId};

use super::attention::{DiagnosisContext, EXAMINED_MAX};
use super::findings::{counted, finding};
use super::throughput::number;
use crate::Observe;
use crate::auth::access::Resource;
use crate::observe::survey::RECENT;

/// A plugin is reported from this share of failures on.
const FAILURE_RATIO_MIN: f64 = 0.05;

/// Most subscriptions that a finding names.
const NAMED_MAX: usize = 5;

impl Observe<'_> {
    /// Reports the plugins that fail often, except those that an `earlier` finding accounts for.
    pub(super) fn failing_plugins(
        self,
        scope: DiagnosisContext<'_>,
        earlier: &[ResourceFinding],
    ) -> Vec<ResourceFinding> {
        let runs = self.state.plugin_runs.sum();
        let mut findings = Vec::new();
        for (plugin, version) in scope.catalog.plugins.keys() {
            let label = format!("{plugin}@{version}");
            let full_label = self.context.account().full(&label);
            let Some(&(events, failures)) = runs.plugins.get(&*full_label) else {
                continue;
            };

            let events = events.max(failures).max(1);
            if number(failures) / number(events) < FAILURE_RATIO_MIN
                || !self
                    .auth()
                    .may_get(scope.principal, Resource::Plugin(plugin.as_str()))
            {
                continue;
            }

            // No earlier finding covers the events that are skipped or rejected.
            let losing = self.losing_subscriptions(scope, &runs.losing, plugin.as_str(), version);
            let mut named = earlier
                .iter()
                .flat_map(|other| &other.finding.evidence.names);
            if losing.is_empty() && named.any(|name| *name == label || *name == full_label) {
                continue;
            }

            // The counts of a shared plugin include the failures of other teams.
            let is_shared = self.has_hidden_user(scope, plugin.as_str(), version);
            let failing = match (is_shared, losing.is_empty()) {
                (false, _) => failure(failures, events, losing),
                (true, false) => uncounted_failure(losing),
                (true, true) => continue,
            };

            let fix = Advice::new(
                "`explain` shows the error for one event, and producers get it for one that is \
                 rejected. {} shows what the plugin has printed, if anything.",
                [self.command("plugin logs", &[&label])],
            );
            findings.push(failing.with(fix).about(Object::Plugin, &label));
            if findings.len() == EXAMINED_MAX {
                break;
            }
        }
        findings
    }

    /// Whether a topic or subscription that the caller may not read runs this plugin. Those who may
    /// read all plugins are told of their failures, whoever runs them.
    fn has_hidden_user(self, scope: DiagnosisContext<'_>, plugin: &str, version: &str) -> bool {
        let is_hidden = |resource| !self.auth().may_get(scope.principal, resource);
        if !is_hidden(Resource::Plugin("*")) {
            return false;
        }

        let is_plugin =
            |stage: &PluginBinding| stage.name.as_str() == plugin && stage.version == version;
        for (topic, route) in &scope.catalog.topics {
            let mut admission = route.topic.settings.config.all_plugins();
            if admission.any(is_plugin) && is_hidden(Resource::Topic(topic.as_str())) {
                return true;
            }
            for (name, subscription) in &route.subscriptions {
                let mut stages = subscription.settings.config.all_plugins();
                let resource = Resource::Subscription(topic.as_str(), name.as_str());
                if stages.any(is_plugin) && is_hidden(resource) {
                    return true;
                }
            }
        }
        false
    }

    /// The first of the subscriptions `ids` that skip or reject an event on which this plugin
    /// fails.
    fn losing_subscriptions(
        self,
        scope: DiagnosisContext<'_>,
        ids: &BTreeSet<SubscriptionId>,
        plugin: &str,
        version: &str,
    ) -> Vec<String> {
        let subscriptions = scope.catalog.topics.iter().flat_map(|(topic, route)| {
            route
                .subscriptions
                .values()
                .map(move |subscription| (topic.as_str(), subscription))
        });
        let losing = subscriptions.filter(|(topic, subscription)| {
            let config = &subscription.settings.config;
            let resource = Resource::Subscription(topic, subscription.name.as_str());
            ids.contains(&subscription.id)
                && matches!(config.on_failure, OnFailure::Skip | OnFailure::Reject)
                && config
                    .all_plugins()
                    .any(|stage| stage.name.as_str() == plugin && stage.version == version)
                && self.auth().may_get(scope.principal, resource)
        });
        losing
            .take(NAMED_MAX)
            .map(|(topic, subscription)| format!("{topic}/{}", subscription.name))
            .collect()
    }
}

fn uncounted_failure(losing: Vec<String>) -> Finding {
    let text = format!(
        "The plugin failed within {RECENT} s. Subscriptions that dropped or rejected events \
         meanwhile include {}.",
        losing.join(", ")
    );
    let evidence = Evidence {
        seconds: Some(RECENT),
        names: losing,
        ..Evidence::default()
    };
    finding(Cause::PluginFails, Severity::Warn, text, evidence)
}

fn failure(failures: u64, events: u64, losing: Vec<String>) -> Finding {
    let users = match losing.join(", ") {
        names if names.is_empty() => names,
        names => {
            format!(" Subscriptions that dropped or rejected events meanwhile include {names}.")
        }
    };
    let text =
        format!("The plugin failed on {failures} of {events} events within {RECENT} s.{users}");
    let evidence = Evidence {
        ratio: Some(number(failures) / number(events)),
        seconds: Some(RECENT),
        names: losing,
        ..counted(failures)
    };
    finding(Cause::PluginFails, Severity::Warn, text, evidence)
}
