//! Millrace with its defaults, over HTTP/1.1. Batches and responses carry binary data as base64.

use std::fmt::Write;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::{Buf, Bytes};
use hyper::Method;
use millrace_client::{Client, Topic};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Map, Value, json, value::RawValue};
use tokio::time::sleep;

use crate::http::Connection;
use crate::peer::{Confirm, Consumer, Editor, Load, PREFETCH, Peer, Producer};
use crate::server::Servers;

const JSON: &str = "application/json";
const BATCH: &str = "application/cloudevents-batch+json";
const WASM: &str = "application/wasm";

pub struct Millrace {
    addresses: Vec<String>,
    /// The component for [`Editor::Rust`].
    plugin: Option<Bytes>,
}

pub async fn start(
    binary: &Path,
    plugin: Option<Bytes>,
    servers: &mut Servers,
) -> Result<Millrace> {
    let address = |port: u16| format!("127.0.0.1:{port}");
    let ports = servers.ports.clone();
    let members: Vec<_> = (1..)
        .zip(&ports)
        .map(|(node, it)| format!("{node}={}", address(it.1)))
        .collect();
    for (node, &(client, peer)) in ports.iter().enumerate() {
        let mut command = Command::new(binary);
        command
            .args(["serve", "--listen", &address(client), "--data"])
            .arg(servers.dir(node));
        if ports.len() > 1 {
            command.args([
                "--node",
                &(node + 1).to_string(),
                "--peer-listen",
                &address(peer),
                "--cluster",
                &members.join(","),
            ]);
        }
        servers.spawn(&mut command)?;
    }
    let broker = Millrace {
        addresses: ports.iter().map(|it| address(it.0)).collect(),
        plugin,
    };
    servers.wait(async || broker.check_settled().await).await?;
    Ok(broker)
}

impl Millrace {
    /// A new cluster first creates its groups and spreads their leaders.
    async fn check_settled(&self) -> Result<()> {
        for node in 0..self.addresses.len() {
            let mut connection = self.connect(node).await?;
            connection
                .call(Method::GET, "/readyz", JSON, Bytes::new())
                .await?;
            let plan = connection
                .call(Method::GET, "/v1/cluster/plan", JSON, Bytes::new())
                .await?;
            let plan: Value = serde_json::from_slice(&plan)?;
            ensure!(
                plan["steps"] == json!([]) && plan["warnings"] == json!([]),
                "{plan}"
            );
        }
        Ok(())
    }

    async fn connect(&self, index: usize) -> Result<Connection> {
        Connection::open(&self.addresses[index % self.addresses.len()]).await
    }

    async fn change(&self, method: Method, path: String, body: &str) -> Result<()> {
        self.connect(0)
            .await?
            .call(method, &format!("/v1/{path}"), JSON, body.to_owned().into())
            .await
            .map(drop)
    }

    /// Repeats a `PUT` until the plugin that it needs is compiled.
    async fn put_compiled(&self, path: &str, kind: &str, body: Bytes) -> Result<()> {
        loop {
            let mut connection = self.connect(0).await?;
            match connection.call(Method::PUT, path, kind, body.clone()).await {
                Err(error) if is_compiling(&error) => sleep(Duration::from_secs(1)).await,
                result => return result.map(drop),
            }
        }
    }

    /// Gives each tenant a subscription with a filter.
    async fn subscribe_filters(&self, load: &Load) -> Result<()> {
        let topic = load.name;
        for tenant in 0..load.queues {
            let queue = format!("{topic}-{tenant}");
            let filter = json!({"scope": "data", "match": {"tenant": [tenant.to_string()]}});
            let body = json!({"to": {"queue": queue}, "filter": filter}).to_string();
            let path = format!("topics/{topic}/subscriptions/{queue}");
            self.change(Method::PUT, path, &body).await?;
        }
        Ok(())
    }

    /// Creates one subscription, whose plugin has a destination for each tenant.
    async fn subscribe_plugin(&self, load: &Load, editor: Editor) -> Result<()> {
        let plugin = match editor {
            Editor::Jq => json!({
                "name": "jq",
                "version": self.newest_jq().await?,
                "config": {"expression": "del(.secret) | to(.tenant)"},
            }),
            Editor::Rust => {
                let component = self.plugin.clone().context("--plugin is missing")?;
                self.put_compiled("/v1/plugins/edit/versions/1", WASM, component)
                    .await?;
                json!({"name": "edit", "version": "1"})
            }
        };

        let topic = load.name;
        let destinations: Map<_, _> = (0..load.queues)
            .map(|tenant| {
                (
                    tenant.to_string(),
                    json!({"queue": format!("{topic}-{tenant}")}),
                )
            })
            .collect();
        let subscription = json!({
            "plugin": plugin,
            "to": {"destinations": destinations},
            "on_failure": "reject",
        });

        let path = format!("/v1/topics/{topic}/subscriptions/edit");
        self.put_compiled(&path, JSON, subscription.to_string().into())
            .await
    }

