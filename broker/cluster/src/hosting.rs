//! Starts and deletes this node's replicas as the layout changes, and runs their background tasks.
//!
//! A replica is deleted only if both the layout and the group's leader, confirmed by a majority,
//! exclude this node. The deletion is first recorded in the identity file, so a restart finishes
//! it. A dissolved group needs no confirmation, because the catalog has checked that it is empty.
//!
//! It may use `transfer`, `node`, `routing`, `group`, `peer`, `membership`, `raft` and `waiting`.

pub(crate) mod comparison;
pub(crate) mod disk_relief;
pub(crate) mod reconcile;
mod repair;
mod resignation;
mod restoration;
pub(crate) mod scrub;
pub(crate) mod succession;
pub(crate) mod ticker;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use millrace_model::admin::layout::Layout;
use millrace_model::{Fault, GroupId, Revision, Unavailable};
use tokio::task::JoinSet;

use crate::group::{Group, check_whole};
use crate::node::{Lanes, Node};
use crate::raft::apply::{Applier, ApplyLane};
use crate::raft::fence::{Dropped, Fence};
use crate::raft::log_store::durable;
use crate::raft::types::Member;
use crate::routing::forward::placement::{PlacementReply, PlacementRequest};
use crate::routing::route::Route;
use crate::{
    group::purge, node::leaders, node::request, platform, raft::spill, routing::catalog_follower,
    transfer::outbox_relay, transfer::queue_mover, transfer::topic_mover,
};

const RETRY: Duration = Duration::from_millis(250);
const CONFIRM_MAX: Duration = Duration::from_secs(2);

/// The groups whose tables are open on this node.
pub(crate) struct Replicas {
    node: Arc<Node>,
    slots: BTreeMap<GroupId, Slot>,
}

/// This node's storage for one group, with or without a running replica. The tables stay open when
/// a replica is deleted, so that keyspace names are never reused.
struct Slot {
    route: Arc<Route>,
    lane: ApplyLane,
    /// Set once a replica of the group was deleted here, and kept when a new one takes its place.
    dropped: Option<Dropped>,
    tasks: JoinSet<()>,
}

impl Replicas {
    /// Starts the replicas that are on the disk, without their background tasks. `lanes` has the
    /// groups whose tables are already open.
    pub(crate) async fn open(node: &Arc<Node>, mut lanes: Lanes) -> Result<Self, Fault> {
        let meta = Slot {
            route: Arc::clone(node.meta_route()),
            lane: node.meta().applier().clone(),
            dropped: None,
            tasks: JoinSet::new(),
        };
        let mut slots = BTreeMap::from([(GroupId::CATALOG, meta)]);

        // The groups that the cluster was founded with, and all that have ever had a replica here.
        let stored = node.membership().own.stored();
        let mut hosted: BTreeSet<_> = (1..=stored.data_groups).map(GroupId).collect();
        hosted.retain(|group| !node.is_dissolved(*group));
        hosted.extend(node.log().groups().iter().chain(stored.dropped.keys()));

        let data_routes = node.possible_routes()[1..].iter();
        for route in data_routes.filter(|route| hosted.contains(&route.id())) {
            let dropped = stored.dropped.get(&route.id()).copied();
            let slot = match lanes.remove(&route.id()) {
                Some(lane) => Slot::new(node, route, lane, dropped).await?,
                None => Slot::open(node, route, dropped).await?,
            };
            if !slot.is_dropped() && !node.membership().own.has_conflict(route.id()) {
                route.unless_halted(slot.start(node).await)?;
            }
            slots.insert(route.id(), slot);
        }

        let node = Arc::clone(node);
        Ok(Self { node, slots })
    }

    /// Starts the background tasks of all running replicas.
    pub(crate) fn spawn_tasks(&mut self) {
        self.slots
            .values_mut()
            .for_each(|slot| slot.spawn_tasks(&self.node));
    }

    /// Stops all replicas, and makes their tables durable.
    pub(crate) async fn close(&mut self) -> Result<(), Fault> {
        for slot in self.slots.values_mut() {
            slot.tasks.shutdown().await;
        }

        // The state of a halted replica is inconsistent, and must not be flushed.
        for slot in self
            .slots
            .values()
            .filter(|slot| slot.route.bad_entry().is_none())
        {
            slot.lane.call_blocking(Applier::flush).await?;
            if let Some(group) = slot.route.replica() {
                group.raft().shutdown().await.map_err(stop_failed)?;
            }
            slot.lane.stop();
        }
        Ok(())
    }

