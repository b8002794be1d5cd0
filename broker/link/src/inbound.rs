//! Decides when an inbound link pulls, and how much: no more than it can store.

mod held;
mod pull;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use millrace_model::config::link::{Cause, ClusterTag};
use millrace_model::config::subscription::Destination;
use millrace_service::{Capacity, Pace};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::failure::{Backoff, Failure};
use crate::source::{Limits, Poll};
use crate::status::Part;
use crate::worker::Worker;
use pull::{Pull, Puller};

/// The pause after a receive that found nothing, and between two looks at a full destination.
const EMPTY_PAUSE: Duration = Duration::from_millis(200);

/// The longest pause between two looks for waiting consumers.
const DEMAND_INTERVAL: Duration = Duration::from_millis(50);

/// How often the remote queue is counted.
const MONITOR_INTERVAL: Duration = Duration::from_secs(10);

/// How long a link waits for a full queue behind its topic before it tries another message.
const DOUBT_MAX: Duration = Duration::from_secs(300);

struct Driver {
    puller: Arc<Puller>,
    flights: JoinSet<(Poll, Result<Pull, Failure>)>,
    /// The messages that the receives in flight have asked for.
    asked: u32,
    /// The size of the next receive. It starts at one, and grows while all can be stored.
    batch: u32,
    /// The average size of the last messages.
    message_bytes: u64,
    /// A receive whose response was lost.
    lost: Option<Poll>,
    /// When a full queue last refused a message.
    refused_at: Option<Instant>,
    pace: Pace,
    backoff: Backoff,
}

pub(crate) async fn run(worker: Arc<Worker>) {
    let puller = Arc::new(Puller::new(Arc::clone(&worker)));
    let mut driver = Driver {
        puller: Arc::clone(&puller),
        flights: JoinSet::new(),
        asked: 0,
        batch: if worker.config().on_demand {
            u32::MAX
        } else {
            1
        },
        message_bytes: 1,
        lost: None,
        refused_at: None,
        pace: worker.pace(),
        backoff: Backoff::default(),
    };
    let running = futures::future::join(driver.run(), monitor(&puller));
    tokio::join!(worker.unless_stopped(running), puller.keep_held());
    // Messages that were received are still stored and deleted.
    driver.flights.join_all().await;
    puller.release_held().await;
}

impl Driver {
    async fn run(&mut self) {
        let worker = Arc::clone(&self.puller.worker);
        loop {
            let Err(failure) = self.pull_all(&worker).await;
            worker.client.rotate();
            sleep(worker.failed(Part::Remote, &failure, &mut self.backoff)).await;
            // The other requests of that time must not count as further failures.
            while let Some(done) = self.flights.try_join_next() {
                self.asked -= done.map_or(0, |(poll, _)| poll.max);
            }
        }
    }

    /// Pulls until a request fails. Concurrency starts at one and grows with a backlog, so an idle
    /// link keeps one long poll open, and a throttled one slows down.
    async fn pull_all(&mut self, worker: &Worker) -> Result<Infallible, Failure> {
        let remote: Option<ClusterTag> = self.puller.source.identify(worker).await?;
        if let Some(remote) = remote {
            worker.service.context().check_other_cluster(remote)?;
        }
        let (limits, on_demand) = (self.puller.source.limits(worker), worker.config().on_demand);
        let (mut window, mut wait_seconds) = (1, limits.wait_seconds_min);
        loop {
            while self.flights.len() < window
                && let Some(permit) = worker.client.budget.permit(self.flights.len())
                && let Some(poll) = self.next_ask(worker, &limits, wait_seconds).await
            {
                self.asked += poll.max;
                let puller = Arc::clone(&self.puller);
                self.flights.spawn(async move {
                    let _permit = permit;
                    (poll, puller.pull(remote, poll).await)
                });
            }
            let Some(done) = self.flights.join_next().await else {
                self.asked = 0;
                sleep(EMPTY_PAUSE).await;
                continue;
            };
            let (poll, pulled) = done.map_err(|it| Failure::new("internal", it.to_string()))?;
            let pull = self.landed(poll, pulled)?;
            worker.status.set(Part::Remote, None);
            if let Some(failure) = &pull.blocked {
                self.refused_at = (failure.cause.code == "queue_full").then(Instant::now);
                window = 1;
                sleep(worker.failed(Part::Destination, failure, &mut self.backoff)).await;
                continue;
            }
            self.backoff = Backoff::default();
            if pull.moved == 0 && self.flights.is_empty() {
                sleep(EMPTY_PAUSE).await;
            }
            // A long poll would count as a waiting consumer there, and outlast those here.
            if !on_demand {
                wait_seconds = limits.wait_seconds_max;
                window = match pull.moved {
                    _ if self.puller.is_careful() => 1,
                    0 => window.div_ceil(2),
                    _ => limits.receives.min(window + 1),
                };
            }
        }
    }

