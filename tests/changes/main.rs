//! A black-box property test of changes. Each seed generates two project files. Two brokers give
//! each event's outcome under either file, and a third goes from one to the other under traffic.
//!
//! | invariant | |
//! |---|---|
//! | 1 | Every event has the old or the new outcome. |
//! | 2 | It has the new one after a promotion, and the old one in a shadow or after a rollback. |
//! | 3 | With fallback, no publish parks what the old side delivers. |
//! | 4 | Within a step, a key has one side, fallbacks apart. FIFO order holds on each path. |
//! | 5 | A refused change alters no routing. One repeat completes a killed apply. |
//! | 6 | Nothing is deleted before promotion, and no data without consent. |
//! | 7 | A plan's checked counts equal the difference between the two brokers. |
//! | 8 | A redo leaves each event correct, or untouched and counted. A second changes nothing. |
//! | 9 | Edits of non-members survive promotion and rollback. |
//! | 10 | The CLI and the console get equal verdicts. |
//!
//! `CHANGES_SEEDS=A..B` chooses the seeds from A up to but excluding B, `CHANGES_NODES` is 1 or 3,
//! and `MILLRACE_BIN` names another binary. A seed fixes the files and steps, but not their timing.
//!
//! [`histories`] tests redos after several changes.

mod checks;
mod counts;
mod generator;
mod histories;
mod operator;
mod oracle;
mod repair;
mod routing;
mod scenario;
mod traffic;

use std::collections::BTreeMap;
use std::env;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use fastrand::Rng;
use millrace_tests::{Cluster, Groups, Wait};
use serde_json::Value;

use checks::{Allowed, Evidence};
use generator::Pair;
use oracle::Observed;
use repair::Repair;
use scenario::plants::PLANTS;
use scenario::{Run, SCENARIOS, Scenario};
use traffic::Promise;

const DEFAULT_SEEDS: Range<usize> = 0..2;
const FURTHER_SEEDS: Range<usize> = 2..7;

/// Starting brokers is costly, but so are plans among the resources of many earlier seeds.
const SEEDS_PER_START: usize = 12;

#[test]
fn each_event_gets_the_old_routing_or_the_new() {
    test_seeds(seeds(DEFAULT_SEEDS));
}

#[test]
#[ignore = "runs five more scenarios; run by tests/run unit"]
fn further_scenarios_give_each_event_one_routing() {
    test_seeds(FURTHER_SEEDS);
}

fn test_seeds(seeds: Range<usize>) {
    let nodes = nodes();
    let mut totals = Totals::default();
    let mut failures = Vec::new();

    for seeds in Vec::from_iter(seeds).chunks(SEEDS_PER_START) {
        let mut brokers = Brokers::start(nodes);
        for &seed in seeds {
            let scenario = SCENARIOS[seed % SCENARIOS.len()];
            failures.extend(brokers.test(seed, scenario, &mut totals));
        }
    }

    totals.print();
    assert!(
        failures.is_empty(),
        "with CHANGES_NODES={nodes}:\n{}",
        failures.join("\n")
    );
}

#[test]
#[ignore = "runs seeds until each plant is found; run by tests/run unit"]
fn planted_violations_are_found() {
    let mut brokers = Brokers::start(1);
    // Not every pair of files has a new failure or a removal. A seed can run only once on a broker.
    let mut seeds = 12..48;

    for (invariant, plant) in PLANTS {
        let is_found = seeds.any(|seed| {
            let violations = brokers.test(seed, ("planted", plant), &mut Totals::default());
            violations.iter().any(|line| line.contains(invariant))
        });
        assert!(is_found, "no seed shows a violation of {invariant}");
    }
}

fn nodes() -> u64 {
    env::var("CHANGES_NODES").map_or(1, |text| text.parse().expect("CHANGES_NODES is 1 or 3"))
}

fn seeds(default: Range<usize>) -> Range<usize> {
    let Ok(text) = env::var("CHANGES_SEEDS") else {
        return default;
    };
    text.split_once("..")
        .and_then(|(first, end)| Some(first.parse().ok()?..end.parse().ok()?))
        .filter(|seeds| !seeds.is_empty())
        .expect("CHANGES_SEEDS is A..B, with A below B")
}

struct Brokers {
    old: Cluster,
    new: Cluster,
    changing: Cluster,
    /// How long a message may take to reach its queue.
    transit: Wait,
}

impl Brokers {
    fn start(nodes: u64) -> Self {
        let groups = if nodes == 1 { 1 } else { 3 };
        let transit_seconds = if groups == 1 { 0 } else { 30 };
        Self {
            old: Cluster::start_with(1, Groups::Fixed(1)),
            new: Cluster::start_with(1, Groups::Fixed(1)),
            changing: Cluster::start_with(nodes, Groups::Fixed(groups)),
            transit: Wait::at_most(Duration::from_secs(transit_seconds)).every_ms(1000),
        }
    }

