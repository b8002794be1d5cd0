//! Decides when an inbound link pulls, and how much.

mod pull;

use std::sync::Arc;
use std::time::Duration;

use millrace_model::link::ClusterTag;
use millrace_model::subscription::Destination;
use millrace_service::Pace;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::failure::{Backoff, Failure};
use crate::status::Part;
use crate::worker::Worker;
use pull::Puller;

/// The longest long poll that SQS allows.
const WAIT_SECONDS: u32 = 20;

/// The pause after a receive that found nothing.
const EMPTY_PAUSE: Duration = Duration::from_millis(200);

/// The longest pause between two looks for waiting consumers.
const DEMAND_INTERVAL: Duration = Duration::from_millis(50);

/// How often the remote queue is counted.
const MONITOR_INTERVAL: Duration = Duration::from_secs(10);

struct Driver {
    puller: Arc<Puller>,
    flights: JoinSet<Result<usize, Failure>>,
    pace: Pace,
    backoff: Backoff,
}

pub(crate) async fn run(worker: Arc<Worker>) {
    let puller = Arc::new(Puller::new(Arc::clone(&worker)));
    let mut driver = Driver {
        puller: Arc::clone(&puller),
        flights: JoinSet::new(),
        pace: worker.pace(),
        backoff: Backoff::default(),
    };
    worker
        .unless_stopped(futures::future::join(driver.run(), monitor(&puller)))
        .await;
    // Messages that were received are still stored and deleted.
    driver.flights.join_all().await;
}

impl Driver {
    async fn run(&mut self) {
        let worker = Arc::clone(&self.puller.worker);
        loop {
            let Err(failure) = self.pull_all(&worker).await;
            worker.client.rotate();
            sleep(worker.failed(Part::Remote, &failure, &mut self.backoff)).await;
            // The other requests of that time must not count as further failures.
            while self.flights.try_join_next().is_some() {}
        }
    }

    /// Pulls until a request fails. Concurrency starts at one and grows with a backlog, so an idle
    /// link keeps one long poll open, and a throttled one slows down.
    async fn pull_all(&mut self, worker: &Worker) -> Result<std::convert::Infallible, Failure> {
        let remote: Option<ClusterTag> = self.puller.source.identify(worker).await?;
        if let Some(remote) = remote {
            worker.service.context().check_other_cluster(remote)?;
        }
        let (limits, on_demand) = (self.puller.source.limits(worker), worker.config().on_demand);
        let (mut window, mut wait_seconds) = (1, limits.wait_seconds_min);
        loop {
            while self.flights.len() < window
                && (self.flights.is_empty() || !self.puller.is_blocked())
                && let Some(permit) = worker.permit(self.flights.len())
            {
                self.pace.ready().await;
                let max = demand(worker).await.min(limits.batch).min(self.pace.room());
                self.pace.spend(max);
                let puller = Arc::clone(&self.puller);
                self.flights.spawn(async move {
                    let _permit = permit;
                    puller.pull(remote, max, wait_seconds).await
                });
            }
            let pulled = self
                .flights
                .join_next()
                .await
                .expect("a pull is in flight, or was just started");
            let count =
                pulled.unwrap_or_else(|error| Err(Failure::new("internal", error.to_string())))?;
            self.backoff = Backoff::default();
            worker.status.set(Part::Remote, None);
            if count == 0 && self.flights.is_empty() {
                sleep(EMPTY_PAUSE).await;
            }
            // A long poll would count as a waiting consumer there, and outlast those here.
            if !on_demand {
                wait_seconds = WAIT_SECONDS;
                window = if count == 0 {
                    window.div_ceil(2)
                } else {
                    limits.receives.min(window + 1)
                };
            }
        }
    }
}

/// Waits until messages are wanted, and returns how many.
async fn demand(worker: &Worker) -> u32 {
    let (true, Destination::Queue(queue)) = (worker.config().on_demand, &worker.config().local)
    else {
        return u32::MAX;
    };
    let (mut pause, mut since) = (Duration::from_millis(1), Some(Instant::now()));
    loop {
        match worker.service.messaging().demand(queue.as_str()) {
            0 => sleep(pause).await,
            wanted => return wanted,
        }
        pause = DEMAND_INTERVAL.min(pause * 2);
        // Without consumers, no pull would clear an old error.
        if since
            .take_if(|it| it.elapsed() >= MONITOR_INTERVAL)
            .is_some()
        {
            worker.status.set(Part::Remote, None);
        }
    }
}

async fn monitor(puller: &Puller) {
    let worker = &*puller.worker;
    loop {
        let backlog = puller.source.backlog(worker).await;
        worker
            .status
            .update(|it| it.backlog = backlog.as_ref().ok().copied());
        // Counting needs a right of its own. But an on-demand link may make no other request.
        if worker.config().on_demand {
            worker.status.set(
                Part::Monitor,
                backlog
                    .err()
                    .map(|it| it.cause)
                    .filter(|it| it.code == "unreachable")
                    .as_ref(),
            );
        }
        puller.expire_message_error();
        sleep(MONITOR_INTERVAL).await;
    }
}
