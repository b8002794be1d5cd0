//! Tracks the failures of an endpoint, and pauses the pushes to it.
//!
//! An endpoint that fails several times in a row counts as down: then one message at a time is
//! tried, and ever more rarely. So a long backlog does not use up the attempts of its messages
//! during an outage. The failures may also be due to a few bad messages, so retries lengthen only
//! the pause of other retries: an untried message gets its turn soon.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// So many failures in a row mean that the endpoint is down.
const FAILURES_MAX: u32 = 5;

/// The first and the longest pause between two tries of an endpoint that is down. Each pause is
/// twice as long as the one before.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The pause of untried messages doubles after this many of them have failed. Each only loses its
/// first attempt, and a run of bad messages is passed sooner.
const FIRSTS_PER_DOUBLING: u32 = 4;

/// A retry that fails within this time of a success says nothing about the endpoint.
const SUCCESS_COUNTS_FOR: Duration = Duration::from_secs(1);

/// Which attempt of its messages a request is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Attempt {
    /// The first, and more may follow.
    First,
    /// The first and last.
    Only,
    /// Its messages have failed before.
    Retry,
}

/// The likely cause of a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureCause {
    /// The message: the endpoint may take other messages.
    Message,
    /// The message or the endpoint: the response does not tell which.
    Either,
    /// The endpoint.
    Endpoint,
}

/// The end of the pause that an endpoint asked for. It outlasts the task that a move restarts.
#[derive(Clone, Debug, Default)]
pub(crate) struct AskedPause(Arc<Mutex<Option<Instant>>>);

impl AskedPause {
    /// Whether it has not ended yet, or a task may still extend it.
    pub(crate) fn is_needed(&self) -> bool {
        Arc::strong_count(&self.0) > 1 || self.until().is_some_and(|until| until > Instant::now())
    }

    fn until(&self) -> Option<Instant> {
        *self.0.lock()
    }

    fn end(&self) {
        *self.0.lock() = None;
    }

    fn extend(&self, pause: Duration) {
        let mut until = self.0.lock();
        *until = (*until).max(Some(Instant::now() + pause));
    }
}

/// The recent failures of an endpoint, and its current pause.
#[derive(Debug, Default)]
pub(crate) struct Health {
    state: Mutex<State>,
    /// Notified when a pause begins.
    pauses: Notify,
    /// Notified when the pauses are ended early.
    resumes: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// Consecutive failures.
    failures: u32,
    /// Failures of untried messages since the endpoint is down, weighted by what they cost.
    first_failures: u32,
    succeeded_at: Option<Instant>,
    resumes_at: Option<Instant>,
    asked: AskedPause,
    retries_resume_at: Option<Instant>,
}

impl State {
    fn paused_until(&self) -> Option<Instant> {
        self.resumes_at.max(self.asked.until())
    }

    fn is_paused(&self) -> bool {
        self.paused_until()
            .is_some_and(|until| until > Instant::now())
    }

    fn pause_for(&mut self, pause: Duration) {
        let until = Instant::now() + pause;
        self.resumes_at = Some(self.resumes_at.map_or(until, |current| current.max(until)));
    }
}

/// The pause after so many doublings. It grows only if the endpoint is surely at fault.
fn backoff(cause: FailureCause, doublings: u32) -> Duration {
    match cause {
        FailureCause::Endpoint => (PAUSE_MIN * 2_u32.pow(doublings.min(10))).min(PAUSE_MAX),
        FailureCause::Message | FailureCause::Either => PAUSE_MIN,
    }
}

impl Health {
    pub(crate) fn new(asked: AskedPause) -> Self {
        let health = Self::default();
        health.state.lock().asked = asked;
        health
    }

    /// Notes a successful request. Returns whether the endpoint counted as down before.
    pub(crate) fn succeeded(&self) -> bool {
        let mut state = self.state.lock();
        state.succeeded_at = Some(Instant::now());
        state.first_failures = 0;
        state.retries_resume_at = None;
        std::mem::take(&mut state.failures) >= FAILURES_MAX
    }

    /// Notes that the endpoint refused a request, and how long it asked to wait, if it did. Returns
    /// whether this failure makes the endpoint count as down.
    pub(crate) fn failed(
        &self,
        cause: FailureCause,
        attempt: Attempt,
        asked: Option<Duration>,
    ) -> bool {
        let mut state = self.state.lock();
        let has_just_succeeded = state
            .succeeded_at
            .is_some_and(|at| at.elapsed() < SUCCESS_COUNTS_FOR);
        let is_due_to_message =
            cause == FailureCause::Message || (attempt == Attempt::Retry && has_just_succeeded);

        // Requests that were under way when a pause began tell nothing new.
        let counts = !is_due_to_message && !state.is_paused();
        if counts {
            state.failures += 1;
        }

        // Once the endpoint is down, retries back off with each failure. All other requests back
        // off only with the failures of untried messages.
        let mut pause = None;
        if counts && let Some(doublings) = state.failures.checked_sub(FAILURES_MAX) {
            state.retries_resume_at = Some(Instant::now() + backoff(cause, doublings));
            pause = Some(backoff(cause, state.first_failures / FIRSTS_PER_DOUBLING));
            state.first_failures += match attempt {
                Attempt::First => 1,
                Attempt::Only => FIRSTS_PER_DOUBLING,
                Attempt::Retry => 0,
            };
        }

        if let Some(asked) = asked {
            state.asked.extend(asked);
        }
        if let Some(pause) = pause.max(asked) {
            state.pause_for(pause);
            self.pauses.notify_waiters();
        }
        counts && state.failures == FAILURES_MAX
    }

