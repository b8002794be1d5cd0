//! The one model of a cluster's health.
//!
//! [`assess`] turns the nodes' reports into symptoms. One table says what each kind of symptom
//! means for copies, writes, leadership, readiness and alarms, and [`Health`] answers from it.

mod clocks;
mod condition;
mod decisions;
mod divergence;
mod facts;
mod packets;
mod remedies;
mod symptoms;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use crate::GroupId;
pub use clocks::{AGREEMENT_MS, TIME_OFFSET_MS};
use condition::Leading;
pub use condition::{Condition, Symptom};
pub use decisions::StopObstacle;
pub use divergence::{Comparison, Divergence};
pub use facts::{
    ClockVerdict, GroupFacts, GroupTime, MemberFacts, NodeFacts, Phase, ReplicaProblem,
    ReplicaVitals, Role, Shortfall, Vitals,
};
pub use symptoms::{LAG_MAX, LATE_WRITE, SLOW_SYNC, TOLERATED_SYNC, VERY_SLOW_SYNC};

/// The health of all nodes and replicas, as one node knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    nodes: BTreeMap<u64, AssessedNode>,
    groups: BTreeMap<GroupId, AssessedGroup>,
    times: BTreeMap<GroupId, GroupTime>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct AssessedNode {
    /// Its own symptoms, followed by those of its replicas.
    symptoms: Vec<Symptom>,
    has_reported: bool,
    /// The members to which it has no connection, or none that carries large packets.
    unreached: BTreeSet<u64>,
    shortfall: Shortfall,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct AssessedGroup {
    leader: Option<u64>,
    voters: Vec<u64>,
}

/// Judges each node and each replica.
#[must_use]
pub fn assess(nodes: &BTreeMap<u64, NodeFacts>, groups: &BTreeMap<GroupId, GroupFacts>) -> Health {
    let facts = symptoms::Facts::new(nodes, groups);
    let mut health = Health::default();

    let members = groups.values().flat_map(|group| group.members.keys());
    for node in BTreeSet::from_iter(members.chain(nodes.keys())) {
        let assessed = health.nodes.entry(*node).or_default();
        assessed.symptoms = facts.of_node(*node);
        if let Some(vitals) = nodes
            .get(node)
            .and_then(|reported| reported.vitals.as_ref())
        {
            assessed.symptoms.extend(clocks::of_node(*node, vitals));
            assessed.has_reported = true;
            assessed.unreached = vitals.unreached.keys().copied().collect();
            assessed.unreached.extend(&vitals.lossy_peers);
            assessed.shortfall = vitals.shortfall;
            for (group, divergence) in &vitals.divergences {
                assessed.symptoms.extend(divergence.symptoms(*group, *node));
            }
        }
    }

    for (id, group) in groups {
        let mut voters = Vec::new();
        for (node, member) in &group.members {
            let assessed = health.nodes.entry(*node).or_default();
            assessed.symptoms.extend(facts.of_replica(*id, *node));
            if member.role == Role::Voter {
                voters.push(*node);
            }
        }
        let leader = group.leader;
        health.groups.insert(*id, AssessedGroup { leader, voters });
    }

    // A group's time is its leader's concern, since the leader proposes it.
    health.times = clocks::group_times(nodes, groups);
    for symptom in clocks::of_groups(&health.times, health.nodes.len()) {
        if let Some(leader) = symptom.group.and_then(|id| groups[&id].leader) {
            let assessed = health.nodes.entry(leader).or_default();
            assessed.symptoms.push(symptom);
        }
    }
    health
}

impl Health {
    /// The members of the cluster.
    pub fn nodes(&self) -> impl Iterator<Item = u64> {
        self.nodes.keys().copied()
    }

    /// The symptoms of a node and of its replicas.
    #[must_use]
    pub fn symptoms(&self, node: u64) -> &[Symptom] {
        self.nodes
            .get(&node)
            .map_or(&[], |assessed| &assessed.symptoms)
    }

    /// Whether a node's report has arrived, directly or through another node.
    #[must_use]
    pub fn has_reported(&self, node: u64) -> bool {
        self.nodes
            .get(&node)
            .is_some_and(|assessed| assessed.has_reported)
    }

    /// Whether a node is known to run, even if its reports do not arrive.
    #[must_use]
    pub fn is_running(&self, node: u64) -> bool {
        self.has_reported(node) || self.node(node).has(Condition::Unreachable)
    }

    /// The leader of a group, as far as this node knows.
    #[must_use]
    pub fn leader(&self, group: GroupId) -> Option<u64> {
        self.groups.get(&group)?.leader
    }

    /// The main reason why a running node needs an operator.
    #[must_use]
    pub fn sickness(&self, node: u64) -> Option<&Symptom> {
        let symptoms = self.symptoms(node).iter();
        root_cause(symptoms.filter(|symptom| symptom.condition.is_sickness()))
    }

    /// The health of the node itself, ignoring the symptoms of individual replicas.
    #[must_use]
    pub fn node(&self, node: u64) -> ReplicaHealth<'_> {
        ReplicaHealth {
            of_node: self.symptoms(node),
            group: None,
        }
    }

    /// The health of a member of a group.
    #[must_use]
    pub fn replica(&self, group: GroupId, node: u64) -> ReplicaHealth<'_> {
        ReplicaHealth {
            of_node: self.symptoms(node),
            group: Some(group),
        }
    }
}

