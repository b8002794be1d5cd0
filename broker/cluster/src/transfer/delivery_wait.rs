//! Waits until deliveries between groups have reached their queues.
//!
//! One linearizable read updates this node's replica of the home group. The rest is observed on the
//! local replicas: a group accepts a delivery, and forwards it if its queue has left, in a single
//! log entry. With balancing on, the leaders of the groups are asked instead.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::try_join_all;
use millrace_model::catalog::Queue;
use millrace_model::ports::Relay;
use millrace_model::{GroupId, Unavailable};

use crate::group::Group;
use crate::node::Node;
use crate::node::request;
use crate::routing::forward::placement::{PlacementReply, PlacementRequest};

/// See [`millrace_model::ReplicatedLog::relayed`].
pub(crate) async fn wait(node: &Node, home: GroupId, relay: Relay) -> Result<(), Unavailable> {
    if node.data_routes().len() == 1 || node.is_dissolved(home) {
        return Ok(());
    }

    let arrived = async {
        if !node.is_balanced() {
            request::fresh(node, node.route(home)?).await?;
        }
        match relay {
            Relay::To { direct, forwarded } => follow(node, home, &direct, forwarded).await,
            Relay::All => {
                flush_all(
                    node,
                    &node.data_routes().iter().map(|route| route.id()).collect(),
                )
                .await
            }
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
    flush(node, home, &groups).await?;
    forwarded.extend(changed(node, &groups, direct).await?);

    while !forwarded.is_empty() {
        let mut groups = BTreeSet::from([home]);
        // A partition can pass a delivery on to another one.
        let catalog = node.catalog();
        let whole_queues = forwarded
            .iter()
            .filter_map(|queue| catalog.whole_queue(queue.id));
        let queues: Vec<_> = whole_queues.chain(&forwarded).collect();
        let mut has_moved = false;
        for queue in queues.iter().flat_map(|queue| queue.partitions()) {
            groups.extend([queue.delivered_to(), queue.target()]);
            groups.extend(&queue.left);
            has_moved |= queue.moving.is_some() || !queue.left.is_empty();
        }

        if has_moved {
            flush_all(node, &groups).await?;
        } else {
            flush_partitions(node, home, &queues, &groups).await?;
        }
        forwarded = changed(node, &groups, &forwarded).await?;
    }
    Ok(())
}

/// [`flush_all`] for queues that have never moved. A delivery passes only from a partition to a
/// later one, so one flush for each position suffices.
async fn flush_partitions(
    node: &Node,
    home: GroupId,
    queues: &[&Arc<Queue>],
    groups: &BTreeSet<GroupId>,
) -> Result<(), Unavailable> {
    flush(node, home, groups).await?;
    let count = queues.iter().map(|queue| queue.partition_count()).max();
    for index in 1..count.unwrap_or(0) {
        let passing = queues
            .iter()
            .filter(|queue| index < queue.partition_count());
        let from: BTreeSet<_> = passing
            .map(|queue| queue.partition(index - 1).group)
            .collect();
        try_join_all(from.iter().map(|from| flush(node, *from, groups))).await?;
    }
    Ok(())
}

/// Waits until the deliveries among `groups` have made their last hop. Each round takes a delivery
/// one hop further, and its route passes no group twice, except the one in which it began.
async fn flush_all(node: &Node, groups: &BTreeSet<GroupId>) -> Result<(), Unavailable> {
    for _ in 0..=groups.len() {
        try_join_all(groups.iter().map(|from| flush(node, *from, groups))).await?;
    }
    Ok(())
}

/// Waits until the groups `to` have accepted everything that is now in the outboxes of `from`.
async fn flush(node: &Node, from: GroupId, to: &BTreeSet<GroupId>) -> Result<(), Unavailable> {
    if node.is_dissolved(from) {
        return Ok(());
    }
    let to: Vec<_> = to
        .iter()
        .copied()
        .filter(|to| *to != from && !node.is_dissolved(*to))
        .collect();

    if node.is_balanced() && !to.is_empty() {
        let request = PlacementRequest::Flush {
            group: from,
            to: to.clone(),
        };
        let here = || flush_as_leader(node, from, &to);
        return request::at_leader(node, node.route(from)?, request, here)
            .await
            .map(drop);
    }

    for to in to {
        let last = last_sent(&*node.group(from)?, to)?;
        let mut inboxes = node.group(to)?.view().inboxes.subscribe();
        let accepted = inboxes
            .wait_for(|inboxes| inboxes.get(&from).copied().unwrap_or(0) >= last)
            .await;
        accepted
            .map(drop)
            .map_err(|_| Unavailable::OutcomeUnknown)?;
    }
    Ok(())
}

/// [`flush`] without replicas of the targets: a delivery leaves its outbox once it has arrived.
pub(crate) async fn flush_as_leader(
    node: &Node,
    from: GroupId,
    to: &[GroupId],
) -> Result<PlacementReply, Unavailable> {
    let group = node.confirm_leadership(from).await?;
    let deadline = node.commit_deadline();
    let lasts: Vec<_> = to
        .iter()
        .map(|to| last_sent(&group, *to))
        .collect::<Result<_, _>>()?;

    let mut outboxes = group.view().outboxes.subscribe();
    for (to, last) in to.iter().zip(lasts) {
        let left = outboxes
            .wait_for(|outboxes| outboxes.get(to).copied().unwrap_or_default().first > last);
        if !matches!(tokio::time::timeout_at(deadline, left).await, Ok(Ok(_))) {
            return Err(Unavailable::OutcomeUnknown);
        }
    }
    Ok(PlacementReply::Done)
}

/// Reads the machine, since the view may lag behind the applied index for a moment.
fn last_sent(from: &Group, to: GroupId) -> Result<u64, Unavailable> {
    Ok(from
        .applier()
        .ask(|applier| Ok(applier.machine.outbox(to).next - 1))?)
}

/// The current versions of the `queues` that changed in the catalog, up to the revisions that
/// `groups` have adopted. Every step of a move rewrites its queue, so the others have not moved.
async fn changed(
    node: &Node,
    groups: &BTreeSet<GroupId>,
    queues: &[Arc<Queue>],
) -> Result<Vec<Arc<Queue>>, Unavailable> {
    if node.is_balanced() {
        request::fresh(node, node.meta_route()).await?;
    }
    let mut revisions = node.meta().view().revision.subscribe();
    for group in groups {
        let adopted = *node.possible_routes()[group.0 as usize]
            .view
            .revision
            .borrow();
        let applied = revisions.wait_for(|revision| *revision >= adopted).await;
        applied.map(drop).map_err(|_| Unavailable::OutcomeUnknown)?;
    }

    let catalog = node.catalog();
    let rewritten = |before: &Arc<Queue>| {
        let current = catalog.queue(before.id)?;
        (!Arc::ptr_eq(current, before)).then(|| Arc::clone(current))
    };
    Ok(queues.iter().filter_map(rewritten).collect())
}
