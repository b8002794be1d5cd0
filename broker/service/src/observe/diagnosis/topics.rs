//! The findings for topics that refuse most publishes, or have dropped events early.

use std::cmp::Reverse;

use millrace_model::catalog::TopicRoute;
use millrace_model::config::subscription::OnFailure;
use millrace_model::observe::finding::{Cause, Evidence, ResourceFinding, Severity};
use millrace_model::observe::metric::Object;

use super::attention::{DiagnosisContext, EXAMINED_MAX, ExaminedFindings};
use super::findings::{counted, finding};
use crate::Observe;
use crate::auth::access::Resource;
use crate::observe::survey::{RECENT, TopicRow};

/// Fewer refusals are a producer's occasional mistake.
const REFUSED_MIN: u64 = 5;

/// Most settings that a finding names.
const NAMED_MAX: usize = 5;

impl Observe<'_> {
    pub(super) fn examine_topics(self, scope: DiagnosisContext<'_>) -> ExaminedFindings {
        let mut refusing = Vec::new();
        for row in scope.survey.topics.values() {
            if row.refused < row.recent.max(REFUSED_MIN) {
                continue;
            }
            let Some(route) = row
                .name
                .as_ref()
                .and_then(|name| scope.catalog.topics.get(name))
            else {
                continue;
            };

            // A webhook that accepts nothing has a more specific finding.
            if row.recent == 0 && route.topic.settings.config.webhook.is_some() {
                continue;
            }
            if self
                .auth()
                .may_get(scope.principal, Resource::Topic(route.topic.name.as_str()))
            {
                refusing.push((row, route));
            }
        }
        refusing.sort_by_key(|(row, route)| (Reverse(row.refused), &route.topic.name));

        let findings = refusing
            .iter()
            .take(EXAMINED_MAX)
            .map(|(row, route)| self.refused_publishes(scope, row, route));
        (
            findings.collect(),
            refusing.len().saturating_sub(EXAMINED_MAX),
        )
    }

    /// Reports a topic that has refused many of its recent events.
    fn refused_publishes(
        self,
        scope: DiagnosisContext<'_>,
        row: &TopicRow,
        route: &TopicRoute,
    ) -> ResourceFinding {
        let name = &route.topic.name;
        let total = row.refused + row.recent;
        let text = format!(
            "topic {name} refused {} of its last {total} events",
            row.refused
        );

        let names = self.refusing_settings(scope, route);
        let fix = if names.is_empty() {
            "Producers get the error code.".to_owned()
        } else {
            format!("Producers get the error code. Check {}.", names.join(", "))
        };

        let evidence = Evidence {
            seconds: Some(RECENT),
            names,
            ..counted(row.refused)
        };
        let refusals = finding(Cause::PublishesRefused, Severity::Warn, text, evidence);
        refusals.with(fix).about(Object::Topic, name.as_str())
    }

    pub(super) fn examine_early_drops(self, scope: DiagnosisContext<'_>) -> ExaminedFindings {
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
    fn refusing_settings(self, scope: DiagnosisContext<'_>, route: &TopicRoute) -> Vec<String> {
        let topic = route.topic.name.as_str();
        let config = &route.topic.settings.config;
        let topic_settings = [
            (config.admission.is_some(), "admission"),
            (config.schema.is_some(), "schema"),
            (config.webhook.is_some(), "webhook"),
        ];
        let of_topic = topic_settings
            .into_iter()
            .filter(|(is_set, _)| *is_set)
            .map(|(_, setting)| format!("`{setting}` of {topic}"));

        // Only a subscription that runs at publish time can refuse a publish.
        let of_subscriptions = route.subscriptions.values().filter_map(|subscription| {
            let name = subscription.name.as_str();
            let config = &subscription.settings.config;
            let setting = if config.fuel_per_second.is_some() {
                "fuel_per_second"
            } else if config.on_failure == OnFailure::Reject {
                "on_failure"
            } else {
                return None;
            };

            let is_visible = self
                .auth()
                .may_get(scope.principal, Resource::Subscription(topic, name));
            (is_visible && !subscription.is_asynchronous())
                .then(|| format!("`{setting}` of {topic}/{name}"))
        });
        of_topic.chain(of_subscriptions).take(NAMED_MAX).collect()
    }
}
