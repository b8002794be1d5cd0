//! The report of a backtest: for people, and put together from the reports about parts of a range.

use anyhow::Result;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::choice::Subscription;
use crate::output::{self, Output, Verbatim};
use crate::response::{Versions, decode, version_name};

/// Most groups of changes in a report, and most examples of a group.
const GROUPS_MAX: usize = 100;
const EXAMPLES_MAX: usize = 10;

#[derive(Default, Deserialize)]
pub(super) struct Report {
    pub(super) from: Option<String>,
    to: String,
    from_sequence: u64,
    pub(super) to_sequence: u64,
    pub(super) events: u64,
    pub(super) filtered: u64,
    same: u64,
    pub(super) changed: u64,
    pub(super) gone: u64,
    pub(super) rerouted: Changes<Reroute>,
    pub(super) edited: Changes<Edit>,
    pub(super) newly_failing: Changes<Failure>,
    pub(super) newly_passing: Changes<Failure>,
    pub(super) fuel: Versions,
    pub(super) costs: Costs,
    /// Present if a version is stateful.
    pub(super) state: Option<States>,
    redo: Option<Forecast>,
}

#[derive(Deserialize)]
struct Forecast {
    changed: u64,
}

#[derive(Deserialize)]
pub(super) struct States {
    keys: Versions,
    timers: Option<Timers>,
}

#[derive(Deserialize)]
struct Timers {
    compared: u64,
    fired: Versions,
    pending: Versions,
}

#[derive(Default, Deserialize)]
pub(super) struct Costs {
    pub(super) fuel_p99: Versions,
    time_ns_p99: Versions,
}

#[derive(Default, Deserialize)]
pub(super) struct Changes<T> {
    pub(super) count: u64,
    #[serde(rename = "routes", alias = "reasons", alias = "examples")]
    groups: Vec<T>,
}

#[derive(Default, Deserialize)]
pub(super) struct Reroute {
    from: Vec<String>,
    to: Vec<String>,
    count: u64,
    examples: Vec<u64>,
}

#[derive(Default, Deserialize)]
pub(super) struct Failure {
    code: String,
    detail: String,
    count: u64,
    examples: Vec<u64>,
}

#[derive(Default, Deserialize)]
pub(super) struct Edit {
    sequence: u64,
    /// A JSON Patch as text; see [`Verbatim::view`].
    changes: String,
}

/// Prints what would change.
pub(in crate::plugin) fn show(out: Output, on: &Subscription, view: &Value) -> Result<()> {
    let (report, json) = (decode(view)?, Verbatim::from_report(view));
    let columns = ["change", "events", "examples"];
    let mut summary = summary(&report);
    if on.is_admission() {
        summary +=
            "\nretained events have already passed admission; refused events were never stored";
    }
    out.headed_rows(&summary, &changes(&report), &columns, &json)
}

fn summary(report: &Report) -> String {
    let mut said = format!(
        "{} compared with {} on {} (sequence {} to {}):\n{} same, {} changed, {} filtered out",
        version_name(&report.to),
        report.from.as_deref().unwrap_or("no plugin"),
        output::count(report.events, "event"),
        report.from_sequence,
        report.to_sequence,
        report.same,
        report.changed,
        report.filtered
    );
    let (fuel, time) = (&report.fuel, &report.costs.time_ns_p99);
    if fuel.from > 0 {
        said += &format!("; {:.2} times the fuel", fuel.to as f64 / fuel.from as f64);
        let (from, to) = (time.from as f64 / 1_000.0, time.to as f64 / 1_000.0);
        said += &format!(", p99 {to:.1} µs per event (was {from:.1} µs)");
    }
    if report.gone > 0 {
        said += &format!("; {} no longer retained", report.gone);
    }
    if let Some(redo) = report
        .redo
        .as_ref()
        .filter(|it| it.changed != report.changed)
    {
        let events = output::count(redo.changed, "event");
        said += &format!("\na redo would change {events}, compared with what was delivered");
    }
    if let Some(States { keys, timers }) = &report.state {
        said += &format!(
            "\neach version started with an empty state at sequence {}, and the new one ended \
             with {} (was {}); the stored state was not used or migrated",
            report.from_sequence,
            output::count(keys.to, "key"),
            keys.from
        );
        if let Some(Timers {
            compared,
            fired,
            pending,
        }) = timers
        {
            said += &format!(
                "\nthe events include {}: {} fired in the new version (was {}), and {} are not \
                 due yet (was {})",
                output::count(*compared, "timer"),
                fired.to,
                fired.from,
                pending.to,
                pending.from
            );
        }
    }
    said
}

