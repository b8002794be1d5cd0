//! Settles a consumer's leases and gives it new ones, in one log entry.

use millrace_model::log::command::{Receive, Settle};
use millrace_model::ports::Message;
use millrace_model::{Command, GroupId, Outcome, Proposal, Unavailable};

use crate::node::Node;
use crate::node::request::{ask_for_leases, with_leader};
use crate::routing::forward::{self, Reply, Request};

type Exchanged = Result<(Outcome, Vec<Message>), Unavailable>;

/// See [`millrace_model::ReplicatedLog::settle_and_receive`].
pub(crate) async fn request(
    node: &Node,
    group: GroupId,
    settle: Settle,
    receive: Receive,
    will_wait: bool,
) -> Exchanged {
    let (route, deadline, settle) = (node.route(group)?, node.commit_deadline(), &settle);
    let attempt = |leader| async move {
        let settle = settle.clone();
        let Some(leader) = leader else {
            return as_leader(node, group, settle, receive, will_wait).await;
        };
        let request = Request::settle_and_receive(group, settle, receive, will_wait);
        let asked = ask_for_leases(node, leader, group, &request, deadline).await;
        let (Reply::SettledAndReceived(outcome, leases, lengths), events) =
            forward::of_change(asked)?
        else {
            return Err(Unavailable::OutcomeUnknown);
        };
        Ok((
            outcome,
            forward::messages(leases, lengths, events).unwrap_or_default(),
        ))
    };
    with_leader(node, route, deadline, attempt).await
}

pub(crate) async fn as_leader(
    node: &Node,
    group: GroupId,
    settle: Settle,
    receive: Receive,
    will_wait: bool,
) -> Exchanged {
    let (group, waiters) = (node.group(group)?, node.waiters().get(group, receive.queue));
    // The receive is proposed even without a claim: the acks may release keys, or free places.
    let claim = waiters.as_ref().and_then(|it| it.claim(receive.max));
    let is_deferrable =
        will_wait && claim.is_none() && waiters.as_ref().is_some_and(|it| !it.may_wait_for_acks());
    let [settled, leased] = [Command::Settle(settle), Command::Receive(receive)]
        .map(|it| group.batcher().propose(Proposal::bare(it), is_deferrable));
    let (outcome, leased) = (settled.await?, leased.await);
    drop(claim);
    if let Ok(leased) = leased
        && let Ok(Some(received)) = node.received(&group, leased).await
    {
        waiters.inspect(|it| it.count(receive, &received));
        return Ok((outcome, received.unwrap_or_default()));
    }
    Ok((outcome, Vec::new()))
}
