//! Adds what two versions did with one event to a report, for backtests and the members of plans.

use millrace_model::exact::lossless;
use millrace_model::rollout::backtest::{
    BacktestReport, Costs, Edit, FailureReason, Failures, Reroute, Reroutes,
};
use millrace_model::rollout::score::{Both, CostHistogram};
use millrace_model::router::Cost;
use millrace_model::{depth, limit};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::paths::{self, EXAMPLES_MAX, Example, GROUPS_MAX, NAMES_BYTES_MAX};
use crate::rollout::rehearse::rehearsal::passage::{Sent, Visit};

/// The maximum size of the changes that are reported for one event.
const CHANGES_BYTES_MAX: usize = 4 << 10;

/// The distributions of fuel and time per event, for both versions.
#[derive(Clone, Debug, Default)]
pub(super) struct CostSamples {
    from: Spreads,
    to: Spreads,
}

#[derive(Clone, Debug, Default)]
struct Spreads {
    fuel: CostHistogram,
    time_ns: CostHistogram,
}

impl CostSamples {
    pub(super) fn add(&mut self, [from, to]: [Cost; 2]) {
        self.from.add(from);
        self.to.add(to);
    }

    /// Returns the percentiles for a report.
    pub(super) fn costs(&self) -> Costs {
        let both = |spread: fn(&Spreads) -> &CostHistogram, percent| Both {
            from: spread(&self.from).percentile(percent),
            to: spread(&self.to).percentile(percent),
        };
        Costs {
            fuel_p50: both(|histograms| &histograms.fuel, 50),
            fuel_p99: both(|histograms| &histograms.fuel, 99),
            time_ns_p50: both(|histograms| &histograms.time_ns, 50),
            time_ns_p99: both(|histograms| &histograms.time_ns, 99),
        }
    }
}

