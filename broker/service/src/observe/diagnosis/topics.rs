//! The findings for topics that refuse most publishes, or have dropped events early.

use std::cmp::Reverse;

use millrace_model::catalog::TopicRoute;
use millrace_model::config::subscription::OnFailure;
use millrace_model::observe::finding::{Cause, Evidence, Severity};
use millrace_model::observe::metric::Object;

use super::attention::{EXAMINED_MAX, ExaminedFindings, Scope};
use super::findings::{counted, finding};
use crate::Observe;
use crate::auth::access::Resource;
use crate::observe::survey::RECENT;

/// Fewer refusals are a producer's occasional mistake.
const REFUSED_MIN: u64 = 5;

/// Most settings that a finding names.
const NAMED_MAX: usize = 5;

impl Observe<'_> {
    pub(super) fn examine_topics(self, scope: Scope<'_>) -> ExaminedFindings {
        let refusing = scope
            .survey
            .topics
            .values()
            .filter(|it| it.refused >= it.recent.max(REFUSED_MIN));
        let refusing =
            refusing.filter_map(|row| Some((row, scope.catalog.topics.get(row.name.as_ref()?)?)));
        // The findings for webhooks say more.
        let refusing = refusing
            .filter(|(row, route)| row.recent > 0 || route.topic.settings.config.webhook.is_none());
        let mut refusing = Vec::from_iter(refusing.filter(|(_, route)| {
            self.auth()
                .may_get(scope.principal, Resource::Topic(route.topic.name.as_str()))
        }));
        refusing.sort_by_key(|(row, route)| (Reverse(row.refused), &route.topic.name));
        let found = refusing.iter().take(EXAMINED_MAX).map(|(row, route)| {
            let (name, all) = (&route.topic.name, row.refused + row.recent);
            let text = format!(
                "topic {name} refused {} of its last {all} events",
                row.refused
            );
            let names = self.refusing_settings(scope, route);
            let fix = match names.join(", ") {
                list if list.is_empty() => "Producers get the error code.".to_owned(),
                list => format!("Producers get the error code. Check {list}."),
            };
            let evidence = Evidence {
                seconds: Some(RECENT),
                names,
                ..counted(row.refused)
            };
            let found = finding(Cause::PublishesRefused, Severity::Warn, text, evidence);
            found.with(fix).about(Object::Topic, name.as_str())
        });
        (found.collect(), refusing.len().saturating_sub(EXAMINED_MAX))
    }

    pub(super) fn examine_early_drops(self, scope: Scope<'_>) -> ExaminedFindings {
        let account = self.context.account();
        let fix = "Add disk space, or reduce the retention of topics. Queues have lost nothing, \
                   but replays, backtests and redos no longer cover these events.";

        let mut findings = Vec::new();
        for (full_name, dropped) in self.state.early_drops.by_topic() {
            let name = full_name.short(account);
            let is_visible = full_name.account().unwrap_or_default() == account
                && scope.catalog.topics.contains_key(&name)
                && self
                    .auth()
                    .may_get(scope.principal, Resource::Topic(name.as_str()));
            if is_visible {
                let text = dropped.describe(name.as_str());
                let evidence = Evidence {
                    cause: Some(text.clone()),
                    ..counted(dropped.count)
                };
                let found = finding(Cause::EventsDroppedEarly, Severity::Warn, text, evidence);
                findings.push(found.with(fix).about(Object::Topic, name.as_str()));
            }
        }

        let rest = findings.split_off(findings.len().min(EXAMINED_MAX));
        (findings, rest.len())
    }

    /// The settings by which a topic can refuse events.
    fn refusing_settings(self, scope: Scope<'_>, route: &TopicRoute) -> Vec<String> {
        let (topic, config) = (route.topic.name.as_str(), &route.topic.settings.config);
        let own = [
            (config.admission.is_some(), "admission"),
            (config.schema.is_some(), "schema"),
            (config.webhook.is_some(), "webhook"),
        ];
        let own = own
            .into_iter()
            .filter(|it| it.0)
            .map(|(_, it)| format!("`{it}` of {topic}"));
        let others = route.subscriptions.values().filter_map(|one| {
            let (name, config) = (one.name.as_str(), &one.settings.config);
            let limit = config.fuel_per_second.map(|_| "fuel_per_second");
            let setting =
                limit.or((config.on_failure == OnFailure::Reject).then_some("on_failure"))?;
            let is_seen = self
                .auth()
                .may_get(scope.principal, Resource::Subscription(topic, name));
            (is_seen && !one.is_follower()).then(|| format!("`{setting}` of {topic}/{name}"))
        });
        own.chain(others).take(NAMED_MAX).collect()
    }
}
