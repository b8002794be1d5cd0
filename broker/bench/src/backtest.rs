//! A backtest: what the broker takes for each stored event.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;
use tokio::time::sleep;

use crate::args::BenchArgs;
use crate::measure::Meter;
use crate::receive::fill;
use crate::report::{Report, per};
use crate::stage::Stage;
use crate::tally::Tally;
use crate::target::Target;
use millrace_cli::client::Client;

/// Pause between filling the broker and measuring it, in which it writes to the disk.
const CALM: Duration = Duration::from_secs(3);

/// How often the backtest is looked at.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Fills a topic whose events go through the plugin, and compares the plugin with itself on them.
pub(crate) async fn run(args: &BenchArgs, target: &mut Target) -> Result<Report> {
    let stage = target.stage(args, 1, true).await?;
    let filled = fill(args, target, &stage, args.entries()).await?;
    sleep(CALM).await;
    let meter = Meter::start(&target.probe).await?;
    let (requests, events) = compare(&mut target.client, &stage).await?;
    let spent = meter.stop(&target.probe).await?;
    let mut tally = Tally::new()?;
    (tally.requests, tally.events) = (requests, events);
    (tally.errors, tally.first_error) = (filled.errors, filled.first_error);
    let mut report = Report::new(args, &tally, &spent);
    if let Some(cpu) = spent.cpu_seconds {
        report.put("events_per_second_of_a_core", per(events, cpu));
    }
    report.nodes = target.nodes().await;
    Ok(report)
}

/// Compares on all events of the topic, and gives the number of requests and events.
async fn compare(client: &mut Client, stage: &Stage) -> Result<(u64, u64)> {
    let asked = json!({"plugin": stage.plugin(), "from_sequence": 0});
    let mut task = client.post(stage.backtests(), &asked).await?;
    let endpoint = stage.backtests().then(&task["id"].to_string());
    let mut requests = 1;
    while task["state"] == "running" {
        sleep(LOOK_EVERY).await;
        task = client.get(endpoint.clone()).await?;
        requests += 1;
    }
    ensure!(
        task["state"] == "done",
        "the backtest did not complete: {task}"
    );
    Ok((
        requests,
        task["report"]["events"].as_u64().unwrap_or_default(),
    ))
}
