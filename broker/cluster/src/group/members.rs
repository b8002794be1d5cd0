//! Adds and removes members and transfers the leadership. Runs on the group's leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use millrace_model::admin::health::{self, Condition, Health, LAG_MAX};
use millrace_model::ports::{ChangeError, GroupStatus};
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::group::{Group, status};
use crate::raft::leadership::Leader;
use crate::raft::types::{Member, TypeConfig};

/// How long a transfer of the leadership may take.
pub(crate) const TRANSFER_MAX: Duration = Duration::from_secs(5);

/// An election syncs three votes in a row, and each may wait for the sync before it.
const SYNCS_PER_ELECTION: u32 = 6;

/// How long one step of a membership change may take.
const STEP_MAX: Duration = Duration::from_secs(10);

/// The time between two checks of the members' progress.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A membership or leadership change of one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum GroupChange {
    /// Adds a node as a learner. [`crate::hosting`] promotes it once it has caught up.
    Add(u64, Member),
    /// Removes a node.
    Remove(u64),
    /// Transfers the leadership to a voter.
    Transfer(u64),
}

/// The leader's reason for not changing a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum GroupChangeError {
    /// The change is already in effect, or the node is not a member.
    #[error("{0}")]
    NothingToDo(ChangeError),
    /// Another node is now the leader; retry there.
    #[error("another node is now the leader")]
    LeaderChanged,
    /// Any other reason.
    #[error("{0}")]
    Refused(ChangeError),
}

impl From<ChangeError> for GroupChangeError {
    fn from(error: ChangeError) -> Self {
        Self::Refused(error)
    }
}

impl From<GroupChangeError> for ChangeError {
    fn from(error: GroupChangeError) -> Self {
        match error {
            GroupChangeError::NothingToDo(error) | GroupChangeError::Refused(error) => error,
            GroupChangeError::LeaderChanged => Self::Unavailable(error.to_string()),
        }
    }
}

type WriteError = RaftError<TypeConfig, ClientWriteError<TypeConfig>>;

/// Changes a group that this node leads.
///
/// # Errors
/// [`GroupChangeError`].
pub(crate) async fn change(
    group: &Arc<Group>,
    change: GroupChange,
) -> Result<(), GroupChangeError> {
    if !matches!(change, GroupChange::Transfer(_)) {
        // A new leader may change the members only after it has committed an entry. Without a
        // majority, the checks below have the better error.
        let _ = group.linear(Instant::now() + STEP_MAX).await;
    }
    match change {
        GroupChange::Add(node, member) => add(group, node, member).await,
        GroupChange::Remove(node) => remove(group, node, false).await,
        GroupChange::Transfer(node) => {
            check_wish(group, node)?;
            transfer(group, node, TRANSFER_MAX).await
        }
    }
}

/// Refuses a requested transfer that would stop the group, or be undone at once. An operator may
/// choose a node that has only just started, or that trails a little.
fn check_wish(group: &Group, to: u64) -> Result<(), ChangeError> {
    let health = led_health(group);
    let leader = health.replica(group.id(), group_node(group));
    let has_purged = group.log().purged().is_some();

    let cause = match health.replica(group.id(), to).reason_to_leave() {
        Some(symptom) if leader.rank() < Some(symptom.condition) => symptom.text.clone(),
        _ if has_purged && group.status().awaiting_snapshot().any(|node| node == to) => {
            format!("node {to} is catching up")
        }
        _ => return Ok(()),
    };
    let reason = format!("node {to} cannot lead group {}: {cause}", group.id());
    Err(ChangeError::Conflict(reason))
}

