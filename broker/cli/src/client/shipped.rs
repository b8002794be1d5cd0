//! The plugins that are part of this binary, or of the broker's.

use serde::Deserialize;
use serde_json::Value;

use super::{Client, Endpoint};
use crate::failure;

const MANIFEST: &str = include_str!("../../../../plugins/shipped.json");

#[derive(Deserialize)]
struct Entry {
    name: String,
    version: String,
}

/// The versions in which this binary ships a plugin, the oldest first.
pub(crate) fn versions(name: &str) -> Vec<String> {
    let entries: Vec<Entry> = serde_json::from_str(MANIFEST).expect("a test generates it");
    let found = entries.into_iter().filter(|entry| entry.name == name);
    found.map(|entry| entry.version).collect()
}

/// The shipped versions in a page of plugins. Brokers of release 0.1.0 list none.
pub(crate) fn listed(page: &Value) -> &[Value] {
    page["shipped"].as_array().map_or(&[], Vec::as_slice)
}

/// The newest shipped version that the broker has. If it has none, this binary's newest, so that
/// the request that uses it fails with the broker's own error.
pub(crate) async fn newest(client: &mut Client, name: &str) -> String {
    let plugins = Endpoint::of(["v1", "plugins"]);
    let page = client
        .get(plugins.clone().query("prefix", Some(name)))
        .await;
    let page = page.unwrap_or_default();
    let listed = listed(&page).iter().filter(|it| it["name"] == name);
    let listed = Vec::from_iter(listed.filter_map(|it| it["version"].as_str()));
    let own = versions(name);
    let mut all = Vec::from_iter(own.iter().map(String::as_str).chain(listed.iter().copied()));
    all.sort_by_key(|it| Vec::from_iter(it.split('.').map(|part| part.parse::<u64>().ok())));
    for version in all.into_iter().rev() {
        // The list needs a permission, and lacks a version that the account has uploaded itself.
        let endpoint = plugins.clone().then(name).then("versions").then(version);
        let is_missing = |error| failure::code(&error).ends_with("not_found");
        if listed.contains(&version) || !client.get(endpoint).await.is_err_and(is_missing) {
            return version.to_owned();
        }
    }
    own.last().cloned().unwrap_or_default()
}

/// Says which version a name stands for: the user may have uploaded later ones under it.
pub(crate) fn note_choice(name: &str, version: &str) {
    failure::note(&format!("using {name}@{version}, the shipped version"));
}
