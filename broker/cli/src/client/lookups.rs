//! The requests and responses of lookups.

use anyhow::Result;
use bytes::Bytes;
use hyper::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};

use super::response::decode;
use super::{Client, Endpoint, Payload};
use crate::failure::{self, Problem};
use crate::output;

/// [`prune`] keeps this many of the newest versions, for rollbacks.
const KEPT_VERSIONS: usize = 10;

/// The broker records no longer name for the column of a key.
const KEY_NAME_BYTES_MAX: usize = 256;

#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Lookup {
    pub(crate) name: String,
    pub(crate) is_secret: bool,
    /// The version that a new stage should pin.
    pub(crate) default_version: String,
    /// The versions that a rollback would need.
    #[serde(default)]
    pub(crate) previous_versions: Vec<String>,
    /// The newest upload first.
    pub(crate) versions: Vec<LookupVersion>,
    #[serde(default)]
    pub(crate) users: Vec<LookupUser>,
    /// The number of users that are not listed.
    #[serde(default)]
    pub(crate) hidden_users: u64,
    /// The bytes of all lookups of the account, and their limit. Earlier releases omit them.
    account_bytes: Option<u64>,
    account_bytes_max: Option<u64>,
}

impl Lookup {
    /// Returns a version other than the default that a user is trying.
    pub(crate) fn other_version_on_trial(&self) -> Option<&str> {
        let mut tried = self.users.iter().filter(|user| user.role == "trial");
        let user = tried.find(|user| user.version != self.default_version)?;
        Some(&user.version)
    }

    /// Whether a version is a secret, in use, the default, or needed for a rollback.
    fn needs(&self, stored: &LookupVersion) -> bool {
        self.is_secret
            || stored.is_pinned
            || stored.version == self.default_version
            || self.previous_versions.contains(&stored.version)
    }

    pub(crate) fn version(&self, version: &str) -> Option<&LookupVersion> {
        self.versions
            .iter()
            .find(|stored| stored.version == version)
    }
}

#[derive(Debug, Clone, Deserialize, Serialize)]
pub(crate) struct LookupVersion {
    pub(crate) name: String,
    pub(crate) version: String,
    pub(crate) is_secret: bool,
    /// A secret has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) digest: Option<String>,
    pub(crate) bytes: u64,
    pub(crate) rows: u64,
    pub(crate) uploaded_at: String,
    pub(crate) is_pinned: bool,
    /// `false` for a secret that the node cannot unseal.
    pub(crate) is_readable: bool,
}

/// A subscription or admission that pins a version.
#[derive(Debug, Clone, Deserialize, Serialize)]
pub(crate) struct LookupUser {
    pub(crate) topic: String,
    /// `None` for the topic's admission.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) subscription: Option<String>,
    /// The link that owns the subscription.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) link: Option<String>,
    pub(crate) version: String,
    /// `current`, `trial` or `kept`.
    pub(crate) role: String,
}

impl LookupUser {
    /// Returns `TOPIC/SUBSCRIPTION`, `TOPIC/@admission` or `link NAME`.
    pub(crate) fn label(&self) -> String {
        match (&self.link, &self.subscription) {
            (Some(link), _) => format!("link {link}"),
            (None, Some(subscription)) => format!("{}/{subscription}", self.topic),
            (None, None) => format!("{}/@admission", self.topic),
        }
    }
}

pub(crate) fn endpoint(name: &str, version: &str) -> Endpoint {
    Endpoint::of(["v1", "lookups", name, "versions", version])
}

/// Fetches a lookup. Returns `None` if it does not exist.
///
/// # Errors
/// `upgrade_first` if the broker's release has no lookups.
pub(crate) async fn show(client: &mut Client, name: &str) -> Result<Option<Lookup>> {
    match client.get_as(Endpoint::of(["v1", "lookups", name])).await {
        Ok(lookup) => Ok(Some(lookup)),
        Err(error) if failure::has_code(&error, "lookup_not_found") => Ok(None),
        Err(error) => Err(explain_older_broker(error)),
    }
}

