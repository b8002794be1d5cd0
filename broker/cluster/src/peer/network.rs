//! Implements openraft's network traits.
//!
//! Heartbeats, votes and transfers are single requests on the control connection. Entries are
//! pipelined on their own connection, and the peer handles them and responds in order.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use millrace_model::Catalog;
use millrace_transport::{Connection, PendingRequest, RequestError};
use openraft::RPCTypes;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::held::DeferredAppends;
use super::message::{self, AppendReply, Verb};
use super::peers::{Links, Peers, count};
use super::snapshot;
use crate::raft::election_pause::{self, ElectionPause};
use crate::raft::snapshot::SnapshotData;
use crate::raft::types::{Member, Position, TypeConfig, Vote};

/// The most appends in flight on one stream.
pub(crate) const APPENDS_IN_FLIGHT_MAX: usize = 64;

/// A stream pauses while this many bytes are in flight. A larger append is still sent.
const APPEND_BYTES_IN_FLIGHT_MAX: usize = 8 << 20;

/// The timeout of an append, which includes the follower's disk write. Openraft's timeout, three
/// quarters of a heartbeat, is shorter than any disk stall. Heartbeats and pings detect dead peers.
const APPEND_MAX: Duration = Duration::from_secs(5);

/// The delay before openraft retries a peer without a connection.
const BACKOFF: Duration = Duration::from_millis(200);

/// Numbers the streams of appends of this process.
static STREAMS: AtomicU64 = AtomicU64::new(1);

/// Creates the Raft clients of one group.
pub(crate) struct Network {
    pub(crate) group: u32,
    pub(crate) peers: Arc<Peers>,
    pub(crate) catalog: Arc<ArcSwap<Catalog>>,
    pub(crate) election_pause: Arc<ElectionPause>,
}

/// The Raft client for one member of one group.
pub(crate) struct Peer {
    group: u32,
    peers: Arc<Peers>,
    links: Arc<Links>,
    catalog: Arc<ArcSwap<Catalog>>,
    election_pause: Arc<ElectionPause>,
    /// Whether it is for heartbeats, which must not wait behind entries.
    is_control: bool,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, member: &Member) -> Peer {
        self.peer(target, member, false)
    }

    async fn new_heartbeat_client(&mut self, target: u64, member: &Member) -> Peer {
        self.peer(target, member, true)
    }

    async fn new_snapshot_client(&mut self, target: u64, member: &Member) -> Peer {
        self.peer(target, member, false)
    }
}

impl Network {
    fn peer(&self, target: u64, member: &Member, is_control: bool) -> Peer {
        Peer {
            group: self.group,
            peers: Arc::clone(&self.peers),
            links: self.peers.to(target, member),
            catalog: Arc::clone(&self.catalog),
            election_pause: Arc::clone(&self.election_pause),
            is_control,
        }
    }
}

type Error = RPCError<TypeConfig>;
type Appended = AppendResult<TypeConfig>;

impl Peer {
    fn unreachable(&self) -> Error {
        let node = self.links.node;
        Unreachable::from_string(format!("no connection to node {node}")).into()
    }

    fn timeout(&self, action: RPCTypes, timeout: Duration) -> Error {
        Error::Timeout(Timeout {
            action,
            id: self.peers.membership.own.node,
            target: self.links.node,
            timeout,
        })
    }

    /// Sends one request over the control connection, and returns the response.
    async fn call(
        &self,
        verb: Verb,
        action: RPCTypes,
        parts: Vec<Bytes>,
        ttl: Duration,
    ) -> Result<Bytes, Error> {
        let deadline = Instant::now() + ttl;
        let answered = async {
            let mut sent = self.links.control.send(verb as u8, parts, deadline).await?;
            sent.response(deadline).await
        };
        let answered = answered.await;
        count(&self.peers.counters.control, answered.is_ok());
        answered.map_err(|error| match error {
            RequestError::Unsent | RequestError::Overloaded => self.unreachable(),
            RequestError::Lost => self.timeout(action, ttl),
            RequestError::Failed(reason) => Unreachable::from_string(reason).into(),
        })
    }

