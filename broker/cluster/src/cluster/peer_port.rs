//! The peer port: admits members and joining nodes, and serves their requests.

mod requests;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use millrace_model::{Fault, GroupId};
use millrace_transport::{
    Admission, AdmittedPeer, Caller, Handler, Request, Requests, Responder, Response,
};
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use serde::Serialize;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::backup::Exports;
use crate::group::Group;
use crate::membership::handshake::{self, Hello, Purpose, Refused};
use crate::node::Node;
use crate::peer::message::{
    self, AppendReply, TransferAnswer, TransferForward, Verb, VoteAnswer, VoteForward,
};
use crate::peer::network::APPENDS_IN_FLIGHT_MAX;
use crate::peer::snapshot::{Installed, SnapshotHead};
use crate::placement::controller::Controller;
use crate::placement::join;
use crate::platform;
use crate::raft::codec;
use crate::raft::incoming_snapshot::{self, IncomingSnapshot, SILENCE_MAX, discard_when_abandoned};
use crate::raft::state_machine::Raft;
use crate::raft::types::{Body, Entry, TypeConfig, Vote};

/// A busy connection records only one of its requests in this time.
const CALL_INTERVAL: Duration = Duration::from_millis(500);

/// Admits members and joining nodes.
#[derive(Clone)]
pub(crate) struct PeerPort {
    pub(crate) node: Arc<Node>,
    pub(crate) controller: Arc<Controller>,
    pub(crate) exports: Arc<Exports>,
}

/// A connection from a member, or from a node that wants to become one.
pub(crate) enum Session {
    Member(PeerHandler),
    Applicant(join::JoinHandler),
}

impl Handler for Session {
    async fn handle(&mut self, request: Request, requests: &mut Requests) -> io::Result<()> {
        match self {
            Self::Member(handler) => handler.handle(request, requests).await,
            Self::Applicant(sponsor) => sponsor.take(&request, requests),
        }
    }
}

impl Admission for PeerPort {
    type Handler = Session;

    fn admit(&self, caller: &Caller, hello: &[u8]) -> Result<AdmittedPeer<Session>, String> {
        if hello.starts_with(join::HELLO) {
            let handler = join::JoinHandler::new(&self.node, &self.controller, caller);
            return Ok(AdmittedPeer {
                welcome: handler.challenge(),
                handler: Some(Session::Applicant(handler)),
            });
        }
        let membership = self.node.membership();
        let admitted = handshake::decode_hello(hello, &membership.formats.versions())
            .and_then(|hello| check_certificate(caller, hello))
            .and_then(|hello| Ok((membership.admit(&hello)?, hello)));
        match admitted {
            Ok((welcome, hello)) => Ok(AdmittedPeer {
                welcome: handshake::encode_welcome(&welcome),
                handler: (hello.purpose != Purpose::Greeting)
                    .then(|| Session::Member(PeerHandler::new(self, hello.from))),
            }),
            Err(refused) => {
                self.on_rejected(caller.from, &refused.reason);
                Err(refused.reason)
            }
        }
    }

    fn on_rejected(&self, from: SocketAddr, reason: &str) {
        let sentence = format!("{}: {reason}", from.ip());
        if self.node.membership().should_log(&sentence) {
            tracing::warn!(%from, "rejected a peer: {reason}");
        }
    }

    fn on_accept_error(&self, reason: &str) {
        self.node.membership().object(0, reason);
    }
}

/// Rejects a hello whose sender is not among the nodes that the caller's certificate names.
fn check_certificate(caller: &Caller, hello: Hello) -> Result<Hello, Refused> {
    match &caller.nodes {
        Some(nodes) if !nodes.contains(&hello.from) => {
            let nodes: Vec<_> = nodes.iter().map(u64::to_string).collect();
            Err(Refused::new(format!(
                "node {} presented the certificate of node {}",
                hello.from,
                nodes.join(" and ")
            )))
        }
        _ => Ok(hello),
    }
}

/// Serves the requests of one peer over one connection.
pub(crate) struct PeerHandler {
    port: Arc<PeerPort>,
    peer: u64,
    /// When a request of the peer was last recorded.
    call_noted_at: Option<Instant>,
    /// The stream of appends to each group.
    streams: BTreeMap<u32, Appends>,
    arriving: IncomingSnapshot,
}