    /// Learns from the end of a pull how large the next may be.
    fn landed(&mut self, poll: Poll, pulled: Result<Pull, Failure>) -> Result<Pull, Failure> {
        self.asked -= poll.max;
        let pull = pulled.inspect_err(|failure| match failure.cause.code.as_str() {
            "unreachable" => self.lost = Some(poll),
            "response_too_large" | "overloaded" => self.batch = 1,
            _ => {}
        })?;
        self.message_bytes = pull.message_bytes.unwrap_or(self.message_bytes);
        if pull.blocked.is_some() {
            self.batch = pull.moved.max(1);
        } else if pull.moved > 0 {
            self.batch = self.batch.max(pull.moved.saturating_mul(4));
            self.refused_at = None;
        }
        Ok(pull)
    }

    /// The next receive, unless nothing could be stored now.
    async fn next_ask(
        &mut self,
        worker: &Worker,
        limits: &Limits,
        wait_seconds: u32,
    ) -> Option<Poll> {
        self.pace.ready().await;
        let wanted = demand(worker).await;
        let capacity = self.capacity(worker).await;
        if self.puller.is_blocked() {
            return None;
        }
        let free = capacity.inspect_err(|it| {
            // While receives are in flight, they may be what has filled the queue.
            if self.flights.is_empty() {
                worker.status.set(Part::Destination, Some(&it.cause));
            }
        });
        let free = u32::try_from(free.ok()?).unwrap_or(u32::MAX);
        let batch = if self.puller.is_careful() {
            1
        } else {
            self.batch
        };
        let sizes = [wanted, batch, limits.batch, self.pace.allowance()];
        let max = sizes
            .into_iter()
            .fold(free.saturating_sub(self.asked), u32::min);
        if max == 0 {
            return None;
        }
        self.pace.spend(max);
        Some(self.lost.take().unwrap_or_else(|| Poll {
            max,
            wait_seconds,
            attempt: worker.service.context().entropy().number(),
        }))
    }

    async fn capacity(&self, worker: &Worker) -> Result<u64, Failure> {
        let service = worker.service.for_link(&worker.link);
        let capacity = service
            .messaging()
            .capacity(&worker.link, self.message_bytes)
            .await?;
        // Without memory for its response, a receive would only use up attempts.
        drop(worker.client.budget.take(1 << 20).await?);
        match capacity {
            Capacity::Messages(count) => Ok(count),
            Capacity::Doubtful if self.refused_at.is_none_or(|it| it.elapsed() > DOUBT_MAX) => {
                Ok(1)
            }
            Capacity::Doubtful => Err(Failure::new("queue_full", "a queue of the topic is full")),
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
        match worker.service.messaging().demand(queue.as_str()).await {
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
            worker.status.set(Part::Destination, None);
        }
    }
}

async fn monitor(puller: &Puller) {
    let worker = &*puller.worker;
    loop {
        let backlog = puller.source.backlog(worker).await;
        let cause = backlog.as_ref().err().map(|it| &*it.cause);
        let unknown = cause.map(|it| {
            let detail = format!("cannot count the remote queue: {}: {}", it.code, it.detail);
            Cause::new("lag_unknown", &detail).quoting(&it.quote)
        });
        let count = backlog.as_ref().ok().copied();
        worker
            .status
            .update(|it| (it.backlog, it.backlog_error) = (count, unknown));
        // Counting needs a right of its own. But an on-demand link may make no other request.
        if worker.config().on_demand {
            let error = cause.filter(|it| it.code == "unreachable");
            worker.status.set(Part::Monitor, error);
        }
        puller.expire_message_error();
        sleep(MONITOR_INTERVAL).await;
    }
}
