//! [`Cluster`], the API that other crates use, and the port that serves other nodes. Any node
//! accepts any request, wherever the group's leader is.
//!
//! It may use every other folder.

mod log;
pub(crate) mod peer_port;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use millrace_model::admin::layout::{ClusterPlan, LayoutChange};
use millrace_model::catalog::{Movable, MoveRequest};
use millrace_model::config::link::Activity;
use millrace_model::observe::board::StatsRegistry;
use millrace_model::observe::key_uses::{KeyUses, LastUses};
use millrace_model::observe::plugin_log::{LogQuery, NodeLog};
use millrace_model::observe::push_status::PushHistory;
use millrace_model::observe::refusals::{RecentRefusals, RefusalCounts, RefusalsByTopic};
use millrace_model::observe::report::Report;
use millrace_model::ports::{
    ByNode, ChangeError, ClusterStatus, MemberChange, NodeFormats, Pieces,
};
use millrace_model::rollout::backtest::{BacktestTask, BacktestsWanted};
use millrace_model::rollout::change::{ChangeScore, ChangeScores};
use millrace_model::rollout::score::{DeploymentId, Score};
use millrace_model::{
    BoxFuture, ClusterAdmin, Fault, GroupId, NodeReports, QueueId, ReplicatedLog, Revision,
    Timestamp, TopicId, Unavailable,
};
use millrace_transport::Listener;
use prometheus_client::registry::Registry;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::backup::{self, Exports};
use crate::cluster::peer_port::PeerPort;
use crate::group::Group;
use crate::group::members;
use crate::hosting::{self, Replicas};
use crate::membership::MembershipView;
use crate::membership::identity::IdentityFile;
use crate::node::{self, Node};
use crate::observe::metrics::Metrics;
use crate::options::ClusterOptions;
use crate::peer::peers::Peers;
use crate::placement::controller::Controller;
use crate::raft::bad_entry::BadEntry;
use crate::raft::leadership::Leader;
use crate::{
    admin::change, admin::formation, admin::hold, admin::removed, admin::version, node::leaders,
    observe::mirror, observe::node_reports, placement::join, placement::leader_balance,
    raft::spill, routing::catalog_follower, transfer::reservation,
};

/// Timeout for transferring the leadership of one group at shutdown.
const HAND_OVER_MAX: Duration = Duration::from_secs(2);
const FAILURE_INTERVAL: Duration = Duration::from_secs(1);

/// The Raft layer of this node: its log, its tables, its groups and its peers. It implements
/// [`ReplicatedLog`], [`ClusterAdmin`] and [`NodeReports`].
///
/// Its futures are boxed, so that their code is compiled here, once, and not again in each crate
/// that awaits them.
pub struct Cluster {
    pub(crate) node: Arc<Node>,
    pub(crate) membership: Arc<MembershipView>,
    replicas: Arc<tokio::sync::Mutex<Replicas>>,
    controller: Arc<Controller>,
    exports: Arc<Exports>,
    /// Whether peers can connect to it.
    pub(crate) listens: bool,
    /// The background tasks, which end with the node.
    tasks: parking_lot::Mutex<JoinSet<()>>,
}

impl Cluster {
    /// Registers the metrics of the log, tables, groups and peers, which are read at each scrape.
    pub fn register_metrics(&self, registry: &mut Registry) {
        registry.register_collector(Box::new(Metrics(Arc::clone(&self.node))));
    }

    /// The current queue and topic stats of each group.
    #[must_use]
    pub fn stats_registries(&self) -> Vec<Arc<StatsRegistry>> {
        self.node
            .routes()
            .iter()
            .map(|route| route.stats())
            .collect()
    }