/// Stores JSON Lines as a version. `key` names the key's column. Storing the same rows again
/// changes nothing.
pub(crate) async fn upload(
    client: &mut Client,
    name: &str,
    version: &str,
    (lines, key): (Bytes, Option<&str>),
    is_secret: bool,
) -> Result<LookupVersion> {
    let endpoint = endpoint(name, version).query("secret", is_secret.then_some(true));
    let key = key.filter(|key| !is_secret && key.len() <= KEY_NAME_BYTES_MAX);
    let key = key.map(|key| utf8_percent_encode(key, NON_ALPHANUMERIC).to_string());
    let mut headers = vec![("content-type", "application/x-ndjson")];
    headers.extend(key.as_deref().map(|key| ("millrace-key-column", key)));
    let bar = output::progress(lines.len() as u64, "bytes", "uploading");
    let body = Payload::bytes(lines).with_progress(bar.clone());

    let response = client.send(Method::PUT, endpoint, &headers, body).await;
    bar.finish_and_clear();
    decode(&response.map_err(explain_older_broker)?.json()?)
}

/// Downloads the JSON Lines of a table, which needs `lookup:use`.
pub(crate) async fn download(client: &mut Client, name: &str, version: &str) -> Result<Bytes> {
    let endpoint = endpoint(name, version).query("format", Some("rows"));
    let response = client.fetch(endpoint).await;
    Ok(response.map_err(explain_older_broker)?.body)
}

/// Deletes the versions of a table that are not pinned, not needed for a rollback and not among the
/// newest ten, and returns them. Secrets are never deleted, because they may exist nowhere else.
pub(crate) async fn prune(client: &mut Client, name: &str) -> Result<Vec<String>> {
    prune_except(client, name, None).await
}

/// Like [`prune`], but keeps the version `spared`. One that is uploaded again keeps its age.
pub(crate) async fn prune_except(
    client: &mut Client,
    name: &str,
    spared: Option<&str>,
) -> Result<Vec<String>> {
    let lookup = match show(client, name).await {
        Ok(Some(lookup)) => lookup,
        Err(error) if !failure::has_code(&error, "forbidden") => return Err(error),
        _ => return Ok(Vec::new()),
    };

    let old = lookup.versions.iter().skip(KEPT_VERSIONS);
    let unneeded = old.filter(|stored| !lookup.needs(stored) && spared != Some(&stored.version));
    delete_versions(client, name, unneeded.collect()).await
}

/// Deletes as many of a table's oldest unneeded versions as a new `version` of so many bytes needs
/// to fit into the account's limit. Deletes none if that would not be enough.
pub(crate) async fn make_room(
    client: &mut Client,
    name: &str,
    version: &str,
    bytes: u64,
) -> Result<()> {
    // The upload reports whatever is wrong.
    let Ok(Some(lookup)) = show(client, name).await else {
        return Ok(());
    };
    let limit = lookup.account_bytes_max.unwrap_or(u64::MAX);
    let mut lacking = (lookup.account_bytes.unwrap_or(0) + bytes).saturating_sub(limit);
    if lookup.version(version).is_some() {
        return Ok(());
    }

    let mut chosen = Vec::new();
    for stored in lookup.versions.iter().rev() {
        if lacking > 0 && !lookup.needs(stored) {
            lacking = lacking.saturating_sub(stored.bytes);
            chosen.push(stored);
        }
    }
    if lacking > 0 {
        return Ok(());
    }

    let deleted = delete_versions(client, name, chosen).await?;
    if !deleted.is_empty() {
        let versions = output::count(deleted.len() as u64, "old version");
        let names = deleted.join(", ");
        failure::note(&format!(
            "deleted {versions} of the lookup {name} to make room: {names}"
        ));
    }
    Ok(())
}

/// Returns the versions that it could delete.
async fn delete_versions(
    client: &mut Client,
    name: &str,
    versions: Vec<&LookupVersion>,
) -> Result<Vec<String>> {
    let mut deleted = Vec::new();
    for stored in versions {
        let Err(error) = client.delete(endpoint(name, &stored.version)).await else {
            deleted.push(stored.version.clone());
            continue;
        };
        match failure::code(&error) {
            // Someone else has pinned or deleted it since it was listed.
            "in_use" | "lookup_not_found" => {}
            "forbidden" => {
                failure::note(&format!(
                    "old versions of the lookup {name} are kept: deleting them needs lookup:delete"
                ));
                break;
            }
            _ => return Err(error),
        }
    }
    Ok(deleted)
}

/// Replaces the error of a broker that does not know the routes of lookups.
pub(crate) fn explain_older_broker(error: anyhow::Error) -> anyhow::Error {
    if !failure::has_code(&error, "not_found") {
        return error;
    }
    let detail = "the broker has no lookups; they need release 0.5.0 or later";
    Problem::local("upgrade_first", detail).into()
}
