//! The topic, queues, subscriptions and plugins that a scenario creates in the broker.

use anyhow::{Context, Result, ensure};
use hyper::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::args::{BenchArgs, Scenario};
use crate::request::{self, Request};
use millrace_cli::client::{Client, Endpoint, Payload};
use millrace_cli::response::decode;

/// Longer than any run takes to acknowledge an event, so that no lease expires.
const VISIBILITY_SECONDS: u64 = 600;

/// The jq rule of each tenant.
const TENANT_RULE: &str = "{id, total}";

/// A topic with subscribed queues. The names are unique, so existing resources are not touched.
#[derive(Debug, Clone)]
pub(crate) struct Fixture {
    topic: String,
    queues: Vec<String>,
    /// The uploaded plugins, in pipeline order.
    plugins: Vec<Plugin>,
}

/// A plugin reference, as it appears in a subscription.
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

impl Fixture {
    /// Creates the topic and its queues. If `with_plugin` is set, each subscription runs the
    /// plugins of `args`.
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
        let endpoint = Endpoint::of(["v1", "topics", &topic]);
        client.put(endpoint, &config, None).await?;

        let mut fixture = Self {
            topic,
            queues: Vec::new(),
            plugins,
        };
        for number in 0..queues {
            fixture.add_queue(client, args, number).await?;
        }
        Ok(fixture)
    }

    async fn add_queue(
        &mut self,
        client: &mut Client,
        args: &BenchArgs,
        number: usize,
    ) -> Result<()> {
        let queue = format!("{}-{number}", self.topic);
        let keyed_kind = if args.fair { "fair" } else { "fifo" };
        let config = json!({
            "visibility_seconds": VISIBILITY_SECONDS,
            "kind": if args.keys.is_some() { keyed_kind } else { "standard" },
        });
        let endpoint = Endpoint::of(["v1", "queues", &queue]);
        client.put(endpoint, &config, None).await?;
        let endpoint = Endpoint::of(["v1", "topics", &self.topic, "subscriptions", &queue]);
        let subscription = match args.scenario {
            Scenario::Tenants => tenant_subscription(args, number, &queue),
            _ => self.subscription(&queue),
        };
        client.put(endpoint, &subscription, None).await?;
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

    /// Builds the request that publishes a batch to the topic.
    pub(crate) fn publish_request(&self, authority: &str, args: &BenchArgs) -> Request {
        Request::publish(authority, &self.publish_path(), args.events(args.batch()))
    }

    pub(crate) fn publish_path(&self) -> String {
        format!("/v1/topics/{}/messages", self.topic)
    }

    /// Returns the backtests endpoint of the first subscription.
    pub(crate) fn backtests(&self) -> Endpoint {
        let queue = &self.queues[0];
        let subscription = Endpoint::of(["v1", "topics", &self.topic, "subscriptions", queue]);
        subscription.then("backtests")
    }

    /// Returns the `plugin` or `plugins` field of the subscriptions, for use in a request.
    pub(crate) fn version(&self) -> Value {
        match &self.plugins[..] {
            [only] => json!({ "plugin": only }),
            plugins => json!({ "plugins": plugins }),
        }
    }

    pub(crate) fn topic(&self) -> &str {
        &self.topic
    }

    pub(crate) fn queue_names(&self) -> &[String] {
        &self.queues
    }

    pub(crate) fn queue_paths(&self) -> Vec<String> {
        let path = |queue| format!("/v1/queues/{queue}");
        self.queues.iter().map(path).collect()
    }

    /// Deletes the topic, its subscriptions, the queues and the plugins.
    pub(crate) async fn delete(&self, client: &mut Client) -> Result<()> {
        let topic = Endpoint::of(["v1", "topics", &self.topic]);
        client.delete(topic.query("cascade", Some(true))).await?;
        for queue in &self.queues {
            client.delete(Endpoint::of(["v1", "queues", queue])).await?;
        }
        for plugin in &self.plugins {
            client.delete(plugin.endpoint()).await?;
        }
        Ok(())
    }
}

/// Returns the subscription for the events that have the key with the number `tenant`.
fn tenant_subscription(args: &BenchArgs, tenant: usize, queue: &str) -> Value {
    let key = request::key(tenant);
    let mut config = json!({ "to": { "queue": queue }, "on_failure": "reject" });

    let expression = if args.no_filters {
        format!(r#"select(attr("partitionkey") == "{key}") | {TENANT_RULE}"#)
    } else {
        config["filter"] = json!({ "match": { "partitionkey": [key] } });
        TENANT_RULE.to_owned()
    };
    let rule = json!({ "expression": expression });
    config["plugin"] = json!({ "name": "jq", "version": "1.1.0", "config": rule });
    config
}

/// Returns the number of unacknowledged messages in a queue.
pub(crate) async fn count_messages(client: &mut Client, queue: &str) -> Result<u64> {
    #[derive(Deserialize)]
    struct Counters {
        ready: u64,
        leased: u64,
        delayed: u64,
    }

    let resource = client.get(Endpoint::of(["v1", "queues", queue])).await?;
    let counters: Counters = decode(&resource["counters"])?;
    Ok(counters.ready + counters.leased + counters.delayed)
}

/// Returns a configuration for the shipped content router, with one rule that matches every event.
fn default_config() -> Value {
    json!({ "rules": [{ "attributes": { "type": { "prefix": "millrace." } }, "to": ["queue"] }] })
}

/// Uploads the plugins of `args`, under names that start with the topic's name.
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
        let endpoint = plugin.endpoint();
        let payload = Payload::bytes(bytes);
        let upload = client.send(Method::PUT, endpoint, &headers, payload);
        upload.await?;
        plugins.push(plugin);
    }
    Ok(plugins)
}