    /// Ends all pauses. An endpoint that is down is still probed with one message first.
    pub(crate) fn resume(&self) {
        let mut state = self.state.lock();
        state.resumes_at = None;
        state.retries_resume_at = None;
        state.asked.end();
        self.resumes.notify_waiters();
    }

    pub(crate) fn is_endpoint_down(&self) -> bool {
        self.state.lock().failures >= FAILURES_MAX
    }

    /// Whether the next probe should be a message further back in the queue. Every other one is,
    /// once untried messages keep failing: they may be a run of bad ones.
    pub(crate) fn should_look_ahead(&self) -> bool {
        let failures = self.state.lock().first_failures;
        failures > 0 && failures.is_multiple_of(2)
    }

    /// Whether no request may be sent now.
    pub(crate) fn is_paused(&self) -> bool {
        self.state.lock().is_paused()
    }

    /// How long retries stay paused; zero if they are not.
    pub(crate) fn retry_pause(&self) -> Duration {
        let until = self.state.lock().retries_resume_at;
        until.map_or(Duration::ZERO, |until| {
            until.saturating_duration_since(Instant::now())
        })
    }

    /// Ready when an untried message may be tried, or with `for_retries` any message.
    pub(crate) async fn rested(&self, for_retries: bool) {
        loop {
            let resumed = self.resumes.notified();
            let until = {
                let state = self.state.lock();
                let retries = if for_retries {
                    state.retries_resume_at
                } else {
                    None
                };
                state.paused_until().max(retries)
            };
            match until.filter(|until| *until > Instant::now()) {
                Some(until) => drop(tokio::time::timeout_at(until, resumed).await),
                None => return,
            }
        }
    }

    /// Ready when a pause begins, or at once during one.
    pub(crate) async fn pauses(&self) {
        let begins = self.pauses.notified();
        tokio::pin!(begins);
        begins.as_mut().enable();
        if !self.state.lock().is_paused() {
            begins.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_endpoint_that_is_away_is_tried_ever_more_rarely() {
        let (health, began) = (Health::default(), Instant::now());
        for _ in 1..FAILURES_MAX {
            assert!(
                !health.failed(FailureCause::Endpoint, Attempt::Only, None)
                    && !health.is_endpoint_down()
            );
        }
        assert!(
            health.failed(FailureCause::Endpoint, Attempt::Only, None) && health.is_endpoint_down()
        );
        // Those that were under way are no reason for a longer pause.
        (0..100).for_each(|_| assert!(!health.failed(FailureCause::Endpoint, Attempt::Only, None)));
        health.rested(true).await;
        assert_eq!(began.elapsed(), PAUSE_MIN);
        let mut tries = 0;
        while began.elapsed() < Duration::from_secs(3_600) {
            health.rested(true).await;
            assert!(
                !health.failed(FailureCause::Endpoint, Attempt::Only, None),
                "that it is away is told once"
            );
            tries += 1;
        }
        assert!((120..=130).contains(&tries), "{tries} in an hour");
        assert!(health.succeeded() && !health.is_endpoint_down() && !health.succeeded());
    }

    #[tokio::test(start_paused = true)]
    async fn messages_that_are_refused_do_not_hold_up_the_others() {
        let (health, began) = (Health::default(), Instant::now());
        (0..100).for_each(|_| assert!(!health.failed(FailureCause::Message, Attempt::Only, None)));
        health.rested(true).await;
        assert!(!health.is_endpoint_down() && began.elapsed().is_zero());
        // An endpoint that answers is asked again soon, however often it fails.
        for _ in 0..100 {
            health.failed(FailureCause::Either, Attempt::Only, None);
            health.rested(true).await;
        }
        assert!(health.is_endpoint_down());
        assert!(began.elapsed() <= PAUSE_MIN * 100);
    }

    #[tokio::test(start_paused = true)]
    async fn an_endpoint_can_ask_for_a_pause() {
        let (health, began) = (Health::default(), Instant::now());
        let (asked, ()) = tokio::join!(health.pauses(), async {
            health.failed(
                FailureCause::Endpoint,
                Attempt::Only,
                Some(Duration::from_secs(7)),
            );
        });
        health.failed(FailureCause::Message, Attempt::Only, None);
        health.pauses().await;
        health.rested(true).await;
        assert_eq!((asked, began.elapsed().as_secs()), ((), 7));
    }

    #[tokio::test(start_paused = true)]
    async fn failing_retries_do_not_lengthen_the_pause_of_untried_messages() {
        let health = Health::default();
        for _ in 0..20 {
            health.rested(true).await;
            health.failed(FailureCause::Endpoint, Attempt::Retry, None);
        }
        assert_eq!(health.retry_pause(), PAUSE_MAX);
        let began = Instant::now();
        health.rested(false).await;
        assert_eq!(began.elapsed(), PAUSE_MIN);
        assert!(health.succeeded() && health.retry_pause().is_zero());
    }
}
