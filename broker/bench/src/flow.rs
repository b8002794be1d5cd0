//! The `end-to-end` (one queue) and `fan-out` (many queues) scenarios, which publish, receive and
//! acknowledge concurrently.
//!
//! Publishers pause while `--in-flight` deliveries are unacknowledged. A run ends when every
//! delivery is acknowledged, and reports an error for any that never arrive.

mod progress;

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::api::Api;
use crate::args::BenchArgs;
use crate::connection::Connection;
use crate::consumer::Consumer;
use crate::fixture::Fixture;
use crate::load::{Schedule, Window};
use crate::measure::Meter;
use crate::report::{Report, per_second, to_f64};
use crate::request::Request;
use crate::tally::Tally;
use crate::target::Target;
use progress::Progress;

/// The long poll of a receiver with one queue. It is short, so that receivers end soon after the
/// run.
const WAIT_SECONDS: u64 = 1;
/// The pause of a receiver whose queues are all empty, and of a publisher at the in-flight limit.
const PAUSE: Duration = Duration::from_millis(1);
/// The interval between checks of the run's progress.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// After this time without an ack, the missing deliveries count as lost.
const STALL_MAX: Duration = Duration::from_secs(15);

/// Publishes for `--seconds` on half of the connections, and consumes on the other half. The rate
/// counts acknowledged deliveries from the first publish to the last ack. Latencies are from the
/// start of a publish to the confirmed ack of each of its deliveries.
pub(crate) async fn run(args: &BenchArgs, target: &mut Target) -> Result<Report> {
    let fixture = target
        .create_fixture(args, args.queues(), !args.plugin.is_empty())
        .await?;
    let publishers = (args.connections() / 2).max(1);
    let window = Window::starting_now(args.seconds);
    let progress = Arc::new(Progress::new(publishers, args.in_flight));
    let meter = Meter::start(&target.probe).await?;
    let receiving = start_receivers(args, target, &fixture, &progress, window).await?;
    let publishing =
        start_publishers(args, target, &fixture, &progress, window, publishers).await?;
    let missing = wait_for_acks(&progress).await;
    let mut measurement = meter.stop(&target.probe).await?;
    measurement.elapsed = progress.last_ack();
    progress.stop();

    let published = Tally::sum(publishing).await?;
    let mut tally = Tally::sum(receiving).await?;
    tally.requests += published.requests;
    tally.errors += published.errors;
    tally.first_error = published.first_error.clone().or(tally.first_error);
    if missing > 0 {
        tally.record_error(|| {
            format!("{missing} deliveries were not received within {STALL_MAX:?}")
        });
    }
    let mut report = Report::new(args, &tally, &measurement);
    for (name, percent) in [("received_p50_ms", 50.0), ("received_p99_ms", 99.0)] {
        report.add_if_some(name, tally.received_percentile_ms(percent));
    }
    add_publish_stats(args, &mut report, &published, measurement.elapsed);
    Ok(report)
}

fn add_publish_stats(args: &BenchArgs, report: &mut Report, published: &Tally, elapsed: Duration) {
    report.add(
        "published_per_second",
        per_second(published.events, elapsed.as_secs_f64()),
    );
    if args.queues() > 1 {
        report.add("queues", to_f64(args.queues() as u64));
    }
    for (name, percent) in [("publish_p50_ms", 50.0), ("publish_p99_ms", 99.0)] {
        report.add_if_some(name, published.percentile_ms(percent));
    }
}

/// Waits until all deliveries are acknowledged or the run stalls, and returns how many are missing.
async fn wait_for_acks(progress: &Progress) -> u64 {
    let mut last_acked = 0;
    let mut last_change = Instant::now();
    loop {
        sleep(POLL_INTERVAL).await;
        let acked = progress.acked();
        if progress.is_complete() {
            return 0;
        }

        if acked != last_acked {
            last_acked = acked;
            last_change = Instant::now();
        }
        if progress.are_publishers_done() && last_change.elapsed() > STALL_MAX {
            return progress.in_flight();
        }
    }
}

async fn start_publishers(
    args: &BenchArgs,
    target: &Target,
    fixture: &Fixture,
    progress: &Arc<Progress>,
    window: Window,
    publishers: usize,
) -> Result<JoinSet<Result<Tally>>> {
    let authority = target.authority();
    let request = fixture.publish_request(&authority, args);
    let rate = args.requests_per_second();
    let mut tasks = JoinSet::new();
    for index in 0..publishers {
        let publisher = Publisher {
            conn: Connection::connect(&authority).await?,
            request: request.clone(),
            schedule: Schedule::new(rate, publishers, index),
            events: args.batch() as u64,
            queues: args.queues() as u64,
            progress: progress.clone(),
        };
        tasks.spawn(publisher.run(window));
    }
    Ok(tasks)
}

