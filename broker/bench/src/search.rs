//! A search: its rate, and its effect on the latency of publishers.

use crate::args::BenchArgs;
use crate::measure::Meter;
use crate::publish::{hammer, load};
use crate::receive::fill;
use crate::report::{Report, per};
use crate::request::Request;
use crate::stage::Stage;
use crate::tally::Tally;
use crate::target::Target;
use anyhow::Result;
use millrace_cli::client::{Client, Endpoint};
use millrace_cli::response::decode;
use serde::Deserialize;
use serde_json::json;
use std::time::Duration;
use tokio::time::sleep;

/// Lets the broker finish writing after it was filled.
const CALM: Duration = Duration::from_secs(3);

/// Searches a full topic for a value that no event has: in its data with `--structured`, and else
/// in an attribute.
pub(crate) async fn run(args: &BenchArgs, target: &mut Target) -> Result<Report> {
    let (stage, live) = (
        target.stage(args, 1, false).await?,
        target.stage(args, 1, false).await?,
    );
    let filled = fill(args, target, &stage, args.entries()).await?;
    sleep(CALM).await;
    let mut tally = Tally::new()?;
    (tally.errors, tally.first_error) = (filled.errors, filled.first_error);
    let meter = Meter::start(&target.probe).await?;
    scan(args, &mut target.client, &stage, &mut tally).await?;
    let spent = meter.stop(&target.probe).await?;
    let mut report = Report::new(args, &tally, &spent);
    report.put_some(
        "events_per_second_of_a_core",
        spent.cpu_seconds.map(|cpu| per(tally.events, cpu)),
    );

    let request = Request::publish(
        &target.authority(),
        &live.publish_path(),
        args.events(args.batch()),
    );
    let (load, probe) = (load(args, target.authority(), request), &target.probe);
    let publish = async || {
        hammer(&load, args.seconds, probe)
            .await
            .map(|(tally, spent)| Report::new(args, &tally, &spent))
    };
    let before = publish().await?;
    let searching = async {
        loop {
            scan(args, &mut target.client, &stage, &mut tally).await?;
        }
    };
    let during = tokio::select! { report = publish() => report, failed = searching => failed }?;
    for (name, run) in [
        ("publish_p99_ms_before", before),
        ("publish_p99_ms_during", during),
        ("publish_p99_ms_after", publish().await?),
    ] {
        report.add_errors_of(&run);
        report.put_some(name, run.p99_ms);
    }
    Ok(report)
}

#[derive(Deserialize)]
struct Progress {
    scanned: u64,
    next: Option<String>,
}

async fn scan(
    args: &BenchArgs,
    client: &mut Client,
    stage: &Stage,
    tally: &mut Tally,
) -> Result<()> {
    let scope = if args.structured {
        "data"
    } else {
        "attributes"
    };
    let mut body = json!({"filter": {"match": {"id": ["absent"]}, "scope": scope}});
    loop {
        let step: Progress = decode(
            &client
                .post(
                    Endpoint::of(["v1", "topics", stage.topic(), "search"]),
                    &body,
                )
                .await?,
        )?;
        tally.requests += 1;
        tally.events += step.scanned;
        let Some(next) = step.next else { return Ok(()) };
        body["after"] = json!(next);
    }
}
