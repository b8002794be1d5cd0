//! Drops retained topic events when a member's disk is nearly full, so that no queue rejects an
//! event for lack of disk space while a topic of its group retains any.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use millrace_model::{Command, Outcome, Proposal, Unavailable};
use tokio::time::Instant;

use crate::group::Group;
use crate::node::Node;
use crate::routing::forward::{self, Reply, Request};

/// Interval at which the leader checks the free disk space.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Pause after dropping events: the log regains the space only once the tables are flushed.
const REST: Duration = Duration::from_secs(15);

/// Timeout for a member to report its disk shortfall.
const RESPONSE_MAX: Duration = Duration::from_secs(2);

/// Checks the disks until the replica stops. Skips the check while topics retain no events.
pub(crate) async fn run(node: Arc<Node>, group: Arc<Group>) {
    loop {
        tokio::time::sleep_until(millrace_transport::next_tick(POLL_INTERVAL)).await;
        if kept(&group) == 0 || !group.is_leader() {
            continue;
        }
        let (lacking, fullest) = match lacking(&node, &group).await {
            Ok((0, _)) => continue,
            Ok(lacking) => lacking,
            Err(unavailable) => {
                tracing::debug!(group = %group.id(), %unavailable, "cannot determine disk usage");
                continue;
            }
        };
        let before = kept(&group);
        let all = kept_on(&node, fullest);
        if let Err(unavailable) = drop_retained(&group, share(lacking, before, all)).await {
            tracing::debug!(group = %group.id(), %unavailable, "could not reduce topic retention");
        }
        let dropped = before.saturating_sub(kept(&group));
        tracing::warn!(
            group = %group.id(), dropped, lacking,
            "a disk is nearly full: reducing topic retention"
        );
        tokio::time::sleep(REST).await;
    }
}

/// Bytes of events retained by the topics of the group.
fn kept(group: &Group) -> u64 {
    group.view().kept_bytes.load(Ordering::Relaxed)
}

/// Bytes of events retained by the topics of all groups on node `member`.
fn kept_on(node: &Node, member: u64) -> u64 {
    let catalog = node.catalog();
    let held = node
        .data_routes()
        .into_iter()
        .filter(|it| catalog.layout.assigns(it.id(), member) != Some(false));
    held.map(|route| route.kept_bytes()).sum()
}

/// The share of `lacking` bytes that a group drops if it retains `own` of `all` bytes. The groups
/// share the disk and check it at the same time, so each drops only its proportion.
fn share(lacking: u64, own: u64, all: u64) -> u64 {
    let share = (u128::from(lacking) * u128::from(own)).div_ceil(u128::from(all.max(own).max(1)));
    u64::try_from(share).unwrap_or(lacking)
}

/// Returns the bytes that must be freed on the group's fullest disk, and its node. Ignores members
/// that do not respond, and replicas that the controller is adding or removing.
async fn lacking(node: &Node, group: &Group) -> Result<(u64, u64), Unavailable> {
    let ((mut members, voters), own) = (group.members().await?, node.options().node);
    if let Some(assigned) = node.catalog().layout.replicas.get(&group.id()) {
        members = assigned & &voters;
    }
    members.remove(&own);
    let deadline = Instant::now() + RESPONSE_MAX;
    let asked = members.into_iter().map(|member| async move {
        let request = Request::DiskShortfall;
        match forward::ask(node.peers(), member, &request, Vec::new(), deadline).await {
            Ok((Reply::DiskShortfall { lacking }, _)) => (lacking, member),
            _ => (0, member),
        }
    });
    let others = join_all(asked).await.into_iter().max();
    Ok((node.log().lacking_bytes()?, own).max(others.unwrap_or_default()))
}

/// Lets topics drop `bytes` of events, in steps. Drops less if subscriptions have yet to process
/// the remaining events.
async fn drop_retained(group: &Group, bytes: u64) -> Result<(), Unavailable> {
    let left = kept(group).saturating_sub(bytes);
    while kept(group) > left {
        let bytes = kept(group) - left;
        let proposal = Proposal::bare(Command::GiveWay { bytes });
        if group.propose(proposal).await? == (Outcome::Ticked { work: 0 }) {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::share;

    #[test]
    fn groups_together_drop_the_bytes_that_are_lacking() {
        let kept = [6 << 30, 2 << 30, 0];
        let shares = kept.map(|own| share(400 << 20, own, 8 << 30));
        assert_eq!(shares, [300 << 20, 100 << 20, 0]);
        assert_eq!(share(400, 1, 1), 400);
        assert_eq!(share(1, 1, u64::MAX), 1);
    }
}
