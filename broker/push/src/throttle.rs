//! Finds how many requests an endpoint takes at once.
//!
//! A 429 or 503 lowers the limit to the requests that the endpoint is still working on, and each
//! round of successes raises it again. A message that was refused only because the broker sent too
//! much keeps its attempt.

use std::collections::BTreeMap;
use std::time::Duration;

use http::StatusCode;
use parking_lot::Mutex;
use tokio::time::Instant;

/// After a refusal, the limit stays for ten times its `Retry-After`, within these bounds. Testing a
/// higher limit then costs at most a tenth of the time.
const HOLD_MIN: Duration = Duration::from_secs(1);
const HOLD_MAX: Duration = Duration::from_secs(300);

/// A round of successes raises the limit by this fraction of it, and at least by one.
const RAISE_DIVISOR: u32 = 4;

/// For this long after a success, an endpoint counts as busy and not as down.
const WORKS_FOR: Duration = Duration::from_secs(10);

/// How often one attempt of a message is excused, so that a message that is always refused still
/// becomes a dead letter.
const EXCUSES_MAX: u32 = 3;

/// The pause after the first excused refusal of a request that was alone. It doubles with each.
const PAUSE_FIRST: Duration = Duration::from_millis(250);

/// The most messages whose excuses are counted. Those that left the queue otherwise would add up.
const EXCUSED_MESSAGES_MAX: usize = 4_096;

/// The current limit of an endpoint, and its requests in flight.
#[derive(Debug)]
pub(crate) struct Throttle {
    limit_max: u32,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    limit: u32,
    in_flight: u32,
    /// Successes since the limit last changed.
    successes: u32,
    held_until: Option<Instant>,
    succeeded_at: Option<Instant>,
    /// How often the current attempt was excused, by the sequence of the request's first message.
    excuses: BTreeMap<u64, u32>,
}

/// A request in flight.
pub(crate) struct Request<'t> {
    throttle: &'t Throttle,
    sequence: u64,
    began_alone: bool,
}

/// A refusal that does not count as an attempt.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Excuse {
    /// How long no request may be sent.
    pub(crate) pause: Option<Duration>,
}

impl Throttle {
    pub(crate) fn new(limit_max: u32) -> Self {
        let state = State {
            limit: limit_max,
            ..State::default()
        };
        Self {
            limit_max,
            state: Mutex::new(state),
        }
    }

    /// The most requests that may be in flight now, at least one.
    pub(crate) fn limit(&self) -> u32 {
        self.state.lock().limit
    }

    pub(crate) fn begin(&self, sequence: u64) -> Request<'_> {
        let mut state = self.state.lock();
        state.in_flight += 1;
        Request {
            throttle: self,
            sequence,
            began_alone: state.in_flight == 1,
        }
    }
}

impl Request<'_> {
    /// Adapts the limit to the response, if there was one. Returns an excuse if the broker's own
    /// pace explains a refusal.
    pub(crate) fn end(
        self,
        status: Option<StatusCode>,
        retry_after: Option<Duration>,
    ) -> Option<Excuse> {
        let mut state = self.throttle.state.lock();
        let earlier_excuses = state.excuses.remove(&self.sequence).unwrap_or(0);
        let others = state.in_flight - 1;
        let was_alone = self.began_alone && others == 0;
        let works = state
            .succeeded_at
            .is_some_and(|at| at.elapsed() < WORKS_FOR);

        // Unlike a 429, a 503 often means an outage.
        let is_our_pace = match status? {
            StatusCode::TOO_MANY_REQUESTS => works || !was_alone,
            StatusCode::SERVICE_UNAVAILABLE => works && !was_alone,
            status => {
                if status.is_success() {
                    state.succeed(self.throttle.limit_max);
                }
                return None;
            }
        };
        state.lower(others, retry_after);
        if !is_our_pace || earlier_excuses >= EXCUSES_MAX {
            return None;
        }

        if state.excuses.len() >= EXCUSED_MESSAGES_MAX {
            state.excuses.pop_first();
        }
        state.excuses.insert(self.sequence, earlier_excuses + 1);
        let own_pause = was_alone.then(|| PAUSE_FIRST * (1 << earlier_excuses));
        Some(Excuse {
            pause: retry_after.max(own_pause),
        })
    }
}

impl Drop for Request<'_> {
    fn drop(&mut self) {
        self.throttle.state.lock().in_flight -= 1;
    }
}

impl State {
    fn succeed(&mut self, limit_max: u32) {
        let now = Instant::now();
        self.succeeded_at = Some(now);
        if self.limit == limit_max || self.held_until.is_some_and(|until| now < until) {
            return;
        }

        self.successes += 1;
        if self.successes >= self.limit {
            self.limit = (self.limit + self.limit.div_ceil(RAISE_DIVISOR)).min(limit_max);
            self.successes = 0;
        }
    }

    fn lower(&mut self, others_in_flight: u32, retry_after: Option<Duration>) {
        let hold = (10 * retry_after.unwrap_or_default()).clamp(HOLD_MIN, HOLD_MAX);
        self.limit = self.limit.min(others_in_flight).max(1);
        self.successes = 0;
        self.held_until = Some(Instant::now() + hold);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUSY: Option<StatusCode> = Some(StatusCode::TOO_MANY_REQUESTS);
    const UNAVAILABLE: Option<StatusCode> = Some(StatusCode::SERVICE_UNAVAILABLE);
    const OK: Option<StatusCode> = Some(StatusCode::OK);

    #[tokio::test(start_paused = true)]
    async fn the_limit_falls_to_what_the_endpoint_takes_and_rises_with_successes() {
        let throttle = Throttle::new(10);
        let mut requests = Vec::from_iter((0..10).map(|sequence| throttle.begin(sequence)));
        for refused in requests.drain(2..) {
            assert_eq!(refused.end(BUSY, None), Some(Excuse { pause: None }));
        }
        for taken in requests {
            assert_eq!(taken.end(OK, None), None);
        }
        assert_eq!(throttle.limit(), 2);

        tokio::time::advance(HOLD_MIN).await;
        for sequence in 0..100 {
            throttle.begin(sequence).end(OK, None);
        }
        assert_eq!(throttle.limit(), 10);
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_that_is_always_refused_uses_its_attempts() {
        let throttle = Throttle::new(10);
        assert_eq!(throttle.begin(1).end(BUSY, None), None);

        throttle.begin(2).end(OK, None);
        let pauses = [(); 4].map(|()| throttle.begin(1).end(BUSY, None).map(|excuse| excuse.pause));
        let doubled = |times| Some(Some(PAUSE_FIRST * times));
        assert_eq!(pauses, [doubled(1), doubled(2), doubled(4), None]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_outage_lowers_the_limit_but_is_not_excused() {
        let throttle = Throttle::new(10);
        let (first, second) = (throttle.begin(1), throttle.begin(2));
        assert_eq!(first.end(UNAVAILABLE, None), None);
        assert_eq!(throttle.limit(), 1);

        second.end(OK, None);
        let (third, _fourth) = (throttle.begin(3), throttle.begin(4));
        assert!(third.end(UNAVAILABLE, None).is_some());
    }
}
