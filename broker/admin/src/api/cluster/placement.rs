//! The placement controller: its plan, its settings, and drains.

use std::collections::BTreeSet;

use millrace_gateway::http::call::Call;
use millrace_gateway::http::json;
use millrace_model::GroupId;
use millrace_model::admin::layout::{
    Balancing, BalancingUpdate, LayoutChange, PlacementStep, PlannedGroup, PlannedNode,
    ResourceMove,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::members::node_param;
use crate::api::reply::{Reply, ok};

/// The current placement of groups, and the steps that would improve it.
#[derive(Serialize, ToSchema)]
pub(crate) struct ClusterPlan {
    /// `null` while balancing is off. The steps then assume the default settings.
    balancing: Option<Balancing>,
    /// The members, by number.
    nodes: Vec<PlannedNode>,
    /// All groups, starting with group 0.
    groups: Vec<PlannedGroup>,
    /// Up to 100 topics and queues that are moving between groups.
    moves: Vec<ResourceMove>,
    /// The steps that follow the moves in progress.
    steps: Vec<PlacementStep>,
    /// Problems that no step can fix.
    warnings: Vec<String>,
    /// The lowest number of complete, current and intact copies that any data group has.
    copies: usize,
    /// A sentence for each running node that needs an operator.
    sicknesses: Vec<String>,
    /// The last 100 steps, newest first.
    history: Vec<PastStep>,
}

/// A step that the controller has started.
#[derive(Serialize, ToSchema)]
pub(crate) struct PastStep {
    /// The start time.
    #[schema(format = DateTime)]
    at: String,
    step: PlacementStep,
}

/// Settings of the placement controller. Absent fields keep their values.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct BalancingBody {
    /// Replicas of each data group: 1, 3 or 5. Initially 3.
    #[schema(minimum = 1, maximum = 5)]
    #[serde(default, deserialize_with = "millrace_model::whole::optional")]
    replicas: Option<u32>,
    /// The number of data groups. Initially 0, which lets the controller choose one for every two
    /// cores. Surplus groups are emptied and dissolved.
    #[schema(minimum = 0, maximum = 32)]
    #[serde(default, deserialize_with = "millrace_model::whole::optional")]
    groups: Option<u32>,
    /// How long a node may be silent before its replicas are rebuilt elsewhere. Initially 900.
    #[schema(minimum = 10, maximum = 604800)]
    #[serde(default, deserialize_with = "millrace_model::whole::optional")]
    dead_after_seconds: Option<u32>,
    /// Whether the controller starts no new moves.
    paused: Option<bool>,
    /// The limit of each copy of a replica's data, in MiB a second. Initially 0, for none.
    #[schema(minimum = 0, maximum = 100000)]
    #[serde(default, deserialize_with = "millrace_model::whole::optional")]
    copy_mib_per_second: Option<u32>,
}

/// The replica move to cancel.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct CancelMoveBody {
    /// The group whose replica is being copied.
    #[schema(minimum = 0, maximum = 255)]
    #[serde(deserialize_with = "millrace_model::whole::number")]
    group: u32,
}

pub(crate) async fn show(call: Call) -> Reply {
    respond(&call, None).await
}

pub(crate) async fn balance(mut call: Call) -> Reply {
    let body: BalancingBody = json::body(&mut call).await?;
    let update = BalancingUpdate {
        replicas: body.replicas,
        groups: body.groups,
        dead_after_seconds: body.dead_after_seconds,
        paused: body.paused,
        copy_mib_per_second: body.copy_mib_per_second,
    };
    respond(&call, Some(LayoutChange::Balance(update))).await
}

pub(crate) async fn drain(call: Call) -> Reply {
    respond(&call, Some(LayoutChange::Drain(node_param(&call)?))).await
}

pub(crate) async fn cancel_drain(call: Call) -> Reply {
    respond(&call, Some(LayoutChange::CancelDrain(node_param(&call)?))).await
}

pub(crate) async fn cancel_move(mut call: Call) -> Reply {
    let body: CancelMoveBody = json::body(&mut call).await?;
    respond(&call, Some(LayoutChange::CancelMove(GroupId(body.group)))).await
}

async fn respond(call: &Call, change: Option<LayoutChange>) -> Reply {
    let plan = call.service().admin().plan(call.principal, change).await?;
    let history = plan.history.into_iter().rev();
    let history = history.map(|(at, step)| PastStep {
        at: at.to_string(),
        step,
    });
    let symptoms = plan
        .health
        .nodes()
        .filter_map(|node| plan.health.sickness(node));
    let sicknesses = BTreeSet::from_iter(symptoms.map(|symptom| symptom.text.clone()));
    Ok(ok(&ClusterPlan {
        copies: plan.health.fewest_copies().unwrap_or(0),
        sicknesses: sicknesses.into_iter().collect(),
        balancing: plan.balancing,
        nodes: plan.nodes,
        groups: plan.groups,
        moves: plan.moves,
        steps: plan.steps,
        warnings: plan.warnings,
        history: history.collect(),
    }))
}
