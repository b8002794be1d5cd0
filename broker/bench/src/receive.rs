//! Receiving and acknowledging alone.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::api::Api;
use crate::args::BenchArgs;
use crate::door;
use crate::drain::Drain;
use crate::load::Load;
use crate::measure::Meter;
use crate::report::Report;
use crate::request::Request;
use crate::stage::Stage;
use crate::tally::Tally;
use crate::target::Target;
use millrace_cli::output::progress;

/// Connections that fill a queue: enough to keep the broker busy, few enough to keep its memory
/// calm.
const FILL_CONNECTIONS: usize = 16;
/// Events of one publish while a queue is filled, if so many fit.
const FILL_BATCH: usize = 100;
/// Bytes of one publish while a queue is filled: well under the contract's 4 MiB.
const FILL_BYTES_MAX: usize = 1024 * 1024;
/// What the attributes of an event and its place in a batch take beside the data, in bytes.
const ENVELOPE_BYTES: usize = 256;

/// Fills a queue, then receives and acknowledges for the time asked or until it is empty. With a
/// door that is done through it, between two halves through the broker's own API.
pub(crate) async fn run(args: &BenchArgs, target: &mut Target) -> Result<Report> {
    let stage = target.stage(args, 1, !args.plugin.is_empty()).await?;
    let api = Api::of(args.door)?;
    if api == Api::Own {
        return drained(args, target, &stage, api).await;
    }
    let half = args.half();
    let before = drained(&half, target, &stage, Api::Own).await?;
    let mut report = drained(args, target, &stage, api).await?;
    let after = drained(&half, target, &stage, Api::Own).await?;
    door::put_beside(&mut report, &[before, after]);
    Ok(report)
}

async fn drained(args: &BenchArgs, target: &Target, stage: &Stage, api: Api) -> Result<Report> {
    let filled = fill(args, target, stage, args.entries()).await?;
    let until = Instant::now() + Duration::from_secs(args.seconds);
    let drain = Drain {
        until: Some(until),
        api,
        ..drain(args, target, stage, filled.events)
    };
    measure(args, target, &drain, filled.events, &filled).await
}

/// Measures a drain of `entries` entries. The report includes the errors of `before`.
pub(crate) async fn measure(
    args: &BenchArgs,
    target: &Target,
    drain: &Drain,
    entries: u64,
    before: &Tally,
) -> Result<Report> {
    let meter = Meter::start(&target.probe).await?;
    let (mut tally, elapsed) = drain.run(entries).await?;
    let mut spent = meter.stop(&target.probe).await?;
    drain.progress.finish_and_clear();
    spent.elapsed = elapsed;
    tally.errors += before.errors;
    tally.first_error = tally.first_error.or_else(|| before.first_error.clone());
    Ok(Report::new(args, &tally, &spent))
}

/// The drain of a stage's queues, as the arguments describe it; `entries` are those of all queues.
pub(crate) fn drain(args: &BenchArgs, target: &Target, stage: &Stage, entries: u64) -> Drain {
    Drain {
        authority: target.authority(),
        queue_paths: stage.queue_paths(),
        connections: args.connections(),
        wanted: args.wanted(0),
        api: Api::Own,
        until: None,
        progress: progress(entries, "events", "draining"),
    }
}

/// Publishes so many events (to the next whole batch) as fast as possible, and gives what was
/// counted.
pub(crate) async fn fill(
    args: &BenchArgs,
    target: &Target,
    stage: &Stage,
    entries: u64,
) -> Result<Tally> {
    let bar = progress(entries, "events", "filling");
    let moved = bar.clone();
    let load = fill_load(args, target, &stage.publish_path());
    let requests = entries.div_ceil(load.events_per_request);
    let tally = load.send(requests, move |events| moved.inc(events)).await?;
    bar.finish_and_clear();
    Ok(tally)
}

/// The load that fills what takes events at this path.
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
