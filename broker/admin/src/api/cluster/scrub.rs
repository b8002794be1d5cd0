//! `GET` and `POST /v1/cluster/scrub`: the removal of deleted bytes from the files of the nodes.

use millrace_gateway::http::call::Call;
use millrace_gateway::http::json;
use millrace_model::admin::scrub::ScrubState;
use millrace_service::{ScrubRequest, ScrubStatus};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::reply::{Reply, ok};

/// The scrubs of the cluster.
#[derive(Serialize, ToSchema)]
pub(crate) struct Scrubs {
    /// The longest time that deleted bytes may stay on a disk; absent unless scrubs repeat.
    #[serde(skip_serializing_if = "Option::is_none")]
    within_seconds: Option<u64>,
    /// When the last scrub was ordered. A node has finished it once it is clean as of this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    ordered_at: Option<String>,
    /// The members of the cluster.
    nodes: Vec<ScrubbedNode>,
}

/// The state of one member.
#[derive(Serialize, ToSchema)]
struct ScrubbedNode {
    /// The node.
    node: u64,
    /// What it is doing about the last scrub.
    state: ScrubState,
    /// None of its files has bytes that were deleted before this time; absent if none is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    clean_as_of: Option<String>,
    /// Whether it has missed `within_seconds`.
    overdue: bool,
    /// What keeps its scrub from going on.
    #[serde(skip_serializing_if = "Option::is_none")]
    obstacle: Option<String>,
}

/// An order to scrub: `now`, `within_seconds` or both, or else `off`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ScrubBody {
    /// Remove everything that has been deleted so far.
    #[serde(default)]
    now: bool,
    /// From now on, remove deleted bytes within this time.
    #[schema(minimum = 10, maximum = 31_536_000)]
    #[serde(default, deserialize_with = "millrace_model::whole::optional")]
    within_seconds: Option<u64>,
    /// Stop repeating scrubs, and cancel the one in progress.
    #[serde(default)]
    off: bool,
}

impl From<ScrubStatus> for Scrubs {
    fn from(status: ScrubStatus) -> Self {
        let nodes = status.nodes.into_iter().map(|(node, scrub)| ScrubbedNode {
            node,
            state: scrub.state,
            clean_as_of: scrub.clean_as_of.map(|at| at.to_string()),
            overdue: scrub.is_overdue,
            obstacle: scrub.obstacle,
        });
        Self {
            within_seconds: status.within_seconds,
            ordered_at: status.ordered_at.map(|at| at.to_string()),
            nodes: nodes.collect(),
        }
    }
}

pub(crate) async fn show(call: Call) -> Reply {
    let status = call.service().admin().scrubs(call.principal).await?;
    Ok(ok(&Scrubs::from(status)))
}

/// Responds at once. The nodes scrub in the background.
pub(crate) async fn order(mut call: Call) -> Reply {
    let body: ScrubBody = json::body(&mut call).await?;
    let request = ScrubRequest {
        now: body.now,
        within_seconds: body.within_seconds,
        off: body.off,
    };
    let status = call
        .service()
        .admin()
        .scrub(call.principal, request)
        .await?;
    Ok(ok(&Scrubs::from(status)))
}
