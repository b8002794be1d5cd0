//! Collects this node's vitals, and passes all known facts to the health model.

use std::collections::BTreeMap;
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use millrace_model::admin::health::{
    self, GroupFacts, Health, Phase, ReplicaProblem, ReplicaVitals, Shortfall, Vitals,
};
use millrace_model::ports::GroupStatus;
use millrace_model::{GroupId, Timestamp};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Node;
use super::sync_times::SyncTimes;
use crate::group::{Group, status};
use crate::platform;

/// The fewest voters with which a group survives the loss of one.
const SAFE_VOTERS: usize = 3;

/// The vitals that are measured in the background.
#[derive(Debug, Default)]
pub(crate) struct Readings {
    disk: Mutex<DiskReadings>,
    is_loading: AtomicBool,
    pub(crate) is_stopping: AtomicBool,
    pub(crate) repairs: AtomicU32,
}

#[derive(Debug, Default)]
struct DiskReadings {
    syncs: SyncTimes,
    shortfall: Shortfall,
}

impl Node {
    /// The health of all members from the last polls, given the status of all `groups`.
    pub(crate) fn health(&self, groups: &[GroupStatus]) -> Health {
        let mut nodes = self.peers.records.facts(Instant::now());
        nodes.entry(self.options.node).or_default().vitals = Some(self.vitals(groups));

        let groups = groups
            .iter()
            .map(|group| (group.id, self.group_facts(group)));
        health::assess(&nodes, &groups.collect())
    }

    /// Adds the nodes that are about to join a group, as learners.
    fn group_facts(&self, group: &GroupStatus) -> GroupFacts {
        let layout = &self.catalog().layout;
        let members = self.membership().members.get();
        let is_draining = |node| layout.nodes.get(node).is_some_and(|entry| entry.draining);
        let staying = Vec::from_iter(members.keys().filter(|node| !is_draining(*node)));
        let replicas = match layout.balancing {
            Some(balancing) if group.id != GroupId::CATALOG => balancing.replicas as usize,
            _ => SAFE_VOTERS,
        };

        let mut facts = status::facts(group);
        // Without a leader, the members are a guess, and nobody can join.
        if group.leader.is_none() {
            return facts;
        }
        facts.wanted_voters = replicas.min(staying.len());

        // The controller assigns two groups at a time, but in a small cluster all will follow.
        let is_paused = layout.balancing.is_some_and(|balancing| balancing.paused);
        let needs_all = staying.len() <= replicas && !is_paused;
        for node in staying {
            if needs_all || layout.assigns(group.id, *node) == Some(true) {
                let member = facts.members.entry(*node).or_default();
                if group.members.is_empty() && *node != self.options.node {
                    // A new replica learns of the voters only with its snapshot.
                    member.role = health::Role::Voter;
                } else if member.role == health::Role::Observer {
                    member.role = health::Role::Learner;
                }
            }
        }
        facts
    }

    /// Takes the readings that are too slow for each request.
    pub(super) fn take_readings(&self) {
        let metrics = self.log.metrics();
        let shortfall = self.log.shortfall().unwrap_or_default();
        let mut writing_for = metrics.writing_for();
        if self.is_full() {
            // Time spent waiting for free space is not sync latency.
            writing_for = std::time::Duration::ZERO;
        }

        let mut disk = self.readings.disk.lock();
        disk.shortfall = shortfall;
        disk.syncs.sample(metrics.syncs().spent(), writing_for);
        let is_suspect = disk.syncs.is_suspect();
        drop(disk);
        if is_suspect {
            self.log.probe_disk();
        }

        self.readings
            .is_loading
            .store(self.is_loading(), Ordering::Relaxed);
    }

    fn is_loading(&self) -> bool {
        let status = self.meta_route().status();
        let has_catalog = self.unavailable_reason(&status).is_none()
            && self.replica_problem(&self.meta, &status).is_none();
        let plugins = self.options.plugins.get().and_then(Weak::upgrade);
        has_catalog && plugins.is_some_and(|host| host.is_loading(&self.catalog()))
    }

