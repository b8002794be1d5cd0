//! The `receive` scenario, and the fill and drain steps that other scenarios share.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::api::Api;
use crate::args::BenchArgs;
use crate::compat;
use crate::drain::{Drain, Drained};
use crate::fixture::Fixture;
use crate::load::Load;
use crate::measure::Meter;
use crate::report::Report;
use crate::request::Request;
use crate::tally::Tally;
use crate::target::Target;
use millrace_cli::output::progress;

/// Enough connections to keep the broker busy while filling, without inflating its memory.
const FILL_CONNECTIONS: usize = 16;
/// The maximum number of events per publish while filling.
const FILL_BATCH: usize = 100;
/// The maximum size of a publish while filling, well below the API's limit of 4 MiB.
const FILL_BYTES_MAX: usize = 1024 * 1024;
/// The size of an event in a batch apart from its data.
const ENVELOPE_BYTES: usize = 256;

/// Fills a queue, and drains it for `--seconds` or until it is empty. A compatible API is measured
/// between two half-length runs of the native API.
pub(crate) async fn run(args: &BenchArgs, target: &mut Target) -> Result<Report> {
    let fixture = target
        .create_fixture(args, 1, !args.plugin.is_empty())
        .await?;
    let api = Api::for_consumers(args.compat_api)?;
    if api == Api::Native {
        return fill_and_drain(args, target, &fixture, api).await;
    }
    let half = args.half();
    let before = fill_and_drain(&half, target, &fixture, Api::Native).await?;
    let mut report = fill_and_drain(args, target, &fixture, api).await?;
    let after = fill_and_drain(&half, target, &fixture, Api::Native).await?;
    compat::add_comparison(&mut report, &before, &after);
    Ok(report)
}

async fn fill_and_drain(
    args: &BenchArgs,
    target: &Target,
    fixture: &Fixture,
    api: Api,
) -> Result<Report> {
    let fill_tally = fill(args, target, fixture, args.entries()).await?;
    let until = Instant::now() + Duration::from_secs(args.seconds);
    let drain = Drain {
        until: Some(until),
        api,
        ..drain(args, target, fixture, fill_tally.events)
    };
    measure(args, target, &drain, fill_tally.events, &fill_tally).await
}

/// Measures a drain of `entries` entries. The report includes the errors of `preparation`.
pub(crate) async fn measure(
    args: &BenchArgs,
    target: &Target,
    drain: &Drain,
    entries: u64,
    preparation: &Tally,
) -> Result<Report> {
    let meter = Meter::start(&target.probe).await?;
    let Drained { mut tally, elapsed } = drain.run(entries).await?;
    let mut measurement = meter.stop(&target.probe).await?;
    drain.progress.finish_and_clear();
    measurement.elapsed = elapsed;
    tally.errors += preparation.errors;
    tally.first_error = tally
        .first_error
        .or_else(|| preparation.first_error.clone());
    Ok(Report::new(args, &tally, &measurement))
}

/// Prepares a drain of the fixture's queues. `entries` is the total of all queues.
pub(crate) fn drain(args: &BenchArgs, target: &Target, fixture: &Fixture, entries: u64) -> Drain {
    Drain {
        authority: target.authority(),
        queue_paths: fixture.queue_paths(),
        connections: args.connections(),
        options: args.receive_options(0),
        api: Api::Native,
        until: None,
        progress: progress(entries, "events", "draining"),
    }
}

/// Publishes `entries` events, rounded up to whole batches, as fast as possible.
pub(crate) async fn fill(
    args: &BenchArgs,
    target: &Target,
    fixture: &Fixture,
    entries: u64,
) -> Result<Tally> {
    let bar = progress(entries, "events", "filling");
    let task_bar = bar.clone();
    let load = fill_load(args, target, &fixture.publish_path());
    let requests = entries.div_ceil(load.events_per_request);
    let tally = load
        .send(requests, move |events| task_bar.inc(events))
        .await?;
    bar.finish_and_clear();
    Ok(tally)
}

/// Prepares the load that fills the topic or queue at `path`.
pub(crate) fn fill_load(args: &BenchArgs, target: &Target, path: &str) -> Load {
    let event_bytes = args.bytes() + ENVELOPE_BYTES;
    let batch = FILL_BATCH.min(FILL_BYTES_MAX / event_bytes).max(1);
    let authority = target.authority();
    Load {
        request: Request::publish(&authority, path, args.events(batch)),
        authority,
        events_per_request: batch as u64,
        connections: args.connections().min(FILL_CONNECTIONS),
        rate: None,
    }
}
