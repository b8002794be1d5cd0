//! Runs a client's request at the leader of its group, on this node or another one.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::admin::health::Divergence;
use millrace_model::log::command::Receive;
use millrace_model::log::outcome::Lease;
use millrace_model::ports::LeasedEvent;
use millrace_model::{
    BoxFuture, Command, GroupId, Outcome, PayloadRef, Proposal, Query, QueryResponse, QueueId,
    Refusal, Revision, Unavailable,
};
use millrace_transport::RequestError;
use tokio::time::Instant;

use crate::node::Node;
use crate::peer::message;
use crate::raft::leadership::Leader;
use crate::routing::forward::placement::{PlacementReply, PlacementRequest};
use crate::routing::forward::{self, Reply, Request};
use crate::routing::route::Route;
use crate::waiting::returns;

/// How long a request waits for a leader, or for a new one after a refusal. A planned transfer
/// takes a tenth of this; without a majority, clients get an error quickly.
const LEADER_MAX: Duration = Duration::from_millis(500);

/// How long a response waits for the local catalog to apply a change made on another node.
const CATALOG_MAX: Duration = Duration::from_secs(1);

/// The most bytes of stored events in one read from another node. A larger event is read alone.
const EVENTS_AT_ONCE: u64 = 8 << 20;

/// How much longer than its wait a forwarded receive may take.
const RECEIVE_EXTRA: Duration = Duration::from_secs(10);

/// The delay before retrying a leader that was unreachable or did not lead.
pub(crate) const ASK_AGAIN: Duration = Duration::from_millis(20);

/// Calls `attempt` with the leader of `group`: `None` for this node, else the leader's number.
/// Retries for a short time while the result is `NoQuorum`, which means that nothing was done.
///
/// # Errors
/// Those of `attempt`; [`Unavailable::NotReady`] when this node is in no cluster.
pub(crate) async fn with_leader<T, F>(
    node: &Node,
    group: &Route,
    deadline: Instant,
    attempt: impl Fn(Option<u64>) -> F,
) -> Result<T, Unavailable>
where
    F: Future<Output = Result<T, Unavailable>>,
{
    // In the catalog of another history, names stand for other queues.
    let own = &node.membership().own;
    if let Some(conflict @ Divergence::Conflict(_)) = own.divergence(GroupId::CATALOG) {
        let reason = conflict.describe(GroupId::CATALOG, own.node);
        return Err(Unavailable::NotReady(reason));
    }

    let mut retry_until = None;
    let mut last_leader = None;
    loop {
        let leader = group.leader();
        // The first attempt usually succeeds, so it does not read the clock.
        let retry_began = last_leader.is_some().then(Instant::now);
        let result = match leader.place() {
            Ok(place) => attempt(place).await,
            Err(unavailable) => Err(unavailable),
        };
        if !matches!(result, Err(Unavailable::NoQuorum)) {
            return result;
        }

        // A new leader held a long poll for a while and then lost it: restart the search.
        let now = Instant::now();
        let is_new_leader = last_leader.replace(leader) != Some(leader);
        if is_new_leader && retry_began.is_some_and(|began| now > began + LEADER_MAX) {
            retry_until = None;
        }
        let until = *retry_until.get_or_insert(now + LEADER_MAX);
        if now >= until.min(deadline) {
            return Err(no_leader(node, group));
        }

        // Retry when the leader changes. A known leader is also retried after a short delay.
        let retry_at = match leader {
            Leader::Unknown => until,
            _ => now + ASK_AGAIN,
        };
        group.leadership().change(leader, retry_at.min(until)).await;
    }
}

