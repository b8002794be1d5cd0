//! Shows the settings of queues that a rollback of a change does not restore.

use millrace_model::Name;
use millrace_model::auth::access::Resource;
use millrace_model::catalog::{Arrival, RoutingChange};

use crate::{Principal, Rollout};

/// A queue as it was before a change.
#[derive(Debug)]
pub struct FormerQueue {
    /// Its name.
    pub name: Name,
    /// Its settings at that time.
    pub arrival: Arrival,
    /// The names of those that differ now.
    pub differences: Vec<&'static str>,
}

impl Rollout<'_> {
    /// Lists the readable queues that were altered with a change, and have not been restored.
    #[must_use]
    pub fn former_queues(self, principal: Principal, change: &RoutingChange) -> Vec<FormerQueue> {
        let catalog = self.context.full_catalog();
        let mut queues = Vec::new();
        for (id, arrival) in &change.former_queues {
            let Some(queue) = catalog.queue(*id) else {
                continue;
            };
            let name = queue.name.short(change.account);
            let differences = arrival.differences(&Arrival::of(&queue.settings.config));
            let is_readable = self
                .auth()
                .may_get(principal, Resource::Queue(name.as_str()));

            if is_readable && !differences.is_empty() {
                queues.push(FormerQueue {
                    name,
                    arrival: arrival.clone(),
                    differences,
                });
            }
        }
        queues
    }
}
