//! A simulated host: one broker node with its clients.

use std::future::pending;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use millrace_cluster::{Cluster, ClusterOptions};
use millrace_link::Links;
use millrace_model::{FormatVersion, limit};
use millrace_push::{Outgoing, Pusher};
use millrace_service::{Service, Supervisor};
use millrace_store::simulation;
use prometheus_client::registry::Registry;

use crate::client::Client;
use crate::growth::{SPONSOR, zone};
use crate::planted_faults::Plant;
use crate::scene::SimulationState;
use crate::service;

/// A batch's overhead for one command, or for one relayed or moved row. No command here has many
/// receipts.
const ROW_BYTES_MAX: usize = 256;

/// The largest log entry: a full batch, or a full relay to another group, after a stall.
const BODY_BYTES_MAX: usize = max(limit::BATCH_BYTES_MAX, limit::CARRY_BYTES_MAX)
    + max(limit::BATCH_COMMANDS_MAX, limit::CARRY_ROWS_MAX) * ROW_BYTES_MAX;

/// As small as possible, so that segments rotate often. One entry may fill three quarters of it.
const SEGMENT_BYTES: u32 = (BODY_BYTES_MAX.div_ceil(3) * 4).next_multiple_of(4096) as u32;

/// Small, so that a log soon outgrows its first segments.
const FIRST_SEGMENT_BYTES: u32 = 256 << 10;

/// The free space of a full disk. The tables need 24 MiB beyond their writes, and have a reserve to
/// cover that. A writer in the middle of an operation still gets a segment, which is rare and
/// happens only a few times in a row.
pub(crate) const FULL_DISK_BYTES: u64 = (24 << 20) + 5 * SEGMENT_BYTES as u64;

/// More than a full disk has free, so the log allocates only essential segments.
const DISK_RESERVE_BYTES: u64 = FULL_DISK_BYTES + (2 << 20);

/// The free space of a disk that the log itself has filled.
pub(crate) const USED_UP_DISK_BYTES: u64 = DISK_RESERVE_BYTES + SEGMENT_BYTES as u64 / 2;

const fn max(one: usize, other: usize) -> usize {
    if one > other { one } else { other }
}

/// The host of a node.
pub(crate) fn host(node: u64) -> String {
    format!("node-{node}")
}

fn options(scene: &SimulationState, node: u64) -> ClusterOptions {
    let mut options = ClusterOptions::new(simulation::root(node), node);
    let mut members = scene.members.borrow().clone();
    if scene.growth.borrow().joiners.contains(&node) {
        options.join = Some(format!("{}:7441", host(SPONSOR)));
        members.clear();
    }
    options.zone = (scene.plant.get() != Some(Plant::Zones)).then(|| zone(node));
    members.insert(node);
    options.members = members
        .into_iter()
        .map(|node| (node, format!("{}:7441", host(node))))
        .collect();

    options.peer_listen = "0.0.0.0:7441".parse().unwrap();
    options.encryption.allow_plaintext = true;
    options.data_groups = Some(scene.groups);
    if scene.plant.get() == Some(Plant::Repair) {
        options.format_version_max = FormatVersion(2);
    }

    options.snapshot_bytes = scene.snapshot_bytes;
    options.log.segment_bytes = SEGMENT_BYTES;
    options.log.first_segment_bytes = FIRST_SEGMENT_BYTES;
    assert!(
        options.log.body_bytes_max() >= BODY_BYTES_MAX,
        "a segment has room for the largest entry"
    );
    options.log.cache_bytes = 64 << 10;
    options.spill.rest = Duration::ZERO;
    options.log.free_segments_max = 3;
    options.log.disk_reserve_bytes = DISK_RESERVE_BYTES;
    options
}

