//! Which alarms fire. They know what the doctor does not look at: parked events, plugins that fail,
//! and whatever somebody has made a rule of.

use std::collections::BTreeMap;

use anyhow::Result;
use serde::Deserialize;

use super::finding::{Finding, Severity};
use crate::client::{Client, Endpoint};
use crate::response::{Page, decode};

/// Most objects that the finding of one alarm names.
const NAMED_MAX: usize = 3;

#[derive(Deserialize)]
struct State {
    alarm: String,
    metric: String,
    object: String,
    severity: String,
}

#[derive(Deserialize)]
struct Alarm {
    note: Option<String>,
}

/// Reports firing alarms, except for objects that a `known` finding already covers.
pub(super) async fn look(client: &mut Client, known: &[Finding]) -> Result<Vec<Finding>> {
    let states = Endpoint::of(["v1", "alarm-states"]).query("state", Some("firing"));
    // A user who may not see alarms still gets the other findings.
    let Ok(states) = client.get(states.query("limit", Some(1_000))).await else {
        return Ok(Vec::new());
    };
    let states: Page<State> = decode(&states)?;
    let mut firing: BTreeMap<&str, Vec<&State>> = BTreeMap::new();
    for state in states.items.iter().filter(|state| !is_known(state, known)) {
        firing.entry(&state.alarm).or_default().push(state);
    }
    let mut findings = Vec::new();
    for (name, states) in firing {
        let alarm = client.get(Endpoint::of(["v1", "alarms", name])).await;
        let alarm = alarm.and_then(|alarm| decode::<Alarm>(&alarm));
        let note = alarm.ok().and_then(|alarm| alarm.note);
        findings.push(found(name, &states, note.unwrap_or_default()));
    }
    Ok(findings)
}

/// Whether a finding is about the object of an alarm.
fn is_known(state: &State, known: &[Finding]) -> bool {
    let object = &state.object;
    let mut texts = known.iter().map(|finding| &finding.text);
    match state.metric.split('.').next() {
        // The name of one queue may be the end of the name of another.
        Some("queue") => texts.any(|it| it.starts_with(&format!("{object}: "))),
        Some(kind @ ("node" | "group")) => {
            texts.any(|it| it.contains(&format!("{kind} {object} ")))
        }
        Some("link") if state.metric == "link.failing" => {
            texts.any(|it| it.starts_with(&format!("link {object} ")))
        }
        _ => false,
    }
}

fn found(alarm: &str, states: &[&State], note: String) -> Finding {
    let names = states.iter().take(NAMED_MAX);
    let name = |state: &&State| match state.metric.split('.').next() {
        Some(kind @ ("node" | "group")) => format!("{kind} {}", state.object),
        _ => state.object.clone(),
    };
    let names: Vec<_> = names.map(name).collect();
    let more = match states.len().saturating_sub(NAMED_MAX) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let severity = match &*states[0].severity {
        "critical" => Severity::Bad,
        "info" => Severity::Info,
        _ => Severity::Warn,
    };
    let sentence = format!("alarm {alarm} is firing for {}{more}", names.join(", "));
    // The note of an alarm is the same for all its objects.
    let show = format!("`millrace link show {}`", states[0].object);
    let note = match states[0].metric.starts_with("link.") {
        true => note.replace("`millrace link show`", &show),
        false => note,
    };
    Finding::new(severity, "alarm_fires", sentence, note)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::client::scripted::{Scripted, reply};

    #[test]
    fn the_command_for_a_link_names_it() {
        let state = json!({"alarm": "a", "metric": "link.lost", "object": "l", "severity": "info"});
        let note = "See `millrace link show`.".to_owned();
        let finding = found("a", &[&decode(&state).unwrap()], note);
        assert_eq!(finding.fix, "See `millrace link show l`.");
    }

    #[tokio::test]
    async fn alarms_tell_what_nothing_else_has_told() {
        let state = |alarm: &str, metric: &str, object: &str| {
            let severity = "critical";
            json!({"alarm": alarm, "metric": metric, "object": object, "severity": severity})
        };
        let parked = ["t/a", "t/b", "t/c", "t/d"];
        let parked = parked.map(|it| state("parked", "subscription.parked_events", it));
        let others = [
            state("full", "queue.fill_ratio", "orders"),
            state("down", "node.up", "3"),
        ];
        let items = [&parked[..], &others[..]].concat();
        let alarm = json!({"note": "Look at the reasons."});
        let answers = [json!({ "items": items }), alarm];
        let answers = answers.map(|answer| reply(200, &answer.to_string()));
        let server = Scripted::start(answers.into()).await;
        let mut client = Client::new(&server.url).expect("an address");
        let known = ["orders: The queue is full.", "node 3 is unreachable"];
        let known = known.map(|text| Finding::new(Severity::Bad, "x", text, ""));
        let found = look(&mut client, &known).await.expect("findings");
        let text = "alarm parked is firing for t/a, t/b, t/c and 1 more";
        let expected = Finding::new(Severity::Bad, "alarm_fires", text, "Look at the reasons.");
        assert_eq!(found, [expected]);
    }

    #[test]
    fn a_number_is_named_with_its_kind() {
        let state = State {
            alarm: String::new(),
            metric: "group.has_leader".to_owned(),
            object: "1".to_owned(),
            severity: String::new(),
        };
        let finding = found("no-leader", &[&state], String::new());
        assert_eq!(finding.text, "alarm no-leader is firing for group 1");
    }

    #[test]
    fn a_finding_covers_the_alarms_of_its_own_queue_alone() {
        let known = [Finding::new(Severity::Bad, "x", "big-orders: Full.", "")];
        let state = |queue: &str| State {
            alarm: String::new(),
            metric: "queue.ready".to_owned(),
            object: queue.to_owned(),
            severity: String::new(),
        };
        assert!(is_known(&state("big-orders"), &known));
        assert!(!is_known(&state("orders"), &known));
    }
}