/// Returns the members and the voters. Fails while a membership change is in progress.
pub(crate) fn settled(
    group: &Group,
) -> Result<(BTreeMap<u64, Member>, BTreeSet<u64>), ChangeError> {
    let metrics = group.raft().server_metrics().borrow_watched().clone();
    let membership = metrics.membership_config.membership();
    let is_committed = metrics.membership_config == metrics.committed_membership_config;
    // A voter can be elected during its own removal. It then leads briefly without being a member,
    // and openraft accepts no further change from it.
    let is_removed = membership.get_node(&metrics.id).is_none();
    if membership.get_joint_config().len() > 1 || !is_committed || is_removed {
        let reason = format!("a membership change of group {} is in progress", group.id());
        return Err(ChangeError::Conflict(reason));
    }
    let nodes = membership.nodes();
    let members = nodes.map(|(node, member)| (*node, member.clone()));
    Ok((members.collect(), membership.voter_ids().collect()))
}

async fn add(group: &Arc<Group>, node: u64, member: Member) -> Result<(), GroupChangeError> {
    let (members, voters) = settled(group)?;
    match members.get(&node) {
        Some(known) if *known != member => {
            let reason = format!(
                "node {node} is already a member with other data or another address: remove \
                 it first"
            );
            return Err(ChangeError::Conflict(reason).into());
        }
        Some(_) if voters.contains(&node) || group.is_observer(node) => {
            let reason = format!("node {node} is already a member of group {}", group.id());
            return Err(GroupChangeError::NothingToDo(ChangeError::Conflict(reason)));
        }
        Some(_) => {}
        None => {
            let nodes = ChangeMembers::AddNodes(BTreeMap::from([(node, member)]));
            propose(group, nodes, true).await?;
        }
    }
    Ok(())
}

/// Whether a change of voters has committed the first of its two steps, and not begun the second.
pub(crate) fn is_half_done(group: &Group) -> bool {
    let metrics = group.raft().server_metrics().borrow_watched().clone();
    let membership = metrics.membership_config.membership();
    membership.get_joint_config().len() > 1
        && metrics.membership_config == metrics.committed_membership_config
}

/// Completes a change of voters that was interrupted after its first step, since it blocks all
/// other changes. Does nothing while the proposer of the change is still at work.
pub(crate) async fn finish(group: &Arc<Group>) -> Result<(), ChangeError> {
    // The read brings the layout up to date.
    if group.is_changing()
        || group.linear(Instant::now() + STEP_MAX).await.is_err()
        || group.is_changing()
        || !is_half_done(group)
    {
        return Ok(());
    }
    let metrics = group.raft().server_metrics().borrow_watched().clone();
    let mut voters = metrics.membership_config.membership().voter_ids();
    let retain = voters.any(|node| group.is_observer(node));
    propose(group, ChangeMembers::AddVoterIds(BTreeSet::new()), retain).await
}

/// The status of a group in which Raft names this node as the leader, even if its disk hangs.
fn led_status(group: &Group) -> GroupStatus {
    let leader = Some(group_node(group));
    GroupStatus {
        leader,
        ..group.status()
    }
}

/// The health of the members of a group that this node leads.
pub(crate) fn led_health(group: &Group) -> Health {
    let groups = [(group.id(), status::facts(&led_status(group)))];
    health::assess(&group.records.facts(Instant::now()), &groups.into())
}

/// Whether a member responds, lacks few entries, and has all that were written before it joined.
/// A count alone would not do: a few entries can be the whole log.
pub(crate) fn has_caught_up(group: &Group, node: u64) -> bool {
    let metrics = group.raft().server_metrics().borrow_watched().clone();
    let last_change = metrics.membership_config.log_id().map(|id| id.index);

    let status = led_status(group);
    let member = status.members.iter().find(|member| member.node == node);
    let has_older_entries = member.is_some_and(|member| member.match_index >= last_change);

    group.is_reachable(node)
        && has_older_entries
        && status.lag(node).is_some_and(|lag| lag <= LAG_MAX)
}

fn group_node(group: &Group) -> u64 {
    *group.raft().node_id()
}

