//! The same request over many connections, as fast as answers come or at a fixed rate.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::task::JoinSet;
use tokio::time::sleep_until;

use crate::request::Request;
use crate::tally::Tally;
use crate::wire::Wire;

/// Longest time before a measurement that connections get to warm up.
const WARM_UP_MAX: Duration = Duration::from_secs(1);

/// The measured period. Requests that begin before it are warm-up.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Window {
    pub(crate) from: Instant,
    pub(crate) until: Instant,
}

impl Window {
    /// So many seconds, after a warm-up of a fifth of them.
    pub(crate) fn starting_now(seconds: u64) -> Self {
        let length = Duration::from_secs(seconds);
        let from = Instant::now() + WARM_UP_MAX.min(length / 5);
        Self {
            from,
            until: from + length,
        }
    }

    /// Whether what happens at this time counts.
    pub(crate) fn contains(&self, time: Instant) -> bool {
        self.from <= time && time < self.until
    }
}

/// When a connection sends its requests: at fixed times, or (with no period) as soon as the last
/// was answered.
#[derive(Debug)]
pub(crate) struct Pace {
    next: Instant,
    period: Option<Duration>,
}

impl Pace {
    /// Of `connections`, the one numbered `index`; together they send so many requests a second,
    /// evenly.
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

    /// Waits for the next turn, and gives the time from which its latency counts: a turn that comes
    /// late because the last answer did, counts from when it was due (else a slow server would be
    /// asked less and look faster).
    pub(crate) async fn turn(&mut self) -> Instant {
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

/// What to send, and how.
#[derive(Debug, Clone)]
pub(crate) struct Load {
    pub(crate) authority: String,
    pub(crate) request: Request,
    pub(crate) events_per_request: u64,
    pub(crate) connections: usize,
    /// Requests a second over all connections; none for as fast as possible.
    pub(crate) rate: Option<f64>,
}

impl Load {
    /// Starts the load for so many seconds, once all of it is connected: with TLS that takes time.
    pub(crate) async fn start(&self, seconds: u64) -> Result<(Window, JoinSet<Result<Tally>>)> {
        let mut wires = Vec::with_capacity(self.connections);
        for _ in 0..self.connections {
            wires.push(Wire::connect(&self.authority).await?);
        }
        let window = Window::starting_now(seconds);
        let mut tasks = JoinSet::new();
        for (index, wire) in wires.into_iter().enumerate() {
            let pace = Pace::new(self.rate, self.connections, index);
            tasks.spawn(self.sender(wire)?.repeat(pace, window));
        }
        Ok((window, tasks))
    }

    /// Sends so many requests in all, as fast as possible.
    pub(crate) async fn send(
        &self,
        requests: u64,
        sent: impl Fn(u64) + Send + Sync + 'static,
    ) -> Result<Tally> {
        let left = Arc::new(AtomicU64::new(requests));
        let sent: Arc<dyn Fn(u64) + Send + Sync> = Arc::new(sent);
        let mut tasks = JoinSet::new();
        for _ in 0..self.connections {
            let wire = Wire::connect(&self.authority).await?;
            tasks.spawn(self.sender(wire)?.use_up(left.clone(), sent.clone()));
        }
        Tally::sum(tasks).await
    }

    fn sender(&self, wire: Wire) -> Result<Sender> {
        Ok(Sender {
            wire,
            request: self.request.clone(),
            events: self.events_per_request,
            tally: Tally::new()?,
        })
    }
}

/// One connection of a load.
struct Sender {
    wire: Wire,
    request: Request,
    events: u64,
    tally: Tally,
}

impl Sender {
    async fn repeat(mut self, mut pace: Pace, window: Window) -> Result<Tally> {
        loop {
            let began = pace.turn().await;
            if began >= window.until || !self.once(window.contains(began).then_some(began)).await {
                return Ok(self.tally);
            }
        }
    }

    async fn use_up(
        mut self,
        left: Arc<AtomicU64>,
        sent: Arc<dyn Fn(u64) + Send + Sync>,
    ) -> Result<Tally> {
        let claim = || left.fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1));
        while claim().is_ok() && self.once(Some(Instant::now())).await {
            sent(self.events);
        }
        Ok(self.tally)
    }

    /// Sends one request, and counts it if `began` is set. Returns whether the connection works.
    async fn once(&mut self, began: Option<Instant>) -> bool {
        let reply = match self.wire.exchange(self.request.keyed()).await {
            Ok(reply) => reply,
            Err(error) => {
                self.tally.error(|| error.to_string());
                return false;
            }
        };
        if self.tally.judge(reply)
            && let Some(began) = began
        {
            self.tally.published(reply, self.events, began);
        }
        true
    }
}
