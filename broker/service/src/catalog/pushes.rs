//! Finds and pauses the push queues that this node serves.

use millrace_model::catalog::Queue;

use crate::catalog::detach::unchanged;
use crate::{CatalogApi, Principal, ServiceError};

impl CatalogApi<'_> {
    /// Pauses the pushes of a queue: its endpoint wants no more. Not if somebody has changed the
    /// queue meanwhile.
    ///
    /// # Errors
    /// As `CatalogApi::put`.
    pub async fn pause_push(self, principal: Principal, queue: &Queue) -> Result<(), ServiceError> {
        let mut config = queue.settings.config.clone();
        if let Some(push) = &mut config.push {
            push.paused = true;
        }
        let unchanged = unchanged(queue.settings.version);
        let put = self.put::<Queue>(principal, queue.name.clone(), config, &unchanged);
        put.await.map(|_| ())
    }
}