/// Removes a member. With `retain`, a voter stays as a learner.
pub(crate) async fn remove(
    group: &Arc<Group>,
    node: u64,
    retain: bool,
) -> Result<(), GroupChangeError> {
    let (members, voters) = settled(group)?;
    if !members.contains_key(&node) {
        return Err(GroupChangeError::NothingToDo(ChangeError::NotFound(node)));
    }
    if !voters.contains(&node) {
        let nodes = ChangeMembers::RemoveNodes(BTreeSet::from([node]));
        return Ok(propose(group, nodes, false).await?);
    }

    let remaining: BTreeSet<u64> = voters.into_iter().filter(|voter| *voter != node).collect();
    if remaining.is_empty() {
        let reason = format!("node {node} is the only member of group {}", group.id());
        return Err(ChangeError::Conflict(reason).into());
    }
    let alive = wait_for_majority(group, &remaining).await;
    if alive * 2 <= remaining.len() {
        let reason = format!(
            "without node {node} only {alive} of {} voters of group {} would be reachable and have \
             its data, which is no majority; restore another node first",
            remaining.len(),
            group.id()
        );
        return Err(ChangeError::Conflict(reason).into());
    }

    if node == group_node(group) {
        // The successor removes this node. A leader that removed itself would have to step down and
        // leave the group without a leader.
        let to = successor(group);
        let to = to.ok_or_else(|| {
            ChangeError::Conflict("no other voter is up to date: retry shortly".into())
        })?;
        transfer(group, to, TRANSFER_MAX).await?;
        return Err(GroupChangeError::LeaderChanged);
    }

    let voter = ChangeMembers::RemoveVoters(BTreeSet::from([node]));
    Ok(propose(group, voter, retain).await?)
}

