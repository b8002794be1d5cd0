//! [`Components`]: the source of the plugin versions that the host has not compiled yet.

use bytes::Bytes;
use millrace_model::BoxFuture;

/// A store of components. The server reads them from the catalog or its shipped plugins.
pub trait Components: Send + Sync + 'static {
    /// The component with this digest (`sha256:…`). The host verifies the digest.
    ///
    /// # Errors
    /// A message that says why it is unavailable.
    fn component(&self, digest: &str) -> BoxFuture<'_, Result<Bytes, String>>;
}
