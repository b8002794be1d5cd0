//! The JSON form of the queue settings that a rollback of a change does not restore.

use millrace_gateway::http::call::Call;
use millrace_service::{ChangeStatus, FormerQueue};
use serde::Serialize;
use utoipa::ToSchema;

/// A queue that was altered with a change, and still differs from what it was.
#[derive(Serialize, ToSchema)]
#[schema(as = FormerQueue)]
pub(crate) struct FormerQueueView {
    /// Its name.
    queue: String,
    /// The settings that differ: any of `delay_seconds`, `push.url`, `push.topic` and `push.reply`.
    fields: Vec<&'static str>,
    /// Its delay before the change.
    delay_seconds: u64,
    /// Its endpoint before the change; absent if it had none.
    #[serde(skip_serializing_if = "Option::is_none")]
    push_url: Option<String>,
    /// The topic that it fed before the change: with `push_url` by a reply, and otherwise directly.
    #[serde(skip_serializing_if = "Option::is_none")]
    push_topic: Option<String>,
}

impl FormerQueueView {
    pub(super) fn list(call: &Call, status: &ChangeStatus) -> Vec<Self> {
        let rollout = call.service().rollout();
        let queues = rollout.former_queues(call.principal, &status.change);
        queues.into_iter().map(Self::new).collect()
    }

    fn new(former: FormerQueue) -> Self {
        Self {
            queue: former.name.to_string(),
            fields: former.differences,
            delay_seconds: former.arrival.delay_seconds,
            push_url: former.arrival.push_url,
            push_topic: former.arrival.push_topic.map(|topic| topic.to_string()),
        }
    }
}
