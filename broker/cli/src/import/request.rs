//! Sends requests with retries, and lists the resources of the source or the target.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use hyper::Method;
use serde::Deserialize;

use super::item::{Inventory, PluginId};
use crate::client::response::decode;
use crate::client::{Client, Endpoint, HttpResponse, Payload};
use crate::config::{self, Resources};
use crate::failure::{self, Problem};
use crate::resource::ReadOnly;

/// The most attempts of one request while a broker is busy or elects a leader.
const ATTEMPTS_MAX: u32 = 30;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Sends a request, and repeats it while the broker reports a transient error.
pub(super) async fn send_with_retries(
    client: &mut Client,
    method: Method,
    endpoint: &Endpoint,
    content_type: Option<&str>,
    body: Bytes,
) -> Result<HttpResponse> {
    let headers = Vec::from_iter(content_type.map(|content_type| ("content-type", content_type)));
    let mut attempt = 1;
    loop {
        let body = Payload::bytes(body.clone());
        let request = client.send(method.clone(), endpoint.clone(), &headers, body);
        let result = request.await;
        let is_busy = |error: &anyhow::Error| error.is::<Problem>() && failure::is_transient(error);
        if attempt == ATTEMPTS_MAX || !result.as_ref().is_err_and(is_busy) {
            return result;
        }
        attempt += 1;
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Sends a `GET` with retries.
pub(super) async fn get(client: &mut Client, endpoint: &Endpoint) -> Result<HttpResponse> {
    send_with_retries(client, Method::GET, endpoint, None, Bytes::new()).await
}

/// The creation time in the JSON of a resource.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct CreationTime {
    pub(super) created_at: String,
}

#[derive(Deserialize)]
struct Plugin {
    versions: Vec<Version>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Version {
    version: String,
    digest: String,
}

/// The result of [`list_all`].
pub(super) struct Listing {
    /// The configurations, plugin versions and lookups.
    pub(super) inventory: Inventory,
    /// The configurations with the read-only fields that the broker adds.
    pub(super) raw_resources: Resources,
    /// The kinds that the credentials may not list.
    pub(super) forbidden: Vec<&'static str>,
}

/// Lists the resources of an account. Kinds that an older release lacks are empty.
pub(super) async fn list_all(client: &mut Client) -> Result<Listing> {
    let mut forbidden: Vec<&'static str> = Vec::new();
    // Records a kind that may not be listed, and returns whether the import can go on without it.
    let mut record_and_tolerate = |kind: &'static str, error: &anyhow::Error| {
        let is_forbidden = failure::has_code(error, "forbidden");
        if is_forbidden {
            forbidden.push(kind);
        }
        !matches!(kind, "queues" | "topics")
            && (is_forbidden || failure::has_code(error, "not_found"))
    };

    let raw_resources = config::read_resources(client, &mut record_and_tolerate).await?;
    let mut inventory = Inventory {
        configs: config::settings(raw_resources.clone(), &ReadOnly::fetch(client).await),
        ..Inventory::default()
    };

    match list_plugin_digests(client).await {
        Ok(plugins) => inventory.plugins = plugins,
        Err(error) if record_and_tolerate("plugins", &error) => {}
        Err(error) => return Err(error),
    }

    match config::list(client, &Endpoint::of(["v1", "lookups"])).await {
        Ok(listed) => {
            for (name, lookup) in listed {
                inventory.lookups.insert(name, decode(&lookup)?);
            }
        }
        Err(error) if record_and_tolerate("lookups", &error) => {}
        Err(error) => return Err(error),
    }

    for kind in ["queues", "topics"] {
        for (name, resource) in &raw_resources[kind] {
            let CreationTime { created_at } = decode(resource)?;
            let key = (kind.to_owned(), name.clone());
            inventory.created.insert(key, created_at);
        }
    }

    Ok(Listing {
        inventory,
        raw_resources,
        forbidden,
    })
}

/// Returns the digest of each version of each plugin.
async fn list_plugin_digests(client: &mut Client) -> Result<BTreeMap<PluginId, String>> {
    let endpoint = Endpoint::of(["v1", "plugins"]);
    let mut digests = BTreeMap::new();
    for name in config::list(client, &endpoint).await?.into_keys() {
        let plugin = get(client, &endpoint.clone().then(&name)).await?.json()?;
        for Version { version, digest } in decode::<Plugin>(&plugin)?.versions {
            let name = name.clone();
            digests.insert(PluginId { name, version }, digest);
        }
    }
    Ok(digests)
}
