//! Timeouts for a client that is slow to send its next request or to read a response.

use std::future::Future as _;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Instant, Sleep};

use crate::http::config::GatewayConfig;

/// The minimum rate at which a client must read a response after [`GatewayConfig::unread_max`], in
/// bytes per second. An unread response holds memory that other clients need.
const READ_RATE_MIN: u64 = 32 * 1024;

/// The timeout for the next request's head, counted from the end of the previous response. hyper
/// has such a timeout, but creates a timer for every request. This timer is reset only when it
/// fires.
pub(super) struct HeadTimer {
    /// When the wait began, or when a partial head arrived.
    since: Instant,
    stage: Stage,
    idle_max: Duration,
    timer: Option<Pin<Box<Sleep>>>,
}

/// How much of the next head has arrived.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Nothing,
    /// Some bytes, which are most likely the whole head.
    Bytes,
    /// Some bytes, after which hyper asked for more.
    Partial,
}

impl HeadTimer {
    pub(super) fn new(config: &GatewayConfig) -> Self {
        Self {
            since: Instant::now(),
            stage: Stage::Nothing,
            idle_max: config.idle_max,
            timer: None,
        }
    }

    /// Starts the wait for the next head.
    pub(super) fn start(&mut self) {
        self.since = Instant::now();
        self.stage = Stage::Nothing;
    }

    /// Records a read. Does not read the clock, since the head is nearly always complete.
    pub(super) fn record_read(&mut self) {
        if self.stage == Stage::Nothing {
            self.stage = Stage::Bytes;
        }
    }

    /// Resolves when the client has taken too long: `head_max` for a partial head, and otherwise
    /// the idle timeout. Call it when a read is pending.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, head_max: Duration) -> Poll<()> {
        if self.stage == Stage::Bytes {
            self.stage = Stage::Partial;
            self.since = Instant::now();
            self.timer = None;
        }
        let max = match self.stage {
            Stage::Partial => head_max,
            _ => self.idle_max,
        };
        let timer = self
            .timer
            .get_or_insert_with(|| Box::pin(tokio::time::sleep(max)));
        while timer.as_mut().poll(cx).is_ready() {
            let until = self.since + max;
            if until <= Instant::now() {
                return Poll::Ready(());
            }
            timer.as_mut().reset(until);
        }
        Poll::Pending
    }
}

/// The timeout for a response that did not fit into the socket's buffer. Written bytes extend it.
pub(super) struct ReadRateTimer {
    since: Instant,
    bytes: u64,
    grace: Duration,
    timer: Pin<Box<Sleep>>,
}

impl ReadRateTimer {
    pub(super) fn new(grace: Duration) -> Self {
        Self {
            since: Instant::now(),
            bytes: 0,
            grace,
            timer: Box::pin(tokio::time::sleep(grace)),
        }
    }

    pub(super) fn record_written(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
    }

    /// Resolves when the client is too slow.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while self.timer.as_mut().poll(cx).is_ready() {
            let earned = Duration::from_secs(self.bytes / READ_RATE_MIN);
            let until = self.since + self.grace + earned;
            if until <= Instant::now() {
                return Poll::Ready(());
            }
            self.timer.as_mut().reset(until);
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn written_bytes_extend_the_timeout() {
        let grace = Duration::from_secs(30);
        for (bytes, seconds) in [(0, 30), (10 * READ_RATE_MIN, 40)] {
            let began = Instant::now();
            let mut timer = ReadRateTimer::new(grace);
            timer.record_written(bytes as usize);
            poll_fn(|cx| timer.poll(cx)).await;
            assert_eq!(began.elapsed().as_secs(), seconds);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_partial_head_has_a_shorter_timeout_than_an_idle_connection() {
        let config = GatewayConfig::default();
        for (has_begun, max) in [(false, config.idle_max), (true, config.head_read_max)] {
            let began = Instant::now();
            let mut head = HeadTimer::new(&config);
            if has_begun {
                head.record_read();
            }
            poll_fn(|cx| head.poll(cx, config.head_read_max)).await;
            assert_eq!(began.elapsed().as_secs(), max.as_secs());
        }
    }
}