    async fn newest_jq(&self) -> Result<String> {
        let mut connection = self.connect(0).await?;
        let response = connection
            .call(Method::GET, "/v1/plugins", JSON, Bytes::new())
            .await?;
        let plugins: Plugins = serde_json::from_slice(&response)?;

        plugins
            .shipped
            .into_iter()
            .filter(|plugin| plugin.name == "jq")
            .map(|plugin| plugin.version)
            .max_by_key(|version| version_numbers(version))
            .context("the binary ships no jq")
    }
}

#[derive(Deserialize)]
struct Plugins {
    shipped: Vec<ShippedPlugin>,
}

#[derive(Deserialize)]
struct ShippedPlugin {
    name: String,
    version: String,
}

fn version_numbers(version: &str) -> Vec<u32> {
    version.split('.').flat_map(str::parse).collect()
}

fn is_compiling(error: &anyhow::Error) -> bool {
    let text = error.to_string();
    text.contains("\"compiling\"") || text.contains("still being compiled")
}

#[async_trait]
impl Peer for Millrace {
    fn pipelines(&self) -> bool {
        false
    }

    async fn create(&self, topic: &str, queues: usize) -> Result<()> {
        self.change(Method::PUT, format!("topics/{topic}"), "{}")
            .await?;
        for queue in (0..queues).map(|it| format!("{topic}-{it}")) {
            self.change(Method::PUT, format!("queues/{queue}"), "{}")
                .await?;
            let body = json!({"to": {"queue": queue}}).to_string();
            self.change(
                Method::PUT,
                format!("topics/{topic}/subscriptions/{queue}"),
                &body,
            )
            .await?;
        }
        Ok(())
    }

    async fn create_routed(&self, load: &Load) -> Result<Option<Command>> {
        let topic = load.name;
        self.create(topic, 0).await?;

        for tenant in 0..load.queues {
            self.change(Method::PUT, format!("queues/{topic}-{tenant}"), "{}")
                .await?;
        }

        match load.editor {
            Some(editor) => self.subscribe_plugin(load, editor).await?,
            None => self.subscribe_filters(load).await?,
        }
        Ok(None)
    }

    async fn delete(&self, topic: &str, queues: usize) -> Result<()> {
        self.change(Method::DELETE, format!("topics/{topic}?cascade=true"), "")
            .await?;
        for queue in 0..queues {
            self.change(Method::DELETE, format!("queues/{topic}-{queue}"), "")
                .await?;
        }
        Ok(())
    }

    async fn producer(&self, load: &Load, index: usize) -> Result<Box<dyn Producer>> {
        Ok(Box::new(Publisher {
            connection: self.connect(index).await?,
            path: format!("/v1/topics/{}/messages", load.name),
            sends_json: load.is_routed,
        }))
    }

    async fn shared(&self, topic: &str, count: usize) -> Result<Vec<Box<dyn Producer>>> {
        let urls = self.addresses.iter().map(|it| format!("http://{it}"));
        let producer = Library(Client::builder().urls(urls).build()?.topic(topic));
        Ok((0..count)
            .map(|_| Box::new(producer.clone()) as _)
            .collect())
    }

