//! Compares the plans of two plugin versions for one event, and adds the differences to a report.

use bytes::Bytes;
use millrace_model::exact::lossless;
use millrace_model::rollout::backtest::{
    BacktestReport, Costs, Edit, FailureReason, Failures, Reroute, Reroutes,
};
use millrace_model::rollout::score::{Both, CostHistogram};
use millrace_model::router::{Compared, Plan, Rejection};
use millrace_model::{depth, limit};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::paths::{self, EXAMPLES_MAX, Example, GROUPS_MAX, NAMES_BYTES_MAX, Sent};

/// The maximum size of the changes that are reported for one event.
const CHANGES_BYTES_MAX: usize = 4 << 10;

/// How one version handled an event.
#[derive(Debug, PartialEq)]
pub(in crate::rollout) enum Handling<'p> {
    /// The plugin failed, with this code and reason.
    Failed(&'p str, String),
    /// The outputs, sorted by destination.
    Sent(Vec<Sent<'p>>),
}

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
    pub(super) fn add(&mut self, compared: &Compared) {
        let Compared { fuel, time_ns, .. } = compared;
        self.from.add(fuel.from, time_ns.from);
        self.to.add(fuel.to, time_ns.to);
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
    fn add(&mut self, fuel: u64, time_ns: u64) {
        // Without fuel, no plugin has run.
        if fuel > 0 {
            self.fuel.count(fuel);
            self.time_ns.count(time_ns);
        }
    }
}

/// Adds the comparison of one event to the report.
pub(super) fn add(report: &mut BacktestReport, sequence: u64, stored: &Bytes, compared: &Compared) {
    report.events += 1;
    if !compared.is_taken {
        report.filtered += 1;
        return;
    }

    if compared.is_excluded {
        report.excluded += 1;
    }
    if compared.is_included {
        report.included += 1;
    }
    report.fuel.from += compared.fuel.from;
    report.fuel.to += compared.fuel.to;

    let timer = compared.timer_key.as_deref();
    let example = Example { sequence, timer };
    if let Some([old, new]) = compared.plans.as_deref()
        && differ(
            report,
            example,
            handling(old, stored),
            handling(new, stored),
        )
    {
        report.changed += 1;
    } else {
        report.same += 1;
    }
}

/// Reports the differences between two results. Returns false if both versions failed.
pub(in crate::rollout) fn differ(
    report: &mut BacktestReport,
    event: Example<'_>,
    old: Handling<'_>,
    new: Handling<'_>,
) -> bool {
    match (old, new) {
        (Handling::Failed(..), Handling::Failed(..)) => false,
        (_, Handling::Failed(code, detail)) => {
            add_failure(&mut report.newly_failing, event, code, detail);
            true
        }
        (Handling::Failed(code, detail), _) => {
            add_failure(&mut report.newly_passing, event, code, detail);
            true
        }
        (Handling::Sent(from), Handling::Sent(to)) => {
            paths::add(&mut report.edited, event, &from, &to);
            add_difference(report, event, &from, &to);
            true
        }
    }
}

/// Reads from a plan how its version handled the event `stored`.
pub(super) fn handling<'p>(plan: &'p Plan, stored: &'p Bytes) -> Handling<'p> {
    match &plan.rejection {
        Some(Rejection::ByAdmission(why)) => {
            return Handling::Failed(&why.code, format!("refused: {}", why.detail));
        }
        Some(Rejection::AdmissionFailed { code, detail }) => {
            return Handling::Failed(code, detail.clone());
        }
        Some(rejection) => return Handling::Failed(rejection.code(), rejection.to_string()),
        None => {}
    }
    if let Some(park) = plan.parked.first() {
        return Handling::Failed(&park.code, park.detail.clone());
    }

    let body = |payload: u32| match payload {
        0 => stored,
        changed => &plan.bodies[changed as usize - 1],
    };
    let explained = plan.explained.iter().take(1);
    let outputs = explained.flat_map(|explained| explained.to.iter().zip(&explained.forms));
    let sent = outputs.map(|(to, (payload, delay_ms))| Sent {
        to,
        event: body(*payload),
        delay_ms: *delay_ms,
    });
    let mut sent: Vec<_> = sent.collect();
    // The order in which a plugin names destinations is irrelevant.
    sent.sort_by_key(|output| output.to);
    Handling::Sent(sent)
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
    let [before, after] = [from, to].map(|sent| documents(sent, lossless::value));
    let spelled = documents(to, lossless::spelled_value);

    let operations = json_patch::diff(&before, &after).0.into_iter();
    let operations = operations.filter_map(|operation| {
        let mut operation = serde_json::to_value(operation).ok()?;
        let as_written = spelled.pointer(operation["path"].as_str()?);
        if let (Some(value), Some(as_written)) = (operation.get_mut("value"), as_written) {
            value.clone_from(as_written);
        }
        RawValue::from_string(lossless::text(&operation)).ok()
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

fn add_failure(failures: &mut Failures, event: Example<'_>, code: &str, detail: String) {
    failures.count += 1;

    let reasons = &mut failures.reasons;
    let existing = reasons.iter().position(|reason| reason.code == code);
    let index = existing.unwrap_or(reasons.len());
    if index == GROUPS_MAX {
        return;
    }
    if existing.is_none() {
        reasons.push(FailureReason {
            code: code.to_owned(),
            detail,
            ..FailureReason::default()
        });
    }

    let group = &mut reasons[index];
    event.count(&mut group.count, &mut group.examples, &mut group.timers);
}

#[cfg(test)]
mod tests {
    use millrace_model::SubscriptionId;
    use millrace_model::log::command::Park;
    use millrace_model::messaging::decision::Verdict;
    use millrace_model::router::Explained;

    use super::*;

    #[test]
    fn a_change_that_is_nested_too_deeply_is_left_out() {
        let nested = |levels: usize| (0..levels).fold(json!(1), |it, _| json!([it]));
        let count = |levels: usize| {
            let body = nested(levels).to_string();
            let report = compared(&[(plan(&[("a", None)]), plan(&[("a", Some(&body))]))]);
            report.edited.examples[0].changes.len()
        };
        assert_eq!((count(10), count(limit::DATA_LEVELS_MAX)), (1, 0));
    }

    #[test]
    fn a_change_of_the_last_digit_of_a_long_number_is_found() {
        let [from, to] = [1, 2].map(|digit| format!(r#"{{"data":12345678901234567890{digit}}}"#));
        let report = compared(&[(plan(&[("a", Some(&from))]), plan(&[("a", Some(&to))]))]);
        let change = r#"{"op":"replace","path":"/0/event/data","value":123456789012345678902}"#;
        assert_eq!(report.edited.examples[0].changes[0].get(), change);
    }

    const STORED: &str = r#"{"id":"1","data":{"n":1}}"#;

    /// Builds a plan that sends the event to these destinations, each with an optional changed
    /// body.
    fn plan(to: &[(&str, Option<&str>)]) -> Plan {
        let mut plan = Plan::default();
        let mut forms = Vec::new();
        for (_, body) in to {
            let changed = body.map(|body| plan.bodies.push(Bytes::from(body.to_owned())));
            forms.push((changed.map_or(0, |()| plan.bodies.len() as u32), None));
        }
        plan.explained = vec![Explained {
            topic: None,
            name: "s".to_owned(),
            outcome: Verdict::Delivered,
            to: to.iter().map(|(name, _)| (*name).to_owned()).collect(),
            forms,
            fuel: 0,
            plugin: None,
            config_digest: None,
            lookups: Vec::new(),
            reason: None,
        }];
        plan
    }

    fn fails(code: &str) -> Plan {
        let park = Park::new(
            SubscriptionId(1),
            0,
            code.to_owned(),
            "why".to_owned(),
            None,
        );
        Plan {
            parked: vec![park],
            ..Plan::default()
        }
    }

    /// Builds the report for these pairs of plans. Adds an unchanged event before them, and a
    /// filtered one after them.
    fn compared(plans: &[(Plan, Plan)]) -> BacktestReport {
        let fuel = Both { from: 100, to: 200 };
        let matched = |plans| Compared {
            is_taken: true,
            fuel,
            plans,
            ..Compared::default()
        };
        let plans = plans.iter().cloned();
        let plans = plans.map(|(current, candidate)| matched(Some(Box::new([current, candidate]))));
        let all = [matched(None)].into_iter().chain(plans);
        let mut report = BacktestReport::default();
        for (sequence, compared) in (0..).zip(all.chain([Compared::default()])) {
            let stored = Bytes::from_static(STORED.as_bytes());
            add(&mut report, sequence, &stored, &compared);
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
        assert_eq!((report.fuel.from, report.fuel.to), (200, 400));
    }

    #[test]
    fn each_kind_of_change_is_reported_with_examples() {
        let edited = r#"{"id":"1","data":{"n":2}}"#;
        let report = compared(&[
            (plan(&[("eu", None)]), plan(&[("us", None)])),
            (plan(&[("eu", None)]), plan(&[("us", None)])),
            (plan(&[("eu", None)]), plan(&[])),
            (plan(&[("eu", None)]), plan(&[("eu", Some(edited))])),
            (plan(&[("eu", None)]), fails("bad_order")),
            (fails("bad_order"), plan(&[("eu", None)])),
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
        let old = || plan(&[("eu", Some(before))]);
        let report = compared(&[
            (old(), plan(&[("eu", Some(after))])),
            (old(), plan(&[("us", Some(after))])),
            (old(), plan(&[("us", Some(before))])),
            (old(), plan(&[])),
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
        let away = |at: usize| (plan(&[("eu", None)]), plan(&[(&format!("q{at}"), None)]));
        let mut plans: Vec<_> = (0..GROUPS_MAX + 5).map(away).collect();
        plans.extend((0..EXAMPLES_MAX + 5).map(|_| away(0)));
        let long = format!(r#"{{"id":"1","data":"{}"}}"#, "x".repeat(CHANGES_BYTES_MAX));
        plans.push((plan(&[("eu", None)]), plan(&[("eu", Some(&long))])));
        let report = compared(&plans);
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
        let report = compared(&[(plan(&many), plan(&[])), (plan(&[("eu", None)]), plan(&[]))]);
        let explained = (report.rerouted.count, report.rerouted.routes.len());
        assert_eq!(explained, (2, 1), "the names of the first one are too long");
    }
}
