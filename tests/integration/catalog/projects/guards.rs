//! One guard judges every change: the same edit gets the same verdict through every way in.
//!
//! By default each edit takes each way once. `GUARD_TABLE=K/N` splits all combinations into N
//! parts, and runs part K.

mod case;
mod members;

use std::sync::Mutex;
use std::thread;

use millrace_tests::{Broker, Cluster};

use case::{Case, Edit, Run, Trial, Way};

/// The number of cases that each test runs in parallel. Keep it low, since the tests themselves
/// also run in parallel.
const JOBS: usize = 3;

const WAYS: [Way; 5] = [
    Way::ApplyAlone,
    Way::ApplyBeside,
    Way::Console,
    Way::LookupPush,
    Way::PluginDeploy,
];
const TRIALS: [Trial; 3] = [Trial::Shadow, Trial::Canary, Trial::GuardedSwitch];
const RUNS: [Run; 2] = [Run::Synchronous, Run::Asynchronous];

// No retained event shows any of these faults, so only a guard can find them.
const FAILING: [Edit; 2] = [
    Edit::bad("fails", "failed on"),
    Edit::bad("fails-a-type", "events of one type").with_events(500),
];
const DIFFERING: [Edit; 2] = [
    Edit::bad("drops", "lost all"),
    Edit::bad("drifts", "had different results").with_drift(50),
];
const COSTLY: [Edit; 1] = [Edit::bad("costs", "instructions").with_fuel(2)];
const GOOD: [Edit; 2] = [
    Edit::good("drifts"),
    Edit::good("harmless").with_drift(1).with_fuel(2),
];

fn cases() -> Vec<Case> {
    let is_whole = table_part().is_some();
    let mut cases = Vec::new();
    let edits = [&FAILING[..], &DIFFERING, &COSTLY, &GOOD].concat();
    for (edit_index, edit) in edits.into_iter().enumerate() {
        for (way_index, way) in WAYS.into_iter().enumerate() {
            let kinds = TRIALS
                .into_iter()
                .flat_map(|trial| RUNS.map(|run| (trial, run)));
            for (index, (trial, run)) in kinds.enumerate() {
                if is_whole || index == (edit_index + way_index) % (TRIALS.len() * RUNS.len()) {
                    let name = format!("c{}", cases.len());
                    cases.push(Case {
                        name,
                        edit,
                        way,
                        trial,
                        run,
                    });
                }
            }
        }
    }

    let (part, parts) = table_part().unwrap_or((1, 1));
    cases.into_iter().skip(part - 1).step_by(parts).collect()
}

/// Runs the cases, each on topics of its own, and reports all wrong verdicts.
fn check(cases: Vec<Case>, urls: &[String]) {
    let pending = Mutex::new(cases);
    let next = || pending.lock().unwrap().pop();

    let wrong = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..JOBS {
            scope.spawn(|| {
                while let Some(case) = next() {
                    let verdict = case.verdict(urls);
                    if !case.is_right(&verdict) {
                        wrong.lock().unwrap().push(format!("{case:?}: {verdict:?}"));
                    }
                }
            });
        }
    });

    let wrong = wrong.into_inner().unwrap();
    assert!(
        wrong.is_empty(),
        "{} wrong verdicts:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
}

/// Returns K and N of `GUARD_TABLE=K/N`.
fn table_part() -> Option<(usize, usize)> {
    let setting = std::env::var("GUARD_TABLE").ok()?;
    let (part, parts) = setting.split_once('/').expect("GUARD_TABLE is K/N");
    Some((part.parse().unwrap(), parts.parse().unwrap()))
}

fn check_on_one_node(edits: &[Edit]) {
    let broker = Broker::start();

    let mut cases = cases();
    cases.retain(|case| edits.contains(&case.edit));
    let verdicts = cases.len();
    check(cases, &[broker.url().to_owned()]);

    case::TIMEOUT.until("a line in the log for each verdict", || {
        let log = broker.log();
        let decisions = log.lines().filter(|line| {
            line.contains("rollout::judge::guard")
                && (line.contains("was rolled back") || line.contains("was promoted"))
        });
        decisions.count() == verdicts
    });
}

#[test]
fn an_edit_that_fails_is_rolled_back_through_every_way_in() {
    check_on_one_node(&FAILING);
}

#[test]
fn an_edit_that_loses_or_alters_events_is_rolled_back_through_every_way_in() {
    check_on_one_node(&DIFFERING);
}

#[test]
fn a_costly_edit_is_rolled_back_through_every_way_in() {
    check_on_one_node(&COSTLY);
}

#[test]
fn an_edit_within_its_limits_is_promoted_through_every_way_in() {
    check_on_one_node(&GOOD);
}

#[test]
#[ignore = "keeps three nodes busy for long; run by tests/run integration"]
fn on_three_nodes_an_edit_gets_the_same_verdict_through_every_way_in() {
    let cluster = Cluster::start(3);

    let mut cases = cases();
    if table_part().is_none() {
        // One change and one deployment, since nodes report their scores separately.
        cases.retain(|case| matches!(case.way, Way::ApplyBeside | Way::PluginDeploy));
    }
    check(cases, &cluster.urls());
}
