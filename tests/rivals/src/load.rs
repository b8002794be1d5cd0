//! Runs one load. An error, or a lost, damaged or repeated message, fails the run.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::{StreamExt, future::try_join_all, stream::FuturesUnordered};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval_at, sleep, timeout};

use crate::peer::{Consumer, Editor, Load, Peer, Producer};
use crate::server::Servers;
use crate::{message, order};

pub static LOADS: [Load; 11] = [
    load("single", (1, 1), (0, 0)),
    load("parallel", (64, 1), (0, 0)),
    Load {
        shares_client: true,
        ..load("library", (64, 1), (0, 0))
    },
    load("batches", (64, 16), (0, 0)),
    load("end-to-end", (64, 16), (1, 4)),
    load("fan-out", (16, 8), (10, 1)),
    Load {
        is_paced: true,
        ..load("latency", (8, 1), (1, 1))
    },
    Load {
        is_paced: true,
        acks_separately: true,
        ..load("separate-acks", (8, 1), (1, 1))
    },
    Load {
        is_routed: true,
        ..load("tenants", (64, 64), (1_000, 1))
    },
    Load {
        is_routed: true,
        editor: Some(Editor::Jq),
        ..load("edit-jq", (64, 64), (10, 1))
    },
    Load {
        is_routed: true,
        editor: Some(Editor::Rust),
        ..load("edit-rust", (64, 64), (10, 1))
    },
];

const fn load(
    name: &'static str,
    (producers, depth): (usize, usize),
    (queues, consumers): (usize, usize),
) -> Load {
    Load {
        name,
        producers,
        depth,
        queues,
        consumers,
        is_paced: false,
        shares_client: false,
        acks_separately: false,
        is_routed: false,
        editor: None,
    }
}

pub struct Sample {
    /// Confirmed or delivered messages a second. If paced, the median µs from publish to receipt.
    pub value: f64,
    pub cpu_micros: f64,
}

struct Run {
    load: &'static Load,
    batch: usize,
    is_over: AtomicBool,
    /// Bounds the deliveries between publish and receipt, so that no backlog grows.
    window: Semaphore,
    sent: AtomicU64,
    confirmed: AtomicU64,
    received: AtomicU64,
    /// The message numbers that each queue has delivered. Tenants share one list.
    seen: Vec<Mutex<Vec<bool>>>,
    latencies: Mutex<Vec<u64>>,
}

pub async fn run(
    peer: &dyn Peer,
    servers: &mut Servers,
    load: &'static Load,
    time: Duration,
) -> Result<Sample> {
    if !load.is_routed {
        peer.create(load.name, load.queues).await?;
    } else if let Some(mut router) = peer.create_routed(load).await? {
        servers.spawn(&mut router)?;
    }

    let window = if load.is_paced {
        1_000
    } else {
        load.producers * load.depth * load.copies()
    };
    let run = Arc::new(Run {
        load,
        batch: if peer.pipelines() && !load.is_routed {
            1
        } else {
            load.depth
        },
        is_over: false.into(),
        window: Semaphore::new(window),
        sent: 0.into(),
        confirmed: 0.into(),
        received: 0.into(),
        seen: (0..load.copies()).map(|_| Mutex::default()).collect(),
        latencies: Mutex::default(),
    });
    let (mut consumers, mut producers) = (JoinSet::new(), JoinSet::new());
    for index in 0..load.queues * load.consumers {
        let queue = index % load.queues;
        consumers.spawn(
            run.clone()
                .consume(queue, peer.consumer(load, queue, index).await?),
        );
    }
    let connections = if load.shares_client {
        peer.shared(load.name, load.producers).await?
    } else {
        try_join_all((0..load.producers).map(|index| peer.producer(load, index))).await?
    };
    for (index, producer) in (0..).zip(connections) {
        producers.spawn(run.clone().produce(index, producer));
    }
    let sample = tokio::select! {
        sample = run.measure(servers, time) => sample,
        // A consumer ends only with an error, and the run would stall without it.
        Some(ended) = consumers.join_next() => {
            ended??;
            bail!("a consumer has stopped");
        }
    };
    run.is_over.store(true, Relaxed);
    let drained = timeout(Duration::from_secs(30), run.drain(producers)).await;
    while let Some(failed) = consumers.try_join_next() {
        failed??;
    }
    servers.check_running()?;
    drained.context("messages are missing")??;
    consumers.shutdown().await;
    if !load.is_routed {
        peer.delete(load.name, load.queues).await?;
    }
    sample
}

