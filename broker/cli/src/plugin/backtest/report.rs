//! The report of a backtest: for people, and put together from the reports about parts of a range.

use anyhow::Result;
use serde_json::{Value, json};

use crate::output::{self, Output, Verbatim};

/// Most groups of changes in a report, and most examples of a group.
const GROUPS_MAX: usize = 100;
const EXAMPLES_MAX: usize = 10;

/// Prints what would change.
pub(in crate::plugin) fn show(out: Output, report: &Value) -> Result<()> {
    let columns = ["change", "events", "examples"];
    let json = Verbatim::from_report(report);
    out.headed_rows(&summary(report), &changes(report), &columns, &json)
}

fn summary(report: &Value) -> String {
    let text = |name: &str| report[name].as_str().unwrap_or("no plugin").to_owned();
    let count = |name: &str| report[name].as_u64().unwrap_or_default();
    let fuel = |name: &str| report["fuel"][name].as_f64().unwrap_or_default();
    let mut said = format!(
        "{} compared with {} on {} (sequence {} to {}):\n{} same, {} changed, {} filtered out",
        text("to"),
        text("from"),
        output::count(count("events"), "event"),
        count("from_sequence"),
        count("to_sequence"),
        count("same"),
        count("changed"),
        count("filtered"),
    );
    if fuel("from") > 0.0 {
        said += &format!("; {:.2} times the fuel", fuel("to") / fuel("from"));
        let costs = |pointer: &str| report["costs"].pointer(pointer).and_then(Value::as_f64);
        let time = |pointer| costs(pointer).unwrap_or_default() / 1_000.0;
        let (from, to) = (time("/time_ns_p99/from"), time("/time_ns_p99/to"));
        said += &format!(", p99 {to:.1} µs per event (was {from:.1} µs)");
    }
    if count("gone") > 0 {
        said += &format!("; {} no longer retained", count("gone"));
    }
    said
}

/// A row for each group of changes.
fn changes(report: &Value) -> Vec<Value> {
    let groups = |pointer: &str| report.pointer(pointer).and_then(Value::as_array);
    let groups = |pointer| groups(pointer).into_iter().flatten();
    let row = |change: String, group: &Value| {
        let examples = list(&group["examples"]);
        json!({"change": change, "events": group["count"], "examples": examples})
    };
    let routes = groups("/rerouted/routes").map(|group| {
        let change = format!("from {} to {}", names(&group["from"]), names(&group["to"]));
        row(change, group)
    });
    let reason = |group: &Value| {
        let text = |name: &str| group[name].as_str().unwrap_or_default().to_owned();
        format!("{}: {}", text("code"), text("detail"))
    };
    let failing = groups("/newly_failing/reasons");
    let failing = failing.map(|group| row(format!("newly failing: {}", reason(group)), group));
    let passing = groups("/newly_passing/reasons");
    let passing = passing.map(|group| row(format!("newly passing: {}", reason(group)), group));
    let edited = groups("/edited/examples").map(|edit| {
        let patch = edit["changes"].as_str().unwrap_or_default();
        let change = format!("edited: {patch}");
        json!({"change": change, "events": 1, "examples": edit["sequence"].to_string()})
    });
    routes.chain(failing).chain(passing).chain(edited).collect()
}

/// Destinations for people.
fn names(list_of: &Value) -> String {
    match list_of.as_array().map(Vec::as_slice) {
        None | Some([]) => "nowhere".to_owned(),
        Some(_) => list(list_of),
    }
}

fn list(items: &Value) -> String {
    let text = |item: &Value| {
        item.as_str()
            .map_or_else(|| item.to_string(), str::to_owned)
    };
    let items = items.as_array().into_iter().flatten().map(text);
    items.collect::<Vec<_>>().join(", ")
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
