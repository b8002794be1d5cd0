//! Pauses a push queue at the request of its endpoint.

use millrace_model::catalog::Queue;

use crate::catalog::detach::unchanged;
use crate::{CatalogApi, Principal, ServiceError};

impl CatalogApi<'_> {
    /// Pauses the pushes of a queue, unless its configuration has changed since `queue` was read.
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
