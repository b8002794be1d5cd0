//! `millrace doctor bundle`: writes diagnostic data to one file, without events or secrets.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::Args;
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::redact::{mask, without_tokens};
use super::{node, snapshot};
use crate::client::response::Page;
use crate::client::{Client, Endpoint};
use crate::config;
use crate::output::Output;

/// The most bytes that are included from the end of each log.
const LOG_BYTES_MAX: u64 = 8 << 20;

#[derive(Debug, Args)]
pub(super) struct BundleArgs {
    /// File to write
    file: PathBuf,
    /// Broker log file to include; repeatable
    ///
    /// With systemd, create one with `journalctl --unit millrace > FILE`.
    #[arg(long, value_name = "FILE")]
    log: Vec<PathBuf>,
}

impl BundleArgs {
    /// Collects the bundle from `client` and `other_nodes`, and writes the file.
    pub(super) async fn write(
        self,
        mut client: Client,
        other_nodes: Vec<Client>,
        out: Output,
    ) -> Result<()> {
        let cluster = client.get(Endpoint::of(["v1", "cluster"])).await?;

        // Reading the configuration needs a quorum, and a bundle is needed most when there is none.
        // So an error is recorded, and is not fatal.
        let configuration = match config::all(&mut client).await {
            Ok(mut configuration) => {
                let resources = configuration.values_mut().flat_map(BTreeMap::values_mut);
                resources.for_each(mask);
                json!(configuration)
            }
            Err(error) => json!({ "error": format!("{error:#}") }),
        };

        let queues = Endpoint::of(["v1", "queues"]).query("usage", Some(true));
        let queues = client.get_as(queues.query("limit", Some(1_000))).await;
        let console = snapshot::take(&mut client).await;

        let mut nodes = Map::new();
        for mut node in std::iter::once(client).chain(other_nodes) {
            let name = node.authority().to_owned();
            let entry = match node::fetch(&mut node).await {
                Ok(report) => json!(report),
                Err(error) => json!({ "error": format!("{error:#}") }),
            };
            nodes.insert(name, entry);
        }

        let logs: Result<Map<_, _>> = self.log.iter().map(|log| read_log(log)).collect();
        let bundle = json!({
            "taken_at": Timestamp::now().to_string(),
            "command": env!("CARGO_PKG_VERSION"),
            "cluster": cluster,
            "nodes": nodes,
            "queues": queues.map(counters_by_name).unwrap_or_default(),
            "configuration": configuration,
            "console": console,
            "logs": logs?,
        });

        let file = self.file.display();
        save(&self.file, &bundle).with_context(|| format!("cannot write {file}"))?;
        let sentence = format!("wrote {file}; review it before you share it");
        out.done(&sentence, &json!({ "file": self.file }))
    }
}

/// Writes the bundle so that only its owner can read it, even if the file existed before.
fn save(file: &Path, bundle: &Value) -> Result<()> {
    let mut options = fs::OpenOptions::new();
    let options = options.write(true).create(true).truncate(true).mode(0o600);
    let text = serde_json::to_string_pretty(bundle)?;
    let mut file = options.open(file)?;
    if file.metadata()?.is_file() {
        file.set_permissions(Permissions::from_mode(0o600))?;
    }
    Ok(file.write_all(text.as_bytes())?)
}

#[derive(Deserialize)]
struct Queue {
    name: String,
    #[serde(default)]
    counters: Value,
}

fn counters_by_name(queues: Page<Queue>) -> Map<String, Value> {
    let queues = queues.items.into_iter();
    queues.map(|queue| (queue.name, queue.counters)).collect()
}

/// Reads the end of a log, and masks its tokens. Returns the file's name and the text.
fn read_log(path: &Path) -> Result<(String, Value)> {
    let name = path.display().to_string();
    let read = || {
        let mut file = File::open(path)?;
        let begin = file.metadata()?.len().saturating_sub(LOG_BYTES_MAX);
        file.seek(SeekFrom::Start(begin))?;
        let mut bytes = Vec::new();
        file.take(LOG_BYTES_MAX).read_to_end(&mut bytes)?;
        std::io::Result::Ok(bytes)
    };
    let bytes = read().with_context(|| format!("cannot read {name}"))?;
    let text = without_tokens(&String::from_utf8_lossy(&bytes));
    Ok((name, text.into()))
}