/// The stream of appends to one group.
struct Appends {
    stream: u64,
    appends: mpsc::Sender<(u64, AppendEntriesRequest<TypeConfig>)>,
}

fn failed(reason: &impl ToString) -> Response {
    Err(reason.to_string())
}

fn replied<T: Serialize>(answer: &T) -> Response {
    Ok(vec![message::head(answer)])
}

fn done(result: Result<(), Fault>) -> Response {
    match result {
        Ok(()) => replied(&()),
        Err(fault) => failed(&fault),
    }
}

impl Handler for PeerHandler {
    async fn handle(&mut self, request: Request, requests: &mut Requests) -> io::Result<()> {
        let Request { verb, id, body } = request;
        let unknown = || invalid(format!("a peer sent the unknown verb {verb}"));
        let verb = Verb::of(verb).ok_or_else(unknown)?;
        match verb {
            Verb::StreamAppend => return self.stream_append(id, &body, requests).await,
            Verb::Append => self.append(id, &body, requests)?,
            Verb::Vote | Verb::PreVote => self.vote(id, verb, &body, requests)?,
            Verb::Transfer => self.transfer(id, &body, requests)?,
            Verb::Request => {
                self.note_call();
                let port = Arc::clone(&self.port);
                requests.spawn(id, async move { Ok(requests::answer(&port, body).await) });
            }
            Verb::SnapshotBegin | Verb::SnapshotEnd => self.snapshot(id, verb, &body, requests)?,
            Verb::SnapshotChunk => {
                let arriving = Arc::clone(&self.arriving);
                requests.spawn(id, async move {
                    done(incoming_snapshot::push(&arriving, body).await)
                });
            }
        }
        Ok(())
    }
}

/// Whether a replica accepts messages from the leader with this vote.
fn follows(vote: Vote) -> impl FnOnce(&Group) -> bool {
    move |group| group.fence().admits_leader(vote.leader_id().term)
}

fn note_append(group: &Group, request: &AppendEntriesRequest<TypeConfig>) {
    // A new leader does not know what is committed before it has committed an entry of its own.
    let committed = request.leader_commit.as_ref().map(codec::to_log);
    let committed = committed.filter(|entry| entry.term == request.vote.leader_id().term);
    let applied = group.view().applied.load(Ordering::Acquire);
    let progress = &group.progress;
    progress.note_append(committed.map(|entry| entry.index), applied, Instant::now());
}

