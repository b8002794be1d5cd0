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
use crate::status::LinkComponent;
use crate::worker::Worker;
use pull::{Pull, Puller};

/// The pause after a receive that found nothing, and between two checks of a full destination.
const EMPTY_PAUSE: Duration = Duration::from_millis(200);

/// The longest pause between two checks for waiting consumers.
const DEMAND_INTERVAL: Duration = Duration::from_millis(50);

/// How often the remote queue is counted.
const MONITOR_INTERVAL: Duration = Duration::from_secs(10);

/// How long a link waits for a full queue behind its topic before it tries another message.
const DOUBT_MAX: Duration = Duration::from_secs(300);

/// Starts the pulls of a link, and adapts their number and size.
struct Driver {
    puller: Arc<Puller>,
    in_flight: JoinSet<(Poll, Result<Pull, Failure>)>,
    /// The number of messages that the receives in flight have requested.
    requested: u32,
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

/// Runs an inbound link until it is stopped.
pub(crate) async fn run(worker: Arc<Worker>) {
    let puller = Arc::new(Puller::new(Arc::clone(&worker)));
    let mut driver = Driver {
        puller: Arc::clone(&puller),
        in_flight: JoinSet::new(),
        requested: 0,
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
    driver.in_flight.join_all().await;
    puller.release_held().await;
}

impl Driver {
    async fn run(&mut self) {
        let worker = Arc::clone(&self.puller.worker);
        loop {
            let Err(failure) = self.pull_all(&worker).await;
            worker.client.rotate();
            sleep(worker.failed(LinkComponent::Remote, &failure, &mut self.backoff)).await;

            // The other requests of that time must not count as further failures.
            while let Some(finished) = self.in_flight.try_join_next() {
                self.requested -= finished.map_or(0, |(poll, _)| poll.max);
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

        let limits = self.puller.source.limits(worker);
        let mut window = 1;
        let mut wait_seconds = limits.wait_seconds_min;
        loop {
            // Fill the window with pulls.
            while self.in_flight.len() < window
                && let Some(permit) = worker.client.budget.permit(self.in_flight.len())
                && let Some(poll) = self.next_poll(worker, &limits, wait_seconds).await
            {
                self.requested += poll.max;
                let puller = Arc::clone(&self.puller);
                self.in_flight.spawn(async move {
                    let _permit = permit;
                    (poll, puller.pull(remote, poll).await)
                });
            }

            let Some(finished) = self.in_flight.join_next().await else {
                self.requested = 0;
                sleep(EMPTY_PAUSE).await;
                continue;
            };
            let (poll, pulled) =
                finished.map_err(|error| Failure::new("internal", error.to_string()))?;
            let pull = self.record_result(poll, pulled)?;
            worker.status.set(LinkComponent::Remote, None);

            if let Some(failure) = &pull.blocked {
                self.refused_at = (failure.cause.code == "queue_full").then(Instant::now);
                window = 1;
                sleep(worker.failed(LinkComponent::Destination, failure, &mut self.backoff)).await;
                continue;
            }

            self.backoff = Backoff::default();
            if pull.moved == 0 && self.in_flight.is_empty() {
                sleep(EMPTY_PAUSE).await;
            }

            // An on-demand link keeps to one short poll. A long one would count as a waiting
            // consumer at the source, and outlast the consumers here.
            if !worker.config().on_demand {
                wait_seconds = limits.wait_seconds_max;
                window = if self.puller.must_receive_singly() {
                    1
                } else if pull.moved == 0 {
                    window.div_ceil(2)
                } else {
                    limits.receives.min(window + 1)
                };
            }
        }
    }

    /// Adapts the size of the next receive to the result of a pull, and passes that result on.
    fn record_result(
        &mut self,
        poll: Poll,
        pulled: Result<Pull, Failure>,
    ) -> Result<Pull, Failure> {
        self.requested -= poll.max;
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

    /// Returns the parameters of the next receive, unless nothing could be stored now.
    async fn next_poll(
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

        let free = match capacity {
            Ok(free) => u32::try_from(free).unwrap_or(u32::MAX),
            Err(failure) => {
                // While receives are in flight, they may be what has filled the queue.
                if self.in_flight.is_empty() {
                    worker
                        .status
                        .set(LinkComponent::Destination, Some(&failure.cause));
                }
                return None;
            }
        };

        let batch = if self.puller.must_receive_singly() {
            1
        } else {
            self.batch
        };
        let max = free
            .saturating_sub(self.requested)
            .min(wanted)
            .min(batch)
            .min(limits.batch)
            .min(self.pace.allowance());
        if max == 0 {
            return None;
        }
        self.pace.spend(max);

        // Repeating a receive whose response was lost lets a FIFO source return the same messages.
        Some(self.lost.take().unwrap_or_else(|| Poll {
            max,
            wait_seconds,
            attempt: worker.service.context().entropy().number(),
        }))
    }

    /// Estimates how many messages the destination can take.
    async fn capacity(&self, worker: &Worker) -> Result<u64, Failure> {
        let service = worker.service.for_job(&worker.link.name);
        let capacity = service
            .messaging()
            .capacity(&worker.link, self.message_bytes)
            .await?;

        // Without memory for its response, a receive would only use up attempts.
        drop(worker.client.budget.take(1 << 20).await?);

        match capacity {
            Capacity::Messages(count) => Ok(count),
            Capacity::Doubtful
                if self
                    .refused_at
                    .is_none_or(|time| time.elapsed() > DOUBT_MAX) =>
            {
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

    let mut pause = Duration::from_millis(1);
    let mut idle_since = Some(Instant::now());
    loop {
        match worker.service.messaging().demand(queue.as_str()).await {
            0 => sleep(pause).await,
            wanted => return wanted,
        }
        pause = DEMAND_INTERVAL.min(pause * 2);

        // Without consumers, no pull would clear an old error.
        if idle_since
            .take_if(|time| time.elapsed() >= MONITOR_INTERVAL)
            .is_some()
        {
            worker.status.set(LinkComponent::Remote, None);
            worker.status.set(LinkComponent::Destination, None);
        }
    }
}

/// Periodically counts the messages of the remote queue, for the link's status.
async fn monitor(puller: &Puller) {
    let worker = &*puller.worker;
    loop {
        let backlog = puller.source.backlog(worker).await;
        let cause = backlog.as_ref().err().map(|failure| &*failure.cause);
        let backlog_error = cause.map(|cause| {
            let detail = format!(
                "cannot count the remote queue: {}: {}",
                cause.code, cause.detail
            );
            Cause::new("lag_unknown", &detail).quoting(&cause.quote)
        });
        worker.status.update(|activity| {
            activity.backlog = backlog.as_ref().ok().copied();
            activity.backlog_error = backlog_error;
        });

        // Counting needs a right of its own, so its failure is not the link's. But an on-demand
        // link may make no other request that would show that the source is unreachable.
        if worker.config().on_demand {
            let error = cause.filter(|cause| cause.code == "unreachable");
            worker.status.set(LinkComponent::Monitor, error);
        }

        puller.expire_message_error();
        sleep(MONITOR_INTERVAL).await;
    }
}
