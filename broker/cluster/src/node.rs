//! All groups of this node, and the operations that run a request at a group's leader, whether that
//! is this node or another one.
//!
//! This folder may use `routing`, `group`, `peer`, `membership`, `raft`, `waiting` and `platform`.

pub(crate) mod arrivals;
mod clocks;
mod commit;
mod divergence;
pub(crate) mod exchange;
mod groups;
mod health;
mod lanes;
pub(crate) mod leaders;
mod monitor;
mod packet_probes;
mod payloads;
mod polls;
mod postponement;
mod readiness;
pub(crate) mod request;
mod space;
mod storage;
mod sync_times;
pub(crate) mod verification;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use millrace_model::log::command::Receive;
use millrace_model::log::outcome::Lease;
use millrace_model::ports::LeasedEvent;
use millrace_model::{
    Catalog, Command, Fault, GroupId, Outcome, Proposal, Query, QueryResponse, QueueId, Refusal,
    Revision, Timestamp, Unavailable, limit,
};
use millrace_store::log::Log;
use millrace_store::spill::{SpillCounters, Spiller};
use millrace_store::tables::{SpilledTotals, TableStore};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::group::Group;
use crate::membership::MembershipView;
use crate::options::ClusterOptions;
use crate::peer::peers::Peers;
use crate::raft::apply::View;
use crate::raft::fence::Fence;
use crate::routing::command_forwarder::CommandForwarder;
use crate::routing::forward::Remainder;
use crate::routing::route::Route;
use crate::waiting::returns::UndeliveredLeases;
use crate::waiting::waiters::{Waiters, WaitersByQueue};
use crate::{platform, raft::spill};

pub(crate) use lanes::Lanes;
pub(crate) use storage::open;

/// The log, the tables and the groups of this node.
pub(crate) struct Node {
    options: ClusterOptions,
    log: Arc<Log>,
    tables: TableStore,
    meta: Arc<Group>,
    /// One for every possible group, by number.
    routes: Vec<Arc<Route>>,
    /// Counts the changes of this node's claims to lead groups.
    pub(crate) claim_changes: watch::Sender<u64>,
    catalog: Arc<ArcSwap<Catalog>>,
    waiters: Arc<WaitersByQueue>,
    peers: Arc<Peers>,
    relay: Arc<CommandForwarder>,
    moved: Arc<SpillCounters>,
    spiller: spill::Shared,
    started_at: Timestamp,
    /// Whether the node started without a cluster.
    is_new: bool,
    /// Whether the setting `balance` has not taken effect yet.
    pub(crate) awaits_balancing: AtomicBool,
    /// Whether the setting `hold` has not taken effect yet.
    pub(crate) awaits_hold: AtomicBool,
    /// The remaining capacity of the other members whose disks are full.
    short_peers: ArcSwap<BTreeMap<u64, Remainder>>,
    /// The time after which a leaderless data group no longer blocks this node's readiness.
    start_ends: Mutex<Option<Instant>>,
    pulse: Mutex<monitor::StallDetector>,
    pub(crate) readings: health::Readings,
    pub(crate) postponement: postponement::Postponement,
}

/// The payloads that the rows of all groups refer to.
#[derive(Debug, Default)]
pub(crate) struct PayloadUse {
    /// The bytes of payloads in the log, counted once for each reference.
    pub(crate) referred_bytes: u64,
    /// The payloads that were moved out of the log.
    pub(crate) outside: SpilledTotals,
}

impl Node {
    /// Ends a receive of zero messages, which only watches its queue, when entries are ready.
    pub(crate) const HAS_ENTRIES: Refusal = Refusal::MessageLeased(0);

