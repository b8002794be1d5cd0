//! Waits until deliveries between groups have reached their queues.
//!
//! One fresh read brings this node's replica of the home group up to date. The rest is observed on
//! the local replicas: a group takes in a delivery, and forwards it if its queue has left, within
//! one log entry.

use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_model::catalog::Queue;
use millrace_model::ports::Relay;
use millrace_model::{GroupId, Unavailable};

use crate::node::Node;
use crate::request;

/// See [`millrace_model::ReplicatedLog::relayed`].
pub(crate) async fn wait(node: &Node, home: GroupId, relay: Relay) -> Result<(), Unavailable> {
    if node.data().len() == 1 {
        return Ok(());
    }
    let arrived = async {
        request::fresh(node, node.group(home)?).await?;
        match relay {
            Relay::To { direct, forwarded } => follow(node, home, &direct, forwarded).await,
            Relay::All => flush_all(node, &node.data().iter().map(|it| it.id()).collect()).await,
        }
    };
    // The deliveries are committed, so no error may suggest that the request had no effect.
    match tokio::time::timeout_at(node.commit_deadline(), arrived).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) | Err(_) => Err(Unavailable::OutcomeUnknown),
    }
}

/// Follows the deliveries to some queues, and starts again for those that moved meanwhile.
async fn follow(
    node: &Node,
    home: GroupId,
    direct: &[Arc<Queue>],
    mut forwarded: Vec<Arc<Queue>>,
) -> Result<(), Unavailable> {
    let groups: BTreeSet<_> = direct.iter().map(|queue| queue.group).collect();
    for to in &groups {
        flush(node, home, *to).await?;
    }
    forwarded.extend(changed(node, &groups, direct).await?);
    while !forwarded.is_empty() {
        let mut groups = BTreeSet::from([home]);
        for queue in &forwarded {
            groups.extend([queue.delivered_to(), queue.target()]);
            groups.extend(&queue.left);
        }
        flush_all(node, &groups).await?;
        forwarded = changed(node, &groups, &forwarded).await?;
    }
    Ok(())
}

/// Waits until the deliveries among `groups` have made their last hop. Each round takes a delivery
/// one hop further, and its route passes no group twice, except the one in which it began.
async fn flush_all(node: &Node, groups: &BTreeSet<GroupId>) -> Result<(), Unavailable> {
    for _ in 0..=groups.len() {
        for from in groups {
            for to in groups {
                flush(node, *from, *to).await?;
            }
        }
    }
    Ok(())
}

/// Waits until `to` has taken in all that is in the outbox of `from` now.
async fn flush(node: &Node, from: GroupId, to: GroupId) -> Result<(), Unavailable> {
    let Some(inbox) = node.group(to)?.view().inboxes.get(&from) else {
        return Ok(());
    };
    // Read from the machine, since the view may lag behind the applied index for a moment.
    let applier = node.group(from)?.applier();
    let last = applier.ask(|applier| Ok(applier.machine.outbox(to).next - 1))?;
    let mut inbox = inbox.subscribe();
    let taken = inbox.wait_for(|taken| *taken >= last).await;
    taken.map(drop).map_err(|_| Unavailable::OutcomeUnknown)
}

/// The current form of those `queues` that the catalog has rewritten, as far as `groups` know it.
/// Every step of a move rewrites a queue, so the others have not moved.
async fn changed(
    node: &Node,
    groups: &BTreeSet<GroupId>,
    queues: &[Arc<Queue>],
) -> Result<Vec<Arc<Queue>>, Unavailable> {
    let mut revisions = node.meta().view().revision.subscribe();
    for group in groups {
        let adopted = *node.group(*group)?.view().revision.borrow();
        let known = revisions.wait_for(|revision| *revision >= adopted).await;
        known.map(drop).map_err(|_| Unavailable::OutcomeUnknown)?;
    }
    let catalog = node.catalog();
    let rewritten = |before: &Arc<Queue>| {
        let now = catalog.queue(before.id)?;
        (!Arc::ptr_eq(now, before)).then(|| Arc::clone(now))
    };
    Ok(queues.iter().filter_map(rewritten).collect())
}