    /// Opens the log and tables, and starts every group. A single node returns once all previously
    /// acknowledged entries are applied. A member of a larger cluster returns at once, and reports
    /// that it is not ready until it knows a leader.
    ///
    /// # Errors
    /// A [`Fault`] if data is damaged, lost, in use, or belongs to another node. Data is never
    /// discarded as a repair.
    pub fn start(options: ClusterOptions) -> BoxFuture<'static, Result<Self, Fault>> {
        Box::pin(Self::open(options))
    }

    async fn open(mut options: ClusterOptions) -> Result<Self, Fault> {
        options
            .log
            .opening_read_bytes
            .get_or_insert(node::verification::START_READ_BYTES);

        let mut identity = IdentityFile::open(
            &options.dir,
            options.node,
            options.format_version_max,
            options.data_groups,
        )?;

        // Damage in the log can be repaired only from other nodes.
        let was_founded_alone = identity.get().founders.len() == 1;
        options.log.opens_damaged = !was_founded_alone || !options.members.is_empty();
        let (log, tables) = node::open(&options, identity.was_opened())?;
        identity.opened(log.is_new())?;
        if identity.get().cluster.is_none() {
            identity.update(|stored| stored.is_joining = options.join.is_some())?;
        }

        let membership = Arc::new(MembershipView::new(identity, &options));
        let peers = Arc::new(Peers::new(Arc::clone(&membership)));
        // Raft keeps only the text of a fault, such as that of an entry that it cannot replay.
        let or_damage = |fault: Fault| match log.damage() {
            Some(_) => Fault::damage("replay the log", fault),
            None => fault,
        };
        let started = Node::start(options, Arc::clone(&log), tables, peers).await;
        let (node, lanes) = started.map_err(or_damage)?;
        let node = Arc::new(node);
        node.note_version()?;

        let replicas = Replicas::open(&node, lanes).await.map_err(or_damage)?;
        let mut cluster = Self {
            replicas: Arc::new(replicas.into()),
            controller: Arc::new(Controller::new(&node)),
            exports: Arc::default(),
            node,
            membership,
            listens: false,
            tasks: parking_lot::Mutex::new(JoinSet::new()),
        };

        cluster.listen().await?;
        cluster.replicas.lock().await.spawn_tasks();
        cluster.spawn_tasks();
        cluster.begin().await?;
        Ok(cluster)
    }

    /// Whether the list of initial members names no other node.
    fn is_first_alone(&self) -> bool {
        let mut list = self.membership.founding.list.keys();
        list.all(|node| *node == self.membership.own.node)
    }

    /// Whether the node has peers, or may get some.
    async fn has_peers(&self) -> Result<bool, Fault> {
        let (members, _) = self.node.meta().members().await?;
        let founders = self.membership.own.founders();
        let was_added = self.membership.own.cluster_now().is_some() && founders.is_empty();
        let has_others = founders
            .keys()
            .chain(&members)
            .any(|node| *node != self.membership.own.node);
        Ok(was_added || has_others || !self.membership.founding.list.is_empty())
    }

    /// Listens for peers, unless the node is alone and was not given a list.
    async fn listen(&mut self) -> Result<(), Fault> {
        self.listens = self.has_peers().await?;
        if !self.listens {
            return Ok(());
        }

        let options = self.node.options();
        let address = options.peer_listen;
        let checked = options.check_encryption();
        checked.map_err(|why| Fault::new("listen for peers", why))?;
        let listener = Listener::bind(address).await;
        let fault = |error| Fault::new(&format!("listen for peers on {address}"), error);
        let listener = listener.map_err(fault)?;

        let port = Arc::new(PeerPort {
            node: Arc::clone(&self.node),
            controller: Arc::clone(&self.controller),
            exports: Arc::clone(&self.exports),
        });
        let encryption = options.encryption.clone();
        self.tasks.lock().spawn(listener.run(port, encryption));
        Ok(())
    }

    fn spawn_tasks(&self) {
        let mut tasks = self.tasks.lock();
        let node = &self.node;
        let spiller = Arc::clone(node.spiller());
        tasks.spawn(spill::run(spiller, node.options().spill.pause));
        tasks.spawn(hosting::run(Arc::clone(node), Arc::clone(&self.replicas)));
        tasks.spawn(hosting::scrub::run(Arc::clone(node)));
        tasks.spawn(hosting::scrub::repeat(Arc::clone(node)));
        tasks.spawn(leaders::run(Arc::clone(node)));
        tasks.spawn(mirror::run(Arc::clone(node)));
        tasks.spawn(Arc::clone(&self.exports).run_expiry());
        tasks.spawn(leader_balance::run(Arc::clone(node)));
        let shared_node = Arc::clone(node);
        tasks.spawn(catalog_follower::forget(
            Arc::clone(node.meta()),
            move || shared_node.data_routes(),
        ));
        tasks.spawn(Arc::clone(&self.controller).run(node.is_new()));
        tasks.spawn(version::run(Arc::clone(node), node.is_new()));
        tasks.spawn(removed::run(Arc::clone(node)));
        tasks.spawn(Arc::clone(node).verify_stored_data());
        tasks.spawn(Arc::clone(node).leave_groups_when_sick());
        tasks.spawn(Arc::clone(node).probe_large_packets());
    }

    /// Forms, joins or resumes the cluster.
    async fn begin(&self) -> Result<(), Fault> {
        let has_cluster = self.membership.own.cluster_now().is_some();
        let founders = self.membership.own.founders();
        if self.membership.own.stored().is_joining {
            self.tasks.lock().spawn(join::run(Arc::clone(&self.node)));
        } else if has_cluster && !founders.is_empty() {
            formation::form(&self.node, &self.membership, founders).await?;
        } else if !has_cluster && self.is_first_alone() {
            let listed = self
                .membership
                .founding
                .list
                .get(&self.membership.own.node)
                .cloned();
            let address = listed.unwrap_or_else(|| self.node.options().peer_listen.to_string());
            formation::alone(&self.node, &self.membership, &address).await?;
        } else if !has_cluster {
            let node = Arc::clone(&self.node);
            let membership = Arc::clone(&self.membership);
            self.tasks
                .lock()
                .spawn(formation::together(node, membership));
        }

        // A single node is its own majority, and need not wait for a poll.
        let (_, voters) = self.node.meta().members().await?;
        self.node
            .compare_clocks(&Vec::from_iter(voters), &BTreeMap::new());

        self.recover().await?;
        version::raise_alone(&self.node).await;
        if !self.node.meta().is_leader() || !hold::attempt(&self.node).await {
            self.tasks.lock().spawn(hold::run(Arc::clone(&self.node)));
        }

        self.tasks.lock().spawn(Arc::clone(&self.node).monitor());
        self.tasks
            .lock()
            .spawn(reservation::maintain(Arc::clone(&self.node)));
        Ok(())
    }

    /// Waits until the log is applied in each group whose only voter is this node. Other groups
    /// need a leader to know what is committed, and a leader applies all of it before it serves.
    async fn recover(&self) -> Result<(), Fault> {
        for group in self.node.groups() {
            let recovered = self.recover_group(&group).await;
            self.node.possible_routes()[group.id().0 as usize].unless_halted(recovered)?;
        }
        self.warn_of_list().await
    }

    async fn recover_group(&self, group: &Group) -> Result<(), Fault> {
        /// Replaying a log of many segments takes a while.
        const PATIENCE: Duration = Duration::from_secs(600);
        let (_, voters) = group.members().await?;
        if !voters.iter().eq([&self.membership.own.node]) || !group.is_past_fence() {
            return Ok(());
        }

        // The only voter need not wait for an election timeout.
        let elected = group.raft().trigger().elect(false).await;
        elected.map_err(|error| Fault::new("recover", error))?;
        let recovered = group.raft().wait_for_recovery(Some(PATIENCE)).await;
        recovered
            .map_err(|error| Fault::new("recover", format!("group {}: {error}", group.id())))?;

        let deadline = Instant::now() + PATIENCE;
        let leadership = self.node.possible_routes()[group.id().0 as usize].leadership();
        let mut leader = leadership.subscribe();
        let mut suspensions = group.view().is_suspended.subscribe();
        let is_settled = async {
            tokio::select! {
                biased;
                _ = leader.wait_for(|leader| *leader != Leader::Unknown) => {}
                _ = suspensions.wait_for(|is_suspended| *is_suspended) => {}
            }
        };
        let _ = tokio::time::timeout_at(deadline, is_settled).await;

        // No other node can bring this catalog up to date.
        match group.applier().tables().row_damage() {
            Some(damage) if group.id() == GroupId::CATALOG && group.is_suspended() => Err(damage),
            _ => Ok(()),
        }
    }

    /// Warns if `--cluster`, which applies only to the first start, differs from the members.
    async fn warn_of_list(&self) -> Result<(), Fault> {
        let (members, _) = self.node.meta().members().await?;
        let list = &self.membership.founding.list;
        if self.node.options().join.is_some() {
            if members.len() == 1 && self.membership.own.founders().len() == 1 {
                let reason = "this data directory holds a cluster of its own: use an empty one";
                return Err(Fault::new("join a cluster", reason));
            }
        } else if !members.is_empty() && !list.is_empty() && !list.keys().eq(&members) {
            tracing::warn!(
                ?members,
                "the cluster's members differ from --cluster; using the stored members"
            );
        }
        Ok(())
    }

    /// The time of day. If a majority of the voters contradicts this machine's clock, it is theirs.
    #[must_use]
    pub fn time_of_day(&self) -> Timestamp {
        self.node.peers().wall_clock.now()
    }

    /// Resolves with the reason when a group has failed. The process must then exit, since it must
    /// not serve without consensus.
    pub fn failed(&self) -> BoxFuture<'_, Fault> {
        // Raft's metrics change with every batch, so this polls.
        Box::pin(async move {
            loop {
                let routes = self
                    .node
                    .possible_routes()
                    .iter()
                    .filter(|route| route.replica().is_some());
                // A group that waits for its disk must not hide the failure of another.
                let failures = join_all(
                    routes.map(|route| tokio::time::timeout(FAILURE_INTERVAL, route.failure())),
                )
                .await;
                if let Some(fault) = failures.into_iter().flatten().flatten().next() {
                    // Raft keeps only the text of a fault, but the log knows of its damage.
                    if self.node.log().damage().is_some() && !fault.is_disk_full() {
                        return Fault::damage("the log is damaged", fault);
                    }
                    return fault;
                }
                tokio::time::sleep_until(millrace_transport::next_tick(FAILURE_INTERVAL)).await;
            }
        })
    }

    /// The entry of group 0 that could not be applied, if that is why the node has failed.
    #[must_use]
    pub fn bad_catalog_entry(&self) -> Option<&BadEntry> {
        self.node.meta_route().bad_entry()
    }

    /// Tells the other nodes that this one is about to exit, so that they no longer count on it.
    pub fn announce_stop(&self) {
        self.node
            .readings
            .is_stopping
            .store(true, Ordering::Relaxed);
    }

    /// Transfers each group that this node leads to the best other voter, if there is one, within a
    /// few seconds. This avoids the wait for an election after a planned stop.
    pub fn hand_over(&self) -> BoxFuture<'_, ()> {
        Box::pin(async { drop(join_all(self.node.groups().map(hand_over)).await) })
    }

    /// Refuses to add this node to itself, and any node that could not reach this one.
    fn check_addition(&self, new: u64) -> Result<(), ChangeError> {
        let node = self.membership.own.node;
        let mut reasons = Vec::new();
        if new == node {
            reasons.push(format!(
                "node {node} is this node and already a member: add a node with another number"
            ));
        }
        if !self.listens {
            reasons.push(format!(
                "other nodes cannot reach node {node} yet: restart node {node} with \
                 --peer-listen :PORT --cluster {node}=HOST:PORT"
            ));
        }

        if reasons.is_empty() {
            return Ok(());
        }
        Err(ChangeError::Conflict(reasons.join("; ")))
    }

    /// The format versions that each member supports.
    fn formats(&self) -> Vec<NodeFormats> {
        let members = self.membership.members.get();
        self.membership.formats.of(members.keys().copied())
    }

    /// Ends all long polls, each of which returns what it has.
    pub fn drain(&self) {
        self.node.waiters().close();
    }

    /// Stops the groups, makes everything durable and closes log and tables.
    ///
    /// # Errors
    /// A [`Fault`] if data could not be made durable.
    pub fn stop(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(self.close())
    }

    async fn close(&self) -> Result<(), Fault> {
        self.drain();
        // Locked first, so that no replica is left half started or half stopped.
        let mut replicas = self.replicas.lock().await;
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        tasks.shutdown().await;
        self.exports.close_all();
        replicas.close().await?;
        self.node.peers().close();
        spill::settled(self.node.spiller()).await;
        self.node
            .log()
            .close()
            .map_err(|error| Fault::new("close the log", error))
    }
}