impl Run {
    async fn measure(&self, servers: &Servers, time: Duration) -> Result<Sample> {
        let counter = if self.load.queues == 0 {
            &self.confirmed
        } else {
            &self.received
        };
        self.finish_window().await?;
        sleep(time / 4).await;
        self.finish_window().await?;
        self.latencies.lock().expect("no task panics").clear();
        let (began, count, cpu) = (
            Instant::now(),
            counter.load(Relaxed),
            servers.cpu_seconds()?,
        );
        sleep(time).await;
        self.finish_window().await?;
        let count = (counter.load(Relaxed) - count) as f64;
        let rate = count / began.elapsed().as_secs_f64();
        let cpu_micros = (servers.cpu_seconds()? - cpu) * 1e6 / count;
        let mut latencies = self.latencies.lock().expect("no task panics");
        latencies.sort_unstable();
        let median = latencies
            .get(latencies.len() / 2)
            .map_or(f64::INFINITY, |it| *it as f64);
        Ok(Sample {
            value: if self.load.is_paced { median } else { rate },
            cpu_micros,
        })
    }

    /// In a routed load, waits until a whole number of windows has been delivered. The first one
    /// warms up each tenant. A slow broker delivers a window in a burst, which a run must not cut.
    async fn finish_window(&self) -> Result<()> {
        if !self.load.is_routed {
            return Ok(());
        }

        let window = (self.load.producers * self.load.depth) as u64;
        let target = (self.received.load(Relaxed) + 1).next_multiple_of(window);
        let deadline = Instant::now() + Duration::from_secs(60);
        while self.received.load(Relaxed) < target {
            ensure!(Instant::now() < deadline, "deliveries have stalled");
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    async fn drain(&self, mut producers: JoinSet<Result<()>>) -> Result<()> {
        while let Some(ended) = producers.join_next().await {
            ended??;
        }
        while self.received.load(Relaxed) < self.sent.load(Relaxed) * self.load.copies() as u64 {
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    async fn produce(self: Arc<Self>, index: u64, mut producer: Box<dyn Producer>) -> Result<()> {
        let (load, batch, mut open) = (self.load, self.batch as u64, FuturesUnordered::new());
        let deliveries = (self.batch * load.copies()) as u32;
        let mut pace = interval_at(
            Instant::now() + Duration::from_millis(index),
            Duration::from_millis(load.producers as u64),
        );
        while !self.is_over.load(Relaxed) || !open.is_empty() {
            let may_send = !self.is_over.load(Relaxed) && open.len() * self.batch < load.depth;
            tokio::select! {
                biased;
                permit = self.window.acquire_many(deliveries), if may_send => permit?.forget(),
                confirmed = open.next(), if !open.is_empty() || !may_send => {
                    confirmed.transpose()?;
                    self.confirmed.fetch_add(batch, Relaxed);
                    continue;
                }
            }
            if load.is_paced {
                pace.tick().await;
            }
            let first = self.sent.fetch_add(batch, Relaxed);
            let numbers = first..first + batch;
            let messages = if load.is_routed {
                numbers.map(|number| order::encode(number, load)).collect()
            } else {
                numbers.map(message::encode).collect()
            };
            let confirm = producer.publish(messages).await?;
            open.push(confirm);
        }
        Ok(())
    }

    async fn consume(self: Arc<Self>, queue: usize, mut consumer: Box<dyn Consumer>) -> Result<()> {
        let mut bodies = Vec::new();
        loop {
            bodies.clear();
            consumer.receive(&mut bodies).await?;
            self.record(queue, &bodies)?;
            consumer.ack().await?;
            self.received.fetch_add(bodies.len() as u64, Relaxed);
            self.window.add_permits(bodies.len());
        }
    }

    fn record(&self, queue: usize, bodies: &[bytes::Bytes]) -> Result<()> {
        let (now, mut seen) = (
            message::now(),
            self.seen[queue % self.load.copies()]
                .lock()
                .expect("no task panics"),
        );
        seen.resize(self.sent.load(Relaxed) as usize, false);
        for body in bodies {
            let (number, sent) = if self.load.is_routed {
                order::decode(body, queue)?
            } else {
                message::decode(body)?
            };
            let is_seen = seen
                .get_mut(number as usize)
                .context("an unknown message arrived")?;
            ensure!(
                !std::mem::replace(is_seen, true),
                "message {number} arrived twice"
            );
            if self.load.is_paced {
                self.latencies
                    .lock()
                    .expect("no task panics")
                    .push(now - sent);
            }
        }
        Ok(())
    }
}
