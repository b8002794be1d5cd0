//! Tracks the failures of an endpoint, and pauses the pushes to it.
//!
//! An endpoint that fails several times in a row is taken to be away: then one message at a time is
//! tried, and ever more rarely. So a long backlog does not use up the tries of its messages while
//! nobody is there to take them.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

/// So many failures in a row mean that the endpoint is away.
const FAILURES_MAX: u32 = 5;

/// The first and the longest pause between two tries of an endpoint that is away. Each pause is
/// twice as long as the one before.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The likely cause of a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Blame {
    /// The message: the endpoint may take other messages.
    Message,
    /// The message or the endpoint: the answer does not tell which.
    Either,
    /// The endpoint.
    Endpoint,
}

/// The recent failures of an endpoint, and its current pause.
#[derive(Debug, Default)]
pub(crate) struct Health {
    state: Mutex<State>,
    /// Notified when a pause begins.
    pauses: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// Consecutive failures.
    failures: u32,
    resumes_at: Option<Instant>,
}

impl State {
    fn rests(&self) -> bool {
        self.resumes_at.is_some_and(|until| until > Instant::now())
    }

    fn rest(&mut self, pause: Duration) {
        let until = Instant::now() + pause;
        self.resumes_at = Some(self.resumes_at.map_or(until, |it| it.max(until)));
    }
}

impl Health {
    /// Notes a successful request. Returns whether the endpoint counted as away before.
    pub(crate) fn succeeded(&self) -> bool {
        std::mem::take(&mut self.lock().failures) >= FAILURES_MAX
    }

    /// Notes that the endpoint refused a request, and how long it asked to wait, if it did. True if
    /// the endpoint counts as away from now on.
    pub(crate) fn failed(&self, blame: Blame, asked: Option<Duration>) -> bool {
        let mut state = self.lock();
        // Requests that were under way when a pause began tell nothing new.
        let counts = blame != Blame::Message && !state.rests();
        state.failures += u32::from(counts);
        let doublings = state.failures.checked_sub(FAILURES_MAX).filter(|_| counts);
        let pause = doublings.map(|it| match blame {
            Blame::Endpoint => (PAUSE_MIN * 2_u32.pow(it.min(10))).min(PAUSE_MAX),
            Blame::Message | Blame::Either => PAUSE_MIN,
        });
        if let Some(pause) = pause.max(asked) {
            state.rest(pause);
            self.pauses.notify_waiters();
        }
        counts && state.failures == FAILURES_MAX
    }

    /// Whether the endpoint is away.
    pub(crate) fn is_away(&self) -> bool {
        self.lock().failures >= FAILURES_MAX
    }

    /// Ready when the next message may be tried.
    pub(crate) async fn rested(&self) {
        loop {
            let until = self.lock().resumes_at;
            match until.filter(|until| *until > Instant::now()) {
                Some(until) => tokio::time::sleep_until(until).await,
                None => return,
            }
        }
    }

    /// Ready when a pause begins, or at once during one.
    pub(crate) async fn pauses(&self) {
        let begins = self.pauses.notified();
        tokio::pin!(begins);
        begins.as_mut().enable();
        if !self.lock().rests() {
            begins.await;
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // Two fields that are written together: whole after a panic elsewhere.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_endpoint_that_is_away_is_tried_ever_more_rarely() {
        let (health, began) = (Health::default(), Instant::now());
        for _ in 1..FAILURES_MAX {
            assert!(!health.failed(Blame::Endpoint, None) && !health.is_away());
        }
        assert!(health.failed(Blame::Endpoint, None) && health.is_away());
        // Those that were under way are no reason for a longer pause.
        (0..100).for_each(|_| assert!(!health.failed(Blame::Endpoint, None)));
        health.rested().await;
        assert_eq!(began.elapsed(), PAUSE_MIN);
        let mut tries = 0;
        while began.elapsed() < Duration::from_secs(3_600) {
            health.rested().await;
            assert!(
                !health.failed(Blame::Endpoint, None),
                "that it is away is told once"
            );
            tries += 1;
        }
        assert!((120..=130).contains(&tries), "{tries} in an hour");
        assert!(health.succeeded() && !health.is_away() && !health.succeeded());
    }

    #[tokio::test(start_paused = true)]
    async fn messages_that_are_refused_do_not_hold_up_the_others() {
        let (health, began) = (Health::default(), Instant::now());
        (0..100).for_each(|_| assert!(!health.failed(Blame::Message, None)));
        health.rested().await;
        assert!(!health.is_away() && began.elapsed().is_zero());
        // An endpoint that answers is asked again soon, however often it fails.
        for _ in 0..100 {
            health.failed(Blame::Either, None);
            health.rested().await;
        }
        assert!(health.is_away());
        assert!(began.elapsed() <= PAUSE_MIN * 100);
    }

    #[tokio::test(start_paused = true)]
    async fn an_endpoint_can_ask_for_a_pause() {
        let (health, began) = (Health::default(), Instant::now());
        let (asked, ()) = tokio::join!(health.pauses(), async {
            health.failed(Blame::Endpoint, Some(Duration::from_secs(7)));
        });
        health.failed(Blame::Message, None);
        health.pauses().await;
        health.rested().await;
        assert_eq!((asked, began.elapsed().as_secs()), ((), 7));
    }
}
