//! The decisions that depend on the health of several nodes.

use serde::Serialize;
use utoipa::ToSchema;

use super::condition::Readiness;
use super::{AssessedGroup, Condition, Health, Shortfall, Symptom};
use crate::GroupId;

/// A group that needs a node, for writes or for a repair.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct StopObstacle {
    /// The group's number.
    pub group: u32,
    /// Why its other replicas are not enough.
    pub reason: String,
}

impl AssessedGroup {
    fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }
}

impl Health {
    /// The lowest number of copies that any data group has.
    #[must_use]
    pub fn fewest_copies(&self) -> Option<usize> {
        let copies = self.groups.range(GroupId::DATA..).map(|(id, group)| {
            let voters = group.voters.iter();
            voters
                .filter(|voter| self.replica(*id, **voter).is_copy())
                .count()
        });
        copies.min()
    }

    /// The groups that would accept no writes, or could not finish a repair, if `node` stopped now.
    #[must_use]
    pub fn stop_obstacles(&self, node: u64) -> Vec<StopObstacle> {
        let mut obstacles = Vec::new();
        for (id, group) in &self.groups {
            let replica = self.replica(*id, node);
            let can_help_repair = replica.is_copy() || replica.has(Condition::Damaged);

            let mut reason = self.why_unwritable_without(node, *id, group);
            if reason.is_none() && can_help_repair {
                reason = self.why_damaged_without(node, *id, group);
            }
            if let Some(reason) = reason {
                obstacles.push(StopObstacle {
                    group: id.0,
                    reason,
                });
            }
        }
        obstacles
    }

    /// A group that may lose the last good copy of an event if `node` is removed.
    #[must_use]
    pub fn removal_obstacle(&self, node: u64) -> Option<StopObstacle> {
        self.groups.iter().find_map(|(id, group)| {
            let reason = self.why_damaged_without(node, *id, group)?;
            Some(StopObstacle {
                group: id.0,
                reason,
            })
        })
    }

    fn why_damaged_without(&self, node: u64, id: GroupId, group: &AssessedGroup) -> Option<String> {
        let mut others = group.voters.iter().filter(|voter| **voter != node);
        let has_other_copy = others
            .clone()
            .any(|voter| self.replica(id, *voter).is_copy());
        if has_other_copy || !group.voters.contains(&node) {
            return None;
        }

        let damaged = others.find(|voter| {
            let replica = self.replica(id, **voter);
            replica.has(Condition::Damaged) || replica.has(Condition::Unrepaired)
        })?;
        Some(format!(
            "node {damaged} has damaged data, and only node {node} may have a good copy"
        ))
    }

    /// The free space that a node's disk lacks. A node without a report lacks none.
    #[must_use]
    pub fn shortfall(&self, node: u64) -> Shortfall {
        let assessed = self.nodes.get(&node);
        assessed
            .map(|assessed| assessed.shortfall)
            .unwrap_or_default()
    }

    /// Whether a node's disk is about to refuse events.
    #[must_use]
    pub fn is_short_of_space(&self, node: u64) -> bool {
        self.shortfall(node).to_minimum > 0
    }

    fn why_unwritable_without(
        &self,
        node: u64,
        id: GroupId,
        group: &AssessedGroup,
    ) -> Option<String> {
        let mut writers = Vec::new();
        let mut reasons = Vec::new();
        for &voter in group.voters.iter().filter(|voter| **voter != node) {
            match self.replica(id, voter).write_obstacle() {
                None => writers.push(voter),
                Some(symptom) => reasons.push(symptom.text.clone()),
            }
        }

        // One of the remaining voters must be able to lead a majority.
        if self.has_connected_majority(group, &writers) || group.voters.is_empty() {
            return group
                .leader
                .is_none()
                .then(|| "there is no leader".to_owned());
        }

        for (position, first) in writers.iter().enumerate() {
            for second in &writers[position + 1..] {
                if !self.are_connected(*first, *second) {
                    reasons.push(format!(
                        "nodes {first} and {second} cannot reach each other"
                    ));
                }
            }
        }
        let symptoms = self.nodes().flat_map(|member| self.symptoms(member));
        let joining = symptoms
            .filter(|symptom| symptom.condition == Condition::Joining && symptom.group == Some(id));
        reasons.extend(joining.map(|symptom| symptom.text.clone()));

        if !reasons.is_empty() && self.replica(id, node).has(Condition::FullDisk) {
            reasons.push(format!(
                "node {node} is full too, so events are refused already"
            ));
        }

        Some(match group.voters.len() {
            _ if !reasons.is_empty() => reasons.join("; "),
            1 => format!("node {node} has the only replica"),
            voters => format!("a majority needs all {voters} voters"),
        })
    }

