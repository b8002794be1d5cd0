//! The cluster as the replicated log of the service.

use super::Cluster;
use crate::{node::arrivals, node::request, transfer::delivery_wait};
use bytes::Bytes;
use millrace_machine::Machine;
use millrace_model::config::link::ClusterTag;
use millrace_model::log::command::Receive;
use millrace_model::log::command::Settle;
use millrace_model::ports::{CatalogCopy, ClusterStatus, LeasedEvent, Relay};
use millrace_model::{
    BoxFuture, Catalog, GroupId, Outcome, PayloadRef, Proposal, Query, QueryResponse, QueueId,
    Refusal, ReplicatedLog, Revision, Tables, TopicId, Unavailable,
};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

impl ReplicatedLog for Cluster {
    fn commit(
        &self,
        group: GroupId,
        proposal: Proposal,
    ) -> BoxFuture<'_, Result<Outcome, Unavailable>> {
        request::commit(&self.node, group, proposal)
    }

    fn relayed(&self, home: GroupId, relay: Relay) -> BoxFuture<'_, Result<(), Unavailable>> {
        Box::pin(delivery_wait::wait(&self.node, home, relay))
    }

    fn receive(
        &self,
        group: GroupId,
        receive: Receive,
        wait: Duration,
    ) -> BoxFuture<'_, Result<Result<Vec<LeasedEvent>, Refusal>, Unavailable>> {
        Box::pin(request::receive(&self.node, group, receive, wait))
    }

    fn settle_and_receive(
        &self,
        group: GroupId,
        settle: Settle,
        receive: Receive,
        will_wait: bool,
    ) -> BoxFuture<'_, Result<(Outcome, Vec<LeasedEvent>), Unavailable>> {
        Box::pin(crate::node::exchange::request(
            &self.node, group, settle, receive, will_wait,
        ))
    }

    fn ready(
        &self,
        group: GroupId,
        queue: QueueId,
        wait: Duration,
    ) -> BoxFuture<'_, Result<Result<bool, Refusal>, Unavailable>> {
        Box::pin(request::ready(&self.node, group, queue, wait))
    }

    fn query(
        &self,
        group: GroupId,
        query: Query,
    ) -> BoxFuture<'_, Result<QueryResponse, Unavailable>> {
        Box::pin(request::query(&self.node, group, query))
    }

    fn query_stale(
        &self,
        group: GroupId,
        query: Query,
    ) -> BoxFuture<'_, Result<QueryResponse, Unavailable>> {
        Box::pin(async move {
            match self.node.group(group) {
                // With balancing on, a follower may be empty or removed.
                Ok(local) if local.is_leader() || !self.node.is_balanced() => {
                    local.query(query).await
                }
                _ => self.query(group, query).await,
            }
        })
    }

    fn payloads(
        &self,
        group: GroupId,
        places: Vec<PayloadRef>,
    ) -> BoxFuture<'_, Result<Vec<Bytes>, Unavailable>> {
        Box::pin(async move { request::payloads(&self.node, group, &places).await })
    }

    fn next_event(&self, group: GroupId, topic: TopicId, after: u64) -> BoxFuture<'_, ()> {
        Box::pin(arrivals::next_event(&self.node, group, topic, after))
    }

    fn adopted(
        &self,
        group: GroupId,
        revision: Revision,
    ) -> BoxFuture<'_, Result<(), Unavailable>> {
        Box::pin(request::adopted(&self.node, group, revision))
    }

    fn fresh(&self) -> BoxFuture<'_, Result<(), Unavailable>> {
        Box::pin(request::fresh(&self.node, self.node.meta_route()))
    }

    fn catalog(&self) -> Arc<Catalog> {
        self.node.catalog()
    }

    fn copy_catalog(&self) -> Box<dyn CatalogCopy> {
        Machine::<dyn Tables>::copy_catalog(self.node.catalog())
    }

    fn data_groups(&self) -> Vec<GroupId> {
        self.node
            .data_routes()
            .iter()
            .map(|group| group.id())
            .collect()
    }

    fn cluster_tag(&self) -> Option<ClusterTag> {
        Some(ClusterTag(
            self.membership.own.cluster_now()?.0.as_u64_pair().0,
        ))
    }

    fn postpone_changes(&self, time: Duration) -> BoxFuture<'_, ()> {
        Box::pin(self.node.postpone_changes(time))
    }

    fn traffic(&self) -> u64 {
        let routes = self.node.data_routes();
        routes
            .iter()
            .map(|route| route.view.traffic.load(Ordering::Relaxed))
            .sum()
    }

    fn remote_leader(&self, group: GroupId) -> Option<u64> {
        self.node.route(group).ok()?.leader().place().ok()?
    }

    fn demand(&self, group: GroupId, queue: QueueId) -> u32 {
        self.node
            .waiters()
            .get(group, queue)
            .map_or(0, |waiters| waiters.demand())
    }

    fn status(&self) -> ClusterStatus {
        let groups = self.node.statuses();
        let health = self.node.health(&groups);
        let members = self.membership.members.get();
        let incarnations = members
            .iter()
            .map(|(node, member)| (*node, member.incarnation.to_string()));

        ClusterStatus {
            node: self.membership.own.node,
            reasons: self.node.reasons(&groups, &health),
            is_removed: self.membership.members.is_removed(),
            storage_full: self.node.is_full(),
            health,
            is_held: self.catalog().recovery.is_held(),
            awaits_hold: self.node.awaits_hold.load(Ordering::Relaxed),
            is_clock_in_doubt: self.node.is_clock_in_doubt(),
            is_clock_steady: self.node.is_clock_steady(),
            catalog_time: *self.node.meta().view().sync.lock(),
            groups,
            version: self.catalog().version,
            incarnations: incarnations.collect(),
            ..ClusterStatus::default()
        }
    }
}
