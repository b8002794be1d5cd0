//! The `tenants` scenario: one topic with a filter, a jq rule and a queue for each tenant.
//!
//! An event's `partitionkey` names its tenant. All connections together take the tenants in turn,
//! which is the worst order for the broker's caches.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::time::sleep;

use crate::args::BenchArgs;
use crate::fixture::{Fixture, count_messages};
use crate::load::Load;
use crate::report::Report;
use crate::request::{Events, Request};
use crate::target::Target;
use millrace_cli::client::Client;

/// The number of warm-up runs per rule. They cover its instance start and the first audits.
const WARM_UP_RUNS: u64 = 8;

/// How long a delivery to a queue in another group may take.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Warms every tenant, publishes for `--seconds`, and checks the deliveries.
pub(crate) async fn run(args: &BenchArgs, target: &mut Target) -> Result<Report> {
    let fixture = target.create_fixture(args, args.queues(), false).await?;
    let mut load = publish_load(args, target, &fixture);
    let sent = load.request.share_turns();

    let requests_per_run = if args.no_filters {
        1
    } else {
        u64::from(args.tenants).div_ceil(load.events_per_request)
    };
    let warm_up = load.send(WARM_UP_RUNS * requests_per_run, |_| ()).await?;
    warm_up.ensure_no_errors().context("the warm-up failed")?;

    let mut report = load.measure(args, &target.probe).await?;
    report.add("tenants", f64::from(args.tenants));

    if report.failure().is_none() {
        check_deliveries(&mut target.client, &fixture, sent.load(Relaxed)).await?;
    }
    Ok(report)
}

fn publish_load(args: &BenchArgs, target: &Target, fixture: &Fixture) -> Load {
    let authority = target.authority();
    let events = Events {
        is_structured: true,
        keys: Some(u64::from(args.tenants)),
        ..args.events(args.batch())
    };

    Load {
        request: Request::publish(&authority, &fixture.publish_path(), events),
        authority,
        events_per_request: args.batch() as u64,
        connections: args.connections(),
        rate: args.requests_per_second(),
    }
}

/// Fails unless each tenant's queue has exactly its share of the `sent` events.
async fn check_deliveries(client: &mut Client, fixture: &Fixture, sent: u64) -> Result<()> {
    let tenants = fixture.queue_names().len() as u64;
    let deadline = Instant::now() + DELIVERY_TIMEOUT;

    for (tenant, queue) in (0..).zip(fixture.queue_names()) {
        let expected = sent.saturating_sub(tenant).div_ceil(tenants);

        let mut delivered = count_messages(client, queue).await?;
        while delivered < expected && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
            delivered = count_messages(client, queue).await?;
        }
        ensure!(
            delivered == expected,
            "tenant {tenant} got {delivered} events instead of {expected}"
        );
    }
    Ok(())
}
