//! The topic, the queues and the subscriptions of a load.

use anyhow::{Context, Result, ensure};
use hyper::Method;
use serde::Serialize;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::args::BenchArgs;
use millrace_cli::client::{Client, Endpoint, Payload};

/// How long a received event stays leased: longer than any run takes to acknowledge it.
const VISIBILITY_SECONDS: u64 = 600;

/// A topic with some queues subscribed to it, named so that nobody else's are touched.
#[derive(Debug, Clone)]
pub(crate) struct Stage {
    topic: String,
    queues: Vec<String>,
    /// The plugins that were stored for it, in the order in which they run.
    plugins: Vec<Plugin>,
}

/// A plugin as requests name it.
#[derive(Debug, Clone, Serialize)]
struct Plugin {
    name: String,
    version: &'static str,
    config: Value,
}

impl Plugin {
    fn endpoint(&self) -> Endpoint {
        Endpoint::of(["v1", "plugins", &self.name, "versions", self.version])
    }
}

impl Stage {
    /// Creates everything; with the plugin of the arguments on every subscription, if wanted.
    ///
    /// # Errors
    /// When the broker refuses.
    pub(crate) async fn create(
        client: &mut Client,
        args: &BenchArgs,
        queues: usize,
        with_plugin: bool,
    ) -> Result<Self> {
        let topic = format!("bench-{}", Uuid::now_v7().simple());
        let plugins = if with_plugin {
            store_plugins(client, args, &topic).await?
        } else {
            Vec::new()
        };
        let mut config = json!({});
        if let Some(bytes) = args.retention_bytes {
            config["retention_bytes"] = json!(bytes);
        }
        client
            .put(Endpoint::of(["v1", "topics", &topic]), &config, None)
            .await?;
        let mut stage = Self {
            topic,
            queues: Vec::new(),
            plugins,
        };
        for number in 0..queues {
            stage.add_queue(client, args, number).await?;
        }
        Ok(stage)
    }

    async fn add_queue(
        &mut self,
        client: &mut Client,
        args: &BenchArgs,
        number: usize,
    ) -> Result<()> {
        let queue = format!("{}-{number}", self.topic);
        let keyed = if args.fair { "fair" } else { "fifo" };
        let config = json!({
            "visibility_seconds": VISIBILITY_SECONDS,
            "kind": if args.keys.is_some() { keyed } else { "standard" },
        });
        client
            .put(Endpoint::of(["v1", "queues", &queue]), &config, None)
            .await?;
        let endpoint = Endpoint::of(["v1", "topics", &self.topic, "subscriptions", &queue]);
        client
            .put(endpoint, &self.subscription(&queue), None)
            .await?;
        self.queues.push(queue);
        Ok(())
    }

    fn subscription(&self, queue: &str) -> Value {
        if self.plugins.is_empty() {
            return json!({ "to": { "queue": queue } });
        }
        let mut config = self.version();
        config["to"] = json!({ "destinations": { "queue": { "queue": queue } } });
        config["on_failure"] = json!("reject");
        config
    }

    /// Path for publishing to the topic.
    pub(crate) fn publish_path(&self) -> String {
        format!("/v1/topics/{}/messages", self.topic)
    }

    /// Where the plugin of the first subscription is compared with others.
    pub(crate) fn backtests(&self) -> Endpoint {
        let queue = &self.queues[0];
        let subscription = Endpoint::of(["v1", "topics", &self.topic, "subscriptions", queue]);
        subscription.then("backtests")
    }

    /// The version of all subscriptions, as the fields of a request.
    pub(crate) fn version(&self) -> Value {
        match &self.plugins[..] {
            [only] => json!({ "plugin": only }),
            plugins => json!({ "plugins": plugins }),
        }
    }

    /// Name of the topic.
    pub(crate) fn topic(&self) -> &str {
        &self.topic
    }

    /// Names of the queues.
    pub(crate) fn queue_names(&self) -> &[String] {
        &self.queues
    }

    /// Paths of the queues.
    pub(crate) fn queue_paths(&self) -> Vec<String> {
        self.queues
            .iter()
            .map(|queue| format!("/v1/queues/{queue}"))
            .collect()
    }

    /// Deletes everything.
    ///
    /// # Errors
    /// When the broker refuses.
    pub(crate) async fn delete(&self, client: &mut Client) -> Result<()> {
        client
            .delete(Endpoint::of(["v1", "topics", &self.topic]).query("cascade", Some(true)))
            .await?;
        for queue in &self.queues {
            client.delete(Endpoint::of(["v1", "queues", queue])).await?;
        }
        for plugin in &self.plugins {
            client.delete(plugin.endpoint()).await?;
        }
        Ok(())
    }
}

/// A configuration of the content router that ships with the broker: one rule, on the type, which
/// every event passes.
fn default_config() -> Value {
    json!({ "rules": [{ "attributes": { "type": { "prefix": "millrace." } }, "to": ["queue"] }] })
}

/// Uploads the plugins of the arguments, under names that begin with that of the topic.
async fn store_plugins(client: &mut Client, args: &BenchArgs, topic: &str) -> Result<Vec<Plugin>> {
    ensure!(
        [0, args.plugin.len()].contains(&args.plugin_config.len()),
        "give one --plugin-config for each --plugin"
    );
    let mut plugins = Vec::new();
    for (index, file) in args.plugin.iter().enumerate() {
        let bytes = std::fs::read(file);
        let bytes = bytes.with_context(|| format!("cannot read {}", file.display()))?;
        let config = args.plugin_config.get(index);
        let plugin = Plugin {
            name: format!("{topic}-{index}"),
            version: "1.0.0",
            config: config.map_or_else(default_config, |config| config.0.clone()),
        };
        let headers = [("content-type", "application/wasm")];
        let sent = client.send(
            Method::PUT,
            plugin.endpoint(),
            &headers,
            Payload::bytes(bytes),
        );
        sent.await?;
        plugins.push(plugin);
    }
    Ok(plugins)
}