/// Sends an idempotent request to the leader of `group`, or runs `here` if this node leads.
pub(crate) async fn at_leader<F>(
    node: &Node,
    group: &Route,
    request: PlacementRequest,
    here: impl Fn() -> F,
) -> Result<PlacementReply, Unavailable>
where
    F: Future<Output = Result<PlacementReply, Unavailable>>,
{
    let deadline = node.commit_deadline();
    let request = &Request::Placement(request);
    let here = &here;

    let attempt = |leader| async move {
        let Some(leader) = leader else {
            return here().await;
        };
        match read_at(node, leader, group, request, deadline).await? {
            (Reply::Placement(reply), _) => Ok(reply),
            _ => Err(Unavailable::NoQuorum),
        }
    };
    with_leader(node, group, deadline, attempt).await
}

/// The error for a client when there is no leader.
fn no_leader(node: &Node, group: &Route) -> Unavailable {
    if *group.view.is_suspended.borrow() {
        return Unavailable::NotReady(format!(
            "group {} has no leader, and its rows on this node are damaged: see `millrace doctor`",
            group.id()
        ));
    }
    match node.membership().waits_for() {
        Some(reason) => Unavailable::NotReady(reason),
        None => Unavailable::NoQuorum,
    }
}

/// Commits a command in a group, wherever it is led.
///
/// # Errors
/// [`Unavailable`]; [`Unavailable::OutcomeUnknown`] when the command may have been committed.
pub(crate) fn commit(
    node: &Node,
    group: GroupId,
    proposal: Proposal,
) -> BoxFuture<'_, Result<Outcome, Unavailable>> {
    let group = match node.route(group) {
        Ok(group) => group,
        Err(unavailable) => return Box::pin(async move { Err(unavailable) }),
    };

    // A sole voter never retries, so it needs no copy of the proposal.
    if node.is_sole_voter(group.leader()) {
        return Box::pin(node.commit_here(group.id(), proposal));
    }

    Box::pin(async move {
        let deadline = node.commit_deadline();
        let attempt = |leader| {
            let proposal = &proposal;
            async move {
                match leader {
                    None => node.commit_here(group.id(), proposal.clone()).await,
                    Some(leader) => commit_at(node, leader, group, proposal, deadline).await,
                }
            }
        };
        let outcome = with_leader(node, group, deadline, attempt).await?;

        if let Outcome::Refused(Refusal::StalePlan(revision)) = &outcome {
            await_catalog(node, group, *revision).await;
        }
        Ok(outcome)
    })
}

/// Like `commit`, for callers that retry by themselves: tries once, and does not copy the command.
///
/// # Errors
/// As [`commit`].
pub(crate) async fn commit_once(
    node: &Node,
    group: &Route,
    proposal: Proposal,
) -> Result<Outcome, Unavailable> {
    match group.leader().place()? {
        None => node.commit_here(group.id(), proposal).await,
        Some(leader) => commit_at(node, leader, group, &proposal, node.commit_deadline()).await,
    }
}

/// Commits a command in a group that node `leader` leads.
async fn commit_at(
    node: &Node,
    leader: u64,
    group: &Route,
    proposal: &Proposal,
    deadline: Instant,
) -> Result<Outcome, Unavailable> {
    let changes_catalog = matches!(proposal.command, Command::Catalog(_));
    let relayed = node
        .relay()
        .commit((group.id(), leader), proposal, deadline)
        .await;
    let (outcome, revision) = relayed?;

    if changes_catalog {
        // A client that made the change through this node finds it on this node.
        node.catalog_at(revision, CATALOG_MAX).await;
    }
    Ok(outcome)
}

/// After a stale plan: waits until this node's catalog or the group, whichever is behind, has
/// caught up.
async fn await_catalog(node: &Node, group: &Route, revision: Revision) {
    let local = node.catalog().revision;
    if local < revision {
        node.catalog_at(revision, CATALOG_MAX).await;
    } else if local > revision {
        group.stands_at(local, CATALOG_MAX).await;
    }
}

