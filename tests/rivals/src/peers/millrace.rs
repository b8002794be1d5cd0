//! Millrace with its defaults, over HTTP/1.1. Batches and responses carry binary data as base64.

use std::fmt::Write;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use anyhow::{Result, ensure};
use async_trait::async_trait;
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::{Buf, Bytes};
use hyper::Method;
use millrace_client::{Client, Topic};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{json, value::RawValue};

use crate::http::Connection;
use crate::peer::{Confirm, Consumer, Load, PREFETCH, Peer, Producer};
use crate::server::Servers;

const JSON: &str = "application/json";
const BATCH: &str = "application/cloudevents-batch+json";

pub struct Millrace {
    addresses: Vec<String>,
}

pub async fn start(binary: &Path, servers: &mut Servers) -> Result<Millrace> {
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
            let plan: serde_json::Value = serde_json::from_slice(&plan)?;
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
            let queue = format!("{topic}-{tenant}");
            self.change(Method::PUT, format!("queues/{queue}"), "{}")
                .await?;

            let filter = json!({"scope": "data", "match": {"tenant": [tenant.to_string()]}});
            let body = json!({"to": {"queue": queue}, "filter": filter}).to_string();
            let path = format!("topics/{topic}/subscriptions/{queue}");
            self.change(Method::PUT, path, &body).await?;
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
