//! Looks up the plugins that ship with this binary, or with the broker.

use serde::Deserialize;
use serde_json::Value;

use super::response::decode;
use super::{Client, Endpoint};
use crate::failure;

const MANIFEST: &str = include_str!("../../../../plugins/shipped.json");

/// The latest jq that a command selects unasked. Later versions add functions, and existing
/// commands must keep their results.
const JQ_DEFAULT: &str = "1.1.0";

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

/// Returns whether this binary ships a version that only an option or a lookup selects.
pub(crate) fn is_opt_in(name: &str, version: &str) -> bool {
    is_beyond_default(name, version) && versions(name).iter().any(|shipped| shipped == version)
}

fn is_beyond_default(name: &str, version: &str) -> bool {
    name == "jq" && numbers(version) > numbers(JQ_DEFAULT)
}

fn numbers(version: &str) -> Vec<Option<u64>> {
    version.split('.').map(|part| part.parse().ok()).collect()
}

/// Returns the version that a bare name selects: the newest that the broker ships, but at most
/// [`JQ_DEFAULT`] of jq. If the broker has none, returns this binary's, so that the request that
/// uses it fails with the broker's own error.
pub(crate) async fn default_version(client: &mut Client, name: &str) -> String {
    let plugins = Endpoint::of(["v1", "plugins"]);
    let search = plugins.clone().query("prefix", Some(name));
    let shipped = listed(&client.get(search).await.unwrap_or_default());
    let same_name = shipped.into_iter().filter(|plugin| plugin.name == name);
    let listed_versions = Vec::from_iter(same_name.map(|plugin| plugin.version));
    let mut built_in = versions(name);
    built_in.retain(|version| !is_beyond_default(name, version));

    let mut candidates = Vec::from_iter(built_in.iter().chain(&listed_versions));
    candidates.retain(|version| !is_beyond_default(name, version));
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

/// Notes which version a bare name selected, because the user may have uploaded later ones.
pub(crate) fn note_choice(name: &str, version: &str) {
    failure::note(&format!("using {name}@{version}, the shipped version"));
}