    /// Starts group 0 on an open log and open tables. `hosting` starts the data groups, from the
    /// returned lanes.
    ///
    /// # Errors
    /// A [`Fault`] that describes the damaged or lost data.
    pub(crate) async fn start(
        options: ClusterOptions,
        log: Arc<Log>,
        tables: TableStore,
        peers: Arc<Peers>,
    ) -> Result<(Self, Lanes), Fault> {
        let catalog = Arc::new(ArcSwap::from_pointee(Catalog::default()));
        let waiters = Arc::new(WaitersByQueue::default());
        let route = |id| {
            let view = View::new(Arc::clone(&waiters), Arc::clone(&catalog));
            Arc::new(Route::new(GroupId(id), view))
        };
        let routes: Vec<_> = (0..=limit::GROUP_ID_MAX).map(route).collect();

        // Open group 0 and the other groups in the log. `hosting` opens any that was once dropped.
        let dropped = peers.membership.own.stored().dropped;
        let mut held: BTreeSet<_> = log.groups().into_iter().chain([GroupId::CATALOG]).collect();
        held.retain(|group| !dropped.contains_key(group));
        let held_routes = routes
            .iter()
            .filter(|route| held.contains(&route.id()))
            .cloned()
            .collect();
        let mut lanes = lanes::open(held_routes, &log, &tables).await?;

        let lane = lanes
            .remove(&GroupId::CATALOG)
            .expect("group 0 is never dropped");
        let handles = vec![lane.tables().clone()];
        let references = millrace_machine::references as _;
        let spiller = Spiller::new(Arc::clone(&log), handles, references, options.spill);

        let view = Arc::clone(&routes[0].view);
        let meta = Group::start(lane, Fence::default(), view, Arc::clone(&peers), &options);
        let meta = Arc::new(meta.await?);
        routes[0].set_replica(Some(Arc::clone(&meta)));

        let node = Self {
            awaits_balancing: AtomicBool::new(options.balance),
            short_peers: ArcSwap::default(),
            awaits_hold: AtomicBool::new(options.hold),
            start_ends: Mutex::default(),
            pulse: monitor::StallDetector::new(Instant::now()).into(),
            readings: health::Readings::default(),
            postponement: postponement::Postponement::default(),
            is_new: peers.membership.own.cluster_now().is_none(),
            options,
            log,
            tables,
            meta,
            routes,
            claim_changes: watch::Sender::new(0),
            catalog,
            waiters,
            relay: CommandForwarder::new(Arc::clone(&peers)),
            peers,
            moved: spiller.moved(),
            spiller: Arc::new(Mutex::new(spiller)),
            started_at: Timestamp(platform::time_of_day_ms()),
        };
        Ok((node, lanes))
    }

    /// The settings of this node.
    pub(crate) fn options(&self) -> &ClusterOptions {
        &self.options
    }

    /// When the groups were started.
    pub(crate) fn started_at(&self) -> Timestamp {
        self.started_at
    }

    /// The log of all groups.
    pub(crate) fn log(&self) -> &Arc<Log> {
        &self.log
    }

    /// The tables of all groups.
    pub(crate) fn tables(&self) -> &TableStore {
        &self.tables
    }

    /// Group 0, which has the catalog.
    pub(crate) fn meta(&self) -> &Arc<Group> {
        &self.meta
    }