    async fn ask<Q: Serialize, A: DeserializeOwned>(
        &self,
        verb: Verb,
        action: RPCTypes,
        question: &Q,
        ttl: Duration,
    ) -> Result<A, Error> {
        let parts = vec![message::head(question)];
        reply(&self.call(verb, action, parts, ttl).await?)
    }

    /// Requests a vote or a pre-vote.
    async fn ask_vote(
        &self,
        verb: Verb,
        request: &VoteRequest<TypeConfig>,
        ttl: Duration,
    ) -> Result<VoteResponse<TypeConfig>, Error> {
        let question = message::VoteForward::new(self.group, request);
        let answer = self.ask(verb, RPCTypes::Vote, &question, ttl).await;
        answer.map(|answer: message::VoteAnswer| answer.into())
    }

    /// One append over the control connection.
    async fn append(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
        option: &RPCOption,
    ) -> Result<Appended, Error> {
        let parts = message::append(self.group, 0, request);
        let ttl = option.soft_ttl();
        let answer = self
            .call(Verb::Append, RPCTypes::AppendEntries, parts, ttl)
            .await?;
        Ok(reply::<AppendReply>(&answer)?.into())
    }

    fn stream<'s, S>(&'s self, mut input: S) -> BoxStream<'s, Result<Appended, Error>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        let Some(connection) = self.links.entries.connection() else {
            // Openraft backs off while it produces the next request. Without polling for one, it
            // would retry in a busy loop.
            return Box::pin(futures::stream::once(async move {
                input.next().await;
                count(&self.peers.counters.entries, false);
                Err(self.unreachable())
            }));
        };

        let appends = Appends {
            peer: self,
            connection,
            stream: STREAMS.fetch_add(1, Ordering::Relaxed),
            input: Some(input),
            held: DeferredAppends::new(),
            sent: VecDeque::new(),
            bytes: 0,
        };
        Box::pin(futures::stream::unfold(Some(appends), |appends| async {
            appends?.next().await
        }))
    }
}

/// Decodes a response.
fn reply<A: DeserializeOwned>(body: &Bytes) -> Result<A, Error> {
    match message::open(body) {
        Ok((answer, _)) => Ok(answer),
        Err(error) => Err(NetworkError::from_string(error).into()),
    }
}

/// A stream of appends to one member.
struct Appends<'s, S> {
    peer: &'s Peer,
    connection: Arc<Connection>,
    stream: u64,
    /// `None` when there is nothing more to send.
    input: Option<S>,
    held: DeferredAppends,
    sent: VecDeque<Unanswered>,
    bytes: usize,
}

/// An append in flight.
struct Unanswered {
    sent: PendingRequest,
    bytes: usize,
    deadline: Instant,
    last: Option<Position>,
}

