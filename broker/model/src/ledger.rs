//! The seam between `broker/service` and `broker/cluster`: commit, receive, read.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::backtest::{BacktestTask, Backtests, BacktestsWanted};
use crate::batch::Proposal;
use crate::catalog::{Catalog, Queue};
use crate::command::{CatalogCommand, Receive};
use crate::fault::Fault;
use crate::id::{GroupId, PayloadRef, TopicId};
use crate::outcome::{Lease, Outcome};
use crate::plugin_log::{LogQuery, NodeLog};
use crate::query::{Answer, Query};
use crate::refusal::Refusal;
use crate::report::Report;
use crate::score::{DeploymentId, Score};
use crate::time::Timestamp;
use crate::version::FormatVersion;

/// A future that can cross threads.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The deliveries between groups that [`Ledger::relayed`] waits for.
#[derive(Clone, Debug)]
pub enum Relay {
    /// Those to these queues, as the catalog had them before the deliveries were committed.
    To {
        /// Queues that are not moving, and whose deliveries were addressed to their group.
        direct: Vec<Arc<Queue>>,
        /// Queues whose deliveries may be forwarded by a group that the queue leaves or has left.
        forwarded: Vec<Arc<Queue>>,
    },
    /// All of them, since the queues are not known.
    All,
}

