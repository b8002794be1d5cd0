//! One replica of a Raft group: its batching, membership changes and log purges.
//!
//! This folder may use `peer`, `raft` and `waiting`.

pub(crate) mod batcher;
mod check;
pub(crate) mod members;
pub(crate) mod progress;
pub(crate) mod purge;
pub(crate) mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use millrace_model::base::digest::Digest;
use millrace_model::{
    Fault, GroupId, Outcome, PayloadRef, Proposal, Query, QueryResponse, Timestamp, Unavailable,
};
use millrace_store::log::GroupLog;
use millrace_store::spill::Payloads;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{Config, LinearizerOption, SnapshotPolicy};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::group::batcher::{Batcher, Receivers};
use crate::group::progress::Progress;
use crate::options::ClusterOptions;
use crate::peer::network::Network;
use crate::peer::peers::Peers;
use crate::peer::records::HealthRecords;
use crate::raft::apply::{ApplyLane, View};
use crate::raft::clock::Clock;
use crate::raft::codec;
use crate::raft::confirmations::Confirmations;
use crate::raft::election_pause::ElectionPause;
use crate::raft::fence::Fence;
use crate::raft::history::AppliedHistory;
use crate::raft::incoming_snapshot::SnapshotReceiver;
use crate::raft::leadership::{Leader, Leadership};
use crate::raft::log_store::LogStore;
use crate::raft::state_machine::{Raft, StateMachine};
use crate::raft::types::Member;
use crate::waiting::backlog::Load;
use crate::waiting::returns::BatcherSender;

pub(crate) use check::check_whole;

/// How long a read waits for a majority to acknowledge a heartbeat.
const HEARTBEAT_MAX: Duration = Duration::from_millis(500);

/// How long a read waits in total for the leadership to be confirmed: a node with a stalled disk
/// sends no heartbeat.
pub(crate) const SURE_MAX: Duration = Duration::from_secs(1);

/// How long balancing keeps a leader that an operator has chosen.
const WISHED_FOR: Duration = Duration::from_secs(600);

/// Damage in the files of a replica.
pub(crate) struct Damage {
    pub(crate) description: String,
    /// Why the last attempt to repair it failed.
    pub(crate) repair_failure: Option<String>,
}

/// This node's replica of a group: its Raft instance, batcher and apply lane.
pub(crate) struct Group {
    id: GroupId,
    raft: Raft,
    fence: Fence,
    batcher: Batcher,
    applier: ApplyLane,
    payloads: Payloads,
    view: Arc<View>,
    clock: Arc<Clock>,
    leadership: Arc<Leadership>,
    receiving: SnapshotReceiver,
    confirmations: Confirmations,
    /// The damage in its files, as the repair task last saw it.
    pub(crate) damage: ArcSwapOption<Damage>,
    /// The recent digests of its rows, by log index.
    pub(crate) digests: Mutex<BTreeMap<u64, Digest>>,
    pub(crate) progress: Progress,
    pub(crate) election_pause: Arc<ElectionPause>,
    pub(crate) records: Arc<HealthRecords>,
    /// The term and the time at which an operator chose this node as the leader.
    wished: Mutex<Option<(u64, Instant)>>,
    /// Each membership change that this node is proposing holds a clone.
    changes: Arc<()>,
}

