//! Plugin components, from the binary or the catalog.

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::{Answer, BoxFuture, GroupId, Query, ReplicatedLog};
use millrace_plugin_host::Components;

use super::shipped;

/// Reads components from group 0 of the ledger, except the shipped ones.
pub(super) struct Catalog(pub(super) Arc<dyn ReplicatedLog>);

impl Components for Catalog {
    fn component(&self, digest: &str) -> BoxFuture<'_, Result<Bytes, String>> {
        let mut shipped = shipped::plugins().iter();
        if let Some(plugin) = shipped.find(|it| it.version.digest == digest) {
            return Box::pin(std::future::ready(Ok(plugin.component.clone())));
        }
        let query = Query::Component(digest.to_owned());
        Box::pin(async move {
            match self.0.query(GroupId::CATALOG, query).await {
                Ok(Answer::Component(bytes)) => Ok(bytes.into()),
                Ok(Answer::Refused(refusal)) => Err(refusal.to_string()),
                Ok(other) => Err(format!("unexpected response from the catalog: {other:?}")),
                Err(unavailable) => Err(unavailable.to_string()),
            }
        })
    }
}
