//! The `backlog` scenario: the memory, restart time and drain rate of a large backlog, compared
//! with small backlogs.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::args::BenchArgs;
use crate::drain::Drained;
use crate::fixture::Fixture;
use crate::receive::{drain, fill, fill_load, measure};
use crate::report::{Report, mib, per_second, to_f64};
use crate::tally::Tally;
use crate::target::Target;

/// Entries of each small backlog that the large one is compared with.
const SMALL_ENTRIES: u64 = 1000;
/// The number of small backlogs. A single one drains too quickly to measure a rate.
const SMALL_QUEUES: usize = 100;

/// Drains small backlogs, and then fills and drains a large one. A temporary broker is killed and
/// restarted before the large drain.
pub(crate) async fn run(args: &BenchArgs, target: &mut Target) -> Result<Report> {
    let mut preparation = Tally::new()?;
    let small_rate = drain_small(args, target, &mut preparation).await?;
    if target.is_temporary() {
        // Both measurements start with a freshly started broker.
        target.crash_and_restart().await?;
    }
    let fixture = target
        .create_fixture(args, 1, !args.plugin.is_empty())
        .await?;

    let began = Instant::now();
    let fill_tally = fill(args, target, &fixture, args.entries()).await?;
    let fill_rate = per_second(fill_tally.events, began.elapsed().as_secs_f64());
    preparation.add(&fill_tally)?;
    let rss_bytes = target.probe.read().await?.rss_bytes;
    let restart = if target.is_temporary() {
        Some(target.crash_and_restart().await?)
    } else {
        None
    };

    let large_drain = drain(args, target, &fixture, fill_tally.events);
    let mut report = measure(args, target, &large_drain, fill_tally.events, &preparation).await?;
    report.add("entries", to_f64(fill_tally.events));
    report.add("fill_events_per_second", fill_rate);
    report.add("drain_events_per_second_with_1000", small_rate);
    report.add("drain_ratio", report.events_per_second / small_rate);
    report.add_if_some("rss_with_backlog_mib", rss_bytes.map(mib));
    report.add_if_some(
        "restart_seconds",
        restart.map(|duration| duration.as_secs_f64()),
    );
    Ok(report)
}

/// Returns the drain rate of small backlogs. They add up to about the size of the large one,
/// because a short run gives a noisy rate and misses the cost of background writes.
async fn drain_small(args: &BenchArgs, target: &mut Target, sum: &mut Tally) -> Result<f64> {
    let fixture = target.create_fixture(args, SMALL_QUEUES, false).await?;
    let rounds = args.entries() / (SMALL_ENTRIES * SMALL_QUEUES as u64);
    let mut events = 0;
    let mut elapsed = Duration::ZERO;
    for _ in 0..rounds.max(1) {
        let round = drain_small_once(args, target, &fixture, sum).await?;
        events += round.tally.events;
        elapsed += round.elapsed;
    }
    Ok(per_second(events, elapsed.as_secs_f64()))
}

/// Fills and drains all small backlogs once, and adds both tallies to `sum`.
async fn drain_small_once(
    args: &BenchArgs,
    target: &Target,
    fixture: &Fixture,
    sum: &mut Tally,
) -> Result<Drained> {
    let mut entries = SMALL_ENTRIES;
    for path in fixture.queue_paths() {
        let load = fill_load(args, target, &format!("{path}/messages"));
        let requests = SMALL_ENTRIES.div_ceil(load.events_per_request);
        entries = requests * load.events_per_request;
        sum.add(&load.send(requests, |_| ()).await?)?;
    }
    let drain = drain(args, target, fixture, entries * SMALL_QUEUES as u64);
    let drained = drain.run(entries).await?;
    drain.progress.finish_and_clear();
    sum.add(&drained.tally)?;
    Ok(drained)
}
