//! The findings for topics whose events have changed their form, or leave them early.

use futures::future::join_all;
use millrace_model::Advice;
use millrace_model::catalog::Topic;
use millrace_model::observe::finding::{Cause, Evidence, Finding, ResourceFinding, Severity};
use millrace_model::observe::metric::Object;

use super::attention::{DiagnosisContext, EXAMINED_MAX, ExaminedFindings, WAIT_MAX};
use super::findings::finding;
use crate::auth::access::Resource;
use crate::observe::field_changes::{Change, Deviation, Reader};
use crate::{Observe, describe_cut_retention};

/// Most changes that are listed for one topic.
const CHANGES_MAX: usize = 5;

/// Most rules that a finding names.
const NAMED_MAX: usize = 5;

impl Observe<'_> {
    pub(super) fn examine_fields(self, scope: DiagnosisContext<'_>) -> ExaminedFindings {
        let counts = self.state.field_changes.counts();
        let mut findings = Vec::new();
        let mut omitted = 0;
        let topics = scope.catalog.topics.values().map(|route| &*route.topic);
        for topic in topics.filter(|topic| counts.contains_key(&topic.id)) {
            let resource = Resource::Topic(topic.name.as_str());
            let is_visible = self.auth().may_get(scope.principal, resource);
            let changes = self.state.field_changes.of(topic.id);
            let mut found = Vec::from_iter(changes.iter().filter_map(|change| {
                if !is_visible {
                    return self.changed_input(scope, topic, change);
                }
                let changed = self.changed_events(scope, topic, change);
                Some(changed.about(Object::Topic, topic.name.as_str()))
            }));

            omitted += found.split_off(found.len().min(CHANGES_MAX)).len();
            findings.extend(found);
        }

        omitted += findings.split_off(findings.len().min(EXAMINED_MAX)).len();
        (findings, omitted)
    }

    fn changed_events(
        self,
        scope: DiagnosisContext<'_>,
        topic: &Topic,
        change: &Change,
    ) -> Finding {
        let text = format!("topic {}: {}", topic.name, change.describe());
        let mut evidence = Evidence {
            ratio: Some(change.share),
            cause: Some(text.clone()),
            ..Evidence::default()
        };
        let sequence = change.sequence().to_string();
        let explain = self.command("explain", &[topic.name.as_str(), &sequence]);

        let Deviation::Field { readers, .. } = &change.deviation else {
            let fix = "The topic accepts them, because `schema_mode` is `warn`. The broker's log \
                       names each violation, and {} shows where this event went.";
            return finding(Cause::SchemaViolated, Severity::Warn, text, evidence)
                .with(Advice::new(fix, [explain]));
        };

        let visible = readers
            .iter()
            .filter_map(|reader| self.reader_name(scope, reader));
        evidence.names = visible.take(NAMED_MAX).collect();
        let rules = match evidence.names.join(", ") {
            names if names.is_empty() => "a rule".to_owned(),
            names if readers.len() > evidence.names.len() => format!("{names} and others"),
            names => names,
        };
        if change.is_answered() {
            let fix = format!(
                "It is read by {rules}, edited since, or behind an edited rule. Check that the \
                 edit expects the new form, and redo it: {{}} shows where the first event went."
            );
            return finding(Cause::FieldChanged, Severity::Info, text, evidence)
                .with(Advice::new(&fix, [explain]));
        }

        let fix = format!(
            "It is read by {rules}, so these events may be misrouted: {{}} shows where this one \
             went. Fix the producer, or change the rule and redo that change."
        );
        finding(Cause::FieldChanged, Severity::Warn, text, evidence)
            .with(Advice::new(&fix, [explain]))
    }

    /// Tells the caller of a change in a hidden topic, if the events go on to a rule that the
    /// caller sees and that was not edited since.
    fn changed_input(
        self,
        scope: DiagnosisContext<'_>,
        hidden: &Topic,
        change: &Change,
    ) -> Option<ResourceFinding> {
        let Deviation::Field { readers, .. } = &change.deviation else {
            return None;
        };
        let (topic, rule) = readers.iter().find_map(|reader| {
            let topic = reader.topic.short(self.context.account());
            let resource = Resource::Topic(topic.as_str());
            let is_concerned = topic != hidden.name
                && !change.is_answered_by(reader)
                && self.auth().may_get(scope.principal, resource);
            let rule = is_concerned.then(|| self.reader_name(scope, reader))??;
            Some((topic, rule))
        })?;

        let text = format!("topic {topic}: {}", change.describe_briefly());
        let evidence = Evidence {
            ratio: Some(change.share),
            cause: Some(text.clone()),
            names: vec![rule.clone()],
            ..Evidence::default()
        };
        let fix = format!(
            "It is read by {rule}, so these events may be misrouted. They come from a topic that \
             you may not see: ask its owners, or change the rule and redo that change."
        );
        let changed = finding(Cause::FieldChanged, Severity::Warn, text, evidence);
        Some(
            changed
                .with(Advice::new(&fix, []))
                .about(Object::Topic, topic.as_str()),
        )
    }

    /// Returns `TOPIC/SUBSCRIPTION` or `TOPIC/@admission`, if the caller may see that.
    fn reader_name(self, scope: DiagnosisContext<'_>, reader: &Reader) -> Option<String> {
        let topic = reader.topic.short(self.context.account());
        let Some(name) = &reader.subscription else {
            return Some(format!("{topic}/@admission"));
        };
        let resource = Resource::Subscription(topic.as_str(), name.as_str());
        let is_visible = self.auth().may_get(scope.principal, resource);
        is_visible.then(|| format!("{topic}/{name}"))
    }

    pub(super) async fn examine_retention(self, scope: DiagnosisContext<'_>) -> ExaminedFindings {
        let is_suspect = |topic: &Topic| {
            scope.survey.topics.contains_key(&topic.id)
                && !scope.leaderless.contains(&topic.group)
                && topic.settings.config.retention_seconds.is_some()
                && self.is_at_size_limit(topic)
        };
        let suspects = self.visible_topics(scope, is_suspect);
        let examined = suspects.iter().take(EXAMINED_MAX).map(|topic| async move {
            let seconds = tokio::time::timeout(WAIT_MAX, self.cut_retention(topic)).await;
            let cut = retention_cut(topic, seconds.ok()?.ok()??)?;
            Some(cut.about(Object::Topic, topic.name.as_str()))
        });

        // These are only notes, so those that are left out do not make a diagnosis incomplete.
        (join_all(examined).await.into_iter().flatten().collect(), 0)
    }

    fn visible_topics<'s>(
        self,
        scope: DiagnosisContext<'s>,
        is_wanted: impl Fn(&Topic) -> bool,
    ) -> Vec<&'s Topic> {
        let topics = scope.catalog.topics.values().map(|route| &*route.topic);
        let visible = topics.filter(|topic| {
            let resource = Resource::Topic(topic.name.as_str());
            is_wanted(topic) && self.auth().may_get(scope.principal, resource)
        });
        visible.collect()
    }
}

fn retention_cut(topic: &Topic, seconds: u64) -> Option<Finding> {
    let config = &topic.settings.config;
    let cut = describe_cut_retention(seconds, config.retention_seconds?);
    let text = format!("topic {} {cut}", topic.name);
    let evidence = Evidence {
        seconds: Some(seconds),
        cause: Some(text.clone()),
        ..Evidence::default()
    };

    let fix = format!(
        "Its `retention_bytes` of {} is reached. Raise it, or plans, searches and repairs reach no \
         further back.",
        config.retention_bytes
    );
    Some(finding(Cause::RetentionCutShort, Severity::Info, text, evidence).with(fix))
}
