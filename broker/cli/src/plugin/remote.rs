//! `plugin push`, `check`, `list`, `show` and `delete`: manage the plugin versions in a broker.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Args;
use hyper::Method;
use millrace_trust::{sign_plugin, text};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::authoring::project;
use crate::client::response::decode;
use crate::client::{Client, Endpoint, HttpResponse, Payload};
use crate::failure::{self, Usage};
use crate::input::values::{PluginChoice, PluginVersion, Subscription};
use crate::output::{self, Output};
use crate::resource::{self, ListArgs};
use crate::rollout::capabilities;

const VERSION_COLUMNS: [&str; 6] = [
    "version",
    "declared_version as declared",
    "world",
    "uploaded_at",
    "bytes",
    "description",
];

const SHIPPED_COLUMNS: [&str; 5] = ["name", "version", "world", "is_stored", "description"];

const SHIPPED: &str = "Shipped with the broker, and stored at first use:";

const NO_PLUGINS: &str =
    "no plugin is stored yet; upload your own with `millrace plugin push NAME@VERSION FILE`";

const IN_USE_ADVICE: &str = "\
`millrace subscription update TOPIC NAME --plugin NAME@VERSION` switches to another version;
  `millrace subscription update TOPIC NAME --unset plugin` removes the plugin.";

/// Stores a component as a version, signed with `key` if there is one, and prints its capabilities.
pub(super) async fn push(
    client: &mut Client,
    out: Output,
    plugin: &PluginVersion,
    file: Option<PathBuf>,
    key: Option<PathBuf>,
) -> Result<()> {
    let file = match file {
        Some(file) => file,
        None => project::compile(Path::new("."))?,
    };
    let name = format!("{}@{}", plugin.name, plugin.version);
    let signature = key.map(|key| signature(&key, &name, &file)).transpose()?;
    let response = upload(client, Method::PUT, plugin.endpoint(), &file, signature).await?;
    let stored = format!("{name} is stored");
    capabilities::show(out, &stored, &response.json()?)
}

/// Signs a component as the version `plugin`, written `NAME@VERSION`.
fn signature(key: &Path, plugin: &str, component: &Path) -> Result<String> {
    let pem = millrace_trust::pem::read_key(key).map_err(Usage::new)?;
    let signed = sign_plugin(pem.as_bytes(), plugin, &text::read_bytes(component)?);
    signed.map_err(|why| Usage::new(format!("{}: {why}", key.display())).into())
}

/// Has the broker validate a component, without storing it.
pub(super) async fn check(client: &mut Client, out: Output, file: &Path) -> Result<()> {
    let endpoint = Endpoint::of(["v1", "plugins", "check"]);
    let response = upload(client, Method::POST, endpoint, file, None).await?;
    out.object(&response.json()?)
}

/// Sends the component in this file.
pub(super) async fn upload(
    client: &mut Client,
    method: Method,
    endpoint: Endpoint,
    file: &Path,
    signature: Option<String>,
) -> Result<HttpResponse> {
    let bytes = text::read_bytes(file)?;
    let bar = output::progress(bytes.len() as u64, "bytes", "uploading");
    let body = Payload::bytes(bytes).with_progress(bar);
    let mut headers = vec![("content-type", "application/wasm")];
    headers.extend(
        signature
            .as_deref()
            .map(|signature| ("plugin-signature", signature)),
    );
    client.send(method, endpoint, &headers, body).await
}

#[derive(Deserialize)]
struct PluginPage {
    items: Vec<Value>,
    /// Brokers of release 0.1.0 list none.
    #[serde(default)]
    shipped: Vec<Value>,
}

/// Lists the stored plugins, and below them the shipped ones.
pub(super) async fn list(client: &mut Client, out: Output, list: &ListArgs) -> Result<()> {
    let mut page = list.fetch(client, Endpoint::of(["v1", "plugins"])).await?;
    let PluginPage { items, shipped } = decode(&page)?;
    let has_stored = !items.is_empty();
    if !out.is_json() {
        page["items"] = items.into_iter().map(with_declared_versions).collect();
    }

    let empty = list.empty(NO_PLUGINS);
    // The message "no name begins with" would be wrong above a shipped plugin that matches.
    if has_stored || shipped.is_empty() || out.is_json() || empty == NO_PLUGINS {
        out.items(&page, &["name", "versions"], &empty)?;
    }
    if shipped.is_empty() || out.is_json() {
        return Ok(());
    }
    out.headed_rows(SHIPPED, &shipped, &SHIPPED_COLUMNS, &page)
}