/// A connection that publishes.
struct Publisher {
    conn: Connection,
    request: Request,
    schedule: Schedule,
    /// Events per request.
    events: u64,
    /// The number of queues, each of which gets every event.
    queues: u64,
    progress: Arc<Progress>,
}

impl Publisher {
    async fn run(mut self, window: Window) -> Result<Tally> {
        let mut tally = Tally::new()?;
        if let Err(error) = self.publish_until(window.until, &mut tally).await {
            tally.record_error(|| error.to_string());
        }
        self.progress.publisher_ended();
        Ok(tally)
    }

    async fn publish_until(&mut self, until: Instant, tally: &mut Tally) -> io::Result<()> {
        loop {
            while self.progress.is_at_in_flight_limit() && Instant::now() < until {
                sleep(PAUSE).await;
            }
            let began = self.schedule.wait_until_due().await;
            if began >= until {
                return Ok(());
            }
            let request = self.request.with_timestamp(self.progress.stamp(began));
            let response = self.conn.exchange(request).await?;
            if tally.check_status(response) {
                let accepted = tally.record_published(response, self.events, began);
                self.progress.record_published(accepted * self.queues);
            }
        }
    }
}

async fn start_receivers(
    args: &BenchArgs,
    target: &Target,
    fixture: &Fixture,
    progress: &Arc<Progress>,
    window: Window,
) -> Result<JoinSet<Result<Tally>>> {
    let authority = target.authority();
    let queues = fixture.queue_paths();
    let receivers = (args.connections() / 2).max(1);

    let mut tasks = JoinSet::new();
    for index in 0..receivers {
        let assigned = assign_queues(&queues, receivers, index);
        let wait_seconds = if assigned.len() == 1 { WAIT_SECONDS } else { 0 };
        let options = args.receive_options(wait_seconds);
        let receiver = Receiver {
            conn: Connection::connect(&authority).await?,
            consumers: assigned
                .iter()
                .map(|path| Consumer::new(Api::Native, &authority, path, options))
                .collect(),
            progress: progress.clone(),
            measured_from: progress.stamp(window.from),
        };
        tasks.spawn(receiver.run());
    }
    Ok(tasks)
}

/// Returns the queues of the receiver `index`. With fewer queues than receivers, several receivers
/// share one queue.
fn assign_queues(queues: &[String], receivers: usize, index: usize) -> Vec<String> {
    if queues.len() <= receivers {
        return vec![queues[index % queues.len()].clone()];
    }
    let share = queues.iter().skip(index).step_by(receivers);
    share.cloned().collect()
}

/// A connection that receives and acknowledges.
struct Receiver {
    conn: Connection,
    consumers: Vec<Consumer>,
    progress: Arc<Progress>,
    /// Events with an earlier timestamp belong to the warm-up.
    measured_from: u64,
}

impl Receiver {
    async fn run(mut self) -> Result<Tally> {
        let mut tally = Tally::new()?;
        if let Err(error) = self.receive(&mut tally).await {
            tally.record_error(|| error.to_string());
        }
        Ok(tally)
    }

    async fn receive(&mut self, tally: &mut Tally) -> io::Result<()> {
        while !self.progress.is_stopped() {
            let mut acked_in_round = 0;
            for consumer in &mut self.consumers {
                let received = consumer.receive(&mut self.conn, tally).await?;
                if received == 0 {
                    continue;
                }

                let progress = &*self.progress;
                let from = self.measured_from;
                ages(progress, from, consumer).for_each(|age| tally.record_received(age));
                let acked = consumer
                    .acknowledge(&mut self.conn, tally, received)
                    .await?;
                self.progress.record_acked(acked);
                ages(progress, from, consumer).for_each(|age| tally.record_latency(age));
                acked_in_round += acked;
            }
            if acked_in_round == 0 && self.consumers.len() > 1 {
                sleep(PAUSE).await;
            }
        }
        Ok(())
    }
}

/// Returns the time since publishing for each event of the last receive, except warm-up events.
fn ages(
    progress: &Progress,
    measured_from: u64,
    consumer: &Consumer,
) -> impl Iterator<Item = Duration> {
    let now = progress.stamp(Instant::now());
    let stamps = consumer.stamps().iter();
    stamps
        .filter(move |stamp| **stamp >= measured_from)
        .map(move |stamp| Duration::from_nanos(now.saturating_sub(*stamp)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_queue_has_a_receiver_and_every_receiver_a_queue() {
        for (queues, receivers) in [(1, 4), (4, 4), (3, 4), (100, 32), (5, 2)] {
            let queues: Vec<String> = (0..queues).map(|number| number.to_string()).collect();
            let shares: Vec<Vec<String>> = (0..receivers)
                .map(|index| assign_queues(&queues, receivers, index))
                .collect();
            assert!(shares.iter().all(|share| !share.is_empty()));
            let assigned_queues = shares.concat();
            assert!(queues.iter().all(|it| assigned_queues.contains(it)));
        }
    }
}
