//! Prints the report of a backtest, and merges the reports of consecutive ranges.
//!
//! `from` is the current version and `to` the new one. A *window* is the set of events that a
//! stateful plugin collects until a timer fires.

use anyhow::Result;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::response::{Versions, decode, numbered_name};
use crate::input::values::Subscription;
use crate::output::printed::Printed;
use crate::output::unknown::Unknowns;
use crate::output::{self, Output, Verbatim};

/// The most groups of changes in a report, and the most examples in a group.
const GROUPS_MAX: usize = 100;
const EXAMPLES_MAX: usize = 10;

#[derive(Default, Deserialize)]
pub(super) struct Report {
    pub(super) from: Option<String>,
    to: String,
    from_version: Option<u64>,
    to_version: Option<u64>,
    from_sequence: u64,
    pub(super) to_sequence: u64,
    pub(super) events: u64,
    pub(super) filtered: u64,
    #[serde(default)]
    excluded: u64,
    #[serde(default)]
    included: u64,
    same: u64,
    pub(super) changed: u64,
    pub(super) gone: u64,
    pub(super) rerouted: Changes<Reroute>,
    pub(super) edited: Edits,
    pub(super) newly_failing: Changes<Failure>,
    pub(super) newly_passing: Changes<Failure>,
    pub(super) fuel: Versions,
    pub(super) costs: Costs,
    /// Present if a version is stateful.
    pub(super) state: Option<States>,
    redo: Option<Forecast>,
    #[serde(default)]
    unknown: Unknowns,
    #[serde(default)]
    printed: Printed,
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
    #[serde(default)]
    fired_pending: bool,
    #[serde(default)]
    stored: u64,
}

impl Report {
    /// Returns the number of events that both versions only add to a window, or 0 unless every
    /// window was compared.
    pub(super) fn windowed_events(&self) -> u64 {
        let Some(timers) = self.state.as_ref().and_then(|state| state.timers.as_ref()) else {
            return 0;
        };

        let all_fired = timers.fired_pending || timers.pending.from + timers.pending.to == 0;
        if all_fired { timers.stored } else { 0 }
    }
}

#[derive(Default, Deserialize)]
pub(super) struct Costs {
    pub(super) fuel_p99: Versions,
    time_ns_p99: Versions,
}

#[derive(Default, Deserialize)]
pub(super) struct Changes<T> {
    pub(super) count: u64,
    #[serde(rename = "routes", alias = "reasons")]
    groups: Vec<T>,
}

#[derive(Default, Deserialize)]
pub(super) struct Reroute {
    from: Vec<String>,
    to: Vec<String>,
    #[serde(flatten)]
    events: Events,
}

#[derive(Default, Deserialize)]
pub(super) struct Failure {
    code: String,
    detail: String,
    #[serde(flatten)]
    events: Events,
}

/// The events of a group.
#[derive(Default, Deserialize)]
struct Events {
    count: u64,
    examples: Vec<u64>,
    /// The keys of the timers among the examples.
    #[serde(default)]
    timers: Vec<String>,
}

#[derive(Default, Deserialize)]
pub(super) struct Edits {
    pub(super) count: u64,
    examples: Vec<Edit>,
    #[serde(default)]
    paths: Vec<PathEdit>,
    #[serde(default)]
    other_paths: u64,
}

#[derive(Deserialize)]
struct PathEdit {
    op: String,
    path: String,
    #[serde(flatten)]
    events: Events,
}

#[derive(Deserialize)]
struct Edit {
    sequence: u64,
    /// A JSON Patch as text; see [`Verbatim::view`].
    changes: String,
}

/// Prints a summary of the report, and a row for each group of changes.
pub(crate) fn show(out: Output, on: &Subscription, view: &Value) -> Result<()> {
    let report = decode(view)?;

    let mut summary = summary(&report);
    if on.is_admission() {
        summary +=
            "\nretained events have already passed admission; refused events were never stored";
    }
    summary.extend(report.unknown.lines().map(|line| format!("\n{line}")));
    summary.extend(
        report
            .printed
            .lines()
            .iter()
            .map(|line| format!("\n{line}")),
    );
    let columns = ["change", "events", "examples"];
    let json = Verbatim::from_report(view);
    out.headed_rows(&summary, &changes(&report), &columns, &json)
}

