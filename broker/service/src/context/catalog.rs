//! Reads of the catalog, from the local copy or up to date.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::{Queue, Subscription, Topic};
use millrace_model::{Catalog, GroupId, Refusal};

use crate::base::{backoff, lookup};
use crate::{Context, ServiceError};

impl Context {
    /// Returns a catalog with every change that any node has acknowledged. Use it to show or change
    /// the configuration.
    ///
    /// # Errors
    /// `account_not_found`, or an availability error.
    pub(crate) async fn fresh(&self) -> Result<Arc<Catalog>, ServiceError> {
        self.log().fresh().await?;
        let account = self.account();
        if !account.is_default() && self.full_catalog().account(account).is_none() {
            return Err(Refusal::AccountNotFound(account.to_string()).into());
        }
        Ok(self.log().catalog())
    }

    /// Returns this node's copy of the catalog, which is enough for commands that a group checks
    /// again. If `is_there` is false for it, returns a fresh one, since the resource may have been
    /// created through another node.
    pub(crate) async fn catalog_with(
        &self,
        is_there: impl Fn(&Catalog) -> bool,
    ) -> Result<Arc<Catalog>, ServiceError> {
        let catalog = self.log().catalog();
        if is_there(&catalog) {
            return Ok(catalog);
        }
        self.fresh().await
    }

    /// Returns the queue of this name, from [`Self::catalog_with`].
    pub(crate) async fn queue(&self, name: &str) -> Result<Arc<Queue>, ServiceError> {
        let catalog = self
            .catalog_with(|catalog| catalog.queues.contains_key(name))
            .await?;
        lookup::queue(&catalog, name).cloned()
    }

    /// Returns the topic of this name, from [`Self::catalog_with`].
    pub(crate) async fn topic(&self, name: &str) -> Result<Arc<Topic>, ServiceError> {
        let catalog = self
            .catalog_with(|catalog| catalog.topics.contains_key(name))
            .await?;
        Ok(Arc::clone(&lookup::topic(&catalog, name)?.topic))
    }

    /// Returns the subscription of this name, from [`Self::catalog_with`].
    pub(crate) async fn subscription(
        &self,
        topic: &str,
        name: &str,
    ) -> Result<Arc<Subscription>, ServiceError> {
        let exists = |catalog: &Catalog| lookup::subscription(catalog, topic, name).is_ok();
        let catalog = self.catalog_with(exists).await?;
        Ok(Arc::clone(lookup::subscription(&catalog, topic, name)?.1))
    }

    /// Backs off after an `attempt` that `took` some time, and whose plan was stale. From the
    /// second one on, further changes of the catalog wait for the retry.
    pub(crate) async fn after_stale_plan(&self, attempt: usize, took: Duration) {
        if attempt > 1 {
            let needed = backoff::delay(attempt) + took;
            self.node().log.postpone_changes(2 * needed).await;
        }
        backoff::wait(attempt).await;
    }

    /// Returns the data groups that a new topic or queue may be placed in. Empty if there is only
    /// one.
    pub(crate) fn placement_groups(&self) -> Vec<GroupId> {
        let groups = self.log().data_groups();
        if groups.len() > 1 { groups } else { Vec::new() }
    }

    /// Looks up a queue in this node's copy of the catalog. The caller must already be authorized.
    #[must_use]
    pub fn known_queue(&self, name: &str) -> Option<Arc<Queue>> {
        self.log().catalog().queues.get(name).cloned()
    }
}
