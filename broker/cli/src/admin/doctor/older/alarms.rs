//! Turns the firing alarms of an older node into findings.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::admin::doctor::finding::{Finding, Severity};
use crate::client::response::{Page, decode};
use crate::client::{Client, Endpoint};

/// The most objects that the finding of one alarm names.
const NAMED_MAX: usize = 3;

#[derive(Deserialize)]
struct State {
    alarm: String,
    metric: String,
    object: String,
    severity: String,
}

#[derive(Default, Deserialize)]
struct Alarm {
    note: Option<String>,
}

/// Returns a finding for each firing alarm, without the objects that have a `known` finding.
pub(super) async fn check(client: &mut Client, known: &[Finding]) -> Vec<Finding> {
    let states = Endpoint::of(["v1", "alarm-states"]).query("state", Some("firing"));
    let states = client.get(states.query("limit", Some(1_000))).await;
    // A user who may not see alarms still gets the other findings.
    let Ok(states) = states.and_then(|json| decode::<Page<State>>(&json)) else {
        return Vec::new();
    };

    let mut firing: BTreeMap<&str, Vec<&State>> = BTreeMap::new();
    for state in states.items.iter().filter(|state| !is_known(state, known)) {
        firing.entry(&state.alarm).or_default().push(state);
    }

    let mut findings = Vec::new();
    for (name, states) in firing {
        let alarm = client.get_as(Endpoint::of(["v1", "alarms", name])).await;
        let Alarm { note } = alarm.unwrap_or_default();
        findings.push(to_finding(name, &states, &note.unwrap_or_default()));
    }
    findings
}

/// Returns whether a finding is about the alarm's object. Findings start with their object's name.
fn is_known(state: &State, known: &[Finding]) -> bool {
    let object = &state.object;
    let prefix = match state.metric.split_once('.') {
        Some(("queue", _)) => format!("{object}: "),
        Some((kind @ ("node" | "group"), _) | (kind @ "link", "failing")) => {
            format!("{kind} {object} ")
        }
        _ => return false,
    };
    known
        .iter()
        .any(|finding| finding.text.starts_with(&prefix))
}

fn to_finding(alarm: &str, states: &[&State], note: &str) -> Finding {
    let names = Vec::from_iter(
        states
            .iter()
            .take(NAMED_MAX)
            .map(|state| state.object.as_str()),
    );
    let more = match states.len() - names.len() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let severity = match states[0].severity.as_str() {
        "critical" => Severity::Bad,
        "info" => Severity::Info,
        _ => Severity::Warn,
    };
    let text = format!("alarm {alarm} is firing for {}{more}", names.join(", "));
    Finding::new(severity, "alarm_fires", text, note)
}
