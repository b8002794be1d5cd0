//! The `push` scenario: the broker drains a backlog to an endpoint in this process.

mod arrivals;
mod webhook;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::json;
use tokio::net::lookup_host;
use tokio::time::sleep;

use crate::args::BenchArgs;
use crate::connection::Connection;
use crate::fixture::{Fixture, count_messages};
use crate::measure::Meter;
use crate::probe;
use crate::receive::fill_load;
use crate::report::{Report, to_f64};
use crate::tally::Tally;
use crate::target::Target;
use arrivals::Arrivals;
use millrace_cli::client::{Client, Endpoint};
use millrace_cli::failure::Usage;
use webhook::Webhook;

/// After this long without a new message, the run fails.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Fills a queue, and measures its pushes until the last one is acknowledged.
pub(crate) async fn run(args: &BenchArgs, target: &mut Target) -> Result<Report> {
    let mut addresses = lookup_host(target.authority()).await?;
    if !addresses.all(|address| address.ip().is_loopback()) {
        bail!(Usage::new(
            "push needs a broker on this machine: give --server a loopback address"
        ));
    }

    let fixture = target.create_fixture(args, 1, false).await?;
    let queue = &fixture.queue_names()[0];
    let messages = fill_in_order(args, target, &fixture).await?;
    let fifo_keys = if args.fair { None } else { args.keys };
    let webhook = Webhook::start(Arrivals::new(messages, fifo_keys))?;

    let endpoint = Endpoint::of(["v1", "queues", queue]);
    let mut config = target.client.get(endpoint.clone()).await?;
    config["push"] = json!({ "url": webhook.url(), "max_in_flight": args.connections() });

    let syncs_before = log_syncs(&mut target.client).await?;
    let meter = Meter::start(&target.probe).await?;
    target.client.put(endpoint, &config, None).await?;
    wait_until_drained(&mut target.client, queue, &webhook, messages).await?;
    let measurement = meter.stop(&target.probe).await?;
    let syncs = log_syncs(&mut target.client).await? - syncs_before;

    let mut tally = Tally::new()?;
    tally.events = webhook.arrived()?;
    tally.requests = tally.events;

    let mut report = Report::new(args, &tally, &measurement);
    report.add("log_syncs_per_event", syncs / to_f64(messages));
    Ok(report)
}

/// Publishes `--entries` numbered events, rounded up to whole batches, and returns their count. It
/// uses one connection, so that the queue has them in the order of their numbers.
async fn fill_in_order(args: &BenchArgs, target: &Target, fixture: &Fixture) -> Result<u64> {
    let mut load = fill_load(args, target, &fixture.publish_path());
    let mut connection = Connection::connect(&load.authority).await?;
    let mut tally = Tally::new()?;

    while tally.events < args.entries() {
        let began = Instant::now();
        let request = load.request.with_numbers(tally.events);
        let response = connection.exchange(request).await?;

        if tally.check_status(response) {
            tally.record_published(response, load.events_per_request, began);
        }
        tally.ensure_no_errors().context("cannot fill the queue")?;
    }
    Ok(tally.events)
}

async fn wait_until_drained(
    client: &mut Client,
    queue: &str,
    webhook: &Webhook,
    messages: u64,
) -> Result<()> {
    let mut arrived = 0;
    let mut last_arrival = Instant::now();

    // The broker is polled only at the end, because that adds to its CPU time.
    while arrived < messages || count_messages(client, queue).await? > 0 {
        sleep(POLL_INTERVAL).await;

        let arrived_now = webhook.arrived()?;
        if arrived_now > arrived {
            arrived = arrived_now;
            last_arrival = Instant::now();
        }
        ensure!(
            last_arrival.elapsed() < STALL_TIMEOUT,
            "the queue stalled after {arrived} of {messages} pushes: check that the broker has \
             --push-allow 127.0.0.1/32"
        );
    }
    Ok(())
}

async fn log_syncs(client: &mut Client) -> Result<f64> {
    let metrics = client.get_text(Endpoint::of(["metrics"])).await?;
    probe::metric(&metrics, "millrace_log_sync_duration_seconds_count")
        .context("the broker's metrics lack the count of log syncs")
}