/// The groups of the cluster, as the service sees them. Implemented by `broker/cluster`.
pub trait Ledger: Send + Sync + 'static {
    /// Commits one command, on whatever node the group is led: durable on a majority and applied by
    /// the leader when the future is ready. A change of the catalog is ready only when every data
    /// group has adopted it.
    ///
    /// # Errors
    /// [`Unavailable`]: whether the command took effect is told by the variant.
    fn commit(
        &self,
        group: GroupId,
        proposal: Proposal,
    ) -> BoxFuture<'_, Result<Outcome, Unavailable>>;

    /// Ready when what `home` committed before the call has reached its queues in other groups.
    ///
    /// # Errors
    /// [`Unavailable::OutcomeUnknown`] when that takes too long. The deliveries arrive later.
    fn relayed(&self, home: GroupId, relay: Relay) -> BoxFuture<'_, Result<(), Unavailable>>;

    /// Leases entries, waiting up to `wait` for the first; costs nothing while it waits. Their
    /// events come along when they have at most [`crate::limit::RECEIVE_ALONG_BYTES_MAX`] together;
    /// else [`Ledger::fill`] reads them, so that room can be made for them first.
    ///
    /// # Errors
    /// [`Unavailable`] as [`Ledger::commit`]; the inner error when the queue is gone. That is
    /// [`Refusal::QueueMoving`] if the group had the queue during the receive, whether it has
    /// left or was deleted.
    fn receive(
        &self,
        group: GroupId,
        receive: Receive,
        wait: Duration,
    ) -> BoxFuture<'_, Result<Result<Vec<Message>, Refusal>, Unavailable>>;

    /// Asks the group's leader, which answers what is applied, and never something older than what
    /// any client was told before. The catalog and an audit are those of this node.
    ///
    /// # Errors
    /// [`Unavailable`] when the group cannot answer.
    fn query(&self, group: GroupId, query: Query) -> BoxFuture<'_, Result<Answer, Unavailable>>;

    /// Asks this node, whose answer may be stale: for callers that can detect a stale answer.
    /// Quicker than [`Ledger::query`], which is the default.
    ///
    /// # Errors
    /// [`Unavailable`] when the group cannot answer.
    fn look(&self, group: GroupId, query: Query) -> BoxFuture<'_, Result<Answer, Unavailable>> {
        self.query(group, query)
    }

    /// Reads stored events, in the order asked for.
    ///
    /// # Errors
    /// [`Unavailable`] when the group cannot answer.
    fn payloads(
        &self,
        group: GroupId,
        places: Vec<PayloadRef>,
    ) -> BoxFuture<'_, Result<Vec<Bytes>, Unavailable>>;

    /// Reads the events of leased messages that did not come along.
    ///
    /// # Errors
    /// As [`Ledger::payloads`].
    fn fill<'a>(
        &'a self,
        group: GroupId,
        messages: &'a mut [Message],
    ) -> BoxFuture<'a, Result<(), Unavailable>> {
        Box::pin(async move {
            if messages.iter().all(|message| !message.event.is_empty()) {
                return Ok(());
            }
            let places = messages.iter().map(|message| message.lease.payload);
            let events = self.payloads(group, places.collect()).await?;
            for (message, event) in messages.iter_mut().zip(events) {
                message.event = event;
            }
            Ok(())
        })
    }

    /// Ready when a topic of the group has accepted an event behind the sequence `after`, as far as
    /// this node knows. The node may never learn of the event, so the caller must also poll.
    fn next_event(&self, group: GroupId, topic: TopicId, after: u64) -> BoxFuture<'_, ()> {
        let _ = (group, topic, after);
        Box::pin(std::future::pending())
    }

    /// Ready when [`Ledger::catalog`] holds every change of the catalog that was acknowledged,
    /// through whatever node, before the call. At once on a node alone.
    ///
    /// # Errors
    /// [`Unavailable`] when the group of the catalog has no leader, or this node does not catch up
    /// in time.
    fn fresh(&self) -> BoxFuture<'_, Result<(), Unavailable>>;

    /// The catalog as applied here, which may be behind on a node that does not lead. Cheap: for
    /// every request.
    fn catalog(&self) -> Arc<Catalog>;

    /// A private copy of the whole catalog as applied here, for a dry run. Cheap.
    fn copy_catalog(&self) -> Box<dyn CatalogCopy>;

    /// The data groups; a new topic or queue is placed in one of them.
    fn data_groups(&self) -> Vec<GroupId>;

    /// How the node and its groups stand, as far as this node knows. Cheap.
    fn status(&self) -> Status;

    /// As [`Ledger::status`], but each group as its leader sees it, if it answers in time.
    fn cluster(&self) -> BoxFuture<'_, Status>;

    /// Reads the plugins' logs of all nodes, by node; `None` for one that does not answer in time.
    fn plugin_logs(&self, query: LogQuery) -> BoxFuture<'_, BTreeMap<u64, Option<NodeLog>>>;

    /// Reads how the versions of a deployment did on all nodes, by node; `None` for one that does
    /// not answer in time.
    fn scores(&self, deployment: DeploymentId) -> BoxFuture<'_, BTreeMap<u64, Option<Score>>>;

    /// The backtests of this node.
    fn own_backtests(&self) -> &Backtests;

    /// Asks all nodes for their backtests, by node; `None` for one that does not answer in time.
    fn backtests(
        &self,
        wanted: BacktestsWanted,
    ) -> BoxFuture<'_, BTreeMap<u64, Option<Vec<BacktestTask>>>>;

    /// Reads what all nodes tell of themselves, by node; `None` for one that does not answer in
    /// time. How far each clock is from that of this node is in the figures of the node.
    fn reports(&self) -> BoxFuture<'_, BTreeMap<u64, Option<Report>>>;

    /// Takes a backup of all groups, as of one moment after the call: everything that was
    /// acknowledged before is in it. What is read holds up parts of the log, so it must be read
    /// within 30 minutes.
    ///
    /// # Errors
    /// [`Unavailable`] when a group has no leader, or the groups do not fit together for too long.
    fn backup(&self) -> BoxFuture<'_, Result<Box<dyn Pieces>, Unavailable>>;

    /// Changes who the members are, or who leads; in every group. Ready when it is done, but for
    /// [`MemberChange::Add`], which is ready when the node is a member that catches up.
    ///
    /// # Errors
    /// [`ChangeError`]: why not, and whether to try again.
    fn change_members(&self, change: MemberChange) -> BoxFuture<'_, Result<(), ChangeError>>;
}

/// A copy of the catalog that follows the rules of the real one. Its changes are never stored.
pub trait CatalogCopy: Send {
    /// Applies a command without payloads at the time `at`.
    ///
    /// # Errors
    /// A [`Fault`] if the command needs a payload.
    fn change(&mut self, command: CatalogCommand, at: Timestamp) -> Result<Outcome, Fault>;

    /// The catalog with all changes so far.
    fn current(&self) -> Arc<Catalog>;
}

/// Bytes that are made piece by piece, as they are asked for.
pub trait Pieces: Send {
    /// The next piece; `None` behind the last one.
    ///
    /// # Errors
    /// A [`Fault`], behind which nothing comes any more.
    fn next(&mut self) -> BoxFuture<'_, Option<Result<Bytes, Fault>>>;
}

