//! `millrace bench`: a load generator that uses only the broker's public HTTP API.
//!
//! The generator shares a machine with the broker, so it must use little CPU: requests are built
//! once, responses are searched instead of parsed, and each connection is one task on a raw socket.
//! It trusts the responses, and so does not test correctness.
//!
//! Each scenario has a module with a `run` function. It creates a `fixture` in the `target` broker,
//! applies a load, and returns a `report`. The `floor` scenario applies the same load to a bare
//! HTTP server, as a baseline for the machine.

mod api;
mod args;
mod backlog;
mod backtest;
mod compat;
mod connection;
mod consumer;
mod credentials;
mod drain;
mod expiry;
mod fixture;
mod floor;
mod flow;
mod idle;
mod load;
mod measure;
mod probe;
mod publish;
mod push;
mod receive;
mod report;
mod request;
mod response;
mod search;
mod tally;
mod target;
mod tenants;
mod throttling;

use anyhow::{Result, bail};
use millrace_cli::failure::Usage;
use millrace_cli::output::Output;
use tokio::runtime::Builder;

pub use args::BenchArgs;
pub use floor::{FLOOR_SERVER, serve as serve_floor};

use args::Scenario;
use report::Report;
use target::Target;

/// The warning of a binary that was built with cargo's `dev` profile.
pub const UNOPTIMIZED: &str = "this build is not optimized, and is many times slower than a \
    release: build with --release for real use and for measurements";

/// Runs a scenario and prints its report. The caller must raise the limit of open files, because
/// each connection needs one.
///
/// # Errors
/// Fails if the broker cannot be started or reached, or, after printing the report, if any request
/// has failed.
pub fn run(args: BenchArgs) -> Result<()> {
    let runtime = Builder::new_multi_thread()
        .worker_threads(args.threads())
        .thread_name("bench")
        .enable_all()
        .build()?;
    runtime.block_on(run_scenario(args))
}

async fn run_scenario(args: BenchArgs) -> Result<()> {
    if cfg!(debug_assertions) {
        eprintln!("warning: {UNOPTIMIZED}");
    }
    let output = Output::new(args.output);
    let report = measure_scenario(&args).await?;
    output.object(&report)?;
    if let Some(warning) = report.warning() {
        eprintln!("warning: {warning}");
    }
    match report.failure() {
        Some(failure) => bail!(failure),
        None => Ok(()),
    }
}

async fn measure_scenario(args: &BenchArgs) -> Result<Report> {
    let supports_compat_api = matches!(
        args.scenario,
        Scenario::Publish | Scenario::Receive | Scenario::Idle
    );
    if args.compat_api.is_some() && !supports_compat_api {
        bail!(Usage::new(
            "--door applies only to publish, receive and idle"
        ));
    }
    if args.sign {
        if args.scenario != Scenario::Publish {
            bail!(Usage::new("--sign applies only to publish"));
        }
        credentials::enable_signing()?;
    }

    if args.scenario == Scenario::Floor {
        return floor::run(args).await;
    }
    let floor_before = if args.floor {
        Some(floor::half(args).await?)
    } else {
        None
    };

    let mut target = Target::open(args).await?;
    let mut report = match args.scenario {
        Scenario::Publish => publish::run(args, &mut target).await,
        Scenario::Receive => receive::run(args, &mut target).await,
        Scenario::EndToEnd | Scenario::FanOut => flow::run(args, &mut target).await,
        Scenario::Backlog => backlog::run(args, &mut target).await,
        Scenario::Idle => idle::run(args, &mut target).await,
        Scenario::Backtest => backtest::run(args, &mut target).await,
        Scenario::Search => search::run(args, &mut target).await,
        Scenario::Expiry => expiry::run(args, &mut target).await,
        Scenario::Tenants => tenants::run(args, &mut target).await,
        Scenario::Push => push::run(args, &mut target).await,
        Scenario::Floor => unreachable!("handled above"),
    };
    if let Ok(report) = &mut report {
        report.nodes = target.nodes().await;
    }
    target.close().await?;

    let mut report = report?;
    if let Some(floor_before) = floor_before {
        let floor_after = floor::half(args).await?;
        floor::add_comparison(args, &mut report, &floor_before, &floor_after);
    }
    Ok(report)
}