impl Group {
    /// Starts the group on its log and tables. A group without members waits for [`Group::found`],
    /// or for a leader to add this node.
    pub(crate) async fn start(
        applier: ApplyLane,
        fence: Fence,
        view: Arc<View>,
        peers: Arc<Peers>,
        options: &ClusterOptions,
    ) -> Result<Self, Fault> {
        let id = applier.tables().id();
        let log = applier.log().clone();
        let fault = |error: &dyn std::fmt::Display| Fault::new("start the group", error);

        let config = Config {
            enable_elect: reaches(&log, fence) && peers.membership.own.may_stand(id),
            ..config(id)
        };
        let config = Arc::new(config.validate().map_err(|error| fault(&error))?);

        let (applied, _) = applier.call(|applier| Ok(applier.state()))?;
        let election_pause = Arc::<ElectionPause>::default();
        let log_store = LogStore {
            log: log.clone(),
            election_pause: Arc::clone(&election_pause),
            applied_at_start: applied.map(|position| position.index),
        };
        let records = Arc::clone(&peers.records);
        let wall_clock = Arc::clone(&peers.wall_clock);
        let clock = Clock::new(id, Arc::clone(&view), wall_clock, options.test_clock);
        let clock = Arc::new(clock);
        let network = Network {
            group: id.0,
            peers,
            catalog: Arc::clone(&view.catalog),
            election_pause: Arc::clone(&election_pause),
        };
        let raft = Raft::new(
            options.node,
            config,
            network,
            log_store,
            StateMachine(applier.clone()),
        )
        .await
        .map_err(|error| fault(&error))?;

        let leadership = Arc::new(Leadership::of(&raft));
        let receivers = Receivers {
            group: id,
            waiters: Arc::clone(&view.waiters),
            catalog: Arc::clone(&view.catalog),
        };
        let batcher = Batcher::start(
            raft.clone(),
            Arc::clone(&clock),
            Arc::clone(&leadership),
            receivers,
            options.commit_timeout,
            log.body_bytes_max(),
        );

        Ok(Self {
            id,
            raft,
            fence,
            batcher,
            payloads: applier.payloads(),
            receiving: SnapshotReceiver::new(id, applier.clone()),
            applier,
            view,
            clock,
            leadership,
            confirmations: Confirmations::default(),
            damage: ArcSwapOption::empty(),
            digests: Mutex::default(),
            progress: Progress::new(Instant::now()),
            election_pause,
            records,
            wished: Mutex::new(None),
            changes: Arc::default(),
        })
    }

    /// The group's id.
    pub(crate) fn id(&self) -> GroupId {
        self.id
    }

    /// Separates this replica from an earlier one on this node.
    pub(crate) fn fence(&self) -> Fence {
        self.fence
    }

    /// Whether the replica may stand for election. Before its fence, it replays memberships that
    /// name the earlier replica as a voter.
    pub(crate) fn is_past_fence(&self) -> bool {
        reaches(self.log(), self.fence)
    }

    /// Whether the layout wants `node` to follow this group without a vote.
    pub(crate) fn is_observer(&self, node: u64) -> bool {
        self.id == GroupId::CATALOG
            && self.view.catalog.load().layout.assigns(self.id, node) == Some(false)
    }

    /// Its Raft instance.
    pub(crate) fn raft(&self) -> &Raft {
        &self.raft
    }

    /// Gives access to its state machine and tables.
    pub(crate) fn applier(&self) -> &ApplyLane {
        &self.applier
    }

    /// Its log.
    pub(crate) fn log(&self) -> &GroupLog {
        self.applier.log()
    }

