//! The replicated log as the service uses it: commit, receive and query.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::status::ClusterStatus;
use crate::base::fault::Fault;
use crate::base::future::BoxFuture;
use crate::base::id::QueueId;
use crate::base::id::Revision;
use crate::base::id::{GroupId, PayloadRef, TopicId};
use crate::base::refusal::Refusal;
use crate::catalog::{Catalog, Queue};
use crate::log::batch::Proposal;
use crate::log::command::{CatalogCommand, Command, Receive, Settle};
use crate::log::outcome::{Lease, Outcome};
use crate::log::query::{Query, QueryResponse};
use crate::time::Timestamp;

/// The deliveries between groups that [`ReplicatedLog::relayed`] waits for.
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

/// The Raft groups of the cluster. Any node accepts any request and forwards it to the leader.
pub trait ReplicatedLog: Send + Sync + 'static {
    /// Commits one command through the group's leader. When the future is ready, the command is
    /// durable on a majority of the group's replicas and applied by the leader. A catalog change is
    /// ready only when every data group has adopted it.
    ///
    /// # Errors
    /// [`Unavailable`]: the variant shows whether the command took effect.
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

    /// Leases entries, waiting up to `wait` for the first; waiting costs nothing. Their events are
    /// included if they total at most [`crate::limit::RECEIVE_ALONG_BYTES_MAX`]. Otherwise
    /// [`ReplicatedLog::fill`] reads them, so that memory can be reserved first.
    ///
    /// # Errors
    /// [`Unavailable`] as [`ReplicatedLog::commit`]; the inner error when the queue is gone. That
    /// is [`Refusal::QueueMoving`] if the group had the queue during the receive, whether it has
    /// left or was deleted.
    fn receive(
        &self,
        group: GroupId,
        receive: Receive,
        wait: Duration,
    ) -> BoxFuture<'_, Result<Result<Vec<LeasedEvent>, Refusal>, Unavailable>>;

    /// Settles leases, and leases what is ready then, if possible in one log entry. Returns the
    /// outcome of `settle` and the messages, which are empty if the receive fails. If the caller
    /// will wait for messages anyway, the entry may be delayed by a few milliseconds.
    ///
    /// # Errors
    /// As [`ReplicatedLog::commit`].
    fn settle_and_receive(
        &self,
        group: GroupId,
        settle: Settle,
        receive: Receive,
        _will_wait: bool,
    ) -> BoxFuture<'_, Result<(Outcome, Vec<LeasedEvent>), Unavailable>> {
        Box::pin(async move {
            let outcome = self
                .commit(group, Proposal::bare(Command::Settle(settle)))
                .await?;
            let messages = self.receive(group, receive, Duration::ZERO).await;
            Ok((
                outcome,
                messages.ok().and_then(Result::ok).unwrap_or_default(),
            ))
        })
    }

    /// Waits up to `wait` until a queue has entries to lease, and returns whether it has.
    ///
    /// # Errors
    /// As [`ReplicatedLog::receive`].
    fn ready(
        &self,
        group: GroupId,
        queue: QueueId,
        wait: Duration,
    ) -> BoxFuture<'_, Result<Result<bool, Refusal>, Unavailable>>;

    /// A linearizable read from the group's leader. Only the catalog and audits are read from this
    /// node.
    ///
    /// # Errors
    /// [`Unavailable`] when the group cannot respond.
    fn query(
        &self,
        group: GroupId,
        query: Query,
    ) -> BoxFuture<'_, Result<QueryResponse, Unavailable>>;

    /// Queries this node, whose response may be stale: for callers that can detect that. Faster
    /// than [`ReplicatedLog::query`], which is the default.
    ///
    /// # Errors
    /// [`Unavailable`] when the group cannot respond.
    fn query_stale(
        &self,
        group: GroupId,
        query: Query,
    ) -> BoxFuture<'_, Result<QueryResponse, Unavailable>> {
        self.query(group, query)
    }

    /// Reads stored events, in the requested order.
    ///
    /// # Errors
    /// [`Unavailable`] when the group cannot respond.
    fn payloads(
        &self,
        group: GroupId,
        places: Vec<PayloadRef>,
    ) -> BoxFuture<'_, Result<Vec<Bytes>, Unavailable>>;

    /// Reads the events that a receive did not include.
    ///
    /// # Errors
    /// As [`ReplicatedLog::payloads`].
    fn fill<'a>(
        &'a self,
        group: GroupId,
        messages: &'a mut [LeasedEvent],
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

    /// Ready when this node knows that a topic of the group has accepted an event after the
    /// sequence `after`. The node may never learn of the event, so the caller must also poll.
    fn next_event(&self, group: GroupId, topic: TopicId, after: u64) -> BoxFuture<'_, ()> {
        let _ = (group, topic, after);
        Box::pin(std::future::pending())
    }

    /// Ready when [`ReplicatedLog::catalog`] holds every catalog change that any node acknowledged
    /// before the call. Immediately ready on a single node.
    ///
    /// # Errors
    /// [`Unavailable`] if group 0 has no leader, or this node does not catch up in time.
    fn fresh(&self) -> BoxFuture<'_, Result<(), Unavailable>>;

    /// Ready when `group` has adopted `revision`. The catalog shows a change a moment earlier.
    ///
    /// # Errors
    /// [`Unavailable::NoQuorum`] when that takes too long.
    fn adopted(
        &self,
        _group: GroupId,
        _revision: Revision,
    ) -> BoxFuture<'_, Result<(), Unavailable>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// The catalog as applied here, which may be stale on a follower. Cheap enough for every
    /// request.
    fn catalog(&self) -> Arc<Catalog>;

    /// A private copy of the whole catalog as applied here, for a dry run. Cheap.
    fn copy_catalog(&self) -> Box<dyn CatalogCopy>;

    /// The data groups; a new topic or queue is placed in one of them.
    fn data_groups(&self) -> Vec<GroupId>;

    /// The status of this node and its groups, from local state. Cheap.
    fn status(&self) -> ClusterStatus;

    /// Identifies the cluster to links; `None` before it has formed. Views of the log lack it.
    fn cluster_tag(&self) -> Option<crate::config::link::ClusterTag> {
        None
    }

    /// Asks that the catalog stays as it is for `time`, so that a plan does not go stale again.
    /// There is no guarantee. Views of the log lack it.
    fn postpone_changes(&self, _time: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// A count that rises when a replica on this node accepts or leases events. Views of the log
    /// lack it.
    fn traffic(&self) -> u64 {
        0
    }

    /// The leader of `group`, if that is known to be another node. Views of the log lack it.
    fn remote_leader(&self, _group: GroupId) -> Option<u64> {
        None
    }

    /// The number of messages that waiting consumers request from an empty queue led by this node.
    fn demand(&self, _group: GroupId, _queue: QueueId) -> u32 {
        0
    }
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

/// A leased entry with its event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeasedEvent {
    /// The lease.
    pub lease: Lease,
    /// The stored event: CloudEvents JSON text. Empty if the receive did not include it.
    pub event: Bytes,
}

