//! The `expiry` scenario: the cost of a deduplicating plugin on a fresh state, and after many of
//! its keys have expired.

use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use serde::Deserialize;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::args::BenchArgs;
use crate::connection::Connection;
use crate::fixture::Fixture;
use crate::measure::Meter;
use crate::report::{Report, to_f64};
use crate::request::Request;
use crate::tally::Tally;
use crate::target::Target;
use millrace_cli::client::{Client, Endpoint};
use millrace_cli::failure::Usage;
use millrace_cli::output::progress;
use millrace_cli::response::decode;

/// Bytes of events that are published before the subscription has to catch up.
const ROUND_BYTES: usize = 8 << 20;

/// The stored size of an event apart from its data.
const ENVELOPE_BYTES: usize = 256;

/// Retention of the topic. It is reached early, so both measurements include dropping events.
const RETENTION_BYTES: usize = 2 * ROUND_BYTES;

/// The queue drops its oldest messages beyond this number, so no backlog builds up.
const QUEUE_ENTRIES: u64 = 1_000;

/// The lifetime of a key.
const KEY_LIFETIME: Duration = Duration::from_secs(1);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Measures a tenth of `--entries` events before and after `--entries` keys have expired.
pub(crate) async fn run(args: &BenchArgs, target: &mut Target) -> Result<Report> {
    if !args.plugin.is_empty() || args.keys.is_some() || args.retention_bytes.is_some() {
        bail!(Usage::new(
            "--plugin, --keys and --retention-bytes do not apply to expiry"
        ));
    }

    let fixture = target.create_fixture(args, 1, false).await?;
    let mut load = UniqueEvents {
        args,
        subscription: deduplicate(&mut target.client, &fixture).await?,
        path: fixture.publish_path(),
        published: 0,
    };
    let measured_events = args.entries().div_ceil(10);

    // The first event waits for the plugin to be loaded.
    let mut unmeasured = load.publish(target, 1).await?;
    let fresh_report = load.measure(target, measured_events).await?;

    let remaining_events = args.entries().saturating_sub(load.published);
    unmeasured.add(&load.publish(target, remaining_events).await?)?;
    ensure!(unmeasured.errors == 0, "{:?}", unmeasured.first_error);
    sleep(KEY_LIFETIME).await;

    let expired_keys = load.published;
    let mut report = load.measure(target, measured_events).await?;
    report.add_errors_of(&fresh_report);
    report.add("expired_keys", to_f64(expired_keys));

    let before = fresh_report.server_cpu_us_per_event;
    let after = report.server_cpu_us_per_event;
    report.add_if_some("server_cpu_us_per_event_fresh", before);
    let ratio = after.zip(before).map(|(after, before)| after / before);
    report.add_if_some("cpu_ratio", ratio);
    Ok(report)
}

/// Makes the fixture's subscription drop repeated ids, and returns its endpoint.
async fn deduplicate(client: &mut Client, fixture: &Fixture) -> Result<Endpoint> {
    let queue = &fixture.queue_names()[0];
    let topic = Endpoint::of(["v1", "topics", fixture.topic()]);
    let retention = json!({"retention_bytes": RETENTION_BYTES});
    client.put(topic.clone(), &retention, None).await?;
    let queue_config = json!({"max_entries": QUEUE_ENTRIES, "overflow": "drop_oldest"});
    let endpoint = Endpoint::of(["v1", "queues", queue]);
    client.put(endpoint, &queue_config, None).await?;
    let plugin_config = json!({"by": "id", "at_most": 1, "within_seconds": KEY_LIFETIME.as_secs()});
    let config = json!({
        "run": "from_events",
        "on_failure": "retry",
        "to": {"queue": queue},
        "plugin": {"name": "event-counter", "version": "1.0.0", "config": plugin_config},
    });
    let subscription = topic.then("subscriptions").then(queue);
    client.put(subscription.clone(), &config, None).await?;
    Ok(subscription)
}

/// Publishes events whose ids all differ.
struct UniqueEvents<'a> {
    args: &'a BenchArgs,
    subscription: Endpoint,
    path: String,
    published: u64,
}

#[derive(Deserialize)]
struct Cursor {
    lag: u64,
    missed: u64,
}

impl UniqueEvents<'_> {
    async fn measure(&mut self, target: &mut Target, events: u64) -> Result<Report> {
        let meter = Meter::start(&target.probe).await?;
        let tally = self.publish(target, events).await?;
        let measurement = meter.stop(&target.probe).await?;
        Ok(Report::new(self.args, &tally, &measurement))
    }

    /// Publishes `events`, rounded up to whole batches, and waits until the plugin has processed
    /// them.
    async fn publish(&mut self, target: &mut Target, events: u64) -> Result<Tally> {
        let batch = self.args.batch() as u64;
        let events_per_round = (ROUND_BYTES / (self.args.bytes() + ENVELOPE_BYTES)) as u64;
        let end = self.published + events;
        let mut tally = Tally::new()?;

        let bar = progress(events, "events", "publishing");
        while self.published < end {
            let count = events_per_round
                .min(end - self.published)
                .next_multiple_of(batch);
            tally.add(&self.send(&target.authority(), count).await?)?;
            self.published += count;
            self.wait_for_cursor(&mut target.client).await?;
            bar.inc(count);
        }
        bar.finish_and_clear();
        Ok(tally)
    }

    async fn send(&self, authority: &str, count: u64) -> Result<Tally> {
        let batch = self.args.batch() as u64;
        let end = self.published + count;
        let next = Arc::new(AtomicU64::new(self.published));

        let mut tasks = JoinSet::new();
        for _ in 0..self.args.connections() {
            let mut conn = Connection::connect(authority).await?;
            let authority = authority.to_owned();
            let path = self.path.clone();
            let next = Arc::clone(&next);
            let data = self.args.events(1).data();

            tasks.spawn(async move {
                let mut tally = Tally::new()?;
                loop {
                    let first = next.fetch_add(batch, Relaxed);
                    if first >= end {
                        break;
                    }
                    let body = batch_body(first..first + batch, &data);
                    let media_type = "application/cloudevents-batch+json";
                    let mut request = Request::post(&authority, &path, media_type, body.as_bytes());
                    let began = Instant::now();
                    let response = conn.exchange(request.with_next_keys()).await?;
                    if tally.check_status(response) {
                        tally.record_published(response, batch, began);
                    }
                }
                Ok(tally)
            });
        }
        Tally::sum(tasks).await
    }

    async fn wait_for_cursor(&self, client: &mut Client) -> Result<()> {
        loop {
            let cursor = client.get(self.subscription.clone().then("cursor")).await?;
            let Cursor { lag, missed } = decode(&cursor)?;
            ensure!(missed == 0, "the subscription missed {missed} events");
            if lag == 0 {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Builds a batch with one event per number. The ids are scattered over the key space, like UUIDs.
fn batch_body(numbers: std::ops::Range<u64>, data: &str) -> String {
    let mut body = String::new();
    for number in numbers {
        // Multiplying by an odd number permutes the integers.
        let id = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let separator = if body.is_empty() { '[' } else { ',' };
        let _ = write!(
            body,
            "{separator}{{\"specversion\":\"1.0\",\"id\":\"{id:016x}\",\
             \"source\":\"/millrace/bench\",\"type\":\"millrace.bench\",\
             \"datacontenttype\":\"application/json\",\"data\":{data}}}"
        );
    }
    body + "]"
}
