//! `GET /v1/cluster` and what changes the members: `…/members`, `…/transfer`.

use http::StatusCode;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::json;
use millrace_gateway::problem::Failure;
use millrace_model::GroupId;
use millrace_model::admin::health::{Condition, Health, StopObstacle};
use millrace_model::ports::{GroupStatus, MemberChange, MemberStatus, NodeFormats};
use millrace_service::NODE_MAX;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::reply::{Reply, no_content, ok};

/// The node and its groups.
#[derive(Serialize, ToSchema)]
pub(crate) struct Cluster {
    /// The node that served the request.
    node: u64,
    /// The cluster format version applied on this node. Features of newer versions are disabled.
    format_version: u16,
    /// Whether expiry, pushes, schedules and links are suspended by `serve --hold`.
    on_hold: bool,
    /// The format versions that the members support, as known to this node.
    nodes: Vec<Node>,
    /// Its groups.
    groups: Vec<Group>,
}

/// A member of the cluster.
#[derive(Serialize, ToSchema)]
pub(crate) struct Node {
    /// The node.
    node: u64,
    /// The oldest format it reads and writes; `null` until the node has been contacted.
    format_version_min: Option<u16>,
    /// The newest format it reads and writes.
    format_version_max: Option<u16>,
    /// Its peer address, `HOST:PORT`.
    address: Option<String>,
    /// Whether the node responds to health polls, directly or through a peer.
    up: bool,
    /// Why it needs an operator although it runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    sickness: Option<String>,
}

/// One group.
#[derive(Serialize, ToSchema)]
pub(crate) struct Group {
    /// The group id; group 0 holds the catalog.
    id: u32,
    /// Its leader, if one is known.
    leader: Option<u64>,
    /// Its term.
    term: u64,
    /// Index of the last entry applied on this node.
    applied: u64,
    /// Its members.
    members: Vec<Member>,
    /// Why a replica has halted at a log entry, and what to do. It is this node's replica, or
    /// another one if the group has no leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    halted: Option<String>,
}

/// One member of a group.
#[derive(Serialize, ToSchema)]
pub(crate) struct Member {
    /// The node.
    node: u64,
    /// `leader`, `follower`, `learner`, `candidate`, or `observer` for a node that follows group 0
    /// without a vote.
    state: String,
    /// Index of the last entry known to be replicated to it.
    match_index: Option<u64>,
    /// Whether the leader can reach it; `null` if the leader could not be queried.
    reachable: Option<bool>,
    /// Whether it is a complete, current and intact copy on a running node.
    is_copy: bool,
    /// Whether its group can rely on it for a majority.
    accepts_writes: bool,
    /// Whether it would be given the leadership.
    may_lead: bool,
    /// The main reason why one of these three is false.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    reason: Option<String>,
}

impl Member {
    fn new(group: GroupId, member: MemberStatus, health: &Health) -> Self {
        let replica = health.replica(group, member.node);
        let reason = replica.write_obstacle().or(replica.lead_obstacle());
        Self {
            node: member.node,
            state: member.state,
            match_index: member.match_index,
            reachable: member.reachable,
            is_copy: replica.is_copy(),
            accepts_writes: replica.write_obstacle().is_none(),
            may_lead: replica.lead_obstacle().is_none(),
            reason: reason.map(|symptom| symptom.text.clone()),
        }
    }
}

/// Whether a node can stop now.
#[derive(Serialize, ToSchema)]
pub(crate) struct CanStop {
    /// The node.
    node: u64,
    /// Whether every group would still accept writes without it.
    can_stop: bool,
    /// The groups that would not.
    obstacles: Vec<StopObstacle>,
}

/// A node to be added.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AddBody {
    /// The id.
    #[schema(minimum = 1, maximum = 2147483647)]
    #[serde(deserialize_with = "millrace_model::whole::number")]
    node: u64,
    /// Its peer address, `HOST:PORT`.
    #[schema(min_length = 3, max_length = 260)]
    address: String,
}