/// Counts the `voters` that respond and need no snapshot. Waits briefly for a majority, so that a
/// node that has just restarted can respond to its first heartbeat.
async fn wait_for_majority(group: &Group, voters: &BTreeSet<u64>) -> usize {
    const HEARD_MAX: Duration = Duration::from_secs(2);
    let deadline = Instant::now() + HEARD_MAX;
    loop {
        let status = led_status(group);
        let has_copy = |voter: &&u64| group.is_reachable(**voter) && status.lag(**voter).is_some();
        let alive = voters.iter().filter(has_copy).count();
        if alive * 2 > voters.len() || Instant::now() >= deadline {
            return alive;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The other voters that acknowledge heartbeats. The best choice comes first.
fn candidates(group: &Group, health: &Health) -> Vec<u64> {
    let Ok((_, mut voters)) = settled(group) else {
        return Vec::new();
    };
    voters.retain(|voter| *voter != group_node(group) && group.is_reachable(*voter));

    let status = led_status(group);
    let mut candidates = Vec::from_iter(voters);
    candidates.sort_by_key(|node| {
        let rank = health.replica(group.id(), *node).rank();
        (rank, status.lag(*node).unwrap_or(u64::MAX))
    });
    candidates
}

/// The best responding voter, fit or not, for a leader that cannot stay.
pub(crate) fn successor(group: &Group) -> Option<u64> {
    candidates(group, &led_health(group)).first().copied()
}

/// The other voters that are fit to lead, those with the longest logs first.
pub(crate) fn fit(group: &Group) -> Vec<u64> {
    let health = led_health(group);
    let mut candidates = candidates(group, &health);
    candidates.retain(|node| health.replica(group.id(), *node).lead_obstacle().is_none());
    candidates
}

/// Hands the group over if this node is sick and another voter is better off, even if an operator
/// has chosen this node.
pub(crate) async fn leave_if_sick(group: Arc<Group>) {
    let id = group.id();
    let health = led_health(&group);
    let Some(symptom) = health.replica(id, group_node(&group)).reason_to_leave() else {
        return;
    };
    let mut candidates = candidates(&group, &health).into_iter();
    let Some(to) = candidates.find(|node| health.replica(id, *node).can_relieve(symptom)) else {
        return;
    };

    // The target may lack entries that this node cannot send, and the transfer then fails.
    if symptom.condition == Condition::LosesPackets {
        group.election_pause.abstain();
    }

    let reason = &symptom.text;
    match transfer(&group, to, TRANSFER_MAX).await {
        Ok(()) => tracing::info!(group = %id, to, reason, "transferred leadership"),
        Err(error) => tracing::warn!(group = %id, to, reason, %error, "leadership transfer failed"),
    }
}

/// Transfers the leadership to `to`.
///
/// # Errors
/// [`GroupChangeError`] if `to` is not a voter, is unreachable, or is not elected in time.
pub(crate) async fn transfer(
    group: &Arc<Group>,
    to: u64,
    patience: Duration,
) -> Result<(), GroupChangeError> {
    let (members, voters) = settled(group)?;
    if !members.contains_key(&to) {
        return Err(GroupChangeError::NothingToDo(ChangeError::NotFound(to)));
    }
    if to == group_node(group) {
        // Only an operator's request names the current leader as the target.
        group.keep_as_leader();
        return Ok(());
    }
    if !voters.contains(&to) || !group.is_reachable(to) {
        let reason = format!(
            "node {to} is not a voter of group {} or is not responding",
            group.id()
        );
        return Err(ChangeError::Conflict(reason).into());
    }
    let stopped =
        |fatal: openraft::errors::Fatal<TypeConfig>| ChangeError::Unavailable(fatal.to_string());
    group
        .raft()
        .trigger()
        .transfer_leader(to)
        .await
        .map_err(stopped)?;

    let patience = patience + SYNCS_PER_ELECTION * group.fastest_sync();
    let result = await_election(group, to, Instant::now() + patience).await;
    group
        .records
        .note_transfer(to, result.is_ok(), Instant::now());
    result
}

async fn await_election(group: &Group, to: u64, deadline: Instant) -> Result<(), GroupChangeError> {
    while Instant::now() < deadline {
        match group.leader() {
            Leader::At(leader) if leader == to => return Ok(()),
            // The target was too slow, and another node was elected: openraft's leader steps down
            // as soon as it begins a transfer. The new leader can hand over in turn.
            Leader::At(_) => return Err(GroupChangeError::LeaderChanged),
            now => group.leadership().change(now, deadline).await,
        }
    }
    let reason = format!("node {to} does not lead group {} yet", group.id());
    Err(ChangeError::Unavailable(reason).into())
}

/// Proposes a membership change. A change of voters can take two steps, so it runs in its own task
/// and outlives the caller. If it fails between the steps, [`finish`] completes it.
pub(crate) async fn propose(
    group: &Arc<Group>,
    change: ChangeMembers<u64, Member>,
    retain: bool,
) -> Result<(), ChangeError> {
    let shared = Arc::clone(group);
    let changing = group.begin_change();
    let proposed = tokio::spawn(async move {
        let changed = shared.raft().change_membership(change, retain).await;
        drop(changing);
        changed.map(|_| ()).map_err(|error| refusal(&shared, error))
    });

    match tokio::time::timeout(STEP_MAX, proposed).await {
        Ok(Ok(changed)) => changed,
        Ok(Err(panic)) => Err(ChangeError::Unavailable(format!(
            "group {}: {panic}",
            group.id()
        ))),
        Err(_) => {
            let reason = format!(
                "group {} did not finish in time; the change continues",
                group.id()
            );
            Err(ChangeError::Unavailable(reason))
        }
    }
}

#[expect(clippy::needless_pass_by_value, reason = "an error is taken apart")]
fn refusal(group: &Group, error: WriteError) -> ChangeError {
    match &error {
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_),
        )) => {
            let reason = format!("a membership change of group {} is in progress", group.id());
            ChangeError::Conflict(reason)
        }
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::UncommittedLeaderLog(_),
        )) => ChangeError::Unavailable(format!("group {} has a new leader: retry", group.id())),
        RaftError::APIError(ClientWriteError::ChangeMembershipError(_)) => {
            ChangeError::Conflict(format!("group {}: {error}", group.id()))
        }
        _ => ChangeError::Unavailable(format!("group {}: {error}", group.id())),
    }
}
