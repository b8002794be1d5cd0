//! Writes the imported resources and events to the target broker.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use hyper::Method;
use serde::{Deserialize, Serialize};

use super::item::{Inventory, Item, List, Place};
use super::request;
use crate::client::profile::Profile;
use crate::client::response::decode;
use crate::client::{Client, Endpoint, lookups};
use crate::config::{self, PlannedRequest};
use crate::failure::{self, Usage};

/// One account of the target.
pub(super) struct Target {
    client: Client,
}

/// The response of an import route.
#[derive(Deserialize)]
pub(super) struct Appended {
    /// The last sequence of the source's list that the target has accepted, in any run.
    pub(super) position: u64,
    pub(super) imported: u64,
    pub(super) full: bool,
    /// How many items the target has refused, in any run.
    pub(super) refused: u64,
    pub(super) refusals: Vec<Refusal>,
}

/// An item that the target has refused.
#[derive(Deserialize)]
pub(super) struct Refusal {
    pub(super) sequence: u64,
    pub(super) code: String,
    pub(super) detail: String,
}

#[derive(Deserialize)]
struct PluginVersion {
    digest: String,
}

#[derive(Serialize)]
struct Batch<'a> {
    origin: &'a str,
    items: &'a [Item],
}

impl Target {
    pub(super) fn new(profile: &Profile) -> Result<Self, Usage> {
        let client = profile.client()?;
        Ok(Self { client })
    }

    pub(super) fn authority(&self) -> &str {
        self.client.authority()
    }

    /// Returns the resources that the account has; none if it does not exist yet.
    pub(super) async fn inventory(&mut self) -> Result<Inventory> {
        match request::list_all(&mut self.client).await {
            Ok(listing) => Ok(listing.inventory),
            Err(error) if failure::has_code(&error, "account_not_found") => {
                Ok(Inventory::default())
            }
            Err(error) => Err(error.context("cannot read the target")),
        }
    }

    pub(super) async fn put_plugin(
        &mut self,
        name: &str,
        version: &str,
        wasm: Bytes,
    ) -> Result<()> {
        let endpoint = Endpoint::of(["v1", "plugins", name, "versions", version]);
        let content_type = Some("application/wasm");
        request::send_with_retries(&mut self.client, Method::PUT, &endpoint, content_type, wasm)
            .await?;
        Ok(())
    }

    pub(super) async fn put_table(
        &mut self,
        name: &str,
        version: &str,
        lines: Bytes,
    ) -> Result<()> {
        let endpoint = lookups::endpoint(name, version);
        let content_type = Some("application/x-ndjson");
        request::send_with_retries(
            &mut self.client,
            Method::PUT,
            &endpoint,
            content_type,
            lines,
        )
        .await
        .map_err(lookups::explain_older_broker)?;
        Ok(())
    }

    /// Returns the digest of a stored or shipped plugin version; `None` if it cannot be read.
    pub(super) async fn plugin_digest(&mut self, name: &str, version: &str) -> Option<String> {
        let endpoint = Endpoint::of(["v1", "plugins", name, "versions", version]);
        let response = request::get(&mut self.client, &endpoint).await.ok()?;
        let version: PluginVersion = decode(&response.json().ok()?).ok()?;
        Some(version.digest)
    }

    /// Creates resources. Returns the errors of those that were refused, by their index.
    pub(super) async fn create(
        &mut self,
        changes: &[PlannedRequest],
    ) -> Result<BTreeMap<usize, anyhow::Error>> {
        let refusals = config::attempt(&mut self.client, changes, &|| ()).await?;
        Ok(BTreeMap::from_iter(refusals))
    }

    /// Appends the items that the list does not have yet. Without items it changes nothing.
    pub(super) async fn append(
        &mut self,
        list: &List,
        partition: u64,
        items: &[Item],
    ) -> Result<Appended> {
        let endpoint = match &list.place {
            Place::Queue(_) => list.owner().then("import"),
            Place::Parked(subscription) => subscription.endpoint("parked").then("import"),
        };
        let origin = &list.origin_of(partition);
        let body = serde_json::to_vec(&Batch { origin, items })?;

        let client = &mut self.client;
        let content_type = Some("application/json");
        let request =
            request::send_with_retries(client, Method::POST, &endpoint, content_type, body.into());
        let response = match request.await {
            Err(error) if lacks_import(&error) => {
                bail!("the target does not support imports; upgrade all of its nodes: {error}")
            }
            response => response?,
        };
        serde_json::from_slice(&response.body).context("unexpected response from the target")
    }
}

fn lacks_import(error: &anyhow::Error) -> bool {
    let codes = ["upgrade_first", "not_found", "method_not_allowed"];
    codes.contains(&failure::code(error))
}