    /// This node's report. It never waits for the disk.
    pub(super) fn vitals(&self, groups: &[GroupStatus]) -> Vitals {
        let now = Instant::now();
        let records = &self.peers.records;
        let plugins = self.options.plugins.get().and_then(Weak::upgrade);
        let disk = self.readings.disk.lock();
        let mut vitals = Vitals {
            phase: self.phase(),
            time_of_day: Some(Timestamp(platform::time_of_day_ms())),
            clock: self.peers.wall_clock.verdict(),
            is_full: self.is_full(),
            shortfall: disk.shortfall,
            sync_time: disk.syncs.typical(),
            last_sync: disk.syncs.last(),
            writing_for: self.log.metrics().writing_for(),
            has_resigned: records.has_resigned(self.options.node, now),
            failed_transfers: records.failed_transfers(now),
            repairs: self.readings.repairs.load(Ordering::Relaxed),
            plugin_evictions: plugins.map_or(0, |host| host.evictions_per_minute()),
            divergences: BTreeMap::clone(&self.membership().own.divergences()),
            ..Vitals::default()
        };
        drop(disk);

        for peer in self.other_members() {
            let is_connected = self.peers.reaches(peer);
            let unchanged_for = records.note_contact(peer, is_connected, now);
            if is_connected {
                vitals.connected_for = vitals.connected_for.max(unchanged_for);
            } else {
                vitals.unreached.insert(peer, unchanged_for);
                if let Some(calling_for) = records.calling_for(peer, now) {
                    vitals.callers.insert(peer, calling_for);
                    vitals.connected_for = vitals.connected_for.max(calling_for);
                }
            }
            if records.is_lossy(peer) {
                vitals.lossy_peers.insert(peer);
            }
        }

        for group in groups {
            if let Some(replica) = self.replica_vitals(group) {
                vitals.replicas.insert(group.id, replica);
            }
        }
        vitals
    }

    pub(super) fn other_members(&self) -> Vec<u64> {
        let members = self.membership().members.get();
        members
            .keys()
            .copied()
            .filter(|member| *member != self.options.node)
            .collect()
    }

    fn phase(&self) -> Phase {
        if self.membership().own.is_rolled_back() {
            Phase::RolledBack
        } else if self.readings.is_stopping.load(Ordering::Relaxed) {
            Phase::Stopping
        } else if self.readings.is_loading.load(Ordering::Relaxed) {
            Phase::Loading
        } else {
            Phase::Serving
        }
    }

    fn replica_vitals(&self, status: &GroupStatus) -> Option<ReplicaVitals> {
        let route = &self.routes[status.id.0 as usize];
        let mut vitals = ReplicaVitals::default();
        if route.bad_entry().is_some() {
            vitals.is_halted = true;
            return Some(vitals);
        }

        // A replica in conflict follows no leader, and that is reported as the cause.
        if self.membership().own.has_conflict(status.id) {
            return Some(vitals);
        }

        let replica = route.replica()?;
        vitals.time = replica.clock().report();
        vitals.lapse = self.replica_problem(&replica, status);
        if let Some(damage) = replica.damage.load_full() {
            vitals.damage = Some(damage.description.clone());
            vitals.repair_failure.clone_from(&damage.repair_failure);
            vitals.is_halted = damage.repair_failure.is_some() && replica.is_suspended();
        }
        Some(vitals)
    }

    /// Why a replica does not keep up. Also lets it know of the times in which it cannot or need
    /// not follow a leader.
    fn replica_problem(&self, replica: &Group, status: &GroupStatus) -> Option<ReplicaProblem> {
        let own = self.options.node;
        let now = Instant::now();
        if self.unavailable_reason(status).is_some() || self.membership().own.is_rolled_back() {
            replica.progress.note_leaderless(now);
            return None;
        }

        // Every node needs the catalog, whether or not it votes.
        let is_needed = status.id == GroupId::CATALOG
            || status
                .members
                .iter()
                .find(|member| member.node == own)?
                .state
                != "learner";
        if status.leader == Some(own) || !is_needed {
            replica.progress.note_exempt(now);
            return None;
        }

        let applied = replica.view().applied.load(Ordering::Acquire);
        replica.progress.problem(applied, now)
    }
}