    /// Starts, stops or deletes the replica of one group, as the layout requires. Returns false if
    /// the layout is not reached yet, so that the caller must retry.
    async fn adjust(&mut self, route: &Arc<Route>) -> Result<bool, Fault> {
        let node = &self.node;
        let id = route.id();

        // A replica that has halted or is in conflict keeps its data, regardless of the layout.
        if let Some(slot) = self.slots.get_mut(&id)
            && (route.bad_entry().is_some() || node.membership().own.has_conflict(id))
        {
            slot.stop().await?;
            spill::remove(node.spiller(), id).await?;
            return Ok(true);
        }

        let layout = Arc::clone(&node.catalog().layout);
        let is_dissolved = layout.dissolved.contains(&id);
        #[cfg(simulation)]
        let is_dissolved = is_dissolved
            || layout.retiring == Some(id)
                && millrace_store::simulation::DELETES_GROUPS_EARLY
                    .load(std::sync::atomic::Ordering::Relaxed);
        if is_dissolved {
            // Catalog changes that began before the dissolution may still wait for this group.
            route.note_adopted(Revision(u64::MAX));
            route.mirror.store(None);
            return match self.slots.get_mut(&id) {
                Some(slot) => slot.dissolve(node).await,
                None => Ok(true),
            };
        }

        // A layout that does not list the group, as with balancing off, requires nothing.
        let Some(is_assigned) = layout.assigns(id, node.options().node) else {
            return Ok(true);
        };
        if is_assigned && !self.slots.contains_key(&id) {
            self.slots.insert(id, Slot::open(node, route, None).await?);
        }
        let Some(slot) = self.slots.get_mut(&id) else {
            return Ok(true);
        };

        if !is_assigned && !slot.is_dropped() {
            slot.try_drop(node).await?;
        }

        // Erasing is repeatable, so this also finishes a deletion that a crash has interrupted. A
        // group that returns to this node begins without data.
        if slot.is_dropped() {
            slot.erase(node).await?;
            if !is_assigned {
                return Ok(true);
            }
            let returned = Dropped {
                fence: slot.fence(),
                has_returned: true,
            };
            slot.record(node, returned)?;
        }

        // This also restarts an unassigned replica that was stopped, but could not be dropped.
        if route.replica().is_none() {
            slot.start(node).await?;
            slot.spawn_tasks(node);
            tracing::info!(group = %id, "started a replica");
        }
        slot.found(node, &layout).await?;
        Ok(is_assigned)
    }
}

/// Adjusts the replicas whenever the layout changes. Never ends.
pub(crate) async fn run(node: Arc<Node>, replicas: Arc<tokio::sync::Mutex<Replicas>>) {
    let mut layouts = node.meta().view().layout.subscribe();
    loop {
        layouts.mark_unchanged();
        let mut has_reached_layout = true;
        for route in &node.possible_routes()[1..] {
            let adjusted = replicas.lock().await.adjust(route).await;
            if let Err(fault) = &adjusted
                && node.membership().should_log(&fault.to_string())
            {
                tracing::warn!(group = %route.id(), %fault, "cannot adjust a replica");
            }
            has_reached_layout &= adjusted.unwrap_or(false);
        }

        tokio::select! {
            _ = layouts.changed() => {}
            () = tokio::time::sleep(RETRY), if !has_reached_layout => {}
        }
    }
}

impl Slot {
    /// Opens the group's tables, and checks them against the log unless they are being deleted.
    async fn open(
        node: &Node,
        route: &Arc<Route>,
        dropped: Option<Dropped>,
    ) -> Result<Self, Fault> {
        let id = route.id();
        let tables = platform::waiting(|| node.tables().group(id))?;
        if dropped.is_none_or(|dropped| dropped.has_returned) {
            check_whole(&tables, node.log())?;
        }
        let lane = ApplyLane::open(id, tables, node.log().group(id), Arc::clone(&route.view))?;
        Self::new(node, route, lane, dropped).await
    }

    async fn new(
        node: &Node,
        route: &Arc<Route>,
        lane: ApplyLane,
        dropped: Option<Dropped>,
    ) -> Result<Self, Fault> {
        spill::add(node.spiller(), lane.tables().clone()).await?;
        Ok(Self {
            route: Arc::clone(route),
            lane,
            dropped,
            tasks: JoinSet::new(),
        })
    }

