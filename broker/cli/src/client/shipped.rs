//! Looks up the plugins that ship with this binary, or with the broker.

use serde::Deserialize;
use serde_json::Value;

use super::response::decode;
use super::{Client, Endpoint};
use crate::failure;

const MANIFEST: &str = include_str!("../../../../plugins/shipped.json");

pub(crate) const JQ: &str = "jq";

/// The first version of jq whose results all later ones keep. It runs in every stored format.
pub(crate) const JQ_INTERCHANGEABLE: &str = "1.1.0";

/// The first version of jq that can use lookups.
pub(crate) const JQ_WITH_LOOKUPS: &str = "1.2.0";

#[derive(Deserialize)]
pub(crate) struct ShippedPlugin {
    pub(crate) name: String,
    pub(crate) version: String,
    /// Whether the account has used this version, which stores it in the catalog.
    #[serde(default)]
    pub(crate) is_stored: bool,
}

#[derive(Default, Deserialize)]
struct PluginPage {
    shipped: Vec<ShippedPlugin>,
}

/// Returns the versions in which this binary ships a plugin, the oldest first.
pub(crate) fn versions(name: &str) -> Vec<String> {
    let entries: Vec<ShippedPlugin> = serde_json::from_str(MANIFEST).expect("a test generates it");
    let same_name = entries.into_iter().filter(|entry| entry.name == name);
    same_name.map(|entry| entry.version).collect()
}

/// Returns the shipped versions in a page of plugins. Brokers of release 0.1.0 list none.
pub(crate) fn listed(page: &Value) -> Vec<ShippedPlugin> {
    decode::<PluginPage>(page).unwrap_or_default().shipped
}

/// Splits a version into numbers that sort as versions do.
pub(crate) fn numbers(version: &str) -> Vec<Option<u64>> {
    version.split('.').map(|part| part.parse().ok()).collect()
}

/// Asks the broker for the shipped versions that its cluster can run.
async fn offered_versions(client: &mut Client, name: &str) -> Vec<String> {
    let search = Endpoint::of(["v1", "plugins"]).query("prefix", Some(name));
    let shipped = listed(&client.get(search).await.unwrap_or_default());
    let same_name = shipped.into_iter().filter(|plugin| plugin.name == name);
    let mut offered = Vec::from_iter(same_name.map(|plugin| plugin.version));

    // The list needs a permission that writing a rule does not.
    if offered.is_empty() && name == JQ {
        let me = client.get(Endpoint::of(["v1", "me"])).await;
        let me = me.unwrap_or_default();
        offered.extend(me["newest_jq"].as_str().map(str::to_owned));
    }
    offered
}

/// Returns the version that a bare name selects: the newest that the cluster can run. If the broker
/// has none, returns this binary's, so that the request fails with the broker's own error.
pub(crate) async fn default_version(client: &mut Client, name: &str) -> String {
    let plugins = Endpoint::of(["v1", "plugins"]);
    let listed_versions = offered_versions(client, name).await;

    // A later jq is chosen only if the broker offers it, since it depends on the cluster's format.
    let mut built_in = versions(name);
    built_in.retain(|version| name != JQ || numbers(version) <= numbers(JQ_INTERCHANGEABLE));

    let mut candidates = Vec::from_iter(built_in.iter().chain(&listed_versions));
    candidates.sort_by_key(|version| numbers(version));
    for version in candidates.into_iter().rev() {
        // An unlisted version may still exist: the list needs a permission, and omits versions that
        // the account has uploaded itself.
        let endpoint = plugins.clone().then(name).then("versions").then(version);
        let is_missing = |error| failure::code(&error).ends_with("not_found");
        if listed_versions.contains(version) || !client.get(endpoint).await.is_err_and(is_missing) {
            return version.clone();
        }
    }
    built_in.last().cloned().unwrap_or_default()
}

/// Like [`default_version`], but a stage of jq with lookups gets a version that has them.
pub(crate) async fn version_for_stage(
    client: &mut Client,
    name: &str,
    has_lookups: bool,
) -> String {
    let newest = default_version(client, name).await;
    for_new_stage(&newest, has_lookups && name == JQ)
}

/// Returns the version for a new stage of jq, given the cluster's `newest`. If that is too old for
/// the stage's lookups, the request fails with the broker's own explanation.
pub(crate) fn for_new_stage(newest: &str, has_lookups: bool) -> String {
    if has_lookups && numbers(newest) < numbers(JQ_WITH_LOOKUPS) {
        return JQ_WITH_LOOKUPS.to_owned();
    }
    newest.to_owned()
}

/// Notes which version a bare name selected, because the user may have uploaded later ones.
pub(crate) fn note_choice(name: &str, version: &str) {
    failure::note(&format!("using {name}@{version}, the shipped version"));
}
