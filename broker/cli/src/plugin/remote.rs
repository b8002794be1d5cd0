//! Plugins in the broker.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Args;
use hyper::Method;
use millrace_trust::{sign_plugin, text};
use serde_json::{Value, json};

use crate::authoring::project;
use crate::client::{Answer, Client, Endpoint, Payload, shipped};
use crate::failure::{self, Usage};
use crate::input::values::{PluginChoice, PluginVersion, Subscription};
use crate::output::{self, Output};
use crate::resource::{self, ListArgs};
use crate::rollout::capabilities;

const VERSION_COLUMNS: [&str; 5] = ["version", "world", "uploaded_at", "bytes", "description"];

const SHIPPED_COLUMNS: [&str; 5] = ["name", "version", "world", "is_stored", "description"];

const SHIPPED: &str = "Shipped with the broker, and stored at first use:";

const NONE: &str =
    "no plugin is stored yet; upload your own with `millrace plugin push NAME@VERSION FILE`";

/// What can be done about the users of a version.
const USERS: &str = "\
`millrace subscription update TOPIC NAME --plugin NAME@VERSION` switches to another version;
  `millrace subscription update TOPIC NAME --unset plugin` removes the plugin.";

/// Stores a component under a name and version, signed if there is a key, and says what it may do.
pub(super) async fn push(
    client: &mut Client,
    out: Output,
    plugin: &PluginVersion,
    (file, key): (Option<PathBuf>, Option<PathBuf>),
) -> Result<()> {
    let file = match file {
        Some(file) => file,
        None => project::built(Path::new("."))?,
    };
    let name = format!("{}@{}", plugin.name, plugin.version);
    let signature = key.map(|key| signature(&key, &name, &file)).transpose()?;
    let answer = upload(client, Method::PUT, plugin.endpoint(), &file, signature).await?;
    let stored = format!("{name} is stored");
    capabilities::show(out, &stored, &answer.json()?)
}

/// The signature of a component as a version of a plugin.
fn signature(key: &Path, plugin: &str, component: &Path) -> Result<String> {
    let pem = millrace_trust::pem::read_key(key).map_err(Usage::new)?;
    let signed = sign_plugin(pem.as_bytes(), plugin, &text::read_bytes(component)?);
    signed.map_err(|why| Usage::new(format!("{}: {why}", key.display())).into())
}

/// Asks the broker what it thinks of a component.
pub(super) async fn check(client: &mut Client, out: Output, file: &Path) -> Result<()> {
    let endpoint = Endpoint::of(["v1", "plugins", "check"]);
    let answer = upload(client, Method::POST, endpoint, file, None).await?;
    out.object(&answer.json()?)
}

/// Sends the component in this file.
pub(super) async fn upload(
    client: &mut Client,
    method: Method,
    endpoint: Endpoint,
    file: &Path,
    signature: Option<String>,
) -> Result<Answer> {
    let bytes = text::read_bytes(file)?;
    let bar = output::progress(bytes.len() as u64, "bytes", "uploading");
    let body = Payload::bytes(bytes).with_progress(bar);
    let mut headers = vec![("content-type", "application/wasm")];
    headers.extend(signature.as_deref().map(|it| ("plugin-signature", it)));
    client.send(method, endpoint, &headers, body).await
}

/// Lists the stored plugins, and below them the shipped ones.
pub(super) async fn list(client: &mut Client, out: Output, list: &ListArgs) -> Result<()> {
    let page = client
        .get(list.query(Endpoint::of(["v1", "plugins"])))
        .await?;
    let shipped = shipped::listed(&page);
    let has_stored = page["items"].as_array().is_some_and(|it| !it.is_empty());
    let empty = list.empty(NONE);
    // "No name begins with" would be wrong above a shipped plugin that does.
    if has_stored || shipped.is_empty() || out.is_json() || empty == NONE {
        out.items(&page, &["name", "versions"], &empty)?;
    }
    if shipped.is_empty() || out.is_json() {
        return Ok(());
    }
    out.headed_rows(SHIPPED, shipped, &SHIPPED_COLUMNS, &page)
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
    /// Shows a plugin, one version of it, or what that version may do; or writes its component to a
    /// file.
    pub(super) async fn run(self, client: &mut Client, out: Output) -> Result<()> {
        let needs_version = self.wasm.is_some() || self.on.is_some();
        let version = match self.plugin.parse::<PluginChoice>() {
            Ok(choice) if needs_version || choice.version.is_some() => choice.resolve(client).await,
            Err(how) if needs_version => {
                return Err(Usage::new(format!("a version is required: {how}")).into());
            }
            _ => {
                let mut answer = client
                    .get(Endpoint::of(["v1", "plugins", &self.plugin]))
                    .await?;
                let versions = answer.get_mut("versions").and_then(Value::as_array_mut);
                for version in versions.into_iter().flatten() {
                    hide_missing_upload(out, version);
                }
                let empty = "the plugin has no versions";
                return out.rows(&answer, "versions", &VERSION_COLUMNS, empty);
            }
        };
        match (self.wasm, self.on) {
            (Some(file), _) => download(client, out, &version, &file).await,
            (None, Some(on)) => {
                let asked = json!({"name": version.name, "version": version.version});
                out.object(&client.post(on.endpoint("permissions"), &asked).await?)
            }
            (None, None) => {
                let mut shown = client.get(version.endpoint()).await?;
                hide_missing_upload(out, &mut shown);
                out.object(&shown)
            }
        }
    }
}

/// In a table, replaces the placeholder date of a shipped version that is not stored.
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
    let answer = client.fetch(endpoint).await?;
    std::fs::write(file, &answer.body)
        .with_context(|| format!("cannot write {}", file.display()))?;
    let json = json!({ "file": file, "bytes": answer.body.len() });
    out.done(
        &format!("{} bytes written to {}", answer.body.len(), file.display()),
        &json,
    )
}

/// Deletes a version.
pub(super) async fn delete(client: &mut Client, out: Output, plugin: &PluginVersion) -> Result<()> {
    let name = format!("{}@{}", plugin.name, plugin.version);
    let deleted = resource::delete(client, out, plugin.endpoint(), &name).await;
    deleted.map_err(|error| failure::advised(error, "in_use", USERS))
}
