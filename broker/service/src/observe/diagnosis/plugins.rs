//! The findings for plugins whose failures leave no parked event behind.

use std::collections::BTreeSet;

use millrace_model::config::subscription::OnFailure;
use millrace_model::observe::finding::{Cause, Evidence, Finding, ResourceFinding, Severity};
use millrace_model::observe::metric::Object;
use millrace_model::{Advice, SubscriptionId};

use super::attention::{EXAMINED_MAX, Scope};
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
    /// Leaves out a plugin whose failures a `known` finding accounts for.
    pub(super) fn failing_plugins(
        self,
        scope: Scope<'_>,
        known: &[ResourceFinding],
    ) -> Vec<ResourceFinding> {
        let runs = self.state.plugin_runs.sum();
        let failing = scope
            .catalog
            .plugins
            .keys()
            .filter_map(|(plugin, version)| {
                let name = format!("{plugin}@{version}");
                let full = self.context.account().full(&name);
                let &(events, failures) = runs.plugins.get(&*full)?;
                let events = events.max(failures).max(1);
                if number(failures) / number(events) < FAILURE_RATIO_MIN
                    || !self
                        .auth()
                        .may_get(scope.principal, Resource::Plugin(plugin.as_str()))
                {
                    return None;
                }
                let losing =
                    self.losing_subscriptions(scope, &runs.losing, plugin.as_str(), version);
                let mut named = known.iter().flat_map(|it| &it.finding.evidence.names);
                if losing.is_empty() && named.any(|it| *it == name || *it == full) {
                    return None;
                }
                let fix = Advice::new(
                    "{} shows its log, and `explain` the error for one event.",
                    [self.command("plugin logs", &[&name])],
                );
                Some(
                    failure(failures, events, losing)
                        .with(fix)
                        .about(Object::Plugin, &name),
                )
            });
        failing.take(EXAMINED_MAX).collect()
    }

    /// The first of the subscriptions `ids` that skip or reject an event on which this plugin
    /// fails.
    fn losing_subscriptions(
        self,
        scope: Scope<'_>,
        ids: &BTreeSet<SubscriptionId>,
        plugin: &str,
        version: &str,
    ) -> Vec<String> {
        let all = scope.catalog.topics.iter().flat_map(|(topic, route)| {
            route
                .subscriptions
                .values()
                .map(move |it| (topic.as_str(), it))
        });
        let losing = all.filter(|(topic, one)| {
            let config = &one.settings.config;
            let resource = Resource::Subscription(topic, one.name.as_str());
            ids.contains(&one.id)
                && matches!(config.on_failure, OnFailure::Skip | OnFailure::Reject)
                && config
                    .all_plugins()
                    .any(|it| it.name.as_str() == plugin && it.version == version)
                && self.auth().may_get(scope.principal, resource)
        });
        losing
            .take(NAMED_MAX)
            .map(|(topic, it)| format!("{topic}/{}", it.name))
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