/// Writes each version of a listed plugin with the one that its author gave it: `3f9c… (1.2.0)`.
fn with_declared_versions(mut plugin: Value) -> Value {
    let declared_versions = plugin["declared_versions"].take();
    for version in plugin["versions"].as_array_mut().into_iter().flatten() {
        let stored = version.as_str().unwrap_or_default();
        if let Some(declared) = declared_versions[stored].as_str() {
            *version = format!("{stored} ({declared})").into();
        }
    }
    plugin
}

#[derive(Debug, Args)]
pub(crate) struct ShowArgs {
    /// NAME or NAME@VERSION
    plugin: String,
    /// Write the component of the version to this file
    #[arg(long, value_name = "FILE")]
    wasm: Option<PathBuf>,
    /// Compare this version's permissions with those of a subscription's current version, or of
    /// TOPIC/@admission
    #[arg(long, value_name = "TOPIC/SUBSCRIPTION", conflicts_with = "wasm")]
    #[arg(value_parser = Subscription::or_admission)]
    on: Option<Subscription>,
}

impl ShowArgs {
    /// Shows a plugin, one version or that version's permissions, or downloads its component.
    pub(super) async fn run(self, client: &mut Client, out: Output) -> Result<()> {
        let needs_version = self.wasm.is_some() || self.on.is_some();
        let version = match self.plugin.parse::<PluginChoice>() {
            Ok(choice) if needs_version || choice.version.is_some() => {
                choice.resolve(client, false).await
            }
            Err(how) if needs_version => {
                return Err(Usage::new(format!("a version is required: {how}")).into());
            }
            _ => {
                let mut response = client
                    .get(Endpoint::of(["v1", "plugins", &self.plugin]))
                    .await?;
                let versions = response.get_mut("versions").and_then(Value::as_array_mut);
                for version in versions.into_iter().flatten() {
                    hide_missing_upload(out, version);
                }
                let empty = "the plugin has no versions";
                return out.rows(&response, "versions", &VERSION_COLUMNS, empty);
            }
        };

        match (self.wasm, self.on) {
            (Some(file), _) => download(client, out, &version, &file).await,
            (None, Some(on)) => {
                let request = json!({"name": version.name, "version": version.version});
                out.object(&client.post(on.endpoint("permissions"), &request).await?)
            }
            (None, None) => {
                let mut response = client.get(version.endpoint()).await?;
                hide_missing_upload(out, &mut response);
                out.object(&response)
            }
        }
    }
}

/// Replaces the placeholder date of a shipped version that is not stored, except in JSON output.
fn hide_missing_upload(out: Output, version: &mut Value) {
    if !out.is_json() && version["is_stored"] == false {
        version["uploaded_at"] = json!("shipped, not stored");
    }
}

async fn download(
    client: &mut Client,
    out: Output,
    plugin: &PluginVersion,
    file: &Path,
) -> Result<()> {
    let endpoint = plugin.endpoint().query("format", Some("wasm"));
    let response = client.fetch(endpoint).await?;
    std::fs::write(file, &response.body)
        .with_context(|| format!("cannot write {}", file.display()))?;
    let bytes = response.body.len();
    let sentence = format!("{bytes} bytes written to {}", file.display());
    out.done(&sentence, &json!({ "file": file, "bytes": bytes }))
}

pub(super) async fn delete(client: &mut Client, out: Output, plugin: &PluginVersion) -> Result<()> {
    let name = format!("{}@{}", plugin.name, plugin.version);
    let deleted = resource::delete(client, out, plugin.endpoint(), &name).await;
    deleted.map_err(|error| failure::with_advice(error, "in_use", IN_USE_ADVICE))
}