/// The verdict on one replica.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaHealth<'a> {
    of_node: &'a [Symptom],
    group: Option<GroupId>,
}

impl<'a> ReplicaHealth<'a> {
    fn symptoms(self) -> impl Iterator<Item = &'a Symptom> {
        let of_node = self.of_node.iter();
        of_node.filter(move |symptom| symptom.group.is_none() || symptom.group == self.group)
    }

    fn with_leading(self, leading: Leading) -> impl Iterator<Item = &'a Symptom> {
        self.symptoms()
            .filter(move |symptom| symptom.condition.effects().leading == leading)
    }

    fn lead_obstacles(self) -> impl Iterator<Item = &'a Symptom> {
        self.symptoms()
            .filter(|symptom| symptom.condition.effects().leading != Leading::Fit)
    }

    /// Whether it has this condition.
    #[must_use]
    pub fn has(self, condition: Condition) -> bool {
        self.symptoms()
            .any(|symptom| symptom.condition == condition)
    }

    /// Whether it is a complete, current and intact copy on a running node.
    #[must_use]
    pub fn is_copy(self) -> bool {
        self.symptoms()
            .all(|symptom| symptom.condition.effects().is_copy)
    }

    /// Why its group cannot rely on it for a majority.
    #[must_use]
    pub fn write_obstacle(self) -> Option<&'a Symptom> {
        root_cause(
            self.symptoms()
                .filter(|symptom| !symptom.condition.effects().accepts_writes),
        )
    }

    /// Why it should not be given the leadership. Whatever keeps it from being a copy or from
    /// accepting writes is such a reason too.
    #[must_use]
    pub fn lead_obstacle(self) -> Option<&'a Symptom> {
        root_cause(self.lead_obstacles())
    }

    /// Orders the candidates for leadership, the best first. `None` is a fit one.
    #[must_use]
    pub fn rank(self) -> Option<Condition> {
        self.lead_obstacles().map(|symptom| symptom.condition).max()
    }

    /// Why it should hand its group over if it leads.
    #[must_use]
    pub fn reason_to_leave(self) -> Option<&'a Symptom> {
        self.with_leading(Leading::Leaves)
            .max_by_key(|symptom| symptom.condition)
    }

    /// Whether it should take over from a leader that has this reason to leave.
    #[must_use]
    pub fn can_relieve(self, reason: &Symptom) -> bool {
        self.with_leading(Leading::Barred).next().is_none() && self.rank() < Some(reason.condition)
    }

    /// Whether it has trouble now, after which a probation begins.
    #[must_use]
    pub fn is_troubled(self) -> bool {
        self.write_obstacle().is_some() || self.reason_to_leave().is_some()
    }
}

/// The symptom that best explains the others: a sick node makes its replicas lag.
fn root_cause<'a>(symptoms: impl Iterator<Item = &'a Symptom>) -> Option<&'a Symptom> {
    symptoms.max_by_key(|symptom| {
        let is_sick_node = symptom.group.is_none() && symptom.condition.is_sickness();
        (is_sick_node, symptom.condition)
    })
}