fn invalid(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

impl PeerHandler {
    fn new(port: &PeerPort, peer: u64) -> Self {
        Self {
            port: Arc::new(port.clone()),
            peer,
            call_noted_at: None,
            streams: BTreeMap::new(),
            arriving: IncomingSnapshot::default(),
        }
    }

    /// Records that the peer runs, even if this node cannot connect to it.
    fn note_call(&mut self) {
        let now = Instant::now();
        if self.call_noted_at.is_none_or(|at| now - at > CALL_INTERVAL) {
            self.call_noted_at = Some(now);
            self.port.node.peers().records.note_call(self.peer, now);
        }
    }

    fn is_fenced_off(&self) -> bool {
        self.port.node.membership().own.is_rolled_back()
    }

    fn has_conflict(&self, group: u32) -> bool {
        self.port.node.membership().own.has_conflict(GroupId(group))
    }

    /// The replica of `group`, if it `admits` the message. Otherwise fails request `id`.
    fn replica(
        &self,
        id: u64,
        requests: &mut Requests,
        group: u32,
        admits: impl FnOnce(&Group) -> bool,
    ) -> Option<Arc<Group>> {
        let reason = match self.port.node.group(GroupId(group)) {
            _ if self.is_fenced_off() => "its log went backwards, so it is fenced off".to_owned(),
            _ if self.has_conflict(group) => "it has applied entries of another history".to_owned(),
            Ok(replica) if admits(&replica) => return Some(replica),
            Ok(_) => format!("the message is for an earlier replica of group {group}"),
            Err(_) => format!("this node has no group {group}"),
        };
        requests.spawn(id, async { Err(reason) });
        None
    }

    /// Rejects entries that exceed the size limit of this node's log. Raft would treat the log's
    /// refusal as a disk failure, and shut down.
    fn check_sizes(
        &self,
        group: u32,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> io::Result<()> {
        let Ok(group) = self.port.node.group(GroupId(group)) else {
            return Ok(());
        };
        let most = group.log().body_bytes_max();
        let body = |entry: &Entry| match &entry.payload {
            EntryPayload::Normal(Body(body)) => body.len(),
            _ => 0,
        };
        match request.entries.iter().map(body).max() {
            Some(bytes) if bytes > most => Err(invalid(format!(
                "a peer sent an entry of {bytes} bytes; the limit of this log is {most}"
            ))),
            _ => Ok(()),
        }
    }

    fn append(&self, id: u64, body: &Bytes, requests: &mut Requests) -> io::Result<()> {
        let (group, _, request) = message::open_append(body)?;
        self.check_sizes(group, &request)?;
        self.port.node.check_append(GroupId(group), &request);
        if let Some(group) = self.replica(id, requests, group, follows(request.vote)) {
            note_append(&group, &request);
            let raft = group.raft().clone();
            requests.spawn(id, async move {
                match raft.append_entries(request).await {
                    Ok(result) => replied(&AppendReply::from(&result)),
                    Err(error) => failed(&error),
                }
            });
        }
        Ok(())
    }

    fn vote(&self, id: u64, verb: Verb, body: &Bytes, requests: &mut Requests) -> io::Result<()> {
        let (question, _) = message::open::<VoteForward>(body)?;
        let admits = |group: &Group| group.fence().is_reached_by(question.last().as_ref());
        if let Some(group) = self.replica(id, requests, question.group, admits) {
            let raft = group.raft().clone();
            requests.spawn(id, async move {
                let request = match raft.with_raft_state(|state| *state.vote_ref()).await {
                    Ok(own) => question.request(own),
                    Err(error) => return failed(&error),
                };
                let answered = match verb {
                    Verb::Vote => raft.vote(request).await,
                    _ if group.election_pause.may_grant() => raft.pre_vote(request).await,
                    _ => return failed(&"an election is under way"),
                };
                match answered {
                    Ok(response) => replied(&VoteAnswer::from(&response)),
                    Err(error) => failed(&error),
                }
            });
        }
        Ok(())
    }

    fn transfer(&self, id: u64, body: &Bytes, requests: &mut Requests) -> io::Result<()> {
        let (question, _) = message::open::<TransferForward>(body)?;
        let own = &self.port.node.membership().own;
        let admits = |group: &Group| group.is_past_fence() && own.has_sound_log(group.id());
        if let Some(group) = self.replica(id, requests, question.group, admits) {
            group.election_pause.note_election(group.fastest_sync());
            let raft = group.raft().clone();
            requests.spawn(id, async move {
                match raft.handle_transfer_leader(question.request()).await {
                    Ok(response) => replied(&TransferAnswer::from(&response)),
                    Err(error) => failed(&error),
                }
            });
        }
        Ok(())
    }

    fn snapshot(
        &self,
        id: u64,
        verb: Verb,
        body: &Bytes,
        requests: &mut Requests,
    ) -> io::Result<()> {
        let (head, _) = message::open::<SnapshotHead>(body)?;
        let arriving = Arc::clone(&self.arriving);
        let Some(group) = self.replica(id, requests, head.group, follows(head.vote.into())) else {
            return Ok(());
        };
        let node = Arc::clone(&self.port.node);
        requests.spawn(id, async move {
            if verb == Verb::SnapshotBegin {
                return done(begin_snapshot(&node, arriving, &group, head).await);
            }
            match install(&node, &arriving, &group, head).await {
                Ok(installed) => replied(&installed),
                Err(fault) => failed(&fault),
            }
        });
        Ok(())
    }

    /// Passes an append to its stream. A new stream replaces the group's previous one.
    async fn stream_append(
        &mut self,
        id: u64,
        body: &Bytes,
        requests: &mut Requests,
    ) -> io::Result<()> {
        let (group, stream, request) = message::open_append(body)?;
        self.check_sizes(group, &request)?;
        self.port.node.check_append(GroupId(group), &request);

        let is_known = self
            .streams
            .get(&group)
            .is_some_and(|known| known.stream == stream);
        if !is_known || self.is_fenced_off() || self.has_conflict(group) {
            let Some(replica) = self.replica(id, requests, group, follows(request.vote)) else {
                return Ok(());
            };
            let raft = replica.raft().clone();
            let (appends, receiver) = mpsc::channel(APPENDS_IN_FLIGHT_MAX);
            requests.serve(|answers| append_in_order(raft, receiver, answers));
            self.streams.insert(group, Appends { stream, appends });
        }

        if let Ok(replica) = self.port.node.group(GroupId(group)) {
            note_append(&replica, &request);
        }
        // An ended stream drops the append; the sender has already received the reason.
        let _ = self.streams[&group].appends.send((id, request)).await;
        Ok(())
    }
}

async fn begin_snapshot(
    node: &Node,
    arriving: IncomingSnapshot,
    group: &Arc<Group>,
    head: SnapshotHead,
) -> Result<(), Fault> {
    node.check_replaceable(group.id())?;
    group.progress.note_snapshot();
    group.receiving().begin(&arriving, head.vote.term()).await?;

    let group = Arc::downgrade(group);
    let applied = move || {
        let group = group.upgrade();
        group.map_or(0, |group| group.view().applied.load(Ordering::Acquire))
    };
    tokio::spawn(discard_when_abandoned(arriving, applied, SILENCE_MAX));
    Ok(())
}

/// Installs the received snapshot.
async fn install(
    node: &Node,
    arriving: &IncomingSnapshot,
    group: &Group,
    head: SnapshotHead,
) -> Result<Installed, Fault> {
    let snapshot = incoming_snapshot::finish(arriving).await?;
    // Dropping a refused snapshot deletes its files.
    let snapshot =
        platform::waiting(move || node.check_snapshot(group, &snapshot).map(|()| snapshot))?;
    let installed = group
        .raft()
        .install_full_snapshot(head.vote.into(), snapshot);
    let response = installed
        .await
        .map_err(|fatal| Fault::new("install a snapshot", fatal))?;
    tracing::info!(group = %group.id(), "installed a snapshot from the leader");
    Ok(Installed::new(&response.vote))
}

/// Pipelines appends: submits them in order without waiting for the disk, and responds in order.
async fn append_in_order(
    raft: Raft,
    requests: mpsc::Receiver<(u64, AppendEntriesRequest<TypeConfig>)>,
    answers: Responder,
) {
    let (id_sender, mut ids) = mpsc::unbounded_channel();
    let requests = futures::stream::unfold(requests, move |mut requests| {
        let id_sender = id_sender.clone();
        async move {
            let (id, request) = requests.recv().await?;
            id_sender.send(id).ok()?;
            Some((request, requests))
        }
    });

    let mut results = pin!(raft.stream_append(requests));
    while let Some(result) = results.next().await {
        let Some(id) = ids.recv().await else { return };
        let response = match &result {
            Ok(result) => replied(&AppendReply::from(result)),
            Err(fatal) => failed(fatal),
        };
        if !answers.send(id, response).await {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::handshake::FormatRange;
    use crate::raft::types::Incarnation;

    #[test]
    fn a_peer_cannot_claim_to_be_a_node_without_its_certificate() {
        let hello = Hello {
            from: 3,
            incarnation: Incarnation::new(),
            to: 1,
            to_incarnation: None,
            cluster: None,
            purpose: Purpose::Control,
            list: BTreeMap::new(),
            data_groups: 1,
            versions: FormatRange::default(),
        };
        let check = |nodes: Option<Vec<u64>>| {
            let from = SocketAddr::from(([127, 0, 0, 1], 1));
            let checked = check_certificate(&Caller { from, nodes }, hello.clone());
            checked.map(|hello| hello.from)
        };
        assert_eq!(
            check(None),
            Ok(3),
            "without certificates anybody may say so"
        );
        assert_eq!(check(Some(vec![2, 3])), Ok(3));
        let refused = check(Some(vec![2])).expect_err("that of another node");
        assert_eq!(refused.reason, "node 3 presented the certificate of node 2");
        check(Some(vec![])).expect_err("a certificate of no node");
    }
}