fn summary(report: &Report) -> String {
    let to = match (report.from_version, report.to_version, &*report.to) {
        (Some(_), None, "none") => "a new version (no plugin)".to_owned(),
        (Some(_), None, label) => format!("a new version ({label})"),
        (_, number, label) => numbered_name(label, number),
    };
    let from = match (report.from.as_deref(), report.from_version) {
        (None, None) => "no plugin".to_owned(),
        (label, number) => numbered_name(label.unwrap_or("none"), number),
    };

    let mut text = format!(
        "{to} compared with {from} on {} (sequence {} to {}):\n\
         {} same, {} changed, {} filtered out",
        output::count(report.events, "event"),
        report.from_sequence,
        report.to_sequence,
        report.same,
        report.changed,
        report.filtered
    );

    let fuel = &report.fuel;
    if fuel.from > 0 {
        text += &format!("; {:.2} times the fuel", fuel.to as f64 / fuel.from as f64);
        let from = report.costs.time_ns_p99.from as f64 / 1_000.0;
        let to = report.costs.time_ns_p99.to as f64 / 1_000.0;
        text += &format!(", p99 {to:.1} µs per event (was {from:.1} µs)");
    }
    if report.gone > 0 {
        text += &format!("; {} no longer retained", report.gone);
    }

    if report.excluded + report.included > 0 {
        text += &format!(
            "\nthe new filter rejects {} that the current one takes, and takes {} more",
            output::count(report.excluded, "event"),
            report.included
        );
    }

    if let Some(redo) = &report.redo
        && redo.changed != report.changed
    {
        let events = output::count(redo.changed, "event");
        text += &format!("\na redo would change {events}, compared with what was delivered");
    }

    if let Some(States { keys, timers }) = &report.state {
        text += &format!(
            "\neach version started with an empty state at sequence {}, and the new one ended \
             with {} (was {}); the stored state was not used or migrated",
            report.from_sequence,
            output::count(keys.to, "key"),
            keys.from
        );
        if let Some(timers) = timers {
            text += &timers.summary();
        }
    }
    text
}

impl Timers {
    fn summary(&self) -> String {
        let Self { fired, pending, .. } = self;
        let rest = if self.fired_pending {
            format!(
                "{} of them early, as their windows were still open",
                pending.to
            )
        } else {
            format!("and {} are not due yet", pending.to)
        };
        let stored = match self.stored {
            0 => String::new(),
            count => {
                format!("; {count} events count as the same, and are compared by their windows")
            }
        };

        format!(
            "\nthe events include {}: {} fired in the new version (was {}), {rest} (was {})\
             {stored}",
            output::count(self.compared, "timer"),
            fired.to,
            fired.from,
            pending.from
        )
    }
}

/// Returns a row for each group of changes.
fn changes(report: &Report) -> Vec<Value> {
    let mut rows = Vec::new();
    let names = |names: &[String]| match names {
        [] => "nowhere".to_owned(),
        names => names.join(", "),
    };
    for reroute in &report.rerouted.groups {
        let change = format!("from {} to {}", names(&reroute.from), names(&reroute.to));
        rows.push(change_row(&change, &reroute.events));
    }

    for (label, failures) in [
        ("failing", &report.newly_failing),
        ("passing", &report.newly_passing),
    ] {
        for failure in &failures.groups {
            let change = format!("newly {label}: {}: {}", failure.code, failure.detail);
            rows.push(change_row(&change, &failure.events));
        }
    }

    let edited = &report.edited;
    for edit in &edited.paths {
        let change = format!("edited: {} {}", edit.op, edit.path);
        rows.push(change_row(&change, &edit.events));
    }
    if edited.other_paths > 0 {
        let events = Events {
            count: edited.other_paths,
            ..Events::default()
        };
        rows.push(change_row("edited: further paths", &events));
    }

    // The paths have no values, so one example is added. An older broker reports no paths, so all
    // its examples are shown.
    let (label, examples_max) = match edited.paths[..] {
        [] => ("edited", usize::MAX),
        _ => ("for example", 1),
    };
    for example in edited.examples.iter().take(examples_max) {
        let events = Events {
            count: 1,
            examples: vec![example.sequence],
            timers: Vec::new(),
        };
        rows.push(change_row(
            &format!("{label}: {}", example.changes),
            &events,
        ));
    }
    rows
}

