//! The version gate: the cluster writes a newer format only once all members can read it.
//!
//! Each node announces its supported formats in its hello. Once all members of group 0, including
//! learners, have supported a newer one for a while, the leader has each of them record it
//! (`prepare`). From then on no older broker starts on their data, and no node that lacks support
//! is added. The leader then proposes the raise, which every node applies as a catalog revision. So
//! no log contains data in a format before every possible recipient has recorded that format.
//!
//! **Invariant**: on every node, applied version <= recorded version <= newest supported version.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use millrace_model::log::command::CatalogCommand;
use millrace_model::ports::ChangeError;
use millrace_model::{Command, FormatVersion, GroupId, Proposal, Revision, Unavailable};
use tokio::time::Instant;

use crate::group::Group;
use crate::group::members::{self, GroupChange, GroupChangeError};
use crate::membership::handshake::{self, Purpose};
use crate::node::Node;
use crate::raft::types::Member;
use crate::routing::catalog_follower;
use crate::routing::forward::{self, Reply, Request};

/// Interval of the check whether the version can be raised.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The interval while a cluster forms, so that the version is raised before clients first write.
const FORMING_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Timeout for a member to record a version.
const PREPARE_MAX: Duration = Duration::from_secs(2);

/// Longest wait at startup for the raise of a single-node cluster.
const ADOPT_MAX: Duration = Duration::from_secs(5);

/// Records each version that is applied here, and raises it while this node leads group 0. Never
/// ends. A node that `is_new` raises the version of a new cluster without waiting, since nobody can
/// be about to roll it back to an older broker.
pub(crate) async fn run(node: Arc<Node>, is_new: bool) {
    let mut revisions = node.meta().view().revision.subscribe();
    let mut supported = None;
    loop {
        if let Err(fault) = node.note_version() {
            tracing::error!(%fault, "could not store the format version of the cluster");
        }
        let is_forming = is_new && node.catalog().revision == Revision(0);
        let can_raise = node.catalog().version < node.options().format_version_max;
        let (steady, pause) = if is_forming && can_raise {
            (Duration::ZERO, FORMING_POLL_INTERVAL)
        } else {
            (node.options().version_steady, POLL_INTERVAL)
        };
        supported = consider(&node, supported, steady).await;
        tokio::select! {
            _ = revisions.changed() => {}
            () = tokio::time::sleep_until(millrace_transport::next_tick(pause)) => {}
        }
    }
}

/// Raises the version of a cluster whose only member is this node, before the node serves. A
/// failure, such as a full disk, is left to [`run`].
pub(crate) async fn raise_alone(node: &Node) {
    if !others(node).await.is_ok_and(|others| others.is_empty()) {
        return;
    }
    let raised = async {
        consider(node, None, Duration::ZERO).await;
        catalog_follower::adopted(node.data_routes(), node.catalog().revision, ADOPT_MAX).await
    };
    if node.catalog().version < node.options().format_version_max {
        let _ = tokio::time::timeout(ADOPT_MAX, raised).await;
    }
}

/// A version that all members support, and since when.
type Supported = Option<(FormatVersion, Instant)>;

async fn consider(node: &Node, before: Supported, steady: Duration) -> Supported {
    let common = common(node).await?;
    let since = match before {
        Some((version, since)) if version == common => since,
        _ => Instant::now(),
    };
    if since.elapsed() < steady {
        return Some((common, since));
    }
    match raise(node, common).await {
        // A new cluster had no other version that an operator could have seen.
        Ok(()) if node.catalog().revision == Revision(0) => {}
        Ok(()) => tracing::info!(version = %common, "raised the format version of the cluster"),
        Err(error) => {
            tracing::warn!(version = %common, %error, "the format version is not raised yet");
        }
    }
    None
}

/// The newest version that all members support now, if it is newer than the cluster's and this node
/// leads group 0.
async fn common(node: &Node) -> Option<FormatVersion> {
    let membership = node.membership();
    if !node.meta().is_leader() {
        return None;
    }

    let others = others(node).await.ok()?;
    let mut common = membership.formats.versions().max;
    for other in others {
        let seen = membership.formats.seen(other)?;
        if !node.peers().reaches(other) {
            return None;
        }
        common = common.min(seen.max);
    }
    (common > node.catalog().version).then_some(common)
}

/// All other members of group 0, including learners.
async fn others(node: &Node) -> Result<BTreeSet<u64>, Unavailable> {
    let (mut members, _) = node.meta().members().await?;
    members.remove(&node.options().node);
    Ok(members)
}

/// Has all members record `to`, then raises the version. This node records it first, so that it no
/// longer adds nodes that lack support.
async fn raise(node: &Node, to: FormatVersion) -> Result<(), Unavailable> {
    let _gate = node.membership().formats.gate.lock().await;
    // At the start, `raise_alone` and `run` may both get here.
    if node.catalog().version >= to {
        return Ok(());
    }
    node.membership().formats.record(to)?;
    let others = others(node).await?;
    let prepared = others.iter().map(|other| prepare(node, *other, to));
    for prepared in join_all(prepared).await {
        prepared?;
    }
    let raise = Command::from(CatalogCommand::StartAtVersion { to });
    node.commit_here(GroupId::CATALOG, Proposal::bare(raise))
        .await?;
    Ok(())
}

async fn prepare(node: &Node, other: u64, version: FormatVersion) -> Result<(), Unavailable> {
    let request = Request::Prepare { version };
    let deadline = Instant::now() + PREPARE_MAX;
    match forward::ask(node.peers(), other, &request, Vec::new(), deadline).await {
        Ok((Reply::Prepared, _)) => Ok(()),
        Ok((Reply::Unavailable(unavailable), _)) => Err(unavailable.into()),
        Ok(_) | Err(_) => {
            let reason = format!("node {other} has not stored it");
            Err(Unavailable::NotReady(reason))
        }
    }
}

/// Changes the members of a group that this node leads. A new node must support the format version
/// that the members have recorded. That version is not raised during the change.
///
/// # Errors
/// As [`members::change`], or the new node is unreachable or too old.
pub(crate) async fn change_members(
    node: &Node,
    group: &Arc<Group>,
    change: GroupChange,
) -> Result<(), GroupChangeError> {
    let _gate = match &change {
        // When an addition is retried for the other groups, the new node may already lead group 0.
        // It must not greet itself.
        GroupChange::Add(newcomer, member)
            if group.id() == GroupId::CATALOG && *newcomer != node.membership().own.node =>
        {
            let gate = node.membership().formats.gate.lock().await;
            check_newcomer(node, *newcomer, member).await?;
            Some(gate)
        }
        _ => None,
    };
    members::change(group, change).await
}

async fn check_newcomer(node: &Node, newcomer: u64, member: &Member) -> Result<(), ChangeError> {
    let membership = node.membership();
    let known = Some(member.incarnation);
    let hello = membership.hello(newcomer, known, Purpose::Greeting);
    let greeted = handshake::greet(&member.address, &hello, &membership.encryption).await;
    let (_, welcome) = greeted.map_err(|error| {
        let address = &member.address;
        ChangeError::Unreachable(format!("node {newcomer} at {address}: {error}"))
    })?;
    membership
        .formats
        .check_newcomer(newcomer, &welcome.versions)
}
