//! The recent attempts of a push queue, from all nodes that have pushed it.

use millrace_model::QueueId;
use millrace_model::auth::access::{Action, Resource};
use millrace_model::observe::push_status::PushHistory;

use super::Observe;
use crate::{Principal, ServiceError};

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
    ) -> Result<(PushHistory, Vec<u64>), ServiceError> {
        self.auth()
            .authorize(principal, Action::Peek, Resource::Queue(queue))
            .await?;
        self.context.fresh().await?;
        Ok(self.push_history(self.context.queue(queue).await?.id).await)
    }

    pub(super) async fn push_history(self, queue: QueueId) -> (PushHistory, Vec<u64>) {
        let nodes = self.state.reports.push_attempts(queue).await;
        let silent = nodes
            .iter()
            .filter(|(_, it)| it.is_none())
            .map(|(node, _)| *node)
            .collect();
        (PushHistory::merge(nodes.into_values().flatten()), silent)
    }
}
