//! Spreads the leaders of data groups over the nodes while balancing is off.
//!
//! Otherwise the first elected node could lead every group and serve every request. A node that
//! leads at least two data groups more than another voter hands one over, one at a time and only
//! while the leaders are stable. Each step reduces the difference, so the process terminates. A
//! manually chosen leader is left alone for ten minutes, or until it loses the leadership.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_model::GroupId;

use crate::group::Group;
use crate::group::members;
use crate::node::Node;
use crate::raft::leadership::Leader;

/// How often a node checks whether it leads too many groups. It hands one over only if the leaders
/// are the same as at the previous check.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Timeout for one leadership transfer.
const HAND_OVER_MAX: Duration = Duration::from_secs(5);

/// Spreads leaders until the controller takes over. Does nothing if there is only one data group.
pub(crate) async fn run(node: Arc<Node>) {
    if node.data().len() < 2 {
        return;
    }

    let mut previous = BTreeMap::new();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if node.is_balanced() {
            return;
        }

        let current = leaders(&node);
        if current == previous
            && let Some((group, to)) = choose(&node, &current)
        {
            match members::transfer(&group, to, HAND_OVER_MAX).await {
                Ok(()) => {
                    tracing::info!(
                        group = %group.id(), to,
                        "transferred leadership to balance leaders"
                    );
                }
                Err(error) => {
                    tracing::debug!(group = %group.id(), to, %error, "leadership transfer failed");
                }
            }
        }
        previous = current;
    }
}

/// The leader of each data group; a group without one is left out.
pub(crate) fn leaders(node: &Node) -> BTreeMap<GroupId, u64> {
    let own = node.options().node;
    let leaders = node.data().into_iter().filter_map(|group| {
        let leader = match group.leader() {
            Leader::SoleVoter | Leader::Local => own,
            Leader::At(leader) => leader,
            Leader::Unknown => return None,
        };
        Some((group.id(), leader))
    });
    leaders.collect()
}

/// Picks a group to hand over, and its new leader: the fit voter that leads fewest groups.
pub(crate) fn choose(node: &Node, leaders: &BTreeMap<GroupId, u64>) -> Option<(Arc<Group>, u64)> {
    if leaders.len() < node.data().len() {
        return None;
    }
    let own = node.options().node;
    let led = |node: u64| leaders.values().filter(|leader| **leader == node).count();
    let groups = node.data().into_iter();
    let groups =
        groups.filter(|group| leaders.get(&group.id()) == Some(&own) && !group.is_wished());
    groups
        .filter_map(|group| {
            let ready = members::fit(&group);
            let to = ready.into_iter().min_by_key(|node| (led(*node), *node))?;
            (led(to) + 2 <= led(own)).then_some((group, to))
        })
        .next_back()
}
