//! The plugin versions that are part of the binary. An account can use one as if it were in its
//! catalog, and the first use stores it there.

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::config::plugin::Description;
use millrace_model::{Name, PluginVersion, Timestamp};

/// The `uploaded_at` of a version that is not stored. The catalog sets the real time.
const NOT_STORED: Timestamp = Timestamp(0);

/// The largest edit distance at which a name counts as a misspelling.
const TYPOS_MAX: usize = 2;

/// Returns the shipped versions, the newest of each name last. A function, so that a broker that
/// uses none never reads them.
pub type ShippedPlugins = fn() -> &'static [ShippedPlugin];

/// A plugin version with its component.
#[derive(Debug)]
pub struct ShippedPlugin {
    /// The version as it would be stored.
    pub version: Arc<PluginVersion>,
    /// The component, of at most [`millrace_model::limit::COMPONENT_PART_BYTES`].
    pub component: Bytes,
}

impl ShippedPlugin {
    /// `digest` and `description` must be those of the component: they are stored unchecked.
    #[must_use]
    pub fn new(
        name: Name,
        version: String,
        digest: String,
        description: Description,
        component: Bytes,
    ) -> Self {
        let version = Arc::new(PluginVersion {
            name,
            version,
            digest,
            bytes: component.len() as u64,
            uploaded_at: NOT_STORED,
            description,
            declared_version: None,
        });
        Self { version, component }
    }

    /// `NAME@VERSION`.
    pub(crate) fn label(&self) -> String {
        format!("{}@{}", self.version.name, self.version.version)
    }

    /// Whether this is the version with this name and number.
    pub(crate) fn is(&self, name: &Name, version: &str) -> bool {
        self.version.name == *name && self.version.version == version
    }

    /// Whether someone who wrote `name` may have meant this plugin.
    pub(crate) fn resembles(&self, name: &str) -> bool {
        let shipped = self.version.name.as_str();
        let name = name.to_ascii_lowercase();

        // Every short name is within two edits of `jq`.
        let typos = TYPOS_MAX.min(shipped.len() / 4);
        strsim::damerau_levenshtein(shipped, &name) <= typos
            || shipped.split('-').any(|word| word == name)
    }
}

/// Whether a version is in the catalog, unlike a shipped one before its first use.
#[must_use]
pub fn is_stored(version: &PluginVersion) -> bool {
    version.uploaded_at != NOT_STORED
}
