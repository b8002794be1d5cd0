//! A backtest: what the broker takes for each stored event.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde::Deserialize;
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
use millrace_cli::job::{Progress, Wait, wait_for_job};
use millrace_cli::response::decode;

/// Pause between filling the broker and measuring it, in which it writes to the disk.
const CALM: Duration = Duration::from_secs(3);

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
    Ok(report)
}

#[derive(Deserialize)]
struct Backtest {
    id: u64,
    state: String,
    report: Totals,
}

#[derive(Deserialize)]
struct Totals {
    events: u64,
}

/// Compares on all events of the topic, and gives the number of requests and events.
async fn compare(client: &mut Client, stage: &Stage) -> Result<(u64, u64)> {
    let mut asked = stage.version();
    asked["from_sequence"] = json!(0);
    let Backtest { id, .. } = decode(&client.post(stage.backtests(), &asked).await?)?;
    let mut requests = 1;
    let poll = async || {
        requests += 1;
        let json = client.get(stage.backtests().then(&id.to_string())).await?;
        let is_running = decode::<Backtest>(&json)?.state == "running";
        Ok((json, is_running.then(Progress::default)))
    };
    let json = wait_for_job(Wait::default(), poll).await?;
    let Backtest { state, report, .. } = decode(&json)?;
    ensure!(state == "done", "the backtest did not complete: {json}");
    Ok((requests, report.events))
}
