//! Redis streams: a stream per topic, one consumer group per queue.
//!
//! With one queue, an acknowledged entry is deleted (`XACK` + `XDEL`), as a queue would; with
//! more, entries stay (`XACK` only). With replicas, `WAIT` follows each publish request.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail, ensure};
use async_trait::async_trait;
use bytes::Bytes;
use futures::future::try_join_all;
use redis::{AsyncConnectionConfig, Client, Pipeline, Value, aio::MultiplexedConnection, cmd};

use crate::peer::{Confirm, Consumer, Load, PREFETCH, Peer, Producer};
use crate::router::{self, Router};
use crate::server::Servers;

pub struct Redis {
    port: u16,
    replicas: usize,
    admin: MultiplexedConnection,
}

pub async fn start(binary: &Path, servers: &mut Servers) -> Result<Redis> {
    let (port, replicas) = (servers.ports[0].0, servers.ports.len() - 1);
    for node in 0..=replicas {
        std::fs::create_dir(servers.dir(node))?;
        let mut command = Command::new(binary);
        command.args([
            "--bind",
            "127.0.0.1",
            "--port",
            &servers.ports[node].0.to_string(),
        ]);
        command.args(["--save", "", "--repl-diskless-sync-delay", "0"]);
        command
            .args(["--appendonly", "yes", "--appendfsync", "always", "--dir"])
            .arg(servers.dir(node));
        if node > 0 {
            command.args(["--replicaof", "127.0.0.1", &port.to_string()]);
        }
        servers.spawn(&mut command)?;
    }
    servers
        .wait(async || {
            let mut admin = connect(port).await?;
            let (ready,): (usize,) = redis::pipe()
                .set("probe", 1)
                .ignore()
                .cmd("WAIT")
                .arg(replicas)
                .arg(1_000)
                .query_async(&mut admin)
                .await?;
            ensure!(ready == replicas, "replicas are missing");
            Ok(Redis {
                port,
                replicas,
                admin,
            })
        })
        .await
}

async fn connect(port: u16) -> Result<MultiplexedConnection> {
    let config = AsyncConnectionConfig::new().set_response_timeout(None);
    Ok(Client::open(format!("redis://127.0.0.1:{port}/"))?
        .get_multiplexed_async_connection_with_config(&config)
        .await?)
}

#[async_trait]
impl Peer for Redis {
    /// `WAIT` blocks its connection.
    fn pipelines(&self) -> bool {
        self.replicas == 0
    }

    async fn create(&self, topic: &str, queues: usize) -> Result<()> {
        for queue in 0..queues {
            let () = cmd("XGROUP")
                .arg("CREATE")
                .arg(topic)
                .arg(format!("q{queue}"))
                .arg("$")
                .arg("MKSTREAM")
                .query_async(&mut self.admin.clone())
                .await?;
        }
        Ok(())
    }

    async fn create_routed(&self, load: &Load) -> Result<Option<Command>> {
        router::create_streams(self, load).await?;
        router::command("redis", &self.port.to_string(), load).map(Some)
    }

    async fn delete(&self, topic: &str, _queues: usize) -> Result<()> {
        let () = cmd("UNLINK")
            .arg(topic)
            .query_async(&mut self.admin.clone())
            .await?;
        Ok(())
    }

    async fn producer(&self, load: &Load, _index: usize) -> Result<Box<dyn Producer>> {
        Ok(Box::new(RedisProducer {
            connection: connect(self.port).await?,
            topic: load.name.into(),
            replicas: self.replicas,
        }))
    }

    async fn shared(&self, topic: &str, count: usize) -> Result<Vec<Box<dyn Producer>>> {
        let producer = RedisProducer {
            connection: connect(self.port).await?,
            topic: topic.into(),
            replicas: self.replicas,
        };
        Ok((0..count)
            .map(|_| Box::new(producer.clone()) as _)
            .collect())
    }

    async fn consumer(&self, load: &Load, queue: usize, index: usize) -> Result<Box<dyn Consumer>> {
        let (topic, queue) = router::source(load, queue);
        let mut connection = connect(self.port).await?;
        let groups: Vec<Value> = cmd("XINFO")
            .arg("GROUPS")
            .arg(&topic)
            .query_async(&mut connection)
            .await?;
        Ok(Box::new(RedisConsumer {
            connection,
            topic,
            group: format!("q{queue}"),
            name: format!("c{index}"),
            delete: groups.len() == 1,
            unacked: Vec::new(),
        }))
    }
}