/// The row of one group. Its examples are named by key if all are timers, and else by sequence.
fn change_row(change: &str, events: &Events) -> Value {
    let examples = if events.timers.len() == events.examples.len() {
        Vec::from_iter(events.timers.iter().map(|key| format!("timer {key}")))
    } else {
        Vec::from_iter(events.examples.iter().map(u64::to_string))
    };
    json!({"change": change, "events": events.count, "examples": examples.join(", ")})
}

/// Merges the report of the next range into `report`. Counts are summed, equal groups of changes
/// are joined, and the range is extended.
pub(super) fn add(report: &mut Value, mut next_report: Value) {
    if report.is_null() {
        *report = next_report;
        return;
    }

    let first = report["from_sequence"].take();
    let last = next_report["to_sequence"].take();
    sum(report, next_report);
    report["from_sequence"] = first;
    report["to_sequence"] = last;
}

/// Adds the numbers of `more` to those at the same places in `total`.
fn sum(total: &mut Value, more: Value) {
    match (total, more) {
        (Value::Object(total), Value::Object(more)) => {
            for (name, value) in more {
                let total = total.entry(&name).or_insert(Value::Null);
                match name.as_str() {
                    "costs" => keep_larger(total, value),
                    "from_version" | "to_version" => *total = value,
                    _ => sum(total, value),
                }
            }
        }
        (Value::Array(total), Value::Array(more)) => {
            more.into_iter().for_each(|group| sum_group(total, group));
        }
        (total @ Value::Number(_), Value::Number(more)) => {
            *total = json!(total.as_u64().unwrap_or_default() + more.as_u64().unwrap_or_default());
        }
        (total @ Value::Null, more) => *total = more,
        _ => {}
    }
}

/// Merges the costs per event by keeping the larger of each pair.
fn keep_larger(total: &mut Value, more: Value) {
    match (total, more) {
        (Value::Object(total), Value::Object(more)) => {
            for (name, value) in more {
                keep_larger(total.entry(name).or_insert(Value::Null), value);
            }
        }
        (total, more) if more.as_u64() > total.as_u64() => *total = more,
        _ => {}
    }
}

/// Adds `group` to the one with the same description, or else appends it.
fn sum_group(groups: &mut Vec<Value>, mut group: Value) {
    let without_events = |group: &Value| {
        let mut group = group.clone();
        group["count"] = Value::Null;
        group["examples"] = Value::Null;
        group
    };
    let is_counted = !group["count"].is_null();
    let description = without_events(&group);
    let is_same = |other: &Value| is_counted && without_events(other) == description;
    let Some(at) = groups.iter().position(is_same) else {
        if groups.len() < GROUPS_MAX {
            groups.push(group);
        }
        return;
    };

    sum(&mut groups[at]["count"], group["count"].take());
    let examples = groups[at]["examples"].as_array_mut();
    if let (Some(existing), Value::Array(more)) = (examples, group["examples"].take()) {
        existing.extend(more);
        existing.truncate(EXAMPLES_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_of_consecutive_ranges_are_merged() {
        let route = |to: &str, count: u64, examples: &[u64]| {
            json!({
                "from": ["eu"], "to": [to], "count": count, "examples": examples,
            })
        };
        let part = |range: [u64; 2], changed: u64, routes: &[Value]| {
            json!({
                "from": "r@1", "to": "r@2", "from_sequence": range[0], "to_sequence": range[1],
                "events": range[1] + 1 - range[0], "changed": changed,
                "rerouted": {"count": changed, "routes": routes},
            })
        };
        let mut report = Value::Null;
        add(&mut report, part([1, 20], 3, &[route("us", 3, &[4, 5, 6])]));
        let routes = [route("us", 1, &[30]), route("jp", 1, &[31])];
        add(&mut report, part([21, 50], 2, &routes));
        let routes = [route("us", 4, &[4, 5, 6, 30]), route("jp", 1, &[31])];
        assert_eq!(report, part([1, 50], 5, &routes));
    }
}
