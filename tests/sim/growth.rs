//! Clusters with balancing on: nodes join, drain and lose their disks, groups come and go, and a
//! changing replica count makes replicas leave nodes and return.

use std::collections::BTreeSet;

use millrace_model::admin::layout::{BalancingUpdate, ClusterPlan, LayoutChange, NodeHealth};
use millrace_model::{ClusterAdmin as _, Feature, ReplicatedLog as _};

use crate::client::{Client, below, pause, percent};
use crate::planted_faults::Plant;
use crate::scene::{Phase, SimulationState};

/// The member through which nodes join. It never leaves.
pub(crate) const SPONSOR: u64 = 1;
const NODES_MIN: usize = 4;

/// A seed has one of these, because two together can destroy a majority.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Risk {
    SingleReplica,
    DeadDisk,
    Eviction,
}

impl Risk {
    pub(crate) fn random() -> Self {
        [Self::SingleReplica, Self::DeadDisk, Self::Eviction][below(3) as usize]
    }
}

#[derive(Default)]
pub(crate) struct Growth {
    /// `None` in seeds without balancing.
    pub(crate) risk: Option<Risk>,
    /// The nodes that start with `join`.
    pub(crate) joiners: BTreeSet<u64>,
    /// The nodes that any plan has listed.
    seen: BTreeSet<u64>,
    /// The nodes that may be leaving the cluster.
    doomed: BTreeSet<u64>,
    /// The nodes whose hosts must be shut down permanently.
    pub(crate) gone: BTreeSet<u64>,
    pub(crate) dead: Option<u64>,
    pub(crate) dissolved: usize,
    pub(crate) plan: Option<ClusterPlan>,
}

pub(crate) fn zone(node: u64) -> String {
    format!("zone-{}", node % 3)
}

impl SimulationState {
    /// Whether the cluster has several data groups, or may get them.
    pub(crate) fn may_move(&self) -> bool {
        self.groups > 1 || self.growth.borrow().risk.is_some()
    }

    /// Reserves the departure of a node, if enough others stay.
    pub(crate) fn may_lose(&self, node: u64) -> bool {
        let (mut growth, members) = (self.growth.borrow_mut(), self.members.borrow());
        let staying = members.difference(&growth.doomed).count();
        // Without a plan, the format may not be raised yet, and that needs every member.
        growth.plan.is_some()
            && node != SPONSOR
            && members.contains(&node)
            && staying > NODES_MIN
            && growth.doomed.insert(node)
    }

    /// Whether all joins, drains and moves have ended, and the dead node is known to be dead.
    pub(crate) fn is_placed(&self, plan: &ClusterPlan) -> bool {
        let growth = self.growth.borrow();
        let health = |node| {
            if growth.dead == Some(node) {
                NodeHealth::Dead
            } else {
                NodeHealth::Up
            }
        };
        growth.joiners.is_subset(&growth.seen)
            && plan
                .balancing
                .is_some_and(|it| it.replicas == self.final_replicas() && !it.paused)
            && plan.steps.is_empty()
            && plan
                .nodes
                .iter()
                .all(|it| !it.draining && it.health == health(it.node))
            && plan
                .groups
                .iter()
                .all(|it| it.leader.is_some() && it.joining.is_empty() && it.leaving.is_empty())
    }

    fn final_replicas(&self) -> u32 {
        if self.plant.get() == Some(Plant::Replicas) {
            1
        } else {
            3
        }
    }

    /// The violations of the final placement.
    pub(crate) fn misplaced(&self) -> Vec<String> {
        let members = self.members.borrow();
        let zones =
            |nodes: &BTreeSet<u64>| nodes.iter().map(|it| zone(*it)).collect::<BTreeSet<_>>();
        let mut wrong = Vec::new();
        for group in self
            .growth
            .borrow()
            .plan
            .iter()
            .flat_map(|it| &it.groups[1..])
        {
            let live: BTreeSet<_> = group
                .nodes
                .iter()
                .copied()
                .filter(|it| members.contains(it))
                .collect();
            if live.len() != 3 {
                wrong.push(format!("not three replicas: {group:?}"));
            } else if zones(&live) != zones(&members) {
                wrong.push(format!("not in all zones: {group:?}"));
            }
        }
        wrong
    }
}

