//! The `publish` scenario: publishing without consumers.

use anyhow::Result;

use crate::args::{BenchArgs, CompatApi};
use crate::compat;
use crate::fixture::Fixture;
use crate::load::Load;
use crate::probe::{self, Probe};
use crate::report::Report;
use crate::request::Request;
use crate::target::Target;
use millrace_cli::client::Endpoint;

/// Publishes for `--seconds`. With `--plugin`, measures first without the plugin and then with it.
pub(crate) async fn run(args: &BenchArgs, target: &mut Target) -> Result<Report> {
    let fixture = target.create_fixture(args, 1, false).await?;
    if let Some(api) = args.compat_api {
        return compare_with_native(args, target, &fixture, api).await;
    }
    let baseline = publish(args, target, &fixture).await?;
    if args.plugin.is_empty() {
        return Ok(baseline);
    }
    let plugin_fixture = target.create_fixture(args, 1, true).await?;
    let mut report = publish(args, target, &plugin_fixture).await?;
    let baseline_rate = baseline.events_per_second;
    report.add("events_per_second_without_plugin", baseline_rate);
    report.add_if_some("plugin_cpu_us_per_event", added_cpu(&report, &baseline));
    if args.plugin.len() > 1 {
        let cpu = measure_stages_alone(args, target, &baseline, &mut report).await?;
        report.add_if_some("stages_alone_cpu_us_per_event", cpu);
    } else {
        let metrics = target.client.get_text(Endpoint::of(["metrics"])).await?;
        let time = probe::call_us_per_event(&metrics, plugin_fixture.topic());
        report.add_if_some("plugin_call_us_per_event", time);
    }
    Ok(report)
}

/// Returns how much more CPU time per event `report` took than `baseline`, in microseconds.
fn added_cpu(report: &Report, baseline: &Report) -> Option<f64> {
    Some(report.server_cpu_us_per_event? - baseline.server_cpu_us_per_event?)
}

/// Runs each stage of a pipeline as the only plugin. Returns the sum of the CPU time per event that
/// they add to `baseline`, and counts their errors in `report`.
async fn measure_stages_alone(
    args: &BenchArgs,
    target: &mut Target,
    baseline: &Report,
    report: &mut Report,
) -> Result<Option<f64>> {
    let mut stage_times = Vec::new();
    for (index, file) in args.plugin.iter().enumerate() {
        let mut stage_args = args.clone();
        stage_args.plugin = vec![file.clone()];
        stage_args.plugin_config = Vec::from_iter(args.plugin_config.get(index).cloned());
        let fixture = target.create_fixture(&stage_args, 1, true).await?;
        let stage_report = publish(&stage_args, target, &fixture).await?;
        report.add_errors_of(&stage_report);
        stage_times.push(added_cpu(&stage_report, baseline));
    }
    Ok(stage_times.into_iter().sum())
}

/// Measures a compatible API between two half-length runs of the native API.
async fn compare_with_native(
    args: &BenchArgs,
    target: &Target,
    fixture: &Fixture,
    api: CompatApi,
) -> Result<Report> {
    let authority = target.authority();
    let events = args.events(args.batch());
    let native = Request::publish(&authority, &api.native_path(fixture), events);
    let compatible = api.publish(&authority, fixture, events);

    let half = args.half();
    let before = send(&half, target, native.clone()).await?;
    let mut report = send(args, target, compatible).await?;
    let after = send(&half, target, native).await?;
    compat::add_comparison(&mut report, &before, &after);
    Ok(report)
}

async fn send(args: &BenchArgs, target: &Target, request: Request) -> Result<Report> {
    measure_request(args, target.authority(), request, &target.probe).await
}

async fn publish(args: &BenchArgs, target: &Target, fixture: &Fixture) -> Result<Report> {
    let request = fixture.publish_request(&target.authority(), args);
    send(args, target, request).await
}

/// Sends `request` with the connections, rate and duration of `args`, and measures the server.
pub(crate) async fn measure_request(
    args: &BenchArgs,
    authority: String,
    request: Request,
    probe: &Probe,
) -> Result<Report> {
    let load = Load {
        authority,
        request,
        events_per_request: args.batch() as u64,
        connections: args.connections(),
        rate: args.requests_per_second(),
    };
    load.measure(args, probe).await
}