/// A leadership transfer.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct TransferBody {
    /// The new leader, which must be a voter.
    #[schema(minimum = 1, maximum = 2147483647)]
    #[serde(deserialize_with = "millrace_model::whole::number")]
    node: u64,
    /// The group; all groups when absent.
    #[serde(default, deserialize_with = "millrace_model::whole::optional")]
    group: Option<u32>,
}

/// Shows the node and the groups, each as its leader sees it.
pub(crate) async fn show(call: Call) -> Reply {
    let status = call.service().admin().cluster(call.principal).await?;
    let health = &status.health;

    let group = |group: GroupStatus| Group {
        id: group.id.0,
        halted: status.halted.get(&group.id).cloned(),
        leader: group.leader,
        term: group.term,
        applied: group.applied,
        members: group
            .members
            .into_iter()
            .map(|member| Member::new(group.id, member, health))
            .collect(),
    };

    let node = |formats: NodeFormats| Node {
        node: formats.node,
        address: status.addresses.get(&formats.node).cloned(),
        up: !health.node(formats.node).has(Condition::Silent),
        sickness: health
            .sickness(formats.node)
            .map(|symptom| symptom.text.clone()),
        format_version_min: formats.range.map(|(min, _)| min.0),
        format_version_max: formats.range.map(|(_, max)| max.0),
    };

    let cluster = Cluster {
        node: status.node,
        format_version: status.version.0,
        on_hold: status.is_held,
        nodes: status.nodes.into_iter().map(node).collect(),
        groups: status.groups.into_iter().map(group).collect(),
    };
    Ok(ok(&cluster))
}

pub(crate) async fn can_stop(call: Call) -> Reply {
    let node = node_param(&call)?;
    let obstacles = call
        .service()
        .admin()
        .stop_obstacles(call.principal, node)
        .await?;
    Ok(ok(&CanStop {
        node,
        can_stop: obstacles.is_empty(),
        obstacles,
    }))
}

pub(crate) async fn end_hold(call: Call) -> Reply {
    call.service().admin().end_hold(call.principal).await?;
    Ok(json::empty(StatusCode::NO_CONTENT))
}

/// The offsets that the groups have recorded.
#[derive(Serialize, ToSchema)]
pub(crate) struct SyncedTime {
    /// One item for each group.
    groups: Vec<GroupOffset>,
}

/// The offset of a group's timestamps from real time.
#[derive(Serialize, ToSchema)]
struct GroupOffset {
    /// The group's number.
    group: u32,
    /// How far they are ahead; negative if they are behind. It shrinks by 2 % of the passing time.
    offset_seconds: i64,
}

pub(crate) async fn sync_time(call: Call) -> Reply {
    let offsets_ms = call.service().admin().sync_time(call.principal).await?;
    let groups = offsets_ms.into_iter().map(|(id, offset_ms)| GroupOffset {
        group: id.0,
        offset_seconds: offset_ms / 1_000,
    });
    Ok(ok(&SyncedTime {
        groups: groups.collect(),
    }))
}

/// Adds a node: 202, since it catches up before it has a vote.
pub(crate) async fn add(mut call: Call) -> Reply {
    let AddBody { node, address } = json::body(&mut call).await?;
    change(&call, MemberChange::Add { node, address }).await?;
    Ok(json::empty(StatusCode::ACCEPTED))
}

pub(crate) async fn remove(call: Call) -> Reply {
    let node = node_param(&call)?;
    change(&call, MemberChange::Remove { node }).await?;
    Ok(no_content())
}

/// Hands the leadership over.
pub(crate) async fn transfer(mut call: Call) -> Reply {
    let TransferBody { node, group } = json::body(&mut call).await?;
    let group = group.map(GroupId);
    change(&call, MemberChange::Transfer { node, group }).await?;
    Ok(no_content())
}

async fn change(call: &Call, change: MemberChange) -> Result<(), Failure> {
    let admin = call.service().admin();
    Ok(admin.change_members(call.principal, change).await?)
}

pub(super) fn node_param(call: &Call) -> Result<u64, Failure> {
    let node = call.param("node").parse().ok();
    let node = node.filter(|node| (1..=NODE_MAX).contains(node));
    node.ok_or_else(|| {
        Failure::new(
            "invalid_node",
            "the node id must be a positive whole number",
        )
        .at("node")
    })
}