impl Client {
    /// An operator. Each node has one, so their changes overlap.
    pub(crate) async fn operate(self) {
        let Some(risk) = self.scene.growth.borrow().risk else {
            return;
        };
        while self.phase() != Phase::Done {
            pause(4_000).await;
            // The service makes this check for real clients.
            if !self.cluster.catalog().has(Feature::Layout) {
                continue;
            }

            let change = self.next_change(risk);
            let seen = self.scene.growth.borrow().seen.clone();
            let result = self.cluster.plan(change).await;
            if self.phase() == Phase::Load
                && let Some(change) = change
            {
                self.scene
                    .log(format!("{change:?}: {:?}", result.as_ref().map(drop)));
                self.scene.move_began.set(result.is_ok());
            }

            let Ok(plan) = result else { continue };
            let listed: BTreeSet<_> = plan.nodes.iter().map(|it| it.node).collect();
            let growth = &mut *self.scene.growth.borrow_mut();
            growth.gone.extend(seen.difference(&listed));
            growth.seen.extend(listed);
            growth.dissolved = growth
                .dissolved
                .max(self.cluster.catalog().layout.dissolved.len());
            *self.scene.members.borrow_mut() = &growth.seen - &growth.gone;
            growth.plan = Some(plan);
        }
    }

    fn next_change(&self, risk: Risk) -> Option<LayoutChange> {
        let mut update = BalancingUpdate {
            dead_after_seconds: Some(10),
            paused: Some(false),
            ..BalancingUpdate::default()
        };
        let node = 1 + below(self.scene.next_number.get() - 1);
        match (self.phase(), below(20)) {
            (Phase::Drain, _) => {
                update.replicas = Some(self.scene.final_replicas());
                // An unfinished raise can keep a group from being emptied.
                let catalog = self.cluster.catalog();
                let mut raised = catalog
                    .queues
                    .values()
                    .filter(|it| it.partitioning.raised_from.is_some())
                    .flat_map(|it| it.partitions());
                // So can tied resources, which only an operator may move.
                let plan = &self.scene.growth.borrow().plan;
                let is_pinned = plan
                    .iter()
                    .flat_map(|it| &it.warnings)
                    .any(|it| it.contains("a move would interrupt it"));
                update.groups =
                    (is_pinned || raised.any(|it| catalog.layout.is_closed(it.group))).then_some(4);
            }
            _ if self.cluster.catalog().layout.balancing.is_none() => {}
            (Phase::Load, _) if self.scene.plant.get() == Some(Plant::Dissolve) => {
                update.groups = Some(if percent(70) { 1 } else { 3 });
            }
            (Phase::Load, 10..) if self.scene.plant.get() == Some(Plant::Fence) => {
                update.replicas = Some(if percent(50) { 3 } else { 5 });
            }
            (Phase::Load, 0..=1) => {
                update.replicas = Some(if risk == Risk::SingleReplica { 1 } else { 3 });
            }
            (Phase::Load, 2..=3) => update.replicas = Some(if percent(60) { 5 } else { 3 }),
            (Phase::Load, 4 | 8) => update.groups = Some(1 + below(4) as u32),
            (Phase::Load, 5) => update.paused = Some(percent(30)),
            (Phase::Load, 6) if self.scene.may_lose(node) => {
                return Some(LayoutChange::Drain(node));
            }
            (Phase::Load, 9) => return Some(LayoutChange::CancelMove(self.any_group())),
            (Phase::Load, 7) => return Some(LayoutChange::CancelDrain(node)),
            _ => return None,
        }
        Some(LayoutChange::Balance(update))
    }
}