    /// Whether one of `voters` could lead a majority of the group that consists only of them. Their
    /// lag does not count, since a new leader can end it.
    #[must_use]
    pub fn could_serve_alone(&self, id: GroupId, voters: &[u64]) -> bool {
        let Some(group) = self.groups.get(&id) else {
            return false;
        };

        // If one of them has just failed as a leader too, the fault is not the present leader's.
        let able = Vec::from_iter(voters.iter().copied().filter(|voter| {
            let replica = self.replica(id, *voter);
            self.node(*voter).write_obstacle().is_none()
                && !replica.has(Condition::Halted)
                && !replica.has(Condition::Resigned)
        }));
        self.has_connected_majority(group, &able)
    }

    /// Whether one of `voters` reaches so many of the others that they are a majority.
    fn has_connected_majority(&self, group: &AssessedGroup, voters: &[u64]) -> bool {
        voters.iter().any(|leader| {
            let followers = voters
                .iter()
                .filter(|other| self.are_connected(*leader, **other));
            followers.count() >= group.majority()
        })
    }

    /// What keeps a group from electing a leader although most of its voters run with their data.
    #[must_use]
    pub fn election_obstacle(&self, id: GroupId) -> Option<&Symptom> {
        use Condition as C;

        let group = self.groups.get(&id)?;
        let running = Vec::from_iter(group.voters.iter().filter(|voter| {
            self.is_running(**voter) && !self.node(**voter).has(Condition::RolledBack)
        }));
        if running.len() < group.majority() {
            return None;
        }

        let symptoms = running.into_iter().flat_map(|voter| self.symptoms(*voter));
        let obstacles = symptoms.filter(|symptom| {
            matches!(
                symptom.condition,
                C::SlowSyncs
                    | C::SlowDisk
                    | C::VerySlowDisk
                    | C::StalledDisk
                    | C::FullDisk
                    | C::Resigned
                    | C::CutOff
                    | C::LosesPackets
                    | C::Unreachable
            )
        });
        obstacles.max_by_key(|symptom| symptom.condition)
    }

    fn are_connected(&self, first: u64, second: u64) -> bool {
        !self.nodes[&first].unreached.contains(&second)
            && !self.nodes[&second].unreached.contains(&first)
    }

    /// Why a node that can serve is not ready: its groups could not rely on it if another node
    /// stopped. If no node is better off, it stays ready, so that consumers can still connect.
    #[must_use]
    pub fn unreadiness(&self, node: u64) -> Vec<&Symptom> {
        let mut reasons = Vec::from_iter(self.with_readiness(node, Readiness::Yields));
        if reasons.is_empty() {
            return reasons;
        }

        let worst_condition = |node| {
            let symptoms = self.with_readiness(node, Readiness::Yields);
            symptoms.map(|symptom| symptom.condition).max()
        };
        let has_better_node = self.nodes().any(|other| {
            self.takes_clients(other) && worst_condition(other) < worst_condition(node)
        });
        // A node that has just started must not mistake its ignorance for an outage.
        let reports = self
            .nodes()
            .filter(|other| self.has_reported(*other))
            .count();
        if !has_better_node && reports * 2 > self.nodes.len() {
            reasons.retain(|symptom| has_stale_catalog(symptom));
        }
        reasons
    }

    fn with_readiness(&self, node: u64, readiness: Readiness) -> impl Iterator<Item = &Symptom> {
        let symptoms = self.symptoms(node).iter();
        symptoms.filter(move |symptom| symptom.condition.effects().readiness == readiness)
    }

    fn takes_clients(&self, node: u64) -> bool {
        self.with_readiness(node, Readiness::Out).next().is_none()
            && !self.symptoms(node).iter().any(has_stale_catalog)
    }

    /// The node on which retained events must free space so that a majority of a group has enough,
    /// and how many bytes. `droppable` estimates what they can free on a node. Returns `None` if a
    /// majority has space, or would still have none.
    ///
    /// A node without a report counts as having space, so that a restart deletes nothing.
    pub fn space_to_free(&self, id: GroupId, droppable: impl Fn(u64) -> u64) -> Option<(u64, u64)> {
        let group = self.groups.get(&id)?;
        let for_goal = |lacking: fn(Shortfall) -> u64| {
            let mut coverable = Vec::new();
            for voter in &group.voters {
                let bytes = lacking(self.nodes[voter].shortfall);
                if bytes == 0 || bytes <= droppable(*voter) {
                    coverable.push((*voter, bytes));
                }
            }
            coverable.sort_by_key(|(_, bytes)| *bytes);
            coverable.get(group.majority() - 1).copied()
        };

        for_goal(|shortfall| shortfall.to_target)
            .or_else(|| for_goal(|shortfall| shortfall.to_minimum))
            .filter(|(_, bytes)| *bytes > 0)
    }
}

/// Every request needs the current catalog.
fn has_stale_catalog(symptom: &Symptom) -> bool {
    symptom.group == Some(GroupId::CATALOG)
        && matches!(symptom.condition, Condition::Behind | Condition::NoAppends)
}