    /// Whether the replica was deleted, or is being deleted, and no new one has taken its place.
    fn is_dropped(&self) -> bool {
        self.dropped.is_some_and(|dropped| !dropped.has_returned)
    }

    fn fence(&self) -> Fence {
        self.dropped
            .map(|dropped| dropped.fence)
            .unwrap_or_default()
    }

    /// Starts the replica's Raft instance, and makes it available through the route.
    async fn start(&self, node: &Node) -> Result<(), Fault> {
        let view = Arc::clone(&self.route.view);
        let peers = Arc::clone(node.peers());
        let group = Group::start(self.lane.clone(), self.fence(), view, peers, node.options());
        let group = group.await?;
        #[cfg(simulation)]
        if self.dropped.is_some()
            && millrace_store::simulation::IGNORES_FENCES.load(std::sync::atomic::Ordering::Relaxed)
        {
            let mut founders = std::collections::BTreeMap::clone(&node.membership().members.get());
            founders.retain(|member, _| *member == node.options().node);
            group.found(&founders).await?;
        }
        self.route.set_replica(Some(Arc::new(group)));
        Ok(())
    }

    fn spawn_tasks(&mut self, node: &Arc<Node>) {
        let Some(replica) = self.route.replica() else {
            return;
        };

        let group = || Arc::clone(&replica);
        let route = || Arc::clone(&self.route);
        let shared_node = || Arc::clone(node);
        let tasks = &mut self.tasks;

        tasks.spawn(succession::follow(
            group(),
            route(),
            Arc::clone(node.peers()),
        ));
        tasks.spawn(leaders::announce(shared_node(), group(), route()));
        tasks.spawn(ticker::run(shared_node(), group()));
        let log = Arc::clone(node.log());
        tasks.spawn(purge::run(group(), log, node.options().snapshot_bytes));
        tasks.spawn(reconcile::run(shared_node(), group()));
        tasks.spawn(repair::run(shared_node(), group()));
        tasks.spawn(comparison::run(shared_node(), group()));
        tasks.spawn(restoration::stand_aside(shared_node(), group(), route()));

        if replica.id() != GroupId::CATALOG {
            tasks.spawn(catalog_follower::follow(Arc::clone(node.meta()), group()));
            tasks.spawn(disk_relief::run(shared_node(), group()));
            tasks.spawn(outbox_relay::run(shared_node(), group()));
            tasks.spawn(queue_mover::run(shared_node(), group()));
            tasks.spawn(topic_mover::run(shared_node(), group()));
            tasks.spawn(enable_elections(shared_node(), group()));
            tasks.spawn(report_halt(shared_node(), route()));
        }
    }

    /// Writes the first membership of a new group, if this replica is one of its founders.
    async fn found(&self, node: &Node, layout: &Layout) -> Result<(), Fault> {
        let (Some(forming), Some(group)) = (&layout.forming, self.route.replica()) else {
            return Ok(());
        };
        // A replica that has returned must not found its group a second time.
        if forming.group != self.route.id() || self.dropped.is_some() {
            return Ok(());
        }

        let founders: BTreeMap<u64, Member> = serde_json::from_str(&forming.founders)
            .map_err(|error| Fault::new("read the founders of a group", error))?;
        let identity = &node.membership().own;
        let founder = founders.get(&identity.node);
        if founder.is_some_and(|founder| founder.incarnation == identity.incarnation) {
            group.found(&founders).await?;
        }
        Ok(())
    }

    /// Stops the replica and records its deletion, if the group has removed it.
    async fn try_drop(&mut self, node: &Node) -> Result<(), Fault> {
        if self.must_keep_data(node) {
            return Ok(());
        }
        // Without a mirror, the group's statistics would vanish for a moment.
        if self.route.mirror.load().is_none() || self.exclusion(node).await.is_none() {
            return Ok(());
        }

        self.stop().await?;

        // The group may have added the replica again, and counted its acknowledgements. Only a
        // confirmation from after the stop rules that out.
        if let Some(fence) = self.exclusion(node).await {
            let dropped = Dropped {
                fence,
                has_returned: false,
            };
            self.record(node, dropped)?;
            tracing::info!(group = %self.route.id(), "deleting a replica that has moved away");
        }
        Ok(())
    }