/// Runs a node from its start until it stops or crashes.
pub(crate) async fn run(scene: Rc<SimulationState>, node: u64) {
    simulation::run_as(node);
    let cluster = match Cluster::start(options(&scene, node)).await {
        Ok(cluster) => Arc::new(cluster),
        Err(fault) => {
            if !simulation::is_dead(node) {
                scene.report_wrong(format!("node {node} does not start: {fault}"));
            }
            return pending().await;
        }
    };
    scene.log(format!("node {node} has started"));
    scene
        .running
        .borrow_mut()
        .insert(node, Arc::downgrade(&cluster));

    let service = service::start(&cluster);
    let client = || Client {
        scene: Rc::clone(&scene),
        cluster: Arc::clone(&cluster),
        service: service.clone(),
        node,
    };
    let tasks = [
        tokio::task::spawn_local(client().make_catalog()),
        tokio::task::spawn_local(client().publish_all()),
        tokio::task::spawn_local(client().publish_all()),
        tokio::task::spawn_local(client().consume_all()),
        tokio::task::spawn_local(client().consume_all()),
        tokio::task::spawn_local(client().move_all()),
        tokio::task::spawn_local(client().move_queues()),
        tokio::task::spawn_local(client().reconfigure_all()),
        tokio::task::spawn_local(client().change_subscription()),
        tokio::task::spawn_local(client().watch_all()),
        tokio::task::spawn_local(client().read_topic()),
        tokio::task::spawn_local(client().decide_all()),
        tokio::task::spawn_local(client().change_rights()),
        tokio::task::spawn_local(client().try_rights()),
        tokio::task::spawn_local(client().end_schedules()),
        tokio::task::spawn_local(client().change_asynchronous_subscriptions()),
        tokio::task::spawn_local(client().correct_events()),
        tokio::task::spawn_local(client().operate()),
        tokio::task::spawn_local(client().spread()),
        tokio::task::spawn_local(client().watch_full_disks()),
        tokio::task::spawn_local(client().use_link()),
        tokio::task::spawn_local(client().use_changes()),
        tokio::task::spawn_local(client().use_flow_control()),
        tokio::task::spawn_local(client().use_scrubs()),
        tokio::task::spawn_local(client().use_people()),
    ];

    let (jobs, pushes) = supervise(&service);
    tokio::select! {
        biased;
        () = told_to_stop(&scene, node) => {}
        fault = cluster.failed() => {
            if !simulation::is_dead(node) {
                scene.report_wrong(format!("node {node} has failed: {fault}"));
            }
            return pending().await;
        }
    }

    tasks.iter().for_each(tokio::task::JoinHandle::abort);
    drop(jobs);
    service.context().stop();
    cluster.drain();
    cluster.hand_over().await;
    pushes.stop().await;
    match cluster.stop().await {
        Ok(()) => scene.log(format!("node {node} has stopped")),
        Err(_) if simulation::is_dead(node) => {}
        Err(fault) => scene.report_wrong(format!("node {node} does not stop: {fault}")),
    }
}

/// Starts the background work: the jobs that stop with the clients, and the pushes, which drain.
fn supervise(service: &Service) -> (Supervisor, Supervisor) {
    let registry = &mut Registry::default();
    let jobs = Supervisor::new(service.context(), registry).without_restarts();
    let renewal = |it: Service| async move { it.auth().run_lease_renewal().await };
    jobs.spawn("access_lease", service.clone(), renewal);
    service.jobs().run_schedules(&jobs);
    service.jobs().run_cursors(&jobs);
    service.jobs().run_handovers(&jobs);
    service.rollout().run_redos(&jobs);
    service.rollout().run_changes(&jobs);
    let pushes = Supervisor::new(service.context(), registry).without_restarts();
    Pusher::new(service, &Outgoing::default(), Arc::default(), registry).run(&pushes);
    let links = Links::new(service, Outgoing::default().route(), Arc::default());
    links
        .with_transport(Arc::new(crate::links::Target))
        .run(&pushes);
    (jobs, pushes)
}

async fn told_to_stop(scene: &SimulationState, node: u64) {
    while !scene.stopping.borrow().contains(&node) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