    /// The entries that it has applied, if any.
    pub(crate) fn applied_history(&self) -> Option<AppliedHistory<'_>> {
        AppliedHistory::new(self.log(), self.view.applied.load(Ordering::Acquire))
    }

    /// The stored events that its rows refer to.
    pub(crate) fn payloads(&self) -> &Payloads {
        &self.payloads
    }

    /// The events at `places`, if this replica has applied them and needs no disk. Stored events
    /// never change, so the replica need not lead or be current.
    pub(crate) fn cached_payloads(&self, places: &[PayloadRef]) -> Option<Vec<Bytes>> {
        let applied = self.view.applied.load(Ordering::Acquire);
        if places.iter().any(|place| place.index > applied) {
            return None;
        }
        self.payloads.read_cached(places)
    }

    /// The locally applied state.
    pub(crate) fn view(&self) -> &View {
        &self.view
    }

    /// Receives snapshots from other nodes.
    pub(crate) fn receiving(&self) -> &SnapshotReceiver {
        &self.receiving
    }

    /// The group's time, as this node would propose it.
    pub(crate) fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// The clock that keeps the group's time on this node.
    pub(crate) fn clock(&self) -> &Clock {
        &self.clock
    }

    /// The group's current leader, which can be watched.
    pub(crate) fn leadership(&self) -> &Leadership {
        &self.leadership
    }

    /// The counters of waiting and proposed commands.
    pub(crate) fn load(&self) -> &Load {
        self.batcher.load()
    }

    /// The handle that returns the leases of disconnected receivers.
    pub(crate) fn returns(&self) -> &BatcherSender {
        self.batcher.returns()
    }

    /// Writes the initial membership. Every founder does so with the same list; an election
    /// follows.
    ///
    /// # Errors
    /// A [`Fault`] when the log refuses the entry.
    pub(crate) async fn found(&self, founders: &BTreeMap<u64, Member>) -> Result<(), Fault> {
        let fault = |error: &dyn std::fmt::Display| Fault::new("initialize the group", error);
        let begun = self.raft.is_initialized().await;
        if begun.map_err(|error| fault(&error))? {
            return Ok(());
        }
        match self.raft.initialize(founders.clone()).await {
            Ok(()) => Ok(()),
            // A leader has already replicated the same membership.
            Err(RaftError::APIError(openraft::errors::InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(fault(&error)),
        }
    }

    /// Returns the members and the voters from the Raft core, because the metrics lag behind.
    ///
    /// # Errors
    /// A [`Fault`] when the core has stopped.
    pub(crate) async fn members(&self) -> Result<(BTreeSet<u64>, BTreeSet<u64>), Fault> {
        let members = self.raft.with_raft_state(|state| {
            let membership = state.membership_state.effective().membership();
            let members = membership.nodes().map(|(node, _)| *node).collect();
            (members, membership.voter_ids().collect())
        });
        members
            .await
            .map_err(|fatal| Fault::new("start the group", fatal))
    }

    /// The group's current leader.
    pub(crate) fn leader(&self) -> Leader {
        self.leadership.leader()
    }

    /// Confirms that this node leads, and waits until it has applied all committed entries. A
    /// majority must acknowledge a heartbeat that was sent after the call.
    ///
    /// # Errors
    /// [`Unavailable::NoQuorum`] if it does not lead, or gets no confirmation before `deadline` or
    /// within [`SURE_MAX`] and two syncs.
    pub(crate) async fn linear(&self, deadline: Instant) -> Result<u64, Unavailable> {
        let mut confirmation = pin!(self.confirmations.sure(|| confirm(&self.raft)));
        let usual_end = deadline.min(Instant::now() + SURE_MAX);
        let mut confirmed = tokio::time::timeout_at(usual_end, &mut confirmation).await;

        // This node applies an entry only once its own disk has it.
        if confirmed.is_err() {
            let slow_end = deadline.min(usual_end + 2 * self.fastest_sync());
            confirmed = tokio::time::timeout_at(slow_end, confirmation).await;
        }

        if self.is_suspended() {
            return Err(Unavailable::NoQuorum);
        }
        confirmed.unwrap_or(Err(Unavailable::NoQuorum))
    }

    /// Waits until entry `index` is applied here.
    ///
    /// # Errors
    /// [`Unavailable::NoQuorum`] if `deadline` passes first.
    pub(crate) async fn applied(&self, index: u64, deadline: Instant) -> Result<(), Unavailable> {
        if self.view.applied.load(Ordering::Acquire) >= index {
            return Ok(());
        }
        let patience = deadline.saturating_duration_since(Instant::now());
        let wait = self.raft.wait(Some(patience));
        let applied = wait.applied_index_at_least(Some(index), "a linearizable read");
        applied.await.map_err(|_| Unavailable::NoQuorum)?;

        // Raft counts deferred entries as applied.
        let mut suspensions = self.view.is_suspended.subscribe();
        let resumed = suspensions.wait_for(|is_suspended| !is_suspended);
        match tokio::time::timeout_at(deadline, resumed).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(Unavailable::NoQuorum),
        }
    }

    /// Whether the replica defers its entries, because of damaged rows.
    pub(crate) fn is_suspended(&self) -> bool {
        *self.view.is_suspended.borrow()
    }

    /// Proposes a command to the group, which this node leads.
    ///
    /// # Errors
    /// As [`Batcher::propose`].
    pub(crate) fn propose(
        &self,
        proposal: Proposal,
    ) -> impl Future<Output = Result<Outcome, Unavailable>> + use<> {
        self.batcher.propose(proposal, false)
    }

    pub(crate) fn batcher(&self) -> &Batcher {
        &self.batcher
    }

    /// Runs a query on the local replica, without confirming the leadership.
    pub(crate) async fn query(&self, query: Query) -> Result<QueryResponse, Unavailable> {
        let view = Arc::clone(&self.view);
        let answer = self.applier.ask(move |applier| {
            let mut answer = applier.machine.query(&query)?;
            match &mut answer {
                QueryResponse::Audit(audit) => audit.applied = view.applied.load(Ordering::Acquire),
                QueryResponse::Time(at) => *at = self.now(),
                // The machine's time stands still between batches, but messages keep waiting.
                QueryResponse::Counters(counters) => {
                    if let Some(age) = &mut counters.oldest_ready_age_seconds {
                        *age += self.now().since(applier.machine.at()) / 1_000;
                    }
                }
                _ => {}
            }
            Ok(answer)
        });
        Ok(answer?)
    }

    /// Whether this node leads the group.
    pub(crate) fn is_leader(&self) -> bool {
        self.leadership.is_leader()
    }

    /// Marks a membership change as in progress on this node, until the result is dropped.
    pub(crate) fn begin_change(&self) -> Arc<()> {
        Arc::clone(&self.changes)
    }

    /// Whether this node is proposing a membership change.
    pub(crate) fn is_changing(&self) -> bool {
        Arc::strong_count(&self.changes) > 1
    }

    /// Records that an operator chose this node, which already leads, as the leader.
    pub(crate) fn keep_as_leader(&self) {
        let term = self.raft.metrics().borrow_watched().current_term;
        let mut wished = self.wished.lock();
        *wished = Some((term, Instant::now()));
    }

    /// Whether an operator recently chose this node as the leader. A new term ends the choice.
    pub(crate) fn is_wished(&self) -> bool {
        let wished = *self.wished.lock();
        let term = self.raft.metrics().borrow_watched().current_term;
        wished.is_some_and(|(since, at)| since == term && at.elapsed() < WISHED_FOR)
    }

    /// Stops a replica that was removed, and releases everything that waits on it.
    pub(crate) async fn shut_down(&self) -> Result<(), Fault> {
        self.leadership.set(Leader::Unknown);
        self.view.waiters.wake_all();
        let stopped = self.raft.shutdown().await;
        self.receiving.abandon().await;
        stopped.map_err(|error| Fault::new("stop a group", error))
    }

    /// Why the group has failed, if it has.
    pub(crate) async fn failure(&self) -> Option<Fault> {
        // Ask the Raft core directly: after a panic, its metrics no longer change.
        let fatal = self.raft.is_initialized().await.err()?;
        let context = format!("group {}", self.id);

        // Raft keeps only the text of a fault, but the tables still know its cause.
        if self.applier.tables().has_failed_on_full_disk() {
            return Some(Fault::disk_full(&context, fatal));
        }
        Some(Fault::new(&context, fatal))
    }
}

