//! The findings for changes that are open, or that their guard has rolled back.

use std::collections::BTreeSet;

use millrace_model::Advice;
use millrace_model::catalog::RoutingChange;
use millrace_model::observe::finding::{Cause, Evidence, Finding, Severity};
use millrace_model::observe::metric::Object;
use millrace_model::rollout::change::ChangeState;

use super::attention::{DiagnosisContext, EXAMINED_MAX, ExaminedFindings};
use super::findings::finding;
use crate::Observe;

/// After this long, an open change is worth a warning.
const OPEN_SECONDS_MAX: u64 = 3_600;

/// How long a rollback is reported, unless a later change has one of its members.
const ROLLBACK_SECONDS_MAX: u64 = 86_400;

impl Observe<'_> {
    pub(super) fn examine_changes(self, scope: DiagnosisContext<'_>) -> ExaminedFindings {
        let mut findings = Vec::new();
        let mut later_members = BTreeSet::new();

        for change in scope.catalog.changes.of(self.context.account()) {
            let is_latest = !change.members.keys().any(|id| later_members.contains(id));
            later_members.extend(change.members.keys().copied());

            if let Some(found) = self.examine_change(scope, change, is_latest)
                && self.auth().may_read_change(scope.principal, change)
                && let Some(member) = change.short_names().next()
            {
                findings.push(found.about(Object::Topic, member.topic.as_str()));
            }
        }
        let unexamined = findings.len().saturating_sub(EXAMINED_MAX);
        findings.truncate(EXAMINED_MAX);
        (findings, unexamined)
    }

    fn examine_change(
        self,
        scope: DiagnosisContext<'_>,
        change: &RoutingChange,
        is_latest: bool,
    ) -> Option<Finding> {
        let number = change.number.to_string();
        let seconds = scope.now.saturating_sub(change.latest.at.0 / 1_000);
        let command = |words: &str| self.command(words, &[&number]);
        let evidence = Evidence {
            seconds: Some(seconds),
            ..Evidence::default()
        };
        let severity = if seconds > OPEN_SECONDS_MAX {
            Severity::Warn
        } else {
            Severity::Info
        };

        if let Some(terms) = change.running_trial() {
            let share = terms.canary.share_percent;
            let text = format!("Change {number} is on trial, and routes {share} % of the events.");
            let commands = ["changes", "promote", "rollback"].map(command);
            let fix = Advice::new(
                "See its progress with {}. To end it, run {} or {}.",
                commands,
            );
            return Some(finding(Cause::ChangeOpen, severity, text, evidence).with(fix));
        }
        if change.is_open {
            let text = format!(
                "Change {number} has ended, but subscriptions still process its earlier events on \
                 their own side. The next change of these topics waits for them."
            );
            let fix = Advice::new(
                "{} names them. If one cannot go on, {} gives its backlog the routing in force.",
                ["changes", "changes --close"].map(command),
            );
            return Some(finding(Cause::ChangeOpen, severity, text, evidence).with(fix));
        }

        if change.state != ChangeState::RolledBack || !is_latest || seconds > ROLLBACK_SECONDS_MAX {
            return None;
        }
        let (text, severity) = match change.latest.by {
            Some(_) => (format!("Change {number} was rolled back."), Severity::Info),
            None => (
                format!("Change {number} was rolled back by its guard."),
                Severity::Warn,
            ),
        };
        let fix = Advice::new(
            "See why with {}, then fix or revert the file.",
            [command("changes")],
        );
        Some(finding(Cause::ChangeRolledBack, severity, text, evidence).with(fix))
    }
}