/// Hands a group that this node leads to another voter.
async fn hand_over(group: Arc<Group>) {
    if group.leader() != Leader::Local {
        return;
    }
    let Some(to) = members::successor(&group) else {
        return;
    };
    if let Err(error) = members::transfer(&group, to, HAND_OVER_MAX).await
        && group.is_leader()
    {
        tracing::warn!(group = %group.id(), to, %error, "leadership transfer failed");
    }
}

impl ClusterAdmin for Cluster {
    fn cluster_status(&self) -> BoxFuture<'_, ClusterStatus> {
        Box::pin(async move {
            self.node.thawed().await;
            let routes = self.node.routes();
            let groups = routes.iter().map(|group| change::status(&self.node, group));
            let (groups, ()) = tokio::join!(join_all(groups), self.node.poll_members());
            ClusterStatus {
                health: self.node.health(&groups),
                halted: node_reports::halted(&self.node, &groups).await,
                groups,
                nodes: self.formats(),
                addresses: self
                    .membership
                    .members
                    .get()
                    .iter()
                    .map(|(node, member)| (*node, member.address.clone()))
                    .collect(),
                ..self.status()
            }
        })
    }

    fn backup(&self) -> BoxFuture<'_, Result<Box<dyn Pieces>, Unavailable>> {
        Box::pin(backup::take(&self.node, &self.exports))
    }

    fn plan(
        &self,
        change: Option<LayoutChange>,
    ) -> BoxFuture<'_, Result<ClusterPlan, ChangeError>> {
        Box::pin(async move {
            let (plan, status) = tokio::join!(self.controller.plan(change), self.cluster_status());
            Ok(ClusterPlan {
                health: status.health,
                ..plan?
            })
        })
    }

    fn admit_move(
        &self,
        request: MoveRequest,
    ) -> BoxFuture<'_, Result<(Vec<Movable>, GroupId), ChangeError>> {
        Box::pin(self.controller.admit_move(request))
    }

    fn change_members(&self, change: MemberChange) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            match change {
                MemberChange::Add { node, .. } => self.check_addition(node)?,
                MemberChange::Remove { node } if self.node.is_balanced() => {
                    return self.controller.evict(node).await;
                }
                _ => {}
            }
            Ok(change::change_members(&self.node, change).await?)
        })
    }
}