fn reaches(log: &GroupLog, fence: Fence) -> bool {
    fence.is_reached_by(log.last().map(codec::from_log).as_ref())
}

/// Confirms the leadership with a majority, and returns the read index.
///
/// Openraft would use a leader lease from an earlier heartbeat to save the round trip. But a lease
/// depends on a clock, and no clock in a virtual machine is reliable enough: the monotonic one
/// stops during suspend, and all may stop while the host pauses the guest. The other nodes could
/// elect a leader meanwhile, and this node would serve stale reads until its lease expired.
async fn confirm(raft: &Raft) -> Result<u64, Unavailable> {
    let now = LinearizerOption::new(Some(Duration::ZERO), true).with_wait_timeout(HEARTBEAT_MAX);
    let confirmation = raft.ensure_linearizable(now).await;
    confirmation
        .map(|position| position.index())
        .map_err(|error| match error {
            RaftError::APIError(LinearizableReadError::ForwardToLeader(_))
            | RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => {
                Unavailable::NoQuorum
            }
            RaftError::Fatal(fatal) => Unavailable::NotReady(fatal.to_string()),
        })
}

/// The timers are slower than openraft's defaults, which flap under disk stalls (measured: 25 to
/// 110 ms). They determine the failover time: a follower waits for the leader lease, which is the
/// longest election timeout, **and then** for its own timeout. So it campaigns 1.5 to 1.9 s after a
/// dead leader's last heartbeat; the target is 3 s. The log and the batcher enforce the size
/// limits, because openraft counts entries and not bytes.
///
/// [`ElectionPause`] stretches the timers on slow disks. `quorum_loss_probe_interval` stays off: it
/// would turn each delay of 900 ms into an election. `hosting::resignation` does its job.
fn config(id: GroupId) -> Config {
    Config {
        cluster_name: format!("millrace-{id}"),
        // Every second tick of `platform::Runtime`.
        heartbeat_interval: 190,
        election_timeout_min: 600,
        election_timeout_max: 900,
        enable_pre_vote: Some(true),
        // Followers can commit entries that the leader's own disk does not have yet. If it resumed
        // its term after a crash, it would overwrite them. So it must win a new election.
        enable_leader_restore: Some(false),
        // Otherwise a leader would resend forever to a node with an older copy of its data, and
        // count what that node has lost. `node::polls` fences such a node off.
        allow_log_reversion: Some(true),
        max_payload_entries: 64,
        snapshot_policy: SnapshotPolicy::Never,
        // Openraft purges nothing by itself: `purge` decides, by bytes.
        max_in_snapshot_log_to_keep: u64::MAX,
        ..Config::default()
    }
}