    /// The catalog, as applied here.
    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        self.catalog.load_full()
    }

    /// The receivers of all queues.
    pub(crate) fn waiters(&self) -> &Arc<WaitersByQueue> {
        &self.waiters
    }

    /// Forwards commands to leaders on other nodes.
    pub(crate) fn relay(&self) -> &Arc<CommandForwarder> {
        &self.relay
    }

    /// The connections to the other nodes.
    pub(crate) fn peers(&self) -> &Arc<Peers> {
        &self.peers
    }

    /// This node's view of the cluster membership.
    pub(crate) fn membership(&self) -> &Arc<MembershipView> {
        &self.peers.membership
    }

    /// Counts of the payloads that were moved out of the log.
    pub(crate) fn moved(&self) -> &SpillCounters {
        &self.moved
    }

    /// The spiller, which moves payloads out of the log.
    pub(crate) fn spiller(&self) -> &spill::Shared {
        &self.spiller
    }

    /// Adopts the locally applied format version. It is already recorded, unless it arrived in a
    /// snapshot.
    ///
    /// # Errors
    /// A [`Fault`] when this node does not support it, or cannot record it.
    pub(crate) fn note_version(&self) -> Result<(), Fault> {
        self.membership().formats.apply(self.catalog().version)
    }

    /// Sums the payloads that the groups' rows refer to.
    pub(crate) fn payloads_used(&self) -> PayloadUse {
        let mut sum = PayloadUse::default();
        for group in self.groups() {
            let tables = group.applier().tables();
            let outside = tables.spilled_totals();
            sum.outside.payloads += outside.payloads;
            sum.outside.bytes += outside.bytes;
            sum.referred_bytes += tables.referred_bytes();
        }
        sum
    }

    /// Leases entries in a group that this node leads. Waits until `deadline` for the first.
    ///
    /// # Errors
    /// [`Unavailable::NoQuorum`] as soon as this node loses the leadership, since it may then lack
    /// entries.
    pub(crate) async fn receive(
        &self,
        group: GroupId,
        receive: Receive,
        deadline: Instant,
    ) -> Result<Result<Vec<LeasedEvent>, Refusal>, Unavailable> {
        let group = &self.group(group)?;
        let _waiting = self.waiters.enter().ok_or(Unavailable::Overloaded)?;
        let mut is_confirmed = self.is_sole_voter(group.leader());
        let mut was_here = false;
        let partitions = self.partitions_of(receive.queue);

        loop {
            if !group.is_leader() {
                return Err(Unavailable::NoQuorum);
            }

            // A queue has waiters for as long as it is in this group.
            let waiters = self.waiters.get(group.id(), receive.queue);
            was_here |= waiters.is_some();
            let only_watches = receive.max == 0;
            if only_watches && waiters.as_ref().is_some_and(|waiters| waiters.free() > 0) {
                return Ok(Err(Self::HAS_ENTRIES));
            }

            // Propose a receive only if there are ready entries that no other receiver has claimed.
            if let Some(waiters) = &waiters
                && let Some(claim) = waiters.claim(receive.max)
            {
                let proposal = Proposal::bare(Command::Receive(receive));
                let outcome = group.propose(proposal).await?;
                drop(claim);
                if let Some(received) = self.received(group, outcome).await? {
                    waiters.count(receive, &received);
                    return Ok(received);
                }
            }

            if self.waiters.is_closed() {
                return Ok(Ok(Vec::new()));
            }

            let has_time = Instant::now() < deadline;
            match waiters {
                // The caller must plan again, to watch the new partitions too.
                Some(_) if has_time && self.partitions_of(receive.queue) > partitions => {
                    return Ok(Err(Refusal::StalePlan(self.catalog.load().revision)));
                }
                Some(waiters) if has_time => {
                    let slept = self.sleep(group, &waiters, receive, deadline, partitions);
                    if let Some(received) = slept.await? {
                        waiters.count(receive, &received);
                        return Ok(received);
                    }
                    is_confirmed = self.is_sole_voter(group.leader());
                }
                // Before returning "empty" or "no such queue", confirm that this node still leads
                // and has applied everything. A receiver that goes to sleep skips this: a change of
                // leader wakes it.
                _ if !is_confirmed => {
                    Box::pin(group.linear(self.commit_deadline())).await?;
                    is_confirmed = true;
                }
                Some(waiters) => {
                    let nothing = Ok(Vec::new());
                    waiters.count(receive, &nothing);
                    return Ok(nothing);
                }
                None => return Ok(Err(gone(receive, was_here))),
            }
        }
    }

    /// The number of partitions of the queue that `id` belongs to.
    fn partitions_of(&self, id: QueueId) -> u32 {
        let catalog = self.catalog.load();
        if catalog.placement.partitions.is_empty() {
            return 1;
        }
        catalog
            .whole_queue(id)
            .map_or(1, |queue| queue.partition_count())
    }

    /// Sleeps until entries may be ready, or the queue has more than `partitions`. Returns the
    /// result if a receive was proposed on the sleeper's behalf and got one.
    async fn sleep(
        &self,
        group: &Group,
        waiters: &Waiters,
        receive: Receive,
        deadline: Instant,
        partitions: u32,
    ) -> Result<Option<Result<Vec<LeasedEvent>, Refusal>>, Unavailable> {
        let stay = || {
            group.is_leader()
                && !self.waiters.is_closed()
                && self.partitions_of(receive.queue) <= partitions
        };
        if receive.max == 0 {
            Box::pin(waiters.watch(deadline, stay)).await;
            return Ok(None);
        }

        let returns = group.returns();
        let Some(outcome) = waiters.sleep(receive, deadline, stay, returns).await else {
            return Ok(None);
        };
        let received = self.received(group, outcome?).await?;
        if received.is_none() {
            waiters.in_vain();
        }
        Ok(received)
    }

    /// The result of a receive; `None` if it leased nothing.
    pub(crate) async fn received(
        &self,
        group: &Group,
        outcome: Outcome,
    ) -> Result<Option<Result<Vec<LeasedEvent>, Refusal>>, Unavailable> {
        Ok(match outcome {
            Outcome::Received(leases) if !leases.is_empty() => {
                Some(Ok(self.messages(group, leases).await?))
            }
            // The queue was in this group when the receive was proposed.
            Outcome::Refused(Refusal::QueueNotFound(queue)) => {
                Some(Err(Refusal::QueueMoving(queue)))
            }
            Outcome::Refused(refusal) => Some(Err(refusal)),
            _ => None,
        })
    }

    /// Reads the events of `leases`. If they are too large to accompany the leases, the messages
    /// have empty events, and the caller reads them separately.
    async fn messages(
        &self,
        group: &Group,
        leases: Vec<Lease>,
    ) -> Result<Vec<LeasedEvent>, Unavailable> {
        let places: Vec<_> = leases.iter().map(|lease| lease.payload).collect();
        let leases_to_check = group.damage.load().is_some().then(|| leases.clone());

        // The caller may be cancelled during the disk read.
        let undelivered = UndeliveredLeases::new(group.returns(), leases);
        if let Some(leases) = leases_to_check {
            Box::pin(self.check_readable(group, leases)).await?;
        }

        let bytes: u64 = places.iter().map(|place| u64::from(place.len)).sum();
        let events = if bytes <= limit::RECEIVE_ALONG_BYTES_MAX {
            self.read(group, &places).await?
        } else {
            vec![Bytes::new(); places.len()]
        };

        Ok(undelivered
            .taken()
            .into_iter()
            .zip(events)
            .map(|(lease, event)| LeasedEvent { lease, event })
            .collect())
    }

    /// Queries a group that this node leads.
    ///
    /// # Errors
    /// As [`Group::linear`].
    pub(crate) async fn query(
        &self,
        group: GroupId,
        query: Query,
    ) -> Result<QueryResponse, Unavailable> {
        let group = self.confirm_leadership(group).await?;
        group.query(query).await
    }

    /// Returns the group after confirming that this node leads it.
    pub(crate) async fn confirm_leadership(
        &self,
        group: GroupId,
    ) -> Result<Arc<Group>, Unavailable> {
        let group = self.group(group)?;
        if !self.is_sole_voter(group.leader()) {
            group.linear(self.commit_deadline()).await?;
        }
        Ok(group)
    }

    /// The deadline for a commit that begins now.
    pub(crate) fn commit_deadline(&self) -> Instant {
        Instant::now() + self.options.commit_timeout
    }

    /// Waits up to `patience` for the local catalog to reach `revision`.
    pub(crate) async fn catalog_at(&self, revision: Revision, patience: Duration) {
        let mut applied = self.meta.view().revision.subscribe();
        let _ =
            tokio::time::timeout(patience, applied.wait_for(|applied| *applied >= revision)).await;
    }
}

/// `QueueMoving` means that the queue was here during the receive, and has moved or was deleted.
/// With `QueueNotFound`, the caller's catalog may merely be stale.
fn gone(receive: Receive, was_here: bool) -> Refusal {
    if was_here {
        Refusal::QueueMoving(receive.queue.into())
    } else {
        Refusal::QueueNotFound(receive.queue.into())
    }
}