impl Spreads {
    fn add(&mut self, Cost { fuel, time }: Cost) {
        // Without fuel, no plugin has run.
        if fuel > 0 {
            self.fuel.count(fuel);
            self.time_ns
                .count(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
        }
    }
}

/// Counts an event or timer that at least one version has taken.
pub(in crate::rollout) fn count(
    report: &mut BacktestReport,
    event: Example<'_>,
    [old, new]: [Option<&Visit>; 2],
    is_changed: bool,
) {
    if is_changed {
        report.changed += 1;
    } else {
        report.same += 1;
    }

    if event.timer.is_some() {
        let state = report.state.get_or_insert_default();
        let timers = state.timers.get_or_insert_default();
        timers.compared += 1;
        timers.fired.from += u64::from(old.is_some());
        timers.fired.to += u64::from(new.is_some());
    } else {
        report.included += u64::from(old.is_none());
        report.excluded += u64::from(new.is_none());
    }
}

/// Describes how two results differ.
pub(in crate::rollout) fn describe(
    report: &mut BacktestReport,
    event: Example<'_>,
    old: &Visit,
    new: &Visit,
) {
    match (&old.failure, &new.failure) {
        (_, Some(failure)) => add_failure(&mut report.newly_failing, event, failure),
        (Some(failure), None) => add_failure(&mut report.newly_passing, event, failure),
        (None, None) => {
            let [from, to] = [old, new].map(Visit::sent);
            paths::add(&mut report.edited, event, &from, &to);
            add_difference(report, event, &from, &to);
        }
    }
}

/// Adds an event or timer of a backtest. Returns whether the versions differ on it.
pub(super) fn add(
    report: &mut BacktestReport,
    event: Example<'_>,
    visits: [Option<&Visit>; 2],
) -> bool {
    report.events += 1;
    if visits.iter().all(Option::is_none) {
        report.filtered += 1;
        return false;
    }

    let absent = Visit::default();
    let [old, new] = visits.map(|visit| visit.unwrap_or(&absent));
    let is_changed = !old.is_like(new);
    count(report, event, visits, is_changed);
    if is_changed {
        describe(report, event, old, new);
    }
    is_changed
}

/// Adds an event whose outputs differ.
fn add_difference(
    report: &mut BacktestReport,
    event: Example<'_>,
    from: &[Sent<'_>],
    to: &[Sent<'_>],
) {
    if !from
        .iter()
        .map(|output| output.to)
        .eq(to.iter().map(|output| output.to))
    {
        return add_reroute(&mut report.rerouted, event, &names(from), &names(to));
    }

    let edited = &mut report.edited;
    edited.count += 1;
    if edited.examples.len() < EXAMPLES_MAX {
        let (sequence, changes) = (event.sequence, changes(from, to));
        edited.examples.push(Edit { sequence, changes });
    }
}

fn names(sent: &[Sent<'_>]) -> Vec<String> {
    sent.iter().map(|output| output.to.to_owned()).collect()
}

fn documents(sent: &[Sent<'_>], parse: fn(&[u8]) -> Option<Value>) -> Value {
    let delivery = |output: &Sent<'_>| {
        let event = parse(output.event).unwrap_or_default();
        json!({"to": output.to, "delay_ms": output.delay_ms, "event": event})
    };
    sent.iter().map(delivery).collect()
}

/// Returns the JSON Patch operations that turn the old outputs into the new ones, as many as fit.
fn changes(from: &[Sent<'_>], to: &[Sent<'_>]) -> Vec<Box<RawValue>> {
    let [before, after] = [from, to].map(|sent| documents(sent, lossless::parse));
    let spelled = documents(to, lossless::parse_verbatim);

    let operations = json_patch::diff(&before, &after).0.into_iter();
    let operations = operations.filter_map(|operation| {
        let mut operation = serde_json::to_value(operation).ok()?;
        let as_written = spelled.pointer(operation["path"].as_str()?);
        if let (Some(value), Some(as_written)) = (operation.get_mut("value"), as_written) {
            value.clone_from(as_written);
        }
        RawValue::from_string(lossless::serialize(&operation)).ok()
    });

    let mut bytes = 0;
    let fitting = operations.take_while(|operation| {
        let text = operation.get().as_bytes();
        bytes += text.len();
        // Other nodes and clients read the changes inside a backtest, which adds levels.
        bytes <= CHANGES_BYTES_MAX && !depth::is_deeper(text, limit::DOCUMENT_LEVELS_MAX)
    });
    fitting.collect()
}

fn add_reroute(reroutes: &mut Reroutes, event: Example<'_>, from: &[String], to: &[String]) {
    reroutes.count += 1;

    let routes = &mut reroutes.routes;
    let existing = routes
        .iter()
        .position(|route| route.from == from && route.to == to);
    let index = existing.unwrap_or(routes.len());
    if existing.is_none() {
        let listed_names = routes
            .iter()
            .flat_map(|route| route.from.iter().chain(&route.to));
        let name_bytes: usize = listed_names.chain(from).chain(to).map(String::len).sum();
        if index == GROUPS_MAX || name_bytes > NAMES_BYTES_MAX {
            return;
        }
        routes.push(Reroute {
            from: from.to_vec(),
            to: to.to_vec(),
            ..Reroute::default()
        });
    }

    let group = &mut routes[index];
    event.count(&mut group.count, &mut group.examples, &mut group.timers);
}

fn add_failure(failures: &mut Failures, event: Example<'_>, (code, detail): &(String, String)) {
    failures.count += 1;

    let reasons = &mut failures.reasons;
    let existing = reasons.iter().position(|reason| reason.code == *code);
    let index = existing.unwrap_or(reasons.len());
    if index == GROUPS_MAX {
        return;
    }
    if existing.is_none() {
        reasons.push(FailureReason {
            code: code.clone(),
            detail: detail.clone(),
            ..FailureReason::default()
        });
    }

    let group = &mut reasons[index];
    event.count(&mut group.count, &mut group.examples, &mut group.timers);
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn a_change_that_is_nested_too_deeply_is_left_out() {
        let nested = |levels: usize| (0..levels).fold(json!(1), |it, _| json!([it]));
        let count = |levels: usize| {
            let body = json!({"data": nested(levels)}).to_string();
            let report = compared(&[(sends(&[("a", None)]), sends(&[("a", Some(&body))]))]);
            report.edited.examples[0].changes.len()
        };
        assert_eq!((count(10), count(limit::DATA_LEVELS_MAX)), (1, 0));
    }

    #[test]
    fn a_change_of_the_last_digit_of_a_long_number_is_found() {
        let [from, to] = [1, 2].map(|digit| format!(r#"{{"data":12345678901234567890{digit}}}"#));
        let report = compared(&[(sends(&[("a", Some(&from))]), sends(&[("a", Some(&to))]))]);
        let change = r#"{"op":"replace","path":"/0/event/data","value":123456789012345678902}"#;
        assert_eq!(report.edited.examples[0].changes[0].get(), change);
    }

    const STORED: &str = r#"{"id":"1","data":{"n":1}}"#;

    /// Completes a JSON object to an event, since only events can be compared by their content.
    fn event(members: &str) -> Bytes {
        let attributes = r#"{"specversion":"1.0","source":"/","type":"t","id":"1","#;
        Bytes::from(
            members
                .replacen(r#""id":"1","#, "", 1)
                .replacen('{', attributes, 1),
        )
    }

    /// Sends the event to these destinations, each with an optional changed body.
    fn sends(to: &[(&str, Option<&str>)]) -> Visit {
        let mut visit = Visit::default();
        for (name, body) in to {
            let body = event(body.unwrap_or(STORED));
            visit.outputs.insert((*name).to_owned(), vec![(None, body)]);
        }
        visit
    }

    fn fails(code: &str) -> Visit {
        Visit {
            failure: Some((code.to_owned(), "why".to_owned())),
            ..Visit::default()
        }
    }

    /// Builds the report for these pairs of results. Adds an unchanged event before them, and a
    /// filtered one after them.
    fn compared(results: &[(Visit, Visit)]) -> BacktestReport {
        let unchanged = sends(&[("eu", None)]);
        let mut events = vec![[Some(&unchanged); 2]];
        events.extend(results.iter().map(|(old, new)| [Some(old), Some(new)]));
        events.push([None; 2]);

        let mut report = BacktestReport::default();
        for (sequence, visits) in (0..).zip(events) {
            let timer = None;
            add(&mut report, Example { sequence, timer }, visits);
        }

        assert_eq!(report.filtered, 1);
        let kinds = [
            report.rerouted.count,
            report.edited.count,
            report.newly_failing.count,
            report.newly_passing.count,
        ];
        assert_eq!(report.changed, kinds.iter().sum::<u64>());
        let all = report.filtered + report.same + report.changed;
        assert_eq!(report.events, all, "each event is counted once");
        report
    }

    #[test]
    fn two_failures_are_no_change() {
        let report = compared(&[(fails("one"), fails("other"))]);
        assert_eq!((report.same, report.changed), (2, 0), "{report:?}");
    }

    #[test]
    fn each_kind_of_change_is_reported_with_examples() {
        let edited = r#"{"id":"1","data":{"n":2}}"#;
        let report = compared(&[
            (sends(&[("eu", None)]), sends(&[("us", None)])),
            (sends(&[("eu", None)]), sends(&[("us", None)])),
            (sends(&[("eu", None)]), sends(&[])),
            (sends(&[("eu", None)]), sends(&[("eu", Some(edited))])),
            (sends(&[("eu", None)]), fails("bad_order")),
            (fails("bad_order"), sends(&[("eu", None)])),
        ]);
        assert_eq!(report.rerouted.routes[0].examples, [1, 2]);
        assert_eq!(report.rerouted.routes[0].to, ["us"]);
        assert_eq!(report.rerouted.routes[1].to, [""; 0]);
        let change = json!({"op": "replace", "path": "/0/event/data/n", "value": 2});
        assert_eq!(json!(report.edited.examples[0].changes), json!([change]));
        assert_eq!(report.newly_failing.reasons[0].examples, [5]);
        assert_eq!(report.newly_passing.reasons[0].examples, [6]);
    }

    #[test]
    fn edits_are_grouped_by_path_also_for_rerouted_events() {
        let before = r#"{"data":{"card":"4","7":1,"items":[{"p":1},{"p":2}]}}"#;
        let after = r#"{"data":{"7":2,"items":[{"p":3},{"p":4}],"a/b":0}}"#;
        let old = || sends(&[("eu", Some(before))]);
        let report = compared(&[
            (old(), sends(&[("eu", Some(after))])),
            (old(), sends(&[("us", Some(after))])),
            (old(), sends(&[("us", Some(before))])),
            (old(), sends(&[])),
        ]);
        let paths = report.edited.paths.iter();
        let found = Vec::from_iter(paths.map(|it| format!("{} {} {}", it.op, it.path, it.count)));
        let expected = [
            "add /data/a~1b 2",
            "remove /data/card 2",
            "replace /data/7 2",
            "replace /data/items/*/p 2",
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn a_report_has_bounds() {
        let away = |at: usize| (sends(&[("eu", None)]), sends(&[(&format!("q{at}"), None)]));
        let mut results: Vec<_> = (0..GROUPS_MAX + 5).map(away).collect();
        results.extend((0..EXAMPLES_MAX + 5).map(|_| away(0)));
        let long = format!(r#"{{"id":"1","data":"{}"}}"#, "x".repeat(CHANGES_BYTES_MAX));
        results.push((sends(&[("eu", None)]), sends(&[("eu", Some(&long))])));
        let report = compared(&results);
        assert_eq!(
            report.rerouted.count as usize,
            GROUPS_MAX + EXAMPLES_MAX + 10
        );
        assert_eq!(report.rerouted.routes.len(), GROUPS_MAX);
        assert_eq!(report.rerouted.routes[0].examples.len(), EXAMPLES_MAX);
        assert!(report.edited.examples[0].changes.is_empty());
        let long = |at: usize| format!("{at}{}", "q".repeat(1_000));
        let many: Vec<_> = (0..200).map(long).collect();
        let many: Vec<_> = many.iter().map(|name| (&**name, None)).collect();
        let report = compared(&[
            (sends(&many), sends(&[])),
            (sends(&[("eu", None)]), sends(&[])),
        ]);
        let explained = (report.rerouted.count, report.rerouted.routes.len());
        assert_eq!(explained, (2, 1), "the names of the first one are too long");
    }
}
