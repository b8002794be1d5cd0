//! The `backtest` scenario: the broker's cost per retained event in a backtest.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde::Deserialize;
use serde_json::json;
use tokio::time::sleep;

use crate::args::BenchArgs;
use crate::fixture::Fixture;
use crate::measure::Meter;
use crate::receive::fill;
use crate::report::{Report, per_second};
use crate::tally::Tally;
use crate::target::Target;
use millrace_cli::client::Client;
use millrace_cli::job::{Progress, Wait, wait_for_job};
use millrace_cli::response::decode;

/// Lets the broker finish writing after the topic is filled.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// Fills a topic through the plugin, and backtests the plugin against itself on those events.
pub(crate) async fn run(args: &BenchArgs, target: &mut Target) -> Result<Report> {
    let fixture = target.create_fixture(args, 1, true).await?;
    let fill_tally = fill(args, target, &fixture, args.entries()).await?;
    sleep(SETTLE_TIME).await;
    let mut tally = Tally::new()?;
    let meter = Meter::start(&target.probe).await?;
    run_backtest(&mut target.client, &fixture, &mut tally).await?;
    let measurement = meter.stop(&target.probe).await?;
    (tally.errors, tally.first_error) = (fill_tally.errors, fill_tally.first_error);
    let mut report = Report::new(args, &tally, &measurement);
    if let Some(cpu) = measurement.cpu_seconds {
        report.add("events_per_second_of_a_core", per_second(tally.events, cpu));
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

/// Runs a backtest on all events of the topic, and counts its requests and events.
async fn run_backtest(client: &mut Client, fixture: &Fixture, tally: &mut Tally) -> Result<()> {
    let mut body = fixture.version();
    body["from_sequence"] = json!(0);
    let Backtest { id, .. } = decode(&client.post(fixture.backtests(), &body).await?)?;
    tally.requests += 1;
    let poll = async || {
        tally.requests += 1;
        let json = client
            .get(fixture.backtests().then(&id.to_string()))
            .await?;
        let is_running = decode::<Backtest>(&json)?.state == "running";
        Ok((json, is_running.then(Progress::default)))
    };
    let json = wait_for_job(Wait::default(), poll).await?;
    let Backtest { state, report, .. } = decode(&json)?;
    ensure!(state == "done", "the backtest did not complete: {json}");
    tally.events += report.events;
    Ok(())
}
