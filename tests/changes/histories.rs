//! A black-box property test of redos. Each seed generates a *history*: four to seven edits by two
//! teams, with rollbacks, fixes, table pushes, edits by hand and redos in between. Each redo of a
//! change N is judged by what it does to the queues.
//!
//! | invariant | |
//! |---|---|
//! | 1, untouched | Only subscriptions whose output N altered lose or gain a message. |
//! | 2, no loss | Without a rollback, each deletion has a replacement. Retired queues are kept. |
//! | 3, no history | A later subscription gets only what it takes over. |
//! | 4, in force | Each sent message is one that a publish would make today. |
//! | 5, no double | No queue ends with more copies than it had, or than a publish makes. |
//! | 6, order and time | Waiting messages stay in order by key, and are due as at their publish. |
//! | 7, repeat | A repeat changes nothing. After a further edit, it leaves what it has sent. |
//! | 8, counted | Each wrong event is corrected or counted, within the caller's rights. |
//!
//! `CHANGES_JOBS` is the number of histories that run at a time, each on a broker of its own.

mod case;
mod counted;
mod effect;
mod generator;
mod judge;
mod ledger;
mod plants;
mod projects;
mod queues;
mod rules;
mod run;
mod timeline;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Instant;
use std::{env, thread};

use fastrand::Rng;
use millrace_tests::{Cluster, Groups};
use parking_lot::Mutex;

use crate::{SEEDS_PER_START, Totals, catch_failure, nodes, seeds};
use generator::History;
use judge::CORRECTED;
use run::Run;

const DEFAULT_SEEDS: Range<usize> = 0..3;

#[test]
fn redos_keep_their_invariants() {
    let seeds = seeds(DEFAULT_SEEDS);
    let jobs = env::var("CHANGES_JOBS").map_or(1, |text| text.parse().expect("a number of jobs"));
    let pending = Mutex::new(seeds.clone());
    let results = Mutex::new(Results::default());

    thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| work(&pending, &results));
        }
    });

    let Results { totals, failures } = results.into_inner();
    totals.print();
    assert!(
        failures.is_empty(),
        "with CHANGES_NODES={}:\n{}",
        nodes(),
        Vec::from_iter(failures.into_values().flatten()).join("\n")
    );

    assert_eq!(totals.0.get("histories"), Some(&seeds.len()));

    // One or two histories may have nothing that can be corrected.
    assert!(
        seeds.len() < DEFAULT_SEEDS.len() || totals.0.contains_key(CORRECTED),
        "no redo corrected an event"
    );
}

#[derive(Default)]
struct Results {
    totals: Totals,
    /// The lines of each failed seed.
    failures: BTreeMap<usize, Vec<String>>,
}

/// Runs seeds until none is left.
fn work(pending: &Mutex<Range<usize>>, results: &Mutex<Results>) {
    let groups = Groups::Fixed(if nodes() == 1 { 1 } else { 3 });
    let next_seed = || pending.lock().next();

    while let Some(first) = next_seed() {
        let mut cluster = Cluster::start_with(nodes(), groups);
        let following = std::iter::from_fn(next_seed).take(SEEDS_PER_START - 1);

        for seed in [first].into_iter().chain(following) {
            // A history that broke off may have left a node down, or a change open.
            if !test(&mut cluster, seed, results) {
                print_logs_of_crashed_nodes(&mut cluster);
                break;
            }
        }
    }
}

/// Runs a seed, and prints its report. Returns whether the history reached its end.
fn test(cluster: &mut Cluster, seed: usize, results: &Mutex<Results>) -> bool {
    let began = Instant::now();
    let mut random = Rng::with_seed(seed as u64);
    let history = History::generate(&mut random);

    let mut run = Run::new(cluster, &format!("h{seed}"), &history, random);
    let mut faults = catch_failure(|| {
        run.play();
        Vec::new()
    });
    let has_ended = faults.is_empty();

    // The first violation of each invariant stands for the others.
    run.violations.sort_by_key(|(invariant, _)| *invariant);
    run.violations.dedup_by_key(|(invariant, _)| *invariant);
    for (invariant, fault) in &run.violations {
        run.totals
            .add(format!("histories that violate {invariant}"), 1);
        faults.push(format!("{invariant}: {fault}"));
    }

    let mut results = results.lock();
    results.totals.add("histories", 1);
    results.totals.extend(run.totals);
    println!("history {seed} took {:.1?}", began.elapsed());

    if !faults.is_empty() {
        let transcript = run.projects.operator.transcript.join("\n");
        println!("FAILED: history {seed}\n{}", faults.join("\n"));
        println!("{transcript}\n");

        let headlines = faults.iter().filter_map(|fault| fault.lines().next());
        let lines = headlines.map(|headline| format!("history {seed}: {headline}"));
        results.failures.insert(seed, lines.collect());
    }
    has_ended
}

fn print_logs_of_crashed_nodes(cluster: &mut Cluster) {
    for node in cluster.numbers() {
        if cluster.node(node).has_ended() {
            println!("node {node} is down:\n{}", cluster.node(node).log());
        }
    }
}