    /// Runs a seed, prints its report, and returns a line for each violation.
    fn test(
        &mut self,
        seed: usize,
        (name, scenario): (&str, Scenario),
        totals: &mut Totals,
    ) -> Vec<String> {
        let mut random = Rng::with_seed(seed as u64);
        let pair = Pair::generate(format!("s{seed}"), &mut random);
        let title = format!("seed {seed} ({name}: {})", pair.edits.join(", "));
        println!("{title}");

        let mut run = Run::new(&mut self.changing, &pair, random);
        let violations = catch_failure(|| {
            let old = oracle::outcomes(&self.old, &pair.old);
            let new = oracle::outcomes(&self.new, &pair.new);
            let allowed = Allowed {
                old_failures: oracle::failures(&self.old, &pair.old, &old),
                new_failures: oracle::failures(&self.new, &pair.new, &new),
                old,
                new,
            };
            run.play(scenario, &allowed);

            let evidence = await_messages(&run, &allowed, self.transit);
            totals.add_events(&evidence);
            let mut violations = evidence.violations();
            if violations.is_empty() {
                violations = catch_failure(|| run.redo(&allowed, self.transit, totals));
            }

            totals.add_plan(&run.plan);
            violations.extend(counts::violations(&pair, &allowed, &run.plan["outcomes"]));
            violations
        });
        totals.add(format!("scenarios: {name}"), 1);
        for step in &run.covered {
            totals.add(format!("seeds with {step}"), 1);
        }

        if !violations.is_empty() {
            println!("FAILED: {title}\n{}", violations.join("\n"));
            println!(
                "old file: {}\nnew file: {}",
                pair.old.file(),
                pair.new.file()
            );
            println!("{}\n", run.operator.transcript.join("\n"));
            self.replace_if_down();
        }
        violations
            .iter()
            .map(|violation| format!("{title}: {}", violation.lines().next().unwrap_or_default()))
            .collect()
    }

    /// Keeps one crash from failing the seeds after it.
    fn replace_if_down(&mut self) {
        let nodes = self.changing.numbers();
        if let Some(&down) = nodes
            .iter()
            .find(|&&node| self.changing.view(node).is_none())
        {
            println!("node {down} is down:\n{}", self.changing.node(down).log());
            *self = Self::start(nodes.len() as u64);
        }
    }
}

/// Reads the outcomes until they are correct, or no message can be in transit between groups.
/// Queues only grow, so waiting hides no wrong message.
fn await_messages<'a>(run: &'a Run<'_>, allowed: &'a Allowed, transit: Wait) -> Box<Evidence<'a>> {
    let last_read = transit.retry(|| {
        let evidence = Box::new(run.evidence(allowed, run.observe()));
        if evidence.violations().is_empty() {
            Ok(evidence)
        } else {
            Err(evidence)
        }
    });
    last_read.unwrap_or_else(|evidence| evidence)
}

/// Turns a failed assertion into a violation, so that the other seeds still run.
fn catch_failure(find_violations: impl FnOnce() -> Vec<String>) -> Vec<String> {
    catch_unwind(AssertUnwindSafe(find_violations)).unwrap_or_else(|panic| {
        let formatted = panic.downcast_ref::<String>().map(String::as_str);
        let message = formatted.or_else(|| panic.downcast_ref::<&str>().copied());
        vec![message.unwrap_or("a panic").to_owned()]
    })
}

/// What the seeds have covered.
#[derive(Default)]
struct Totals(BTreeMap<String, usize>);

impl Totals {
    fn add(&mut self, what: impl Into<String>, count: usize) {
        *self.0.entry(what.into()).or_default() += count;
    }

    fn extend(&mut self, other: Self) {
        for (what, count) in other.0 {
            self.add(what, count);
        }
    }

    fn print(&self) {
        for (what, count) in &self.0 {
            println!("{count:>7} {what}");
        }
    }

    fn add_plan(&mut self, plan: &Value) {
        let outcomes = &plan["outcomes"];
        let gaps = Vec::from_iter(counts::unknown(outcomes).into_keys());
        self.add(format!("plans with the unknowns {gaps:?}"), 1);
        self.add(
            "planned events that go nowhere",
            counts::number(&outcomes["nowhere"]),
        );

        for (list, column) in [
            ("queues", "gained"),
            ("queues", "lost"),
            ("queues", "edited"),
            ("failing", "after"),
            ("refused", "after"),
        ] {
            for row in counts::rows(&outcomes[list]) {
                self.add(
                    format!("planned in {list}: {column}"),
                    counts::number(&row[column]),
                );
            }
        }
        for objection in counts::rows(&plan["verdicts"][0]["objections"]) {
            self.add(format!("objections in verdicts: {}", objection["code"]), 1);
        }
    }

    fn add_redo(&mut self, repair: &Repair<'_>, after: &Observed) {
        self.add(
            "redo: events wrong before",
            repair.wrong(&repair.before.observed).count(),
        );
        self.add("redo: events wrong after", repair.wrong(after).count());
        self.add(
            "redo: events corrected",
            counts::number(&repair.predicted["changed"]),
        );
        for (reason, count) in repair::left(&repair.predicted) {
            self.add(format!("redo: events left as {reason}"), count);
        }
    }

    fn add_events(&mut self, evidence: &Evidence<'_>) {
        self.add("events checked", evidence.events.len());
        self.add(
            "events in a canary that the new side would park",
            evidence.needing_fallback().count(),
        );

        for (number, event) in evidence.events.iter().enumerate() {
            let side = evidence.side(number);
            self.add(format!("events with the outcome of: {side:?}"), 1);
            if event.promise == Promise::Canary {
                self.add(
                    format!("events in a canary with the outcome of: {side:?}"),
                    1,
                );
            }
        }
    }
}
