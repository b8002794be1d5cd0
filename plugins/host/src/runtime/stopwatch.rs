//! [`Stopwatch`]: the exact processor time of a call, which test runs report.

use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use crate::runtime::slow_lane::thread_time;

/// Measuring takes two system calls, so it is off for the events of a subscription.
pub(super) struct Stopwatch {
    pub(super) is_on: bool,
    /// The time of the last call that was measured.
    pub(super) time: Duration,
}

impl Stopwatch {
    pub(super) fn on() -> Self {
        Self {
            is_on: true,
            time: Duration::ZERO,
        }
    }

    /// Runs a call. Each poll is measured alone, since other tasks use the thread in between.
    pub(super) async fn measure<F: Future>(&mut self, mut call: Pin<&mut F>) -> F::Output {
        if !self.is_on {
            return call.await;
        }

        self.time = Duration::ZERO;
        poll_fn(|context| {
            let before = thread_time();
            let progress = call.as_mut().poll(context);
            self.time += thread_time().saturating_sub(before);
            progress
        })
        .await
    }
}
