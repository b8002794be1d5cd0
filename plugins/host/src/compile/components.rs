//! [`Components`]: the source of the plugin versions and lookups that the host has not loaded yet.

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::{BoxFuture, Catalog};

/// A store of components and lookups. The server reads them from the catalog or its shipped
/// plugins.
pub trait Components: Send + Sync + 'static {
    /// The bytes of the component or lookup with this digest. The host verifies them.
    ///
    /// # Errors
    /// A message that says why they are unavailable.
    fn component(&self, digest: &str) -> BoxFuture<'_, Result<Bytes, String>>;

    /// Whether the component with this digest is part of the binary.
    fn is_shipped(&self, digest: &str) -> bool;

    /// The node's current catalog. A stage finds its lookups there, because a secret that is sealed
    /// again gets another digest while the stage stays as it is.
    fn catalog(&self) -> Arc<Catalog>;

    /// Whether the node has the key that has sealed the secret lookup with this digest.
    fn can_unseal(&self, digest: &str) -> bool;

    /// Decrypts the bytes of that lookup; `None` without its key, or if they were changed.
    fn unseal(&self, digest: &str, sealed: &[u8]) -> Option<Bytes>;
}
