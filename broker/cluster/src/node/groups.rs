//! Finds the groups of the cluster, and their replicas on this node.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use millrace_model::ports::GroupStatus;
use millrace_model::{Feature, GroupId, Revision, Unavailable};

use super::Node;
use crate::group::Group;
use crate::raft::leadership::Leader;
use crate::routing::route::Route;

impl Node {
    /// The replicas of data groups on this node.
    pub(crate) fn data(&self) -> Vec<Arc<Group>> {
        self.groups().skip(1).collect()
    }

    /// The routes to all open groups, group 0 first.
    pub(crate) fn routes(&self) -> Vec<Arc<Route>> {
        self.routes_from(GroupId::CATALOG)
    }

    /// The routes to the open data groups.
    pub(crate) fn data_routes(&self) -> Vec<Arc<Route>> {
        self.routes_from(GroupId::DATA)
    }

    fn routes_from(&self, first: GroupId) -> Vec<Arc<Route>> {
        let layout = &self.catalog.load().layout;
        let last = layout.last_group().max(self.membership().own.data_groups);
        let routes = self.routes[first.0 as usize..=last as usize].iter();
        routes
            .filter(|route| !layout.dissolved.contains(&route.id()))
            .cloned()
            .collect()
    }

    pub(crate) fn is_dissolved(&self, group: GroupId) -> bool {
        self.catalog.load().layout.dissolved.contains(&group)
    }

    /// The routes to all groups that may exist, even if the local catalog lacks them so far.
    pub(crate) fn possible_routes(&self) -> &[Arc<Route>] {
        &self.routes
    }

    pub(crate) fn meta_route(&self) -> &Arc<Route> {
        &self.routes[0]
    }

    pub(crate) fn route(&self, id: GroupId) -> Result<&Arc<Route>, Unavailable> {
        let may_exist = id.0 <= self.membership().own.data_groups || self.is_balanced();
        let route = match self.routes.get(id.0 as usize) {
            Some(route) if may_exist => route,
            _ => {
                return Err(Unavailable::NotReady(format!(
                    "this node has no group {id}"
                )));
            }
        };

        if let Some(index) = route.halted_at() {
            return Err(Unavailable::NotReady(format!(
                "group {id} has halted at log entry {index}: see `millrace doctor`"
            )));
        }
        Ok(route)
    }

    /// Whether balancing is on, so that nodes hold only some of the groups.
    pub(crate) fn is_balanced(&self) -> bool {
        self.catalog.load().layout.balancing.is_some()
    }

    /// Whether the node started without a cluster.
    pub(crate) fn is_new(&self) -> bool {
        self.is_new
    }

    /// Why a node with the setting `balance` is not ready yet. During an upgrade from format 1 it
    /// is ready, or the next node would never be upgraded.
    pub(super) fn balancing_objection(&self) -> Option<String> {
        if !self.awaits_balancing.load(Ordering::Relaxed) {
            return None;
        }
        if self.catalog().has(Feature::Layout) {
            return Some("--balance: balancing is not on yet".to_owned());
        }

        let reason = "--balance: balancing needs format 2, which not all nodes support yet";
        let is_forming = self.is_new && self.catalog().revision == Revision(0);
        is_forming.then(|| reason.to_owned())
    }

    /// Waits until balancing is on.
    pub(crate) async fn balanced(&self) {
        let mut layouts = self.meta.view().layout.subscribe();
        let _ = layouts.wait_for(|_| self.is_balanced()).await;
    }

    /// The status of all open groups, from local knowledge.
    pub(crate) fn statuses(&self) -> Vec<GroupStatus> {
        self.routes().iter().map(|route| route.status()).collect()
    }

    /// The replicas on this node, group 0 first.
    pub(crate) fn groups(&self) -> impl Iterator<Item = Arc<Group>> {
        self.routes.iter().filter_map(|route| route.replica())
    }

    /// The local replica. Without one, the error makes the caller look for the leader again.
    pub(crate) fn group(&self, id: GroupId) -> Result<Arc<Group>, Unavailable> {
        self.route(id)?.replica().ok_or(Unavailable::NoQuorum)
    }

    /// Whether requests need neither retries nor a confirmed leader: this node is the only voter,
    /// and no controller changes that.
    pub(crate) fn is_sole_voter(&self, leader: Leader) -> bool {
        leader == Leader::SoleVoter
            && (!self.is_balanced() || self.catalog.load().layout.nodes.len() == 1)
    }
}