/// Leases entries of a queue, wherever its group is led; waits for the first.
///
/// # Errors
/// [`Unavailable`].
pub(crate) async fn receive(
    node: &Node,
    group: GroupId,
    receive: Receive,
    wait: Duration,
) -> Result<Result<Vec<LeasedEvent>, Refusal>, Unavailable> {
    let until = Instant::now() + wait;
    let group = node.route(group)?;
    if node.is_sole_voter(group.leader()) {
        return node.receive(group.id(), receive, until).await;
    }

    let deadline = until + RECEIVE_EXTRA;
    let attempt = |leader| async move {
        match leader {
            None => node.receive(group.id(), receive, until).await,
            Some(leader) => receive_at(node, leader, group.id(), receive, until).await,
        }
    };
    // Boxed, to keep the future small on a single node.
    Box::pin(with_leader(node, group, deadline, attempt)).await
}

/// See [`millrace_model::ReplicatedLog::ready`].
pub(crate) async fn ready(
    node: &Node,
    group: GroupId,
    queue: QueueId,
    wait: Duration,
) -> Result<Result<bool, Refusal>, Unavailable> {
    let probe = Receive {
        queue,
        max: 0,
        visibility_ms: None,
        nonce: 0,
        max_per_key: None,
    };
    Ok(match receive(node, group, probe, wait).await? {
        Ok(_) => Ok(false),
        Err(Node::HAS_ENTRIES) => Ok(true),
        Err(refusal) => Err(refusal),
    })
}

async fn receive_at(
    node: &Node,
    leader: u64,
    group: GroupId,
    receive: Receive,
    until: Instant,
) -> Result<Result<Vec<LeasedEvent>, Refusal>, Unavailable> {
    let _waiting = node.waiters().enter().ok_or(Unavailable::Overloaded)?;
    let wait = until.saturating_duration_since(Instant::now());
    let wait_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
    let request = Request::receive(group, receive, wait_ms);

    let deadline = until + RECEIVE_EXTRA;
    let response = ask_for_leases(node, leader, group, &request, deadline).await;

    match forward::read_result(response)? {
        (Reply::Received(leases, lengths), events) => {
            let messages = forward::messages(leases, lengths, events);
            messages.map(Ok).map_err(|_| Unavailable::NoQuorum)
        }
        (Reply::Refused(refusal), _) => Ok(Err(refusal)),
        _ => Err(Unavailable::NoQuorum),
    }
}

/// Forwards a receive. If the future is dropped, the leases that it would have had are returned.
pub(super) async fn ask_for_leases(
    node: &Node,
    leader: u64,
    group: GroupId,
    request: &Request,
    deadline: Instant,
) -> Result<(Reply, Bytes), RequestError> {
    let relay = Arc::downgrade(node.relay());
    let version = node.catalog.load().version;
    let timeout = node.options().commit_timeout;
    let give_back = move |leases: Vec<Lease>| {
        if let (Some(proposal), Some(relay)) = (returns::unseen(&leases, version), relay.upgrade())
        {
            let deadline = Instant::now() + timeout;
            // If this fails, the leases expire.
            tokio::spawn(async move { relay.commit((group, leader), &proposal, deadline).await });
        }
    };
    forward::ask_for_leases(node.peers(), leader, request, deadline, give_back).await
}

/// Sends a read to the leader of `group`, and gives up when the leader changes: a leader with a
/// stalled disk may never respond, but its successor can.
async fn read_at(
    node: &Node,
    leader: u64,
    group: &Route,
    request: &Request,
    deadline: Instant,
) -> Result<(Reply, Bytes), Unavailable> {
    tokio::select! {
        response = forward::send_read(node.peers(), leader, request, deadline) => response,
        () = group.leadership().change(Leader::At(leader), deadline) => Err(Unavailable::NoQuorum),
    }
}

