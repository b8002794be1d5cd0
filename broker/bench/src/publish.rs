//! Publishing alone.

use anyhow::Result;
use tokio::time::sleep_until;

use crate::args::{BenchArgs, Door};
use crate::door;
use crate::load::Load;
use crate::measure::{Meter, Spent};
use crate::probe::{self, Probe};
use crate::report::{Report, per};
use crate::request::Request;
use crate::stage::Stage;
use crate::tally::Tally;
use crate::target::Target;
use millrace_cli::client::Endpoint;

/// Publishes for the time asked; with a plugin, first without it and then with it.
pub(crate) async fn run(args: &BenchArgs, target: &mut Target) -> Result<Report> {
    let bare = target.stage(args, 1, false).await?;
    if let Some(door) = args.door {
        return beside(args, target, &bare, door).await;
    }
    let mut report = publish(args, target, &bare).await?;
    if !args.plugin.is_empty() {
        let with_plugin = target.stage(args, 1, true).await?;
        let without = report;
        report = publish(args, target, &with_plugin).await?;
        report.put(
            "events_per_second_without_plugin",
            without.events_per_second,
        );
        let [with, without] = [&report, &without].map(|it| it.server_cpu_us_per_event);
        let more = with.zip(without).map(|(with, without)| with - without);
        report.put_some("plugin_cpu_us_per_event", more);
        if args.plugin.len() > 1 {
            let alone = stages_alone(args, target, without, &mut report).await?;
            report.put_some("stages_alone_cpu_us_per_event", alone);
        } else {
            let metrics = target.client.get_text(Endpoint::of(["metrics"])).await?;
            let time = probe::call_us_per_event(&metrics, with_plugin.topic());
            report.put_some("plugin_call_us_per_event", time);
        }
    }
    Ok(report)
}

/// Runs each stage of a pipeline as the only plugin. Returns the sum of the CPU time per event that
/// they add to `without`, and counts their errors in `report`.
async fn stages_alone(
    args: &BenchArgs,
    target: &mut Target,
    without: Option<f64>,
    report: &mut Report,
) -> Result<Option<f64>> {
    let mut added = Vec::new();
    for (index, file) in args.plugin.iter().enumerate() {
        let mut alone = args.clone();
        alone.plugin = vec![file.clone()];
        alone.plugin_config = Vec::from_iter(args.plugin_config.get(index).cloned());
        let stage = target.stage(&alone, 1, true).await?;
        let own = publish(&alone, target, &stage).await?;
        report.add_errors_of(&own);
        let both = own.server_cpu_us_per_event.zip(without);
        added.push(both.map(|(with, without)| with - without));
    }
    Ok(added.into_iter().sum())
}

/// Publishes through the API of another service, between two halves through the broker's own.
async fn beside(args: &BenchArgs, target: &Target, stage: &Stage, door: Door) -> Result<Report> {
    let (authority, events) = (target.authority(), args.events(args.batch()));
    let own = Request::publish(&authority, &door.own_path(stage), events);
    let other = door.publish(&authority, stage, events);
    let half = args.half();
    let before = send(&half, target, own.clone()).await?;
    let mut report = send(args, target, other).await?;
    let after = send(&half, target, own).await?;
    door::put_beside(&mut report, &[before, after]);
    Ok(report)
}

async fn send(args: &BenchArgs, target: &Target, request: Request) -> Result<Report> {
    let load = load(args, target.authority(), request);
    let (tally, spent) = hammer(&load, args.seconds, &target.probe).await?;
    Ok(Report::new(args, &tally, &spent))
}

pub(crate) async fn publish(args: &BenchArgs, target: &Target, stage: &Stage) -> Result<Report> {
    let authority = target.authority();
    let request = Request::publish(&authority, &stage.publish_path(), args.events(args.batch()));
    send(args, target, request).await
}

/// The load that the arguments describe, of this request.
pub(crate) fn load(args: &BenchArgs, authority: String, request: Request) -> Load {
    let events_per_request = args.batch() as u64;
    #[expect(clippy::cast_precision_loss, reason = "a batch is at most 1000")]
    let rate = args.rate.map(|rate| per(rate, events_per_request as f64));
    Load {
        authority,
        request,
        events_per_request,
        connections: args.connections(),
        rate,
    }
}

/// Runs a load for so many seconds, and measures the server meanwhile.
pub(crate) async fn hammer(load: &Load, seconds: u64, probe: &Probe) -> Result<(Tally, Spent)> {
    let (window, tasks) = load.start(seconds).await?;
    sleep_until(window.from.into()).await;
    let meter = Meter::start(probe).await?;
    sleep_until(window.until.into()).await;
    let spent = meter.stop(probe).await?;
    Ok((Tally::sum(tasks).await?, spent))
}
