//! Settles a consumer's leases and gives it new ones, in one log entry.

use millrace_model::log::command::{Receive, Settle};
use millrace_model::ports::LeasedEvent;
use millrace_model::{Command, GroupId, Outcome, Proposal, Unavailable};

use crate::node::Node;
use crate::node::request::{ask_for_leases, with_leader};
use crate::routing::forward::{self, Reply, Request};

type Exchanged = Result<(Outcome, Vec<LeasedEvent>), Unavailable>;

/// See [`millrace_model::ReplicatedLog::settle_and_receive`].
pub(crate) async fn request(
    node: &Node,
    group: GroupId,
    settle: Settle,
    receive: Receive,
    will_wait: bool,
) -> Exchanged {
    let route = node.route(group)?;
    let deadline = node.commit_deadline();
    let settle = &settle;

    let attempt = |leader| async move {
        let settle = settle.clone();
        let Some(leader) = leader else {
            return as_leader(node, group, settle, receive, will_wait).await;
        };

        let request = Request::settle_and_receive(group, settle, receive, will_wait);
        let response = ask_for_leases(node, leader, group, &request, deadline).await;
        let (Reply::SettledAndReceived(outcome, leases, lengths), events) =
            forward::write_result(response)?
        else {
            return Err(Unavailable::OutcomeUnknown);
        };
        let messages = forward::messages(leases, lengths, events).unwrap_or_default();
        Ok((outcome, messages))
    };
    with_leader(node, route, deadline, attempt).await
}

/// Settles and receives in a group that this node leads. Only a failure of the settlement is an
/// error: a failed receive returns no messages.
pub(crate) async fn as_leader(
    node: &Node,
    group: GroupId,
    settle: Settle,
    receive: Receive,
    will_wait: bool,
) -> Exchanged {
    let group = node.group(group)?;
    let waiters = node.waiters().get(group.id(), receive.queue);

    // The receive is proposed even without a claim: the acks may release keys, or free capacity.
    let claim = waiters
        .as_ref()
        .and_then(|waiters| waiters.claim(receive.max));
    let is_deferrable = will_wait
        && claim.is_none()
        && waiters
            .as_ref()
            .is_some_and(|waiters| !waiters.may_wait_for_acks());

    // Both commands are submitted before either is awaited, so that they can share a batch.
    let [settled, leased] = [Command::Settle(settle), Command::Receive(receive)].map(|command| {
        group
            .batcher()
            .propose(Proposal::bare(command), is_deferrable)
    });
    let outcome = settled.await?;
    let leased = leased.await;
    drop(claim);

    if let Ok(leased) = leased
        && let Ok(Some(received)) = node.received(&group, leased).await
    {
        if let Some(waiters) = waiters {
            waiters.count(receive, &received);
        }
        return Ok((outcome, received.unwrap_or_default()));
    }
    Ok((outcome, Vec::new()))
}
