//! Decides when a connection pings its peer, and when the peer counts as gone.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use crate::tick::tick_after;

/// A busy connection pings too, because its requests may be long polls.
pub(crate) const PING_INTERVAL: Duration = Duration::from_millis(500);
/// The longest pause between the frames of an idle connection. Peers close it after 10 s.
const IDLE_PING_MS: u64 = 4_000;
/// The silence after which the connection is closed.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(2);
/// The check for silence is aligned to multiples of this period, so that connections wake together.
const SILENCE_PRECISION: Duration = Duration::from_millis(100);

/// Tracks the traffic on one connection. Times are in milliseconds since `start`.
pub(crate) struct Liveness {
    start: Instant,
    last_alive: AtomicU64,
    last_sent: AtomicU64,
    /// Whether the peer has shown a sign of life since the last frame was sent.
    has_responded: AtomicBool,
}

impl Liveness {
    pub(crate) fn new() -> Self {
        Self {
            start: Instant::now(),
            last_alive: AtomicU64::new(0),
            last_sent: AtomicU64::new(0),
            has_responded: AtomicBool::new(true),
        }
    }

    fn now(&self) -> u64 {
        self.start.elapsed().as_millis() as u64
    }

    /// Records a sign of life.
    pub(crate) fn record_alive(&self) {
        self.last_alive.store(self.now(), Relaxed);
        self.has_responded.store(true, Relaxed);
    }

    pub(crate) fn record_sent(&self) {
        self.last_sent.store(self.now(), Relaxed);
        self.has_responded.store(false, Relaxed);
    }

    /// Returns whether an idle connection may omit a ping. An omitted ping counts as a sign of
    /// life.
    pub(crate) fn skip_ping(&self) -> bool {
        let may_skip = self.has_responded.load(Relaxed)
            && self.now() < self.last_sent.load(Relaxed) + IDLE_PING_MS;
        if may_skip {
            self.record_alive();
        }
        may_skip
    }

    /// Fails once the peer has been silent for too long.
    pub(crate) async fn silence(&self) -> io::Result<()> {
        let deadline =
            || self.start + Duration::from_millis(self.last_alive.load(Relaxed)) + SILENCE_MAX;
        while deadline() > Instant::now() {
            sleep_until(tick_after(deadline(), SILENCE_PRECISION)).await;
        }
        Err(io::Error::new(
            io::ErrorKind::TimedOut,
            "the peer is not responding",
        ))
    }
}
