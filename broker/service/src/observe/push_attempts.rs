//! The recent attempts of a push queue, from all nodes that have pushed it.

use millrace_model::QueueId;
use millrace_model::auth::access::{Action, Resource};
use millrace_model::observe::push_status::PushHistory;

use super::Observe;
use crate::{Principal, ServiceError};

/// The recent push attempts of a queue, collected from all nodes.
#[derive(Debug)]
pub struct MergedPushHistory {
    /// The merged attempts of the nodes that responded.
    pub history: PushHistory,
    /// The nodes that did not respond.
    pub missing: Vec<u64>,
}

impl Observe<'_> {
    /// The attempts, and the nodes that did not report theirs. It takes `peek`, since an endpoint's
    /// response may quote a message.
    ///
    /// # Errors
    /// `queue_not_found`, `invalid_name`, or an availability error.
    pub async fn push_attempts(
        self,
        principal: Principal,
        queue: &str,
    ) -> Result<MergedPushHistory, ServiceError> {
        self.auth()
            .authorize(principal, Action::Peek, Resource::Queue(queue))
            .await?;
        self.context.fresh().await?;
        Ok(self.push_history(self.context.queue(queue).await?.id).await)
    }

    pub(super) async fn push_history(self, queue: QueueId) -> MergedPushHistory {
        let nodes = self.state.reports.push_attempts(queue).await;
        let missing = nodes
            .iter()
            .filter(|(_, attempts)| attempts.is_none())
            .map(|(node, _)| *node)
            .collect();
        MergedPushHistory {
            history: PushHistory::merge(nodes.into_values().flatten()),
            missing,
        }
    }
}
