//! How long a client may take: for its next request, and to take an answer.

use std::future::Future as _;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Instant, Sleep};

use crate::http::config::GatewayConfig;

/// Slowest pace at which a client may take an answer, in bytes a second, after
/// [`GatewayConfig::unread_max`]: an answer holds room that other clients wait for.
const PACE_BYTES_MIN: u64 = 32 * 1024;

/// How long a client may take for its next request, counted from the end of the answer before.
/// hyper has the same, but makes, sets and drops a timer for every request; this one is set again
/// when it has run out.
pub(super) struct HeadTimer {
    /// Since when a head is waited for, or comes in.
    since: Instant,
    stage: Stage,
    idle_max: Duration,
    timer: Option<Pin<Box<Sleep>>>,
}

/// How much of a head is there.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Nothing,
    /// Bytes have come, most likely the whole head.
    Bytes,
    /// Bytes have come, and they were no whole head.
    Part,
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

    /// The next head is waited for from now on.
    pub(super) fn start(&mut self) {
        self.since = Instant::now();
        self.stage = Stage::Nothing;
    }

    /// Something was read. Does not read the clock, since the head is nearly always complete.
    pub(super) fn bytes(&mut self) {
        if self.stage == Stage::Nothing {
            self.stage = Stage::Bytes;
        }
    }

    /// Nothing more is there to be read while a head is waited for. Ready when the client has taken
    /// too long, which is `head_max` for a head that has begun.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, head_max: Duration) -> Poll<()> {
        if self.stage == Stage::Bytes {
            self.stage = Stage::Part;
            self.since = Instant::now();
            self.timer = None;
        }
        let max = match self.stage {
            Stage::Part => head_max,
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

/// How fast a client takes an answer that did not fit into the socket at once.
pub(super) struct Pace {
    since: Instant,
    bytes: u64,
    grace: Duration,
    timer: Pin<Box<Sleep>>,
}

impl Pace {
    pub(super) fn new(grace: Duration) -> Self {
        Self {
            since: Instant::now(),
            bytes: 0,
            grace,
            timer: Box::pin(tokio::time::sleep(grace)),
        }
    }

    /// The client has made room for so many bytes more.
    pub(super) fn wrote(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
    }

    /// Ready when the client is too slow.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while self.timer.as_mut().poll(cx).is_ready() {
            let earned = Duration::from_secs(self.bytes / PACE_BYTES_MIN);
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
    async fn an_answer_may_take_as_long_as_its_bytes_earn() {
        let grace = Duration::from_secs(30);
        for (bytes, seconds) in [(0, 30), (10 * PACE_BYTES_MIN, 40)] {
            let began = Instant::now();
            let mut pace = Pace::new(grace);
            pace.wrote(bytes as usize);
            poll_fn(|cx| pace.poll(cx)).await;
            assert_eq!(began.elapsed().as_secs(), seconds);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_head_that_has_begun_may_take_less_time_than_one_that_has_not() {
        let config = GatewayConfig::default();
        for (has_begun, max) in [(false, config.idle_max), (true, config.head_read_max)] {
            let began = Instant::now();
            let mut head = HeadTimer::new(&config);
            if has_begun {
                head.bytes();
            }
            poll_fn(|cx| head.poll(cx, config.head_read_max)).await;
            assert_eq!(began.elapsed().as_secs(), max.as_secs());
        }
    }
}
