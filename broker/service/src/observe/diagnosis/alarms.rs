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
    /// Leaves out alarms that only repeat a `known` finding.
    pub(super) async fn firing_alarms(
        self,
        principal: Principal,
        known: &[ResourceFinding],
    ) -> ExaminedFindings {
        let wanted = AlarmStatesQuery {
            alarm: None,
            state: Some(AlarmState::Firing),
            after: None,
            limit: limit::PAGE_ITEMS_MAX as usize,
        };
        // A user who may not see alarms still gets the other findings.
        let Ok(Ok(firing)) =
            tokio::time::timeout(WAIT_MAX, self.alarm_states(principal, wanted)).await
        else {
            return ExaminedFindings::default();
        };
        let is_known = |new: &ResourceFinding| {
            known.iter().any(|it| {
                let is_group = it.finding.code == Cause::NoLeader
                    && it.finding.evidence.names.contains(&new.name);
                it.kind == new.kind
                    && (it.name == new.name || is_group)
                    && it.finding.severity <= new.finding.severity
            })
        };
        let is_intended = |state: &&AlarmView| {
            INTENDED.iter().any(|(alarm, cause)| {
                state.alarm.name.as_str() == *alarm
                    && known
                        .iter()
                        .any(|it| it.finding.code == *cause && it.name == state.object)
            })
        };
        let found = firing
            .states
            .iter()
            .filter(|it| !is_intended(it))
            .filter_map(|it| fired(it, self.context.account()));
        let mut found = Vec::from_iter(found.filter(|it| !is_known(it)));
        found.sort_by_key(|it| it.finding.severity);
        let rest = found.split_off(found.len().min(EXAMINED_MAX));
        // Avoid counting a queue or subscription twice: most are already in `unexamined`.
        let is_counted = |it: &&ResourceFinding| ["queue", "subscription"].contains(&it.kind);
        (found, rest.iter().filter(|it| !is_counted(it)).count())
    }
}

fn fired(state: &AlarmView, account: Account) -> Option<ResourceFinding> {
    let (alarm, config, name) = (
        &state.alarm.name,
        &state.alarm.settings.config,
        &state.object,
    );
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
    let mut found = finding(Cause::AlarmFires, severity, text, evidence);
    if !config.note.is_empty() {
        found = found.with(config.note.advice(account, name));
    }
    Some(found.about(kind, name))
}
