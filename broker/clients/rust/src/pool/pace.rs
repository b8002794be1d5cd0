//! Slows a worker's receives while every call fails, so that it uses up few attempts.

use std::time::Duration;

use tokio::time::Instant;

use crate::retry::backoff;

/// How many messages must fail in a row.
const FAILURES_MIN: usize = 10;

/// How long an outage may last before the worker looks for good messages behind the failing ones.
const PATIENCE: Duration = Duration::from_secs(30);

/// Failures that recur within this time come from the same backlog, and get no patience again.
const RECURRENCE: Duration = Duration::from_secs(300);

/// A retry that fails again may be a bad message, which must not hold up the good ones behind it.
const RETRY_PAUSE_LEVEL: u32 = 3;

/// Once first attempts pass at full speed, second ones get this pause, to keep dead letters rare.
const PASSING_PAUSE: Duration = Duration::from_secs(2);

/// What a receive asks for.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Demand {
    /// Messages for all the worker's room.
    Full,
    /// As many, but only those that were never received, which pass the failing ones.
    Untried,
    /// One message, which is a batch by itself.
    One,
}

/// The failures since the last call that has ended otherwise.
#[derive(Default)]
struct Streak {
    messages: usize,
    has_first_attempt: bool,
    /// The lowest receive count in the latest failed call.
    latest_attempt: u64,
    /// From when untried messages pass. It is set when the worker slows down.
    passes_from: Option<Instant>,
    has_found_no_untried: bool,
    pauses: u32,
    pause_ends: Option<Instant>,
}

pub(super) struct Pace {
    may_slow_down: bool,
    streak: Streak,
    last_slow_at: Option<Instant>,
}

impl Pace {
    pub(super) fn new(may_slow_down: bool) -> Self {
        Self {
            may_slow_down,
            streak: Streak::default(),
            last_slow_at: None,
        }
    }

    fn is_slow(&self) -> bool {
        self.streak.passes_from.is_some()
    }

    /// Records a failed call, and tells whether that begins a slow period.
    pub(super) fn record_failure(&mut self, messages: usize, lowest_attempt: u64) -> bool {
        let streak = &mut self.streak;
        streak.messages = streak.messages.saturating_add(messages);
        streak.latest_attempt = lowest_attempt;
        streak.has_first_attempt |= lowest_attempt == 1;
        if streak.messages < FAILURES_MIN || !self.may_slow_down || self.is_slow() {
            return false;
        }

        let now = Instant::now();
        let recurs = self.last_slow_at.is_some_and(|at| now <= at + RECURRENCE);
        let is_new = self.streak.has_first_attempt && !recurs;
        self.streak.passes_from = Some(if is_new { now + PATIENCE } else { now });
        true
    }

    pub(super) fn restore(&mut self) {
        if self.is_slow() {
            self.last_slow_at = Some(Instant::now());
        }
        self.streak = Streak::default();
    }

    /// What the next receive asks for, and when it may leave.
    ///
    /// The first question since the last receive begins the pause.
    pub(super) fn next_receive(
        &mut self,
        now: Instant,
        broker_can_pass: impl FnOnce() -> bool,
    ) -> (Demand, Instant) {
        let streak = &mut self.streak;
        let Some(passes_from) = streak.passes_from else {
            return (Demand::Full, now);
        };
        if let Some(pause_ends) = streak.pause_ends {
            return (Demand::One, pause_ends);
        }

        // A slowed worker takes all untried messages, and between them one other after each pause.
        let is_passing = now >= passes_from && broker_can_pass();
        if is_passing && !streak.has_found_no_untried {
            return (Demand::Untried, now);
        }

        let pause_ends = now + streak.next_pause(is_passing);
        streak.pause_ends = Some(pause_ends);
        (Demand::One, pause_ends)
    }

    pub(super) fn record_receive(&mut self) {
        self.streak.pause_ends = None;
        self.streak.has_found_no_untried = false;
    }

    pub(super) fn record_no_untried(&mut self) {
        self.streak.has_found_no_untried = self.is_slow();
    }
}

impl Streak {
    fn next_pause(&mut self, is_passing: bool) -> Duration {
        self.pauses = self.pauses.saturating_add(1);

        if is_passing && self.latest_attempt <= 2 {
            PASSING_PAUSE
        } else if self.latest_attempt <= 1 {
            backoff(self.pauses)
        } else {
            backoff(self.pauses.min(RETRY_PAUSE_LEVEL))
        }
    }
}
