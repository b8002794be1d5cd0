//! The findings for plugins whose failures leave no parked event behind.

use std::collections::BTreeSet;

use millrace_model::config::subscription::OnFailure;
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

            let fix = Advice::new(
                "{} shows its log, and `explain` the error for one event.",
                [self.command("plugin logs", &[&label])],
            );
            let failing = failure(failures, events, losing).with(fix);
            findings.push(failing.about(Object::Plugin, &label));
            if findings.len() == EXAMINED_MAX {
                break;
            }
        }
        findings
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
