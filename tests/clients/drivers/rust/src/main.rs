//! Drives the Rust library for the conformance suite. ../../../README.md has the protocol.

mod handler;
mod json;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use millrace_client::{Client, Error, Health, PauseHandle, Pending, Report, StopHandle, Worker};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::handler::{Calls, Handler};
use crate::json::{Command, describe, event, show};

/// A fault of the runner, or else an error of the library.
type Fault = Box<dyn std::error::Error + Send + Sync>;
type Reply = Pin<Box<dyn Future<Output = Result<Value, Error>> + Send>>;

/// Applies an option if the command has it.
fn set<B, T>(builder: B, value: Option<T>, setter: impl FnOnce(B, T) -> B) -> B {
    match value {
        Some(value) => setter(builder, value),
        None => builder,
    }
}

fn connect(it: Command) -> Result<Client, Error> {
    let mut builder = set(Client::builder(), it.urls, |b, urls| b.urls(urls));
    builder = set(builder, it.token, |b, token| b.token(token));
    builder = set(builder, it.token_file, |b, file| b.token_file(file));
    builder = set(builder, it.ca, |b, file| b.ca(file));
    builder = set(builder, it.cert, |b, file| b.cert(file));
    builder = set(builder, it.key, |b, file| b.key(file));
    builder = set(builder, it.timeout, |b, s| {
        b.timeout(Duration::from_secs(s))
    });
    builder = set(builder, it.request_timeout, |b, s| {
        b.request_timeout(Duration::from_secs(s))
    });
    builder = set(builder, it.follow_leader, |b, it| b.follow_leader(it));
    set(builder, it.buffer_bytes, |b, bytes| b.buffer_bytes(bytes)).build()
}

#[derive(Default)]
struct Driver {
    client: Option<Client>,
    worker: Option<StopHandle>,
    pauser: Option<PauseHandle>,
    health: Option<Health>,
    calls: Arc<Calls>,
}

impl Driver {
    /// Does what must be done before the next command is read.
    async fn begin(&mut self, it: Command) -> Result<Reply, Fault> {
        let client = self.client.clone().ok_or("not connected");
        match it.op.as_str() {
            "connect" => self.client = Some(connect(it)?),
            "ping" => {}
            "finish" => self.calls.finish(it)?,
            "stop" => match (self.worker.as_ref().ok_or("no worker")?, it.grace) {
                (worker, Some(grace)) => worker.stop_with_grace(Duration::from_secs(grace)),
                (worker, None) => worker.stop(),
            },
            "pause" => self.pauser.as_ref().ok_or("no worker")?.pause(),
            "resume" => self.pauser.as_ref().ok_or("no worker")?.resume(),
            "status" | "counts" => {
                let state = state(self.health.as_ref().ok_or("no worker")?, &it.op);
                return Ok(Box::pin(async { Ok(state) }));
            }
            "publish" => {
                let pending = enqueue(&client?, it).await?;
                return Ok(Box::pin(async {
                    let it = pending.await?;
                    Ok(json!({
                        "id": it.id,
                        "sequence": it.sequence,
                        "deliveries": it.deliveries,
                        "duplicate": it.duplicate,
                    }))
                }));
            }
            "work" => return Ok(self.work(client?, &it)),
            "request" => {
                let mut request = client?.request(it.method.parse()?, &it.path);
                request = set(request, it.body, |r, body| r.json(&body));
                request = set(request, it.idempotent, |r, is| r.idempotent(is));
                let header = it.header.as_deref().and_then(|it| it.split_once(": "));
                request = set(request, header, |r, (name, value)| r.header(name, value));
                request = request.wait(Duration::from_secs(it.wait));
                return Ok(Box::pin(async { request.send().await?.json() }));
            }
            _ => return Ok(Box::pin(plain_call(client?, it))),
        }
        Ok(Box::pin(async { Ok(Value::Null) }))
    }

