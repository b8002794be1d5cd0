//! The recently refused deliveries of a topic's webhook, from all nodes.

use millrace_model::auth::access::{Action, Resource};
use millrace_model::observe::refusals::{RefusalCounts, sum};

use super::Observe;
use crate::base::lookup;
use crate::{Principal, ServiceError};

/// The recent refusals of a webhook, collected from all nodes.
#[derive(Debug)]
pub struct MergedRefusals {
    /// The sums of the nodes that responded.
    pub counts: RefusalCounts,
    /// The nodes that did not respond.
    pub missing: Vec<u64>,
}

impl Observe<'_> {
    /// Returns the refusals of the last day.
    ///
    /// # Errors
    /// `topic_not_found`, `invalid_name`, or an availability error.
    pub async fn webhook_refusals(
        self,
        principal: Principal,
        topic: &str,
    ) -> Result<MergedRefusals, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Topic(topic))
            .await?;
        let catalog = self.context.fresh().await?;
        let id = lookup::topic(&catalog, topic)?.topic.id;
        let nodes = self.state.reports.webhook_refusals(id).await;
        let missing = nodes.iter().filter(|(_, counts)| counts.is_none());
        Ok(MergedRefusals {
            missing: missing.map(|(node, _)| *node).collect(),
            counts: sum(nodes.values().flatten()),
        })
    }
}
