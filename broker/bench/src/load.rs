//! Sends one request repeatedly on many connections, at a fixed rate or as fast as possible.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::task::JoinSet;
use tokio::time::sleep_until;

use crate::args::BenchArgs;
use crate::connection::Connection;
use crate::measure::Meter;
use crate::probe::Probe;
use crate::report::Report;
use crate::request::Request;
use crate::tally::Tally;

const WARM_UP_MAX: Duration = Duration::from_secs(1);

/// The measured period. Requests that begin before it are warm-up.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Window {
    pub(crate) from: Instant,
    pub(crate) until: Instant,
}

impl Window {
    /// Returns a window of `seconds` that starts after a warm-up of a fifth of that time.
    pub(crate) fn starting_now(seconds: u64) -> Self {
        let length = Duration::from_secs(seconds);
        let from = Instant::now() + WARM_UP_MAX.min(length / 5);
        Self {
            from,
            until: from + length,
        }
    }

    pub(crate) fn contains(&self, time: Instant) -> bool {
        self.from <= time && time < self.until
    }
}

/// The send schedule of one connection. Without a period, each request follows the previous
/// response at once.
#[derive(Debug)]
pub(crate) struct Schedule {
    next: Instant,
    period: Option<Duration>,
}

impl Schedule {
    /// Creates the schedule of connection `index`. All `connections` together send `rate` evenly
    /// spaced requests per second.
    pub(crate) fn new(rate: Option<f64>, connections: usize, index: usize) -> Self {
        let now = Instant::now();
        #[expect(
            clippy::cast_precision_loss,
            reason = "a number of connections is small"
        )]
        let share = |count: usize, rate: f64| Duration::from_secs_f64(count as f64 / rate);
        Self {
            next: rate.map_or(now, |rate| now + share(index, rate)),
            period: rate.map(|rate| share(connections, rate)),
        }
    }

    /// Waits until the next request is due, and returns the start time for its latency. A late
    /// request counts from its due time, because otherwise a slow server would get fewer requests
    /// and look faster (coordinated omission).
    pub(crate) async fn wait_until_due(&mut self) -> Instant {
        let Some(period) = self.period else {
            return Instant::now();
        };
        let due = self.next;
        self.next += period;
        if due <= Instant::now() {
            return due;
        }
        sleep_until(due.into()).await;
        Instant::now()
    }
}

/// A request, and the connections and rate at which to send it.
#[derive(Debug, Clone)]
pub(crate) struct Load {
    pub(crate) authority: String,
    pub(crate) request: Request,
    pub(crate) events_per_request: u64,
    pub(crate) connections: usize,
    /// Requests per second on all connections together, or `None` for no limit.
    pub(crate) rate: Option<f64>,
}

impl Load {
    /// Runs the load for `--seconds` and measures the server meanwhile. The window starts after all
    /// connections are open, because TLS handshakes take time.
    pub(crate) async fn measure(&self, args: &BenchArgs, probe: &Probe) -> Result<Report> {
        let mut connections = Vec::with_capacity(self.connections);
        for _ in 0..self.connections {
            connections.push(Connection::connect(&self.authority).await?);
        }
        let window = Window::starting_now(args.seconds);
        let mut tasks = JoinSet::new();
        for (index, conn) in connections.into_iter().enumerate() {
            let schedule = Schedule::new(self.rate, self.connections, index);
            tasks.spawn(self.sender(conn)?.repeat(schedule, window));
        }
        sleep_until(window.from.into()).await;
        let meter = Meter::start(probe).await?;
        sleep_until(window.until.into()).await;
        let measurement = meter.stop(probe).await?;
        Ok(Report::new(args, &Tally::sum(tasks).await?, &measurement))
    }

    /// Sends `requests` requests as fast as possible. Calls `on_sent` with each one's number of
    /// events.
    pub(crate) async fn send(
        &self,
        requests: u64,
        on_sent: impl Fn(u64) + Send + Sync + 'static,
    ) -> Result<Tally> {
        let remaining = Arc::new(AtomicU64::new(requests));
        let on_sent: Arc<dyn Fn(u64) + Send + Sync> = Arc::new(on_sent);
        let mut tasks = JoinSet::new();
        for _ in 0..self.connections {
            let sender = self.sender(Connection::connect(&self.authority).await?)?;
            tasks.spawn(sender.send_remaining(remaining.clone(), on_sent.clone()));
        }
        Tally::sum(tasks).await
    }

    fn sender(&self, conn: Connection) -> Result<Sender> {
        Ok(Sender {
            conn,
            request: self.request.clone(),
            events: self.events_per_request,
            tally: Tally::new()?,
        })
    }
}

/// One connection of a load.
struct Sender {
    conn: Connection,
    request: Request,
    events: u64,
    tally: Tally,
}

impl Sender {
    async fn repeat(mut self, mut schedule: Schedule, window: Window) -> Result<Tally> {
        loop {
            let began = schedule.wait_until_due().await;
            let counted_from = window.contains(began).then_some(began);
            if began >= window.until || !self.send_once(counted_from).await {
                return Ok(self.tally);
            }
        }
    }

    async fn send_remaining(
        mut self,
        remaining: Arc<AtomicU64>,
        on_sent: Arc<dyn Fn(u64) + Send + Sync>,
    ) -> Result<Tally> {
        let claim = || remaining.try_update(Relaxed, Relaxed, |count| count.checked_sub(1));
        while claim().is_ok() && self.send_once(Some(Instant::now())).await {
            on_sent(self.events);
        }
        Ok(self.tally)
    }

    /// Sends one request, and counts it if `began` is set. Returns whether the connection works.
    async fn send_once(&mut self, began: Option<Instant>) -> bool {
        let response = match self.conn.exchange(self.request.with_next_keys()).await {
            Ok(response) => response,
            Err(error) => {
                self.tally.record_error(|| error.to_string());
                return false;
            }
        };
        if self.tally.check_status(response)
            && let Some(began) = began
        {
            self.tally.record_published(response, self.events, began);
        }
        true
    }
}
