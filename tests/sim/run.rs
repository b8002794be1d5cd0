//! Runs one seed: a safety phase with faults, a liveness phase without them, and the final checks.

use std::process::ExitCode;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use millrace_store::simulation;
use turmoil::{Builder, Sim};

use crate::checker::{is_settled, judge};
use crate::client::below;
use crate::endpoint::{self, ENDPOINT};
use crate::finite::Disks;
use crate::growth::Risk;
use crate::nemesis::Nemesis;
use crate::node::{self, host};
use crate::planted_faults::Plant;
use crate::scene::{Phase, SimulationState};

/// The duration of the load phase, in which faults are injected.
pub(crate) const LOAD_MS: u64 = 30_000;

/// The time limit for creating the catalog.
const SETUP_MS_MAX: u64 = 20_000;

/// The time limit, after the last fault, for the queues to drain and the replicas to converge. A
/// push that was in flight on a crashed node is retried after 16 s, by a clock that may first have
/// to catch up with one that was 20 s fast.
const DRAIN_MS_MAX: u64 = 90_000;

/// How long the cluster must stay settled before the run ends, since deliveries in transit between
/// groups can still appear.
const QUIET_MS: u64 = 1_500;

pub(crate) fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let Some(seed) = arguments.first().and_then(|seed| seed.parse().ok()) else {
        eprintln!("usage: sim SEED [--plant WHAT] [--verbose]: see tests/sim/run");
        return ExitCode::from(2);
    };
    let verbose = arguments.iter().any(|argument| argument == "--verbose");
    let planted = arguments
        .iter()
        .skip_while(|argument| *argument != "--plant");
    let plant = planted.skip(1).find_map(|name| Plant::named(name));
    if verbose {
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        tracing_subscriber::fmt()
            .with_env_filter(filter)
            .without_time()
            .init();
    }
    if run(seed, plant, verbose) {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Returns whether all invariants held.
fn run(seed: u64, plant: Option<Plant>, verbose: bool) -> bool {
    simulation::begin(seed);
    let grows = seed.is_multiple_of(4)
        || matches!(
            plant,
            Some(Plant::Replicas | Plant::Zones | Plant::Stray | Plant::Fence | Plant::Dissolve)
        );
    let nodes = if below(4) == 0 || grows { 5 } else { 3 };
    let groups = 1 + u32::try_from(below(3)).unwrap();
    let snapshot_bytes = [30 << 10, 200 << 10, 128 << 20][usize::try_from(below(3)).unwrap()];
    let latency = Duration::from_millis(1 + below(20));
    let scene = SimulationState::new(nodes, groups, snapshot_bytes, verbose);
    scene.has_timers.set(seed % 2 == 1);
    choose_workload(&scene, seed, plant, grows);
    scene.log(format!(
        "{nodes} nodes, {groups} data groups, a snapshot each {snapshot_bytes} bytes, messages take up to {latency:?}"
    ));

    let mut sim = Builder::new()
        .rng_seed(seed)
        .tick_duration(Duration::from_millis(1))
        .simulation_duration(Duration::from_secs(3_600))
        .min_message_latency(Duration::from_micros(200))
        .max_message_latency(latency)
        .tcp_capacity(1 << 20)
        .enable_random_order()
        .build();
    let own = Rc::clone(&scene);
    sim.host(ENDPOINT, move || endpoint::run(Rc::clone(&own)));
    (1..=nodes).for_each(|node| add_host(&mut sim, &scene, node));

    let began = Instant::now();
    let mut nemesis = Nemesis::new(&scene, latency);
    let mut phases = Phases::default();
    while scene.phase.get() != Phase::Done {
        step(&mut sim, &scene, &mut nemesis, &mut phases);
    }

    let wrong = judge(&scene);
    let (took, figures) = (began.elapsed(), scene.history.figures());
    let simulated = sim.elapsed().as_secs_f64();
    println!(
        "seed {seed}: {}, {nodes} nodes, {groups} groups, {} published, {} acknowledged, {} found, {} lost, {} delivered again, {} faults, {} moves, {} dissolved, {} erased, {} scrubbed, {simulated:.1} s simulated in {:.2} s, trace {:016x}",
        if wrong.is_empty() { "passed" } else { "FAILED" },
        figures.published,
        figures.acknowledged,
        figures.found,
        figures.lost,
        figures.duplicated,
        nemesis.faults,
        scene.moved(),
        scene.growth.borrow().dissolved,
        scene.people.borrow().erased.len(),
        scene.scrubbing.borrow().finished.len(),
        took.as_secs_f64(),
        scene.trace(),
    );
    if !wrong.is_empty() {
        if !verbose {
            scene
                .story
                .borrow()
                .iter()
                .for_each(|line| println!("{line}"));
        }
        wrong
            .iter()
            .for_each(|what| println!("seed {seed}: {what}"));
    }

    // The process exits next, so the remaining threads and runtimes need no shutdown.
    std::mem::forget(sim);
    wrong.is_empty()
}

/// Turns on the parts of the workload that the seed or the planted fault needs.
fn choose_workload(scene: &SimulationState, seed: u64, plant: Option<Plant>, grows: bool) {
    scene.plant.set(plant);
    scene.flow.borrow_mut().is_on = plant.is_none_or(Plant::needs_flow_control);
    let spreads = seed.is_multiple_of(2) && !seed.is_multiple_of(12);
    let must_spread = matches!(plant, Some(Plant::Topic | Plant::Raise));
    scene.spreads.set(spreads || must_spread);
    scene.growth.borrow_mut().risk = grows.then(Risk::random);
    let is_finite = seed % 4 == 1 || seed % 8 == 2;
    if (is_finite && !grows) || matches!(plant, Some(Plant::Stall | Plant::Drain)) {
        scene.disks.set(Disks::Finite);
    }
    scene.linked.borrow_mut().is_open = match plant {
        None => seed % 4 == 3,
        Some(plant) => matches!(plant, Plant::Link | Plant::Crossed),
    };
    scene.changed.borrow_mut().is_open = match plant {
        None => seed % 4 == 3 || seed % 8 == 6,
        Some(plant) => plant == Plant::Mixture,
    };
    scene.people.borrow_mut().is_open = match plant {
        None => !seed.is_multiple_of(3),
        Some(plant) => plant == Plant::Unerased,
    };
    scene.scrubbing.borrow_mut().is_on = plant.is_none() && !seed.is_multiple_of(5);
    simulation::DELETES_GROUPS_EARLY.store(plant == Some(Plant::Dissolve), Ordering::Relaxed);
    simulation::IGNORES_FENCES.store(plant == Some(Plant::Fence), Ordering::Relaxed);
}

/// Adds the host of a node.
pub(crate) fn add_host(sim: &mut Sim<'_>, scene: &Rc<SimulationState>, node: u64) {
    let scene = Rc::clone(scene);
    sim.host(host(node), move || {
        let scene = Rc::clone(&scene);
        async move {
            node::run(scene, node).await;
            Ok(())
        }
    });
}

/// When the phases began.
#[derive(Default)]
struct Phases {
    load_ms: Option<u64>,
    drain_ms: Option<u64>,
    settled_ms: Option<u64>,
}

fn step(
    sim: &mut Sim<'_>,
    scene: &Rc<SimulationState>,
    nemesis: &mut Nemesis,
    phases: &mut Phases,
) {
    let now_ms = u64::try_from(sim.elapsed().as_millis()).unwrap();
    simulation::set_now(now_ms + scene.off_ms.get());
    scene.mark(now_ms);
    if let Err(error) = sim.step() {
        scene.report_wrong(format!("a node has panicked: {error}"));
        scene.phase.set(Phase::Done);
        return;
    }

    simulation::take_violations()
        .into_iter()
        .for_each(|what| scene.report_wrong(what));
    nemesis.step(sim, now_ms);
    scene.note_interruptions();
    let stalls = scene.plant.get() == Some(Plant::Stall) && scene.disks.get().are_full();
    simulation::STALLS_MOVES.store(stalls, Ordering::Relaxed);

    match scene.phase.get() {
        Phase::Setup if now_ms > SETUP_MS_MAX => {
            scene.report_wrong("no catalog was made");
            scene.phase.set(Phase::Done);
        }
        Phase::Load if now_ms >= *phases.load_ms.get_or_insert(now_ms) + LOAD_MS => {
            scene.log("nothing goes wrong any more");
            scene.phase.set(Phase::Drain);
            nemesis.end(sim, now_ms);
        }
        // The rest needs free space, so its deadline starts afterwards.
        Phase::Drain if scene.disks.get().are_full() => scene.check_full_disks(),
        Phase::Drain => {
            let since = now_ms - *phases.drain_ms.get_or_insert(now_ms);
            let settled_ms = is_settled(scene).then(|| phases.settled_ms.unwrap_or(now_ms));
            phases.settled_ms = settled_ms;
            if settled_ms.is_some_and(|settled_ms| now_ms >= settled_ms + QUIET_MS) {
                scene.log("all is consumed, and all nodes are alike");
                scene.phase.set(Phase::Done);
            } else if since > DRAIN_MS_MAX {
                let audits = scene.audits.borrow().clone();
                scene.report_wrong(format!(
                    "not settled in time: {:?} left, awaited: {}, moving: {:?}, {audits:?}, {:?}",
                    scene.left.borrow(),
                    scene.awaited(),
                    scene.moving.borrow(),
                    scene.growth.borrow().plan,
                ));
                scene.phase.set(Phase::Done);
            }
        }
        _ => {}
    }

    if !scene.wrong.borrow().is_empty() {
        scene.phase.set(Phase::Done);
    }
}