    /// Whether a backup reads the replica, or it may be the last good copy.
    fn must_keep_data(&self, node: &Node) -> bool {
        Arc::strong_count(&self.route.readers) > 1
            || node.membership().own.is_set_apart(self.route.id())
    }

    /// Deletes the replica of a dissolved group. Returns false while it must keep its data.
    async fn dissolve(&mut self, node: &Node) -> Result<bool, Fault> {
        if self.must_keep_data(node) {
            return Ok(false);
        }
        self.stop().await?;
        self.erase(node).await?;
        Ok(true)
    }

    /// Asks the group's leader to confirm that this node is not a member. Returns the log position
    /// of the confirmation; `None` if this node is a member, or if no leader responds in time.
    async fn exclusion(&self, node: &Node) -> Option<Fence> {
        let request = PlacementRequest::Excludes {
            group: self.route.id(),
            node: node.options().node,
        };
        // If this node leads the group, it is a member.
        let reply = request::at_leader(node, &self.route, request, || async {
            Ok(PlacementReply::Excluded(None))
        });
        match tokio::time::timeout(CONFIRM_MAX, reply).await {
            Ok(Ok(PlacementReply::Excluded(fence))) => fence,
            _ => None,
        }
    }

    /// Stops the replica and its tasks, but keeps its data, so that it can be started again.
    async fn stop(&mut self) -> Result<(), Fault> {
        let Some(group) = self.route.replica() else {
            return Ok(());
        };
        self.route.set_replica(None);
        self.tasks.shutdown().await;
        group.shut_down().await?;

        // A new Raft instance would treat entries that are not synced yet as durable.
        durable(|done| self.lane.log().append(Vec::new(), done))
            .await
            .map_err(stop_failed)?;

        let lane = self.lane.clone();
        self.lane = platform::blocking(move || lane.detach())
            .await
            .map_err(stop_failed)?;
        Ok(())
    }

    /// Records a deletion or a return in the identity file. A failed write may leave either state,
    /// so the replica counts as dropped before a deletion is written and until a return is written.
    fn record(&mut self, node: &Node, dropped: Dropped) -> Result<(), Fault> {
        self.dropped = Some(Dropped {
            has_returned: false,
            ..dropped
        });

        let id = self.route.id();
        node.membership()
            .own
            .update(|identity| _ = identity.dropped.insert(id, dropped))?;
        self.dropped = Some(dropped);
        Ok(())
    }

    /// Deletes the data, the tables first, because their rows refer to the log.
    async fn erase(&mut self, node: &Node) -> Result<(), Fault> {
        let dropped = Dropped {
            fence: self.fence(),
            has_returned: false,
        };
        self.record(node, dropped)?;

        self.lane.call_blocking(Applier::erase).await?;
        let log = self.lane.log();
        if log.last().is_some() || log.read_vote().is_some() {
            let reset = durable(|done| log.reset(done)).await;
            reset.map_err(|error| Fault::new("delete the log of a group", error))?;
        }
        Ok(())
    }
}

fn stop_failed(error: impl std::fmt::Display) -> Fault {
    Fault::new("stop a group", error)
}

/// Wakes [`run`] when the replica halts.
async fn report_halt(node: Arc<Node>, route: Arc<Route>) {
    route.view.halted.notified().await;
    node.meta().view().layout.send_modify(|_| {});
}

/// Lets the replica stand for election once its log has passed the fence, unless this node's data
/// is unfit.
async fn enable_elections(node: Arc<Node>, group: Arc<Group>) {
    while !group.is_past_fence() {
        tokio::time::sleep(RETRY).await;
    }
    let may_stand = node.membership().own.may_stand(group.id());
    group.raft().runtime_config().elect(may_stand);
}

/// Confirms, as the leader, that `other` is in neither the latest nor the committed membership. The
/// response has the applied position as the fence, or none if `other` is a member.
pub(crate) async fn excludes(
    node: &Node,
    group: GroupId,
    other: u64,
) -> Result<PlacementReply, Unavailable> {
    let group = node.group(group)?;
    group.linear(node.commit_deadline()).await?;

    let (latest, _) = group.members().await?;
    let (applied, committed) = group.applier().ask(|applier| Ok(applier.state()))?;
    let is_member = latest.contains(&other) || committed.membership().get_node(&other).is_some();
    if is_member {
        return Ok(PlacementReply::Excluded(None));
    }
    Ok(PlacementReply::Excluded(applied.as_ref().map(Fence::at)))
}