    fn work(&mut self, client: Client, it: &Command) -> Reply {
        let mut worker = set(
            client.queue(&it.queue).worker(),
            it.concurrency,
            |w, count| w.concurrency(count),
        );
        worker = set(worker, it.ordered, |w, is| w.ordered(is));
        worker = set(worker, it.lease, |w, s| w.lease(Duration::from_secs(s)));
        worker = set(worker, it.handler_timeout, |w, s| {
            w.handler_timeout(Duration::from_secs(s))
        });
        worker = set(worker, it.grace, |w, s| w.grace(Duration::from_secs(s)));
        worker = set(worker, it.batch_max, |worker, max| worker.batch_max(max));
        worker = set(worker, it.batch_wait, |worker, seconds| {
            worker.batch_wait(Duration::from_secs(seconds))
        });
        worker = set(worker, it.narrow, Worker::narrow);
        worker = set(worker, it.slow_down, Worker::slow_down);
        worker = worker.until_empty(it.until_empty);
        if it.on_error {
            worker = worker.on_error(|error, message| {
                let line = json!({"failure": error.to_string(), "id": message.id});
                println!("{line}");
            });
        }
        self.health = Some(worker.health());
        self.worker = Some(worker.stop_handle());
        self.pauser = Some(worker.pause_handle());

        let handler = Handler {
            calls: self.calls.clone(),
            client,
            queue: it.queue.clone(),
        };
        if it.batch_max.is_some() {
            let run = worker.run_batches(move |messages| handler.clone().handle_batch(messages));
            return Box::pin(async { run.await.map(|()| Value::Null) });
        }
        let run = worker.run(move |message| handler.clone().handle(message));
        Box::pin(async { run.await.map(|()| Value::Null) })
    }
}

/// The reply to `counts` or `status`.
fn state(health: &Health, op: &str) -> Value {
    if op == "counts" {
        let counts = health.counts();
        return json!({"acks": counts.acks, "nacks": counts.nacks, "rejects": counts.rejects});
    }
    json!({"running": health.running(), "connected": health.connected(), "paused": health.paused()})
}

async fn enqueue(client: &Client, command: Command) -> Result<Pending, Fault> {
    let event = event(command.event)?;
    Ok(match &command.topic {
        Some(topic) => client.topic(topic).enqueue(event).await?,
        None => client.queue(&command.queue).enqueue(event).await?,
    })
}

async fn plain_call(client: Client, it: Command) -> Result<Value, Error> {
    let (queue, receipts, reason) = (client.queue(&it.queue), &it.receipts, it.reason.as_deref());
    let (lease, delay) = (
        it.lease.map(Duration::from_secs),
        it.delay.map(Duration::from_secs),
    );
    let counts = |it: Report| json!({"failed": it.failed, "pending": it.pending});
    match it.op.as_str() {
        "flush" => match it.limit.map(Duration::from_secs) {
            Some(limit) => return Ok(counts(client.flush_within(limit).await)),
            None => client.flush().await,
        },
        "close" => match it.limit.map(Duration::from_secs) {
            Some(limit) => return Ok(counts(client.close_within(limit).await?)),
            None => client.close().await?,
        },
        "receive" => {
            let messages = queue
                .receive(it.max, Duration::from_secs(it.wait), lease)
                .await?;
            return Ok(messages.iter().map(show).collect());
        }
        "ack" => queue.ack(receipts).await?,
        "nack" => queue.nack(receipts, delay, reason).await?,
        "reject" => queue.reject(receipts, reason).await?,
        "extend" => queue.extend(receipts, lease.unwrap_or_default()).await?,
        "release" => queue.release(receipts).await?,
        op => panic!("unknown op {op}"),
    }
    Ok(Value::Null)
}

fn answer(reference: u64, result: Result<Value, Error>) {
    match result {
        Ok(value) => println!("{}", json!({"ref": reference, "ok": value})),
        Err(error) => println!("{}", json!({"ref": reference, "error": describe(&error)})),
    }
}

#[tokio::main]
async fn main() -> Result<(), Fault> {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();
    let (mut driver, mut lines) = (
        Driver::default(),
        BufReader::new(tokio::io::stdin()).lines(),
    );
    while let Some(line) = lines.next_line().await? {
        let command: Command = serde_json::from_str(&line)?;
        let reference = command.r#ref;
        match driver.begin(command).await {
            // The first poll makes the call, so that calls are in the order of the commands.
            Ok(mut reply) => match reply.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(result) => answer(reference, result),
                Poll::Pending => drop(tokio::spawn(async move { answer(reference, reply.await) })),
            },
            Err(fault) => answer(reference, Err(*fault.downcast::<Error>()?)),
        }
    }
    Ok(())
}