/// Why a group cannot serve a request at the moment.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Unavailable {
    /// Too many requests are pending: 429. Nothing was done.
    #[error("too many pending requests: retry later")]
    Overloaded,
    /// The command exceeds the size limit of a log entry: 413. Nothing was done.
    #[error(
        "the request is {bytes} bytes with all its deliveries, and the limit is {limit}: publish \
         fewer events at once"
    )]
    TooLarge {
        /// Its size.
        bytes: u64,
        /// The limit.
        limit: u64,
    },
    /// No leader with a majority of the group's replicas is known: 503. Nothing was done.
    #[error(
        "no leader is available: retry in a second or two. If the error persists, a majority of \
         the replicas is unreachable: see `millrace cluster status`"
    )]
    NoQuorum,
    /// The node is starting or stopping: 503. Nothing was done.
    #[error("the node is not ready, retry later: {0}")]
    NotReady(String),
    /// Whether it took effect is not known: 504. A retry with the same `Idempotency-Key` is safe.
    #[error("the outcome of the request is unknown: retry it with the same Idempotency-Key")]
    OutcomeUnknown,
    /// The disk is full: 507. Nothing was done.
    #[error("the disk is full: free space or consume messages; reads and acks still work")]
    StorageFull,
    /// IO failed, or damage was found: 503. The node stops.
    #[error("{0}")]
    Fault(#[from] Fault),
}