/// Queries a group, wherever it is led.
///
/// # Errors
/// [`Unavailable`].
pub(crate) async fn query(
    node: &Node,
    group: GroupId,
    query: Query,
) -> Result<QueryResponse, Unavailable> {
    let group = node.route(group)?;
    match &query {
        Query::Audit => return node.group(group.id())?.query(query).await,
        Query::Catalog => {
            fresh(node, group).await?;
            return node.group(group.id())?.query(query).await;
        }
        // A component is named by its digest, so the local copy cannot be stale.
        Query::Component(_) => match node.group(group.id())?.query(query.clone()).await? {
            QueryResponse::Refused(_) => {}
            response => return Ok(response),
        },
        _ => {}
    }

    let deadline = node.commit_deadline();
    let attempt = |leader| {
        let query = query.clone();
        async move {
            let Some(leader) = leader else {
                return node.query(group.id(), query).await;
            };
            let request = Request::Query {
                group: group.id(),
                query,
            };
            match read_at(node, leader, group, &request, deadline).await? {
                (Reply::Answer(response), _) => Ok(response.into()),
                _ => Err(Unavailable::NoQuorum),
            }
        }
    };
    with_leader(node, group, deadline, attempt).await
}

/// Reads stored events of a group, wherever it is led.
///
/// # Errors
/// [`Unavailable`].
pub(crate) async fn payloads(
    node: &Node,
    group: GroupId,
    places: &[PayloadRef],
) -> Result<Vec<Bytes>, Unavailable> {
    let group = node.route(group)?;
    let deadline = node.commit_deadline();
    let mut events = Vec::with_capacity(places.len());
    for portion in portions(places) {
        let attempt = |leader| async move {
            let Some(leader) = leader else {
                return node.payloads(group.id(), portion).await;
            };

            // Stored events never change, so a local replica can serve those in its cache.
            if !node.membership().own.is_set_apart(group.id())
                && let Some(replica) = group.replica()
                && let Some(events) = replica.cached_payloads(portion)
            {
                return Ok(events);
            }

            let request = Request::Payloads {
                group: group.id(),
                places: portion.to_vec(),
            };
            match read_at(node, leader, group, &request, deadline).await? {
                (Reply::Payloads(lengths), events) => {
                    message::cut(events, lengths).map_err(|_| Unavailable::NoQuorum)
                }
                _ => Err(Unavailable::NoQuorum),
            }
        };
        events.extend(with_leader(node, group, deadline, attempt).await?);
    }
    Ok(events)
}

/// Waits until this node has applied everything that the group had committed before the call.
///
/// # Errors
/// [`Unavailable`].
pub(crate) async fn fresh(node: &Node, group: &Route) -> Result<(), Unavailable> {
    if group.leader() == Leader::SoleVoter {
        return Ok(());
    }

    let deadline = node.commit_deadline();
    let replica = &node.group(group.id())?;
    let attempt = |leader| async move {
        let Some(leader) = leader else {
            return replica.linear(deadline).await;
        };
        let request = Request::ReadIndex { group: group.id() };
        match read_at(node, leader, group, &request, deadline).await? {
            (Reply::Index(index), _) => Ok(index),
            _ => Err(Unavailable::NoQuorum),
        }
    };

    let index = with_leader(node, group, deadline, attempt).await?;
    replica.applied(index, deadline).await
}

/// See [`millrace_model::ReplicatedLog::adopted`].
pub(crate) async fn adopted(
    node: &Node,
    group: GroupId,
    revision: Revision,
) -> Result<(), Unavailable> {
    let group = node.route(group)?;
    let deadline = node.commit_deadline();
    while *group.adopted.borrow() < revision {
        if Instant::now() >= deadline || group.leader() == Leader::Unknown {
            return Err(no_leader(node, group));
        }
        group.stands_at(revision, LEADER_MAX).await;
    }
    Ok(())
}

/// Splits `places` so that the events of each part fit into one response.
fn portions(places: &[PayloadRef]) -> Vec<&[PayloadRef]> {
    let mut bytes = 0;
    let together = move |before: &PayloadRef, next: &PayloadRef| {
        bytes += u64::from(before.len);
        let fits = bytes + u64::from(next.len) <= EVENTS_AT_ONCE;
        if !fits {
            bytes = 0;
        }
        fits
    };
    places.chunk_by(together).collect()
}