#[derive(Clone)]
struct RedisProducer {
    connection: MultiplexedConnection,
    topic: String,
    replicas: usize,
}

#[async_trait]
impl Producer for RedisProducer {
    async fn publish(&mut self, messages: Vec<Bytes>) -> Result<Confirm> {
        let mut pipeline = redis::pipe();
        for message in &messages {
            pipeline
                .cmd("XADD")
                .arg(&self.topic)
                .arg("*")
                .arg("b")
                .arg(&message[..])
                .ignore();
        }
        let replicas = self.replicas;
        if replicas > 0 {
            pipeline.cmd("WAIT").arg(replicas).arg(10_000);
        }
        let mut connection = self.connection.clone();
        Ok(Box::pin(async move {
            let acked: Vec<usize> = pipeline.query_async(&mut connection).await?;
            if acked.first().is_some_and(|acked| *acked < replicas) {
                bail!("too few replicas answered");
            }
            Ok(())
        }))
    }
}

struct RedisConsumer {
    connection: MultiplexedConnection,
    topic: String,
    group: String,
    name: String,

    delete: bool,
    unacked: Vec<Vec<u8>>,
}

#[async_trait]
impl Consumer for RedisConsumer {
    async fn receive(&mut self, out: &mut Vec<Bytes>) -> Result<()> {
        let reply: Value = cmd("XREADGROUP")
            .arg("GROUP")
            .arg(&self.group)
            .arg(&self.name)
            .arg("COUNT")
            .arg(PREFETCH)
            .arg("BLOCK")
            .arg(0)
            .arg("STREAMS")
            .arg(&self.topic)
            .arg(">")
            .query_async(&mut self.connection)
            .await?;
        // [[topic, [[id, [field, body]], ...]]]
        let Value::Array(streams) = reply else {
            return Ok(());
        };
        for stream in streams {
            let Value::Array(mut stream) = stream else {
                bail!("unexpected reply")
            };
            let Some(Value::Array(entries)) = stream.pop() else {
                bail!("unexpected reply")
            };
            for entry in entries {
                let Value::Array(mut entry) = entry else {
                    bail!("unexpected entry")
                };
                let (Some(Value::Array(mut fields)), Some(Value::BulkString(id))) =
                    (entry.pop(), entry.pop())
                else {
                    bail!("unexpected entry")
                };
                let Some(Value::BulkString(body)) = fields.pop() else {
                    bail!("unexpected field")
                };
                out.push(body.into());
                self.unacked.push(id);
            }
        }
        Ok(())
    }

    async fn ack(&mut self) -> Result<()> {
        self.ack_after(redis::pipe()).await
    }
}

impl RedisConsumer {
    /// Sends `pipeline` and the acks in one round trip.
    async fn ack_after(&mut self, mut pipeline: Pipeline) -> Result<()> {
        if self.unacked.is_empty() {
            return Ok(());
        }
        pipeline
            .cmd("XACK")
            .arg(&self.topic)
            .arg(&self.group)
            .arg(&self.unacked)
            .ignore();
        if self.delete {
            pipeline
                .cmd("XDEL")
                .arg(&self.topic)
                .arg(&self.unacked)
                .ignore();
        }
        let () = pipeline.query_async(&mut self.connection).await?;
        self.unacked.clear();
        Ok(())
    }
}

/// Runs the router until it fails.
pub async fn route(router: &Router) -> Result<()> {
    let workers = (0..router::WORKERS).map(|worker| route_batches(router, worker));
    try_join_all(workers).await.map(drop)
}

async fn route_batches(router: &Router, worker: usize) -> Result<()> {
    let mut consumer = RedisConsumer {
        connection: connect(router.address.parse()?).await?,
        topic: router.topic.clone(),
        group: "q0".into(),
        name: format!("c{worker}"),
        delete: true,
        unacked: Vec::new(),
    };
    let mut bodies = Vec::new();

    loop {
        consumer.receive(&mut bodies).await?;

        // Redis reads a long pipeline in pieces, and syncs after each. A transaction has one sync.
        let mut pipeline = redis::pipe();
        pipeline.atomic();
        for body in bodies.drain(..) {
            let (stream, body) = router.route(body)?;
            pipeline
                .cmd("XADD")
                .arg(stream)
                .arg("*")
                .arg("b")
                .arg(&body[..])
                .ignore();
        }
        consumer.ack_after(pipeline).await?;
    }
}
