//! The plugins that are part of the binary.

use serde::Deserialize;
use serde_json::Value;

const MANIFEST: &str = include_str!("../../../plugins/shipped.json");

#[derive(Deserialize)]
struct Entry {
    name: String,
    version: String,
}

/// The newest version in which this binary ships a plugin.
pub(crate) fn version(name: &str) -> Option<String> {
    let entries: Vec<Entry> = serde_json::from_str(MANIFEST).expect("a test generates it");
    let found = entries.into_iter().rfind(|entry| entry.name == name);
    found.map(|entry| entry.version)
}

/// The shipped versions in a page of plugins. Brokers of release 0.1.0 list none.
pub(crate) fn listed(page: &Value) -> &[Value] {
    page["shipped"].as_array().map_or(&[], Vec::as_slice)
}
