//! Plugin components and lookups, from the binary or the catalog.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use millrace_model::config::lookup::find_sealing_key;
use millrace_model::{BoxFuture, Catalog, GroupId, Query, QueryResponse, ReplicatedLog};
use millrace_plugin_host::Components;
use millrace_service::SealingKeys;

use super::shipped;

/// Reads components and lookups from group 0, except the shipped plugins.
pub(super) struct StoredComponents {
    log: Arc<dyn ReplicatedLog>,
    /// Set once the service exists, which needs the plugin host first.
    sealing_keys: OnceLock<SealingKeys>,
}

impl StoredComponents {
    pub(super) fn new(log: Arc<dyn ReplicatedLog>) -> Self {
        Self {
            log,
            sealing_keys: OnceLock::new(),
        }
    }

    /// Lets it unseal secret lookups.
    pub(super) fn use_keys(&self, keys: SealingKeys) {
        self.sealing_keys.get_or_init(|| keys);
    }

    fn sealing_key(&self, digest: &str) -> Option<[u8; 32]> {
        find_sealing_key(digest, &self.sealing_keys.get()?.all())
    }
}

impl Components for StoredComponents {
    fn component(&self, digest: &str) -> BoxFuture<'_, Result<Bytes, String>> {
        let mut shipped = shipped::plugins().iter();
        if let Some(plugin) = shipped.find(|plugin| plugin.version.digest == digest) {
            return Box::pin(std::future::ready(Ok(plugin.component.clone())));
        }
        let query = Query::Component(digest.to_owned());
        Box::pin(async move {
            match self.log.query(GroupId::CATALOG, query).await {
                Ok(QueryResponse::Component(mut bytes)) => {
                    // A lookup stays in memory, without the spare capacity of its read.
                    bytes.shrink_to_fit();
                    Ok(bytes.into())
                }
                Ok(QueryResponse::Refused(refusal)) => Err(refusal.to_string()),
                Ok(other) => Err(format!("unexpected response from the catalog: {other:?}")),
                Err(unavailable) => Err(unavailable.to_string()),
            }
        })
    }

    fn is_shipped(&self, digest: &str) -> bool {
        let mut shipped = shipped::plugins().iter();
        shipped.any(|plugin| plugin.version.digest == digest)
    }

    fn catalog(&self) -> Arc<Catalog> {
        self.log.catalog()
    }

    fn can_unseal(&self, digest: &str) -> bool {
        self.sealing_key(digest).is_some()
    }

    fn unseal(&self, digest: &str, sealed: &[u8]) -> Option<Bytes> {
        millrace_trust::open(&self.sealing_key(digest)?, sealed).map(Bytes::from)
    }
}
