//! Reads of the catalog, from the local copy or up to date.

use std::sync::Arc;

use millrace_model::catalog::Queue;
use millrace_model::{Catalog, GroupId, Refusal};

use crate::{Context, ServiceError};

impl Context {
    /// The catalog with every change that was acknowledged before, through whatever node: for what
    /// shows or changes it.
    ///
    /// # Errors
    /// `account_not_found`, or what keeps the node from telling.
    pub(crate) async fn fresh(&self) -> Result<Arc<Catalog>, ServiceError> {
        self.log().fresh().await?;
        let account = self.account();
        if !account.is_default() && self.full_catalog().account(account).is_none() {
            return Err(Refusal::AccountNotFound(account.to_string()).into());
        }
        Ok(self.log().catalog())
    }

    /// This node's copy of the catalog, which is enough for commands that a group checks again. If
    /// `is_there` fails, a fresh catalog: the thing may have been created through another node.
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

    /// The data groups that a new topic or queue may be placed in: none to name when there is one.
    pub(crate) fn placement_groups(&self) -> Vec<GroupId> {
        let groups = self.log().data_groups();
        if groups.len() > 1 { groups } else { Vec::new() }
    }

    /// A queue as this node knows it, for whoever has got something from it already.
    #[must_use]
    pub fn known_queue(&self, name: &str) -> Option<Arc<Queue>> {
        self.log().catalog().queues.get(name).cloned()
    }
}