    async fn consumer(&self, load: &Load, queue: usize, index: usize) -> Result<Box<dyn Consumer>> {
        let topic = load.name;
        let mut receiver = Receiver {
            connection: self.connect(index).await?,
            path: format!("/v1/queues/{topic}-{queue}"),
            receipts: String::new(),
            carries_acks: false,
        };
        receiver.carries_acks = !load.acks_separately
            && receiver
                .post("receive", r#"{"ack":[],"wait_seconds":0}"#.to_owned())
                .await
                .is_ok();
        Ok(Box::new(receiver))
    }
}

#[derive(Clone)]
struct Library(Topic);

#[async_trait]
impl Producer for Library {
    async fn publish(&mut self, messages: Vec<Bytes>) -> Result<Confirm> {
        for message in messages {
            self.0
                .publish(millrace_client::Event::bytes(message))
                .await?;
        }
        Ok(Box::pin(async { Ok(()) }))
    }
}

struct Publisher {
    connection: Connection,
    path: String,
    sends_json: bool,
}

#[async_trait]
impl Producer for Publisher {
    async fn publish(&mut self, messages: Vec<Bytes>) -> Result<Confirm> {
        let (kind, body) = match &messages[..] {
            orders if self.sends_json => (BATCH, encode_json_batch(orders)?),
            [one] => ("application/octet-stream", one.clone()),
            many => (BATCH, encode_batch(many)?),
        };
        let (status, response) = self
            .connection
            .request(Method::POST, &self.path, kind, body)
            .await?;
        ensure!(
            status == 200 && !str::from_utf8(&response)?.contains("\"code\""),
            "{response:?}"
        );
        Ok(Box::pin(async { Ok(()) }))
    }
}

fn encode_batch(messages: &[Bytes]) -> Result<Bytes> {
    let mut body = String::with_capacity(messages.iter().map(|it| it.len() * 3 / 2 + 160).sum());
    for message in messages {
        body.push(if body.is_empty() { '[' } else { ',' });
        write!(
            body,
            r#"{{"specversion":"1.0","id":"{:x}","#,
            (&message[..]).get_u64()
        )?;
        body.push_str(r#""source":"/rivals","type":"rivals.message","#);
        body.push_str(r#""datacontenttype":"application/octet-stream","data_base64":""#);
        STANDARD.encode_string(message, &mut body);
        body.push_str("\"}");
    }
    body.push(']');
    Ok(body.into())
}

fn encode_json_batch(messages: &[Bytes]) -> Result<Bytes> {
    static NEXT_ID: AtomicU64 = AtomicU64::new(0);

    let mut body = String::with_capacity(messages.iter().map(|data| data.len() + 160).sum());
    for message in messages {
        let id = NEXT_ID.fetch_add(1, Relaxed);
        body.push(if body.is_empty() { '[' } else { ',' });
        write!(body, r#"{{"specversion":"1.0","id":"{id:x}","#)?;
        body.push_str(r#""source":"/rivals","type":"rivals.order","data":"#);
        body.push_str(str::from_utf8(message)?);
        body.push('}');
    }
    body.push(']');
    Ok(body.into())
}

#[derive(Deserialize)]
struct Response<'a> {
    #[serde(borrow, default)]
    messages: Vec<Message<'a>>,
    #[serde(default)]
    failed: Vec<IgnoredAny>,
}

#[derive(Deserialize)]
struct Message<'a> {
    receipt: &'a str,
    event: Event<'a>,
}

#[derive(Deserialize)]
struct Event<'a> {
    #[serde(default)]
    data_base64: &'a str,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
}

fn decode(text: &[u8]) -> Result<Vec<Message<'_>>> {
    let response: Response<'_> = serde_json::from_slice(text)?;
    ensure!(response.failed.is_empty(), "an ack failed");
    Ok(response.messages)
}

struct Receiver {
    connection: Connection,
    path: String,
    /// A JSON array, or empty.
    receipts: String,
    /// Also false for a broker whose receive has no `ack`.
    carries_acks: bool,
}

impl Receiver {
    async fn post(&mut self, verb: &str, body: String) -> Result<Bytes> {
        self.connection
            .call(
                Method::POST,
                &format!("{}/{verb}", self.path),
                JSON,
                body.into(),
            )
            .await
    }
}

#[async_trait]
impl Consumer for Receiver {
    async fn receive(&mut self, out: &mut Vec<Bytes>) -> Result<()> {
        let field = if self.receipts.is_empty() {
            ""
        } else {
            r#","ack":"#
        };
        let body = format!(
            r#"{{"max":{PREFETCH},"wait_seconds":20{field}{}}}"#,
            self.receipts
        );
        let response = self.post("receive", body).await?;
        let messages = decode(&response)?;
        for message in &messages {
            out.push(match message.event.data {
                Some(json) => response.slice_ref(json.get().as_bytes()),
                None => STANDARD.decode(message.event.data_base64)?.into(),
            });
        }
        self.receipts =
            serde_json::to_string(&Vec::from_iter(messages.iter().map(|it| it.receipt)))?;
        Ok(())
    }

    async fn ack(&mut self) -> Result<()> {
        if !self.carries_acks {
            let body = format!(r#"{{"receipts":{}}}"#, std::mem::take(&mut self.receipts));
            decode(&self.post("ack", body).await?)?;
        }
        Ok(())
    }
}
