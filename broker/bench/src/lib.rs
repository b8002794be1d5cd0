//! `millrace bench`: a load generator that speaks the public contract, and measures the physical
//! floor beside it.
//!
//! It shares the machine with the broker that it measures, so it must use little CPU: requests are
//! built once, answers are searched rather than parsed, and each connection is one task over a bare
//! socket. The floor (a hyper echo in a process like the broker's) is loaded by the very same code,
//! which makes the ratio of the two a fair figure.
//!
//! It is no test: it counts what was answered, and believes the answers.

mod answer;
mod api;
mod args;
mod backlog;
mod backtest;
mod consumer;
mod door;
mod drain;
mod expiry;
mod floor;
mod flow;
mod idle;
mod load;
mod measure;
mod probe;
mod publish;
mod receive;
mod report;
mod request;
mod search;
mod slowness;
mod stage;
mod tally;
mod target;
mod token;
mod wire;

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

/// Runs a scenario and prints its report. Each connection is an open file, so the caller has raised
/// the limit of open files.
///
/// # Errors
/// When the broker cannot be started or reached, or when requests failed (after the report).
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
    let out = Output::new(args.output);
    let report = measure_scenario(&args).await?;
    report.print(out)?;
    if let Some(warning) = report.warning() {
        eprintln!("warning: {warning}");
    }
    match report.failure() {
        Some(failure) => bail!(failure),
        None => Ok(()),
    }
}

async fn measure_scenario(args: &BenchArgs) -> Result<Report> {
    let has_door = matches!(
        args.scenario,
        Scenario::Publish | Scenario::Receive | Scenario::Idle
    );
    if args.door.is_some() && !has_door {
        bail!(Usage::new(
            "--door applies only to publish, receive and idle"
        ));
    }
    if args.sign {
        if args.scenario != Scenario::Publish {
            bail!(Usage::new("--sign applies only to publish"));
        }
        token::sign()?;
    }
    if args.scenario == Scenario::Floor {
        return floor::run(args).await;
    }
    let before = if args.floor {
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
        Scenario::Floor => unreachable!("handled above"),
    };
    if let Ok(report) = &mut report {
        report.nodes = target.nodes().await;
    }
    target.close().await?;
    let mut report = report?;
    if let Some(before) = before {
        let after = floor::half(args).await?;
        floor::put_beside(args, &mut report, &[before, after]);
    }
    Ok(report)
}
