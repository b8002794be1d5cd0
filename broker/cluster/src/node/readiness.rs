//! Decides whether this node is ready: it can serve requests, and another node may be stopped.

use std::sync::atomic::Ordering;
use std::time::Duration;

use millrace_model::admin::health::{Condition, Health};
use millrace_model::ports::GroupStatus;
use millrace_model::{GroupId, Revision};
use tokio::time::Instant;

use super::Node;
use crate::membership::UnconfirmedLeader;

/// How long a starting node that has the catalog waits for the leaders of all data groups.
const START_MAX: Duration = Duration::from_secs(10);

impl Node {
    /// The reasons why this node is not ready, given the status of its `groups`, which include
    /// group 0. The node is ready if there are none.
    pub(crate) fn reasons(&self, groups: &[GroupStatus], health: &Health) -> Vec<String> {
        if !self.membership().members.is_removed()
            && let Some(reason) = self.unfit_log_reason(health)
        {
            return vec![reason];
        }

        // Nothing else matters until the node is a member of a cluster.
        if let Some(reason) = self.membership().waits_for() {
            return vec![reason];
        }

        let mut reasons = self.group_reasons(groups);

        let symptoms = health.unreadiness(self.options.node).into_iter();
        reasons.extend(symptoms.map(|symptom| symptom.text.clone()));

        // Keep clients away until the node's settings and the first format have taken effect.
        reasons.extend(self.balancing_objection());
        if reasons.is_empty() && self.awaits_first_format() {
            reasons.push("the new cluster has not agreed on its data format yet".to_owned());
        }
        if self.awaits_hold.load(Ordering::Relaxed) {
            reasons.push("--hold: the hold is not in force yet".to_owned());
        }
        reasons
    }

    /// How this node's log does not fit the cluster's, if so, followed by the remedy.
    fn unfit_log_reason(&self, health: &Health) -> Option<String> {
        let node = self.options.node;
        let mut unfit = Vec::from_iter(health.symptoms(node));
        unfit.retain(|symptom| {
            matches!(
                symptom.condition,
                Condition::RolledBack | Condition::Conflict
            )
        });
        // A conflict comes first, since its remedy saves the data.
        let condition = unfit.iter().map(|symptom| symptom.condition).min()?;

        let members = self.membership().members.get();
        let address = members
            .get(&node)
            .map_or("HOST:PORT", |member| &member.address);
        let remedy = health.remedy(node, address, condition)?;
        let causes = Vec::from_iter(unfit.iter().map(|symptom| symptom.text.as_str()));
        Some(format!("{}. {}", causes.join("; "), remedy.text))
    }

    /// One reason for each unavailable group, or none if the node can serve despite them.
    ///
    /// While it starts, a node needs every group. Afterwards it needs group 0 and at least one data
    /// group, so that a load balancer keeps sending it requests for the groups that work.
    fn group_reasons(&self, groups: &[GroupStatus]) -> Vec<String> {
        let mut unavailable = Vec::new();
        let mut reasons = Vec::new();
        for group in groups {
            if let Some(reason) = self.unavailable_reason(group) {
                unavailable.push(group.id);
                reasons.push(reason);
            }
        }

        let available_count = groups.len() - unavailable.len();
        let has_catalog = !unavailable.contains(&GroupId::CATALOG);
        let can_serve = has_catalog && available_count > 1;
        if can_serve && self.finish_startup_if_due(&unavailable) {
            return Vec::new();
        }
        reasons
    }

    /// Whether the cluster has just formed, and has yet to raise its format to the highest one that
    /// its members support.
    fn awaits_first_format(&self) -> bool {
        let catalog = self.catalog();
        let has_just_formed = self.is_new && catalog.revision == Revision(0);
        if !has_just_formed {
            return false;
        }

        // A member that has not reported its formats yet does not lower the result.
        let membership = self.membership();
        let members = membership.members.get();
        let local_max = membership.formats.versions().max;
        let common_max = members
            .keys()
            .filter_map(|member| membership.formats.seen(*member))
            .map(|supported| supported.max)
            .fold(local_max, Ord::min);
        catalog.version < common_max
    }

    /// Returns whether the startup is over. It ends for good [`START_MAX`] after the first call, or
    /// earlier at a call that has no group left to wait for.
    fn finish_startup_if_due(&self, unavailable: &[GroupId]) -> bool {
        let now = Instant::now();
        let mut startup_end = self.start_ends.lock();
        let startup_end = startup_end.get_or_insert(now + START_MAX);

        // Waiting does not help a group that has halted.
        let has_halted = |id: &GroupId| self.routes[id.0 as usize].halted_at().is_some();
        if unavailable.iter().all(has_halted) {
            *startup_end = now;
        }
        *startup_end <= now
    }

    /// The reason why `group` is unavailable through this node, if any.
    pub(crate) fn unavailable_reason(&self, group: &GroupStatus) -> Option<String> {
        let id = group.id;
        if let Some(index) = self.routes[id.0 as usize].halted_at() {
            return Some(format!("group {id} has halted at log entry {index}"));
        }

        let Some(leader) = group.leader else {
            return Some(format!("group {id} has no leader with a majority"));
        };
        if leader == self.options.node {
            return None;
        }
        if !self.peers.reaches(leader) {
            return Some(format!(
                "node {leader} leads group {id} and cannot be reached"
            ));
        }

        // Group 0 has one more condition: its leader must have confirmed this node as a member, and
        // must not have reported that it lacks a majority.
        if id != GroupId::CATALOG {
            return None;
        }
        match self.membership().members.doubt()? {
            UnconfirmedLeader::Unconfirmed => {
                Some(format!("node {leader} has not confirmed this node yet"))
            }
            UnconfirmedLeader::NoMajority(node) if node == leader => {
                Some(format!("group {id} has no leader with a majority"))
            }
            UnconfirmedLeader::NoMajority(_) => None,
        }
    }
}