/// A row for each group of changes.
fn changes(report: &Report) -> Vec<Value> {
    let mut rows = Vec::new();
    let mut add = |change: String, count: u64, examples: &[u64]| {
        let examples = Vec::from_iter(examples.iter().map(u64::to_string)).join(", ");
        rows.push(json!({"change": change, "events": count, "examples": examples}));
    };
    let names = |names: &[String]| match names {
        [] => "nowhere".to_owned(),
        names => names.join(", "),
    };
    for it in &report.rerouted.groups {
        let change = format!("from {} to {}", names(&it.from), names(&it.to));
        add(change, it.count, &it.examples);
    }
    let (failing, passing) = (&report.newly_failing, &report.newly_passing);
    for (label, failures) in [("failing", failing), ("passing", passing)] {
        for it in &failures.groups {
            let change = format!("newly {label}: {}: {}", it.code, it.detail);
            add(change, it.count, &it.examples);
        }
    }
    for it in &report.edited.groups {
        add(format!("edited: {}", it.changes), 1, &[it.sequence]);
    }
    rows
}

/// Adds the report about the next events. Numbers are summed up, and groups of the same changes are
/// one group; the range ends where that of the new report does.
pub(super) fn add(report: &mut Value, mut more: Value) {
    if report.is_null() {
        *report = more;
        return;
    }
    let first = report["from_sequence"].take();
    let last = more["to_sequence"].take();
    sum(report, more);
    (report["from_sequence"], report["to_sequence"]) = (first, last);
}

fn sum(total: &mut Value, more: Value) {
    match (total, more) {
        (Value::Object(total), Value::Object(more)) => {
            for (name, value) in more {
                let total = total.entry(&name).or_insert(Value::Null);
                match name.as_str() {
                    "costs" => raise(total, value),
                    _ => sum(total, value),
                }
            }
        }
        (Value::Array(total), Value::Array(more)) => {
            more.into_iter().for_each(|group| sum_group(total, group));
        }
        (total @ Value::Number(_), Value::Number(more)) => {
            let (own, more) = (total.as_u64(), more.as_u64());
            *total = json!(own.unwrap_or_default() + more.unwrap_or_default());
        }
        (total @ Value::Null, more) => *total = more,
        _ => {}
    }
}

/// Merges the costs per event: keeps the larger of each pair of figures.
fn raise(total: &mut Value, more: Value) {
    match (total, more) {
        (Value::Object(total), Value::Object(more)) => {
            for (name, value) in more {
                raise(total.entry(name).or_insert(Value::Null), value);
            }
        }
        (total, more) if more.as_u64() > total.as_u64() => *total = more,
        _ => {}
    }
}

/// Adds a group of changes to the one with the same description, or as one more.
fn sum_group(groups: &mut Vec<Value>, mut group: Value) {
    let without_events = |group: &Value| {
        let mut group = group.clone();
        (group["count"], group["examples"]) = (Value::Null, Value::Null);
        group
    };
    let is_counted = !group["count"].is_null();
    let description = without_events(&group);
    let is_same = |one: &Value| is_counted && without_events(one) == description;
    let Some(at) = groups.iter().position(is_same) else {
        if groups.len() < GROUPS_MAX {
            groups.push(group);
        }
        return;
    };
    sum(&mut groups[at]["count"], group["count"].take());
    let examples = groups[at]["examples"].as_array_mut();
    if let (Some(own), Value::Array(more)) = (examples, group["examples"].take()) {
        own.extend(more);
        own.truncate(EXAMPLES_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_about_parts_of_a_range_make_one() {
        let route = |to: &str, count: u64, examples: &[u64]| json!({"from": ["eu"], "to": [to], "count": count, "examples": examples});
        let part = |range: [u64; 2], changed: u64, routes: &[Value]| {
            json!({
                "from": "r@1", "to": "r@2", "from_sequence": range[0], "to_sequence": range[1],
                "events": range[1] + 1 - range[0], "changed": changed,
                "rerouted": {"count": changed, "routes": routes},
            })
        };
        let mut report = Value::Null;
        add(&mut report, part([1, 20], 3, &[route("us", 3, &[4, 5, 6])]));
        add(
            &mut report,
            part([21, 50], 2, &[route("us", 1, &[30]), route("jp", 1, &[31])]),
        );
        let whole = part(
            [1, 50],
            5,
            &[route("us", 4, &[4, 5, 6, 30]), route("jp", 1, &[31])],
        );
        assert_eq!(report, whole);
    }
}
