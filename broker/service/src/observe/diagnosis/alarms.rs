//! The findings for firing alarms.

use millrace_model::observe::alarm;
use millrace_model::observe::finding::{Cause, Evidence, ResourceFinding, Severity};
use millrace_model::observe::metric::Object;
use millrace_model::{Account, limit};

use super::attention::{EXAMINED_MAX, ExaminedFindings, WAIT_MAX};
use super::findings::finding;
use crate::observe::alarms::{AlarmState, AlarmStatesQuery, AlarmView};
use crate::{Observe, Principal};

/// Built-in alarms, each with the finding that says that a setting asks for what it reports.
const INTENDED: [(&str, Cause); 3] = [
    ("key-ends", Cause::KeyEnds),
    ("queue-full", Cause::DropsOldest),
    ("events-parked", Cause::SubscriptionPaused),
];

impl Observe<'_> {
    /// Reports the firing alarms, except those that only repeat one of the `earlier` findings.
    pub(super) async fn firing_alarms(
        self,
        principal: Principal,
        earlier: &[ResourceFinding],
    ) -> ExaminedFindings {
        let query = AlarmStatesQuery {
            alarm: None,
            state: Some(AlarmState::Firing),
            after: None,
            limit: limit::PAGE_ITEMS_MAX as usize,
        };
        // A user who may not see alarms still gets the other findings.
        let Ok(Ok(firing)) =
            tokio::time::timeout(WAIT_MAX, self.alarm_states(principal, query)).await
        else {
            return ExaminedFindings::default();
        };

        let mut findings: Vec<_> = firing
            .states
            .iter()
            .filter(|state| !is_intended(state, earlier))
            .filter_map(|state| alarm_finding(state, self.context.account()))
            .filter(|alarm| !is_covered(alarm, earlier))
            .collect();
        findings.sort_by_key(|alarm| alarm.finding.severity);

        // Avoid counting a queue or subscription twice: most are already in `unexamined`.
        let omitted = findings.split_off(findings.len().min(EXAMINED_MAX));
        let unexamined = omitted
            .iter()
            .filter(|alarm| !["queue", "subscription"].contains(&alarm.kind))
            .count();
        (findings, unexamined)
    }
}

/// Whether an earlier finding says that a setting asks for what the alarm reports.
fn is_intended(state: &AlarmView, earlier: &[ResourceFinding]) -> bool {
    INTENDED.iter().any(|(alarm, cause)| {
        state.alarm.name.as_str() == *alarm
            && earlier
                .iter()
                .any(|other| other.finding.code == *cause && other.name == state.object)
    })
}

/// Whether an earlier finding concerns the same resource, and is at least as severe.
fn is_covered(alarm: &ResourceFinding, earlier: &[ResourceFinding]) -> bool {
    earlier.iter().any(|other| {
        // One finding names all groups without a leader.
        let names_group = other.finding.code == Cause::NoLeader
            && other.finding.evidence.names.contains(&alarm.name);
        other.kind == alarm.kind
            && (other.name == alarm.name || names_group)
            && other.finding.severity <= alarm.finding.severity
    })
}

fn alarm_finding(state: &AlarmView, account: Account) -> Option<ResourceFinding> {
    let alarm = &state.alarm.name;
    let config = &state.alarm.settings.config;
    let name = &state.object;
    let kind = config.object()?;

    let severity = match config.severity {
        alarm::Severity::Critical => Severity::Bad,
        alarm::Severity::Warning => Severity::Warn,
        alarm::Severity::Info => Severity::Info,
    };
    let text = match kind {
        Object::Node => format!("alarm {alarm} is firing for node {name}"),
        Object::Group => format!("alarm {alarm} is firing for group {name}"),
        _ => format!("alarm {alarm} is firing for {name}"),
    };
    let evidence = Evidence {
        names: vec![alarm.to_string()],
        ..Evidence::default()
    };

    let mut firing = finding(Cause::AlarmFires, severity, text, evidence);
    if !config.note.is_empty() {
        firing = firing.with(config.note.advice(account, name));
    }
    Some(firing.about(kind, name))
}
