//! `/v1/queues/{queue}/redrives`: dead letters that go back at a set pace.

use millrace_gateway::http::call::Call;
use millrace_gateway::http::{json, rfc3339};
use millrace_model::Name;
use millrace_model::jobs::job::JobState;
use millrace_model::jobs::redrive::RedriveTask;
use millrace_service::BackgroundRedrive;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::reply::{Reply, accepted, ok, single_page};

/// Options of a redrive.
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct StartRedriveBody {
    /// The target queue; by default, each dead letter returns to its source queue.
    to: Option<Name>,
    /// Maximum number of messages per second; unlimited when absent.
    #[schema(minimum = 1, maximum = 10_000)]
    #[serde(deserialize_with = "millrace_model::whole::optional")]
    per_second: Option<u32>,
    /// Maximum number of messages; all ready messages when absent.
    #[schema(minimum = 1)]
    #[serde(deserialize_with = "millrace_model::whole::optional")]
    max: Option<u64>,
}

/// A background redrive, running or finished.
#[derive(Serialize, ToSchema)]
#[schema(as = RedriveTask)]
pub(crate) struct RedriveView {
    /// Its sequence in the queue.
    id: u64,
    /// `redrive`.
    kind: &'static str,
    state: JobState,
    /// Number of messages moved so far.
    processed: u64,
    /// Number of messages to move.
    total: u64,
    /// The target queue, if not the source queues of the dead letters.
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<Name>,
    /// Maximum number of messages per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    per_second: Option<u32>,
    #[schema(format = DateTime)]
    started_at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    ended_at: Option<String>,
    /// Why it failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'static str>,
}

/// Why messages stay.
const STAY: &str = "the target queues of the remaining messages are full, deleted or in another \
                    data group: consume from them, or choose another with `to`";

impl From<RedriveTask> for RedriveView {
    fn from(task: RedriveTask) -> Self {
        Self {
            id: task.id,
            kind: "redrive",
            state: task.state,
            processed: task.moved,
            total: task.total,
            to: task.to.map(|(_, name)| name),
            per_second: task.per_second,
            started_at: rfc3339::text(task.started_at),
            ended_at: task.ended_at.map(rfc3339::text),
            reason: (task.state == JobState::Failed).then_some(STAY),
        }
    }
}

/// Begins a redrive.
pub(crate) async fn start(mut call: Call) -> Reply {
    let (body, key) = json::keyed_body::<StartRedriveBody>(&mut call).await?;
    let order = BackgroundRedrive {
        to: body.to,
        per_second: body.per_second,
        max: body.max,
    };

    let queue = call.param("queue");
    let jobs = call.service().jobs();
    let task = jobs.start_redrive(call.principal, queue, &order, key);
    let view = RedriveView::from(task.await?);
    Ok(accepted(&view))
}

/// Lists the last redrives of a queue.
pub(crate) async fn list(call: Call) -> Reply {
    let jobs = call.service().jobs();
    let redrives = jobs.redrives(call.principal, call.param("queue"));
    let redrives = redrives.await?.into_iter();
    let page = single_page(redrives.map(RedriveView::from));
    Ok(ok(&page))
}

pub(crate) async fn show(call: Call) -> Reply {
    let id = call.sequence()?;
    let queue = call.param("queue");
    let jobs = call.service().jobs();
    let task = jobs.redrive_task(call.principal, queue, id);
    let view = RedriveView::from(task.await?);
    Ok(ok(&view))
}

/// Cancels a redrive.
pub(crate) async fn stop(call: Call) -> Reply {
    let id = call.sequence()?;
    let queue = call.param("queue");
    let jobs = call.service().jobs();
    let task = jobs.stop_redrive(call.principal, queue, id);
    let view = RedriveView::from(task.await?);
    Ok(ok(&view))
}