impl NodeReports for Cluster {
    fn plugin_logs(&self, query: LogQuery) -> BoxFuture<'_, ByNode<NodeLog>> {
        Box::pin(node_reports::logs(&self.node, query))
    }

    fn scores(&self, deployment: DeploymentId) -> BoxFuture<'_, ByNode<Score>> {
        Box::pin(node_reports::scores(&self.node, deployment))
    }

    fn backtests(&self, wanted: BacktestsWanted) -> BoxFuture<'_, ByNode<Vec<BacktestTask>>> {
        Box::pin(node_reports::backtests(&self.node, wanted))
    }

    fn lacks_plugins(&self, digests: Vec<String>) -> BoxFuture<'_, ByNode<bool>> {
        Box::pin(node_reports::lacks_plugins(&self.node, digests))
    }

    fn links(&self) -> BoxFuture<'_, ByNode<BTreeMap<u64, Activity>>> {
        Box::pin(node_reports::links(&self.node))
    }

    fn push_attempts(&self, queue: QueueId) -> BoxFuture<'_, ByNode<PushHistory>> {
        Box::pin(node_reports::push_attempts(&self.node, queue))
    }

    fn own_change_scores(&self) -> &ChangeScores {
        &self.node.options().change_scores
    }

    fn change_scores(&self, step: Revision) -> BoxFuture<'_, ByNode<ChangeScore>> {
        Box::pin(node_reports::change_scores(&self.node, step))
    }

    fn own_key_uses(&self) -> &KeyUses {
        &self.node.options().key_uses
    }

    fn key_uses(&self) -> BoxFuture<'_, ByNode<LastUses>> {
        Box::pin(node_reports::key_uses(&self.node))
    }

    fn resume_pushes(&self, queue: QueueId) -> BoxFuture<'_, ()> {
        Box::pin(node_reports::resume_pushes(&self.node, queue))
    }

    fn own_request_refusals(&self) -> &RecentRefusals {
        &self.node.options().request_refusals
    }

    fn request_refusals(&self) -> BoxFuture<'_, ByNode<RefusalsByTopic>> {
        Box::pin(node_reports::request_refusals(&self.node))
    }

    fn own_webhook_refusals(&self) -> &RecentRefusals {
        &self.node.options().webhook_refusals
    }

    fn webhook_refusals(&self, topic: TopicId) -> BoxFuture<'_, ByNode<RefusalCounts>> {
        Box::pin(node_reports::webhook_refusals(&self.node, topic))
    }

    fn reports(&self) -> BoxFuture<'_, ByNode<Report>> {
        Box::pin(node_reports::reports(&self.node))
    }
}
