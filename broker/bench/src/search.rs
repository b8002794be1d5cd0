//! The `search` scenario: the rate of a search, and its effect on publish latency.

use crate::args::BenchArgs;
use crate::fixture::Fixture;
use crate::measure::Meter;
use crate::publish::measure_request;
use crate::receive::fill;
use crate::report::{Report, per_second};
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
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// Searches a full topic for a value that no event has. With `--structured` the search reads the
/// data, and otherwise an attribute.
pub(crate) async fn run(args: &BenchArgs, target: &mut Target) -> Result<Report> {
    let fixture = target.create_fixture(args, 1, false).await?;
    let publish_fixture = target.create_fixture(args, 1, false).await?;
    let fill_tally = fill(args, target, &fixture, args.entries()).await?;
    sleep(SETTLE_TIME).await;

    let mut tally = Tally::new()?;
    tally.errors = fill_tally.errors;
    tally.first_error = fill_tally.first_error;
    let meter = Meter::start(&target.probe).await?;
    scan(args, &mut target.client, &fixture, &mut tally).await?;
    let measurement = meter.stop(&target.probe).await?;
    let mut report = Report::new(args, &tally, &measurement);
    if let Some(cpu) = measurement.cpu_seconds {
        report.add("events_per_second_of_a_core", per_second(tally.events, cpu));
    }

    let authority = target.authority();
    let probe = &target.probe;
    let request = publish_fixture.publish_request(&authority, args);
    let publish = || measure_request(args, authority.clone(), request.clone(), probe);
    let before = publish().await?;
    let searching = async {
        loop {
            scan(args, &mut target.client, &fixture, &mut tally).await?;
        }
    };
    let during = tokio::select! { report = publish() => report, failed = searching => failed }?;

    for (name, run) in [
        ("publish_p99_ms_before", before),
        ("publish_p99_ms_during", during),
        ("publish_p99_ms_after", publish().await?),
    ] {
        report.add_errors_of(&run);
        report.add_if_some(name, run.p99_ms);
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
    fixture: &Fixture,
    tally: &mut Tally,
) -> Result<()> {
    let scope = if args.structured {
        "data"
    } else {
        "attributes"
    };
    let mut body = json!({"filter": {"match": {"id": ["absent"]}, "scope": scope}});
    loop {
        let endpoint = Endpoint::of(["v1", "topics", fixture.topic(), "search"]);
        let step: Progress = decode(&client.post(endpoint, &body).await?)?;
        tally.requests += 1;
        tally.events += step.scanned;
        let Some(next) = step.next else { return Ok(()) };
        body["after"] = json!(next);
    }
}
