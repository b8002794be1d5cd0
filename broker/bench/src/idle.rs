//! The `idle` scenario: the cost of waiting long polls, and the latency of waking one.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::api::Api;
use crate::args::BenchArgs;
use crate::connection::Connection;
use crate::consumer::Consumer;
use crate::fixture::Fixture;
use crate::measure::Meter;
use crate::report::Report;
use crate::request::{ReceiveOptions, Request};
use crate::tally::Tally;
use crate::target::Target;
use millrace_cli::output::progress;

/// The longest poll in the native and CMQ APIs.
const WAIT_SECONDS: u64 = 30;
/// The longest poll of SQS.
const SQS_WAIT_SECONDS: u64 = 20;
/// How long the broker gets to settle once all polls are open.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// The number of events that are published, each of which wakes one poll.
const WAKES: usize = 50;
/// The timeout for a published event to wake a poll.
const WAKE_MAX: Duration = Duration::from_secs(10);

/// Opens long polls on an empty queue and measures the broker for `--seconds`. Then publishes
/// single events, and measures how long each takes to be received and acknowledged.
pub(crate) async fn run(args: &BenchArgs, target: &mut Target) -> Result<Report> {
    let fixture = target.create_fixture(args, 1, false).await?;
    let (wake_sender, mut wakes) = mpsc::unbounded_channel();
    let polls = open_polls(args, target, &fixture, &wake_sender).await?;
    sleep(SETTLE_TIME).await;
    let meter = Meter::start(&target.probe).await?;
    sleep(Duration::from_secs(args.seconds)).await;
    let measurement = meter.stop(&target.probe).await?;
    let mut tally = wake(args, target, &fixture, &mut wakes).await?;
    drop(polls);
    // Neither the rate of a few single events nor the CPU time per event would mean anything.
    tally.events = 0;
    tally.requests = 0;
    let mut report = Report::new(args, &tally, &measurement);
    if let Some(cpu) = measurement.cpu_seconds {
        let seconds = measurement.elapsed.as_secs_f64();
        report.add("cpu_percent", 100.0 * cpu / seconds);
    }
    Ok(report)
}

/// The time at which a poll acknowledged its event, or the poll's error.
type PollResult = Result<Instant, String>;

async fn open_polls(
    args: &BenchArgs,
    target: &Target,
    fixture: &Fixture,
    wake_sender: &mpsc::UnboundedSender<PollResult>,
) -> Result<JoinSet<()>> {
    let bar = progress(args.connections() as u64, "polls", "opening");
    let queue_path = fixture.queue_paths().swap_remove(0);
    let authority = target.authority();
    let api = Api::for_consumers(args.compat_api)?;
    let wait_seconds = match api {
        Api::Sqs => SQS_WAIT_SECONDS,
        Api::Native | Api::Cmq => WAIT_SECONDS,
    };
    let mut polls = JoinSet::new();
    for _ in 0..args.connections() {
        let conn = Connection::connect(&authority).await?;
        let options = ReceiveOptions {
            max: 1,
            wait_seconds,
            ..ReceiveOptions::default()
        };
        let consumer = Consumer::new(api, &authority, &queue_path, options);
        polls.spawn(poll(conn, consumer, wake_sender.clone()));
        bar.inc(1);
    }
    bar.finish_and_clear();
    Ok(polls)
}

async fn poll(
    mut conn: Connection,
    mut consumer: Consumer,
    wake_sender: mpsc::UnboundedSender<PollResult>,
) {
    loop {
        let result = match poll_once(&mut conn, &mut consumer).await {
            Ok(None) => continue,
            Ok(Some(at)) => Ok(at),
            Err(error) => Err(error.to_string()),
        };
        let failed = result.is_err();
        if wake_sender.send(result).is_err() || failed {
            return;
        }
    }
}

async fn poll_once(conn: &mut Connection, consumer: &mut Consumer) -> Result<Option<Instant>> {
    let mut tally = Tally::new()?;
    let acked = consumer.take(conn, &mut tally).await?;
    match tally.first_error {
        Some(error) => anyhow::bail!(error),
        None => Ok((acked > 0).then(Instant::now)),
    }
}

/// Publishes single events, and records the time until a poll has acknowledged each.
async fn wake(
    args: &BenchArgs,
    target: &Target,
    fixture: &Fixture,
    wakes: &mut mpsc::UnboundedReceiver<PollResult>,
) -> Result<Tally> {
    let authority = target.authority();
    let mut conn = Connection::connect(&authority).await?;
    let mut request = Request::publish(&authority, &fixture.publish_path(), args.events(1));
    let mut tally = Tally::new()?;
    for _ in 0..WAKES {
        let began = Instant::now();
        tally.check_status(conn.exchange(request.with_timestamp(0)).await?);
        let result = timeout(WAKE_MAX, wakes.recv())
            .await
            .context("no long poll received the event in time")?;
        match result.context("all long polls have ended")? {
            Ok(at) => tally.record_latency(at.saturating_duration_since(began)),
            Err(error) => tally.record_error(|| error),
        }
    }
    Ok(tally)
}