/// A leased entry with its event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The lease.
    pub lease: Lease,
    /// The stored event: CloudEvents JSON text. Empty when it did not come along.
    pub event: Bytes,
}

/// How a node and its groups stand.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// This node.
    pub node: u64,
    /// Why the node is not ready to serve; empty when it is.
    pub reasons: Vec<String>,
    /// Whether the node was removed from its cluster.
    pub is_removed: bool,
    /// Whether writes of events are refused for lack of space.
    pub storage_full: bool,
    /// Its groups.
    pub groups: Vec<GroupStatus>,
    /// The format version of the cluster, as applied here.
    pub version: FormatVersion,
    /// What the members support; only when it was asked for the cluster.
    pub nodes: Vec<NodeFormats>,
}

/// Which formats a node supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFormats {
    /// The node.
    pub node: u64,
    /// The oldest and the newest; `None` when it was not heard of yet.
    pub range: Option<(FormatVersion, FormatVersion)>,
}

/// How a group stands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStatus {
    /// The group.
    pub id: GroupId,
    /// Its leader, if one is known that a majority follows.
    pub leader: Option<u64>,
    /// Its term.
    pub term: u64,
    /// Index of the last entry applied here.
    pub applied: u64,
    /// Its members.
    pub members: Vec<MemberStatus>,
}

/// How a member of a group stands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// The node.
    pub node: u64,
    /// `leader`, `follower`, `learner` or `candidate`.
    pub state: String,
    /// Index of the last entry known to be on it; only the group's leader knows it.
    pub match_index: Option<u64>,
    /// Whether the leader hears from it, or, when none tells, the node that is asked.
    pub reachable: Option<bool>,
}

/// A change of the members or leaders of all groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberChange {
    /// Adds a node that waits to be added: it catches up first, and has a vote after that.
    Add {
        /// Its number.
        node: u64,
        /// Where its peers reach it, `HOST:PORT`.
        address: String,
    },
    /// Removes a node, whether it runs or not.
    Remove {
        /// Its number.
        node: u64,
    },
    /// Makes a voter the leader.
    Transfer {
        /// Its number.
        node: u64,
        /// Of this group; of all when there is none.
        group: Option<GroupId>,
    },
}

/// Why the members were not changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ChangeError {
    /// There is no such node.
    #[error("node {0} is not a member")]
    NotFound(u64),
    /// The change cannot be, as things stand; the text says why.
    #[error("{0}")]
    Conflict(String),
    /// The node to be added was not found ready at its address; the text says why.
    #[error("{0}")]
    Unreachable(String),
    /// A group has no leader, or did not finish in time. What was begun goes on; ask for the
    /// status.
    #[error("{0}")]
    Unavailable(String),
}

/// Why a group cannot do what is asked now.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Unavailable {
    /// Too much waits already: 429. Nothing was done.
    #[error("too many requests wait: try again later")]
    Overloaded,
    /// The command has more bytes than one entry of the log may have: 413. Nothing was done.
    #[error(
        "the request comes to {bytes} bytes with all its deliveries, and may have {limit}: \
         publish fewer events at once"
    )]
    TooLarge {
        /// What it comes to.
        bytes: u64,
        /// The limit.
        limit: u64,
    },
    /// No leader with a majority is known: 503. Nothing was done.
    #[error(
        "nobody leads at the moment: try again in a second or two. If that does not help, no majority \
         of the nodes can be reached: see `millrace cluster status`"
    )]
    NoQuorum,
    /// The node is starting or stopping: 503. Nothing was done.
    #[error("the node is not ready, try again: {0}")]
    NotReady(String),
    /// Whether it took effect is not known: 504. A retry with the same `Idempotency-Key` is safe.
    #[error(
        "it is not known whether the request took effect: retry it with the same Idempotency-Key"
    )]
    OutcomeUnknown,
    /// The disk is full: 507. Nothing was done.
    #[error("the disk is full: free space or consume messages; reads and acks go on")]
    StorageFull,
    /// IO failed, or damage was found: 503. The node stops.
    #[error("{0}")]
    Fault(#[from] Fault),
}
