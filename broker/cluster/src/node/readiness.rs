//! Whether this node is ready: it can serve, and another one may stop.

use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::Duration;

use millrace_model::admin::health::Health;
use millrace_model::ports::GroupStatus;
use millrace_model::{GroupId, Revision};
use tokio::time::Instant;

use super::Node;
use crate::membership::LeaderDoubt;

/// How long a starting node that has the catalog waits for the leaders of all data groups.
const START_MAX: Duration = Duration::from_secs(10);

impl Node {
    /// The reasons why this node is not ready, given the status of its `groups`. An unavailable
    /// data group counts only if all are, so that a load balancer keeps the node for the others.
    pub(crate) fn reasons(&self, groups: &[GroupStatus], health: &Health) -> Vec<String> {
        if let Some(reason) = self.membership().waits_for() {
            return vec![reason];
        }
        let objections = groups
            .iter()
            .filter_map(|it| Some((it.id, self.objection(it)?)));
        let (unavailable, mut reasons): (Vec<_>, Vec<_>) = objections.unzip();
        let can_serve =
            !unavailable.contains(&GroupId::CATALOG) && unavailable.len() + 1 < groups.len();
        if can_serve && self.has_started(&unavailable) {
            reasons.clear();
        }
        let symptoms = health.unreadiness(self.options.node).into_iter();
        reasons.extend(symptoms.map(|symptom| symptom.text.clone()));
        reasons.extend(self.balancing_objection());
        if reasons.is_empty() && self.awaits_first_format() {
            reasons.push("the new cluster has not agreed on its data format yet".to_owned());
        }
        let awaits_hold = self.awaits_hold.load(Ordering::Relaxed);
        reasons.extend(awaits_hold.then(|| "--hold: the hold is not in force yet".to_owned()));
        reasons
    }

    /// Whether a cluster that has just formed is about to raise its format.
    fn awaits_first_format(&self) -> bool {
        let (catalog, membership) = (self.catalog(), self.membership());
        if !self.is_new || catalog.revision != Revision(0) {
            return false;
        }
        let members = membership.members.get();
        let seen = members.keys().filter_map(|it| membership.formats.seen(*it));
        let own = membership.formats.versions().max;
        catalog.version < seen.map(|it| it.max).fold(own, Ord::min)
    }

    /// Whether the node has reached all leaders once, or has waited long enough for them.
    fn has_started(&self, unavailable: &[GroupId]) -> bool {
        let now = Instant::now();
        let mut end = self
            .start_ends
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let end = end.get_or_insert(now + START_MAX);
        let has_halted = |id: &GroupId| self.routes[id.0 as usize].halted_at().is_some();
        if unavailable.iter().all(has_halted) {
            *end = now;
        }
        *end <= now
    }

    /// The reason why `group` is unavailable through this node, if any.
    pub(super) fn objection(&self, group: &GroupStatus) -> Option<String> {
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
        let doubt = self.membership().members.doubt();
        match doubt.filter(|_| id == GroupId::CATALOG)? {
            LeaderDoubt::Unconfirmed => {
                Some(format!("node {leader} has not confirmed this node yet"))
            }
            LeaderDoubt::NoMajority(node) => {
                (node == leader).then(|| format!("group {id} has no leader with a majority"))
            }
        }
    }
}