impl<S> Appends<'_, S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    /// Sends appends up to the in-flight limits, and returns the next response. The stream ends at
    /// the first failure.
    async fn next(mut self) -> Option<(Result<Appended, Error>, Option<Self>)> {
        loop {
            let has_room =
                self.sent.len() < APPENDS_IN_FLIGHT_MAX && self.bytes < APPEND_BYTES_IN_FLIGHT_MAX;
            let may_send = has_room && self.input.is_some();
            let (answered, next) = tokio::select! {
                answer = first(&mut self.sent), if !self.sent.is_empty() => (Some(answer), None),
                append = upcoming(&mut self.input), if may_send => (None, self.take(append)),
                append = self.held.due(), if self.held.waits() => (None, append),
                else => return None,
            };
            if let Some(append) = next
                && let Err(error) = self.send(append).await
            {
                return Some((Err(error), None));
            }
            if let Some(answer) = answered {
                return Some(self.answered(answer));
            }
        }
    }

    /// Takes openraft's next append. Returns the append to send now, if any.
    fn take(
        &mut self,
        append: Option<AppendEntriesRequest<TypeConfig>>,
    ) -> Option<AppendEntriesRequest<TypeConfig>> {
        if append.is_none() {
            self.input = None;
        }
        self.held.pass(append)
    }

    async fn send(&mut self, request: AppendEntriesRequest<TypeConfig>) -> Result<(), Error> {
        let last = request.entries.last().map(|entry| entry.log_id);
        let last = last.or(request.prev_log_id);
        let parts = message::append(self.peer.group, self.stream, request);
        let bytes = parts.iter().map(Bytes::len).sum();
        let deadline = Instant::now() + APPEND_MAX;
        let sent = self
            .connection
            .send(Verb::StreamAppend as u8, parts, deadline)
            .await
            .map_err(|_| self.peer.unreachable())?;
        self.bytes += bytes;
        self.sent.push_back(Unanswered {
            sent,
            bytes,
            deadline,
            last,
        });
        Ok(())
    }

    fn answered(
        mut self,
        answer: Result<Bytes, RequestError>,
    ) -> (Result<Appended, Error>, Option<Self>) {
        count(&self.peer.peers.counters.entries, answer.is_ok());
        let append = self.sent.pop_front().expect("its answer came");
        self.bytes -= append.bytes;
        let answer = match answer {
            Ok(answer) => answer,
            Err(RequestError::Failed(reason)) => {
                return (Err(Unreachable::from_string(reason).into()), None);
            }
            Err(_) if self.connection.is_open() => {
                let timeout = self.peer.timeout(RPCTypes::AppendEntries, APPEND_MAX);
                return (Err(timeout), None);
            }
            Err(_) => return (Err(self.peer.unreachable()), None),
        };
        match reply::<AppendReply>(&answer).map(Appended::from) {
            // A partly accepted batch ends the stream, since the next ones would leave a gap.
            Ok(Ok(matches)) if matches == append.last => (Ok(Ok(matches)), Some(self)),
            other => (other, None),
        }
    }
}

async fn first(sent: &mut VecDeque<Unanswered>) -> Result<Bytes, RequestError> {
    let first = sent.front_mut().expect("looked at before");
    first.sent.response(first.deadline).await
}

async fn upcoming<S: Stream + Unpin>(input: &mut Option<S>) -> Option<S::Item> {
    Pin::new(input.as_mut().expect("looked at before"))
        .next()
        .await
}

type Snapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotData>;

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<Appended, Error> {
        self.append(request, &option).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<Appended, Error>>, Error>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            if !self.is_control {
                return Ok(self.stream(input));
            }
            // A heartbeat is a single request.
            let this = &*self;
            let answers: BoxStream<'s, _> = Box::pin(futures::stream::once(async move {
                match input.next().await {
                    Some(request) => this.append(request, &option).await,
                    None => Err(this.unreachable()),
                }
            }));
            Ok(answers)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, Error> {
        // The voter syncs its vote first. A late one still counts if the election is not over.
        self.ask_vote(Verb::Vote, &request, election_pause::STEP_MAX)
            .await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, Error> {
        if !self.election_pause.may_stand() {
            return Err(
                Unreachable::from_string("this node does not stand for election yet").into(),
            );
        }
        self.ask_vote(Verb::PreVote, &request, option.soft_ttl())
            .await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let rate = || {
            self.catalog
                .load()
                .layout
                .balancing
                .map_or(0, |balancing| balancing.copy_mib_per_second)
        };
        // Ignore the deadlines of `option`, which cover the whole snapshot. Each chunk has its own.
        tokio::select! {
            sent = snapshot::send(&self.links, self.group, &vote, &snapshot, rate) => sent,
            closed = cancel => Err(closed.into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, Error> {
        let question = message::TransferForward::new(self.group, &request);
        let answer: message::TransferAnswer = self
            .ask(
                Verb::Transfer,
                RPCTypes::TransferLeader,
                &question,
                option.soft_ttl(),
            )
            .await?;
        Ok(answer.into())
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(BACKOFF)))
    }
}
