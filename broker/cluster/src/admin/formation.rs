//! Forms a cluster from its initial members, once, in whatever order they start.
//!
//! Each node greets the others in its list until it has heard from all and their lists match. It
//! then writes the same initial membership to every group; the cluster id is a digest of the
//! members. A node that crashes in between finishes at its next start. If another node already
//! belongs to a cluster, no new one is formed, and this node waits until it is added.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use millrace_model::Fault;
use millrace_transport::ConnectError;

use crate::group::Group;
use crate::membership::MembershipView;
use crate::membership::handshake::{self, Purpose};
use crate::node::Node;
use crate::raft::fence::Fence;
use crate::raft::types::{ClusterId, Member};

/// Pause between two rounds of greetings.
const GREET_EVERY: Duration = Duration::from_millis(300);

/// Forms a cluster of this node alone.
///
/// # Errors
/// A [`Fault`] if the membership cannot be stored.
pub(crate) async fn alone(
    node: &Node,
    membership: &MembershipView,
    address: &str,
) -> Result<(), Fault> {
    let member = Member {
        address: address.to_owned(),
        incarnation: membership.own.incarnation,
    };
    let founders = BTreeMap::from([(membership.own.node, member)]);
    form(node, membership, founders).await
}

/// Greets the other nodes until this node has formed a cluster with them, or was added to one.
pub(crate) async fn together(node: Arc<Node>, membership: Arc<MembershipView>) {
    let mut cluster = membership.own.cluster();
    while cluster.borrow().is_none() {
        greet_all(&membership).await;
        if let Some(founders) = membership.founding.all_heard()
            && cluster.borrow().is_none()
        {
            if let Err(fault) = form(&node, &membership, founders).await {
                tracing::error!(%fault, "the cluster cannot be formed");
            }
            continue;
        }
        let taken_in = tokio::time::timeout(GREET_EVERY, cluster.changed()).await;
        if taken_in.is_ok_and(|changed| changed.is_err()) {
            return;
        }
    }
}

async fn greet_all(membership: &MembershipView) {
    let greetings = membership
        .founding
        .list
        .iter()
        .filter(|(node, _)| **node != membership.own.node)
        .map(|(node, address)| greet(membership, *node, address));
    join_all(greetings).await;
}

async fn greet(membership: &MembershipView, node: u64, address: &str) {
    let hello = membership.hello(node, None, Purpose::Greeting);
    match handshake::greet(address, &hello, &membership.encryption).await {
        Ok((_, welcome)) if welcome.cluster.is_none() => {
            // If two nodes have the same number, the refusal is logged, and the cluster is not
            // formed while both are running.
            let _ = membership.hear(node, welcome.incarnation);
        }
        // The other node's cluster knows this node, and will admit it.
        Ok(_) => {}
        Err(ConnectError::Io(error)) => tracing::trace!(node, %error, "no contact yet"),
        Err(error) => membership.object(node, &error.to_string()),
    }
}

/// Stores the initial members in the identity file and in every group.
///
/// # Errors
/// A [`Fault`] if they cannot be stored.
pub(crate) async fn form(
    node: &Node,
    membership: &MembershipView,
    founders: BTreeMap<u64, Member>,
) -> Result<(), Fault> {
    let cluster = ClusterId::of(&founders);
    membership.join(cluster, founders.clone())?;
    // Later groups have their own founders, and a replica that returned is filled by its leader.
    let is_original = |group: &Arc<Group>| {
        group.id().0 <= membership.own.data_groups && group.fence() == Fence::default()
    };
    for group in node.groups().filter(is_original) {
        node.possible_routes()[group.id().0 as usize]
            .unless_halted(group.found(&founders).await)?;
    }
    if founders.len() > 1 {
        tracing::info!(%cluster, members = ?founders.keys().collect::<Vec<_>>(), "the cluster is formed");
    }
    Ok(())
}
