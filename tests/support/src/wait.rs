//! [`Wait`]: polls until a condition holds, and fails the test after a timeout.

use std::fmt::{Debug, Display};
use std::time::{Duration, Instant};

/// Waits until a condition holds.
#[track_caller]
pub fn eventually(what: &str, most: Duration, holds: impl FnMut() -> bool) {
    Wait::at_most(most).until(what, holds);
}

/// Waits until `observe` returns a value for which `holds` is true, and returns that value. A
/// timeout shows the last value.
#[track_caller]
pub fn awaited<T: Debug>(
    what: &str,
    most: Duration,
    mut observe: impl FnMut() -> T,
    holds: impl Fn(&T) -> bool,
) -> T {
    Wait::at_most(most).value(what, || match observe() {
        value if holds(&value) => Ok(value),
        value => Err(format!("{value:?}")),
    })
}

/// A timeout, and the pause between two attempts.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    most: Duration,
    pause: Duration,
}

impl Wait {
    /// A wait with this timeout and a pause of 20 ms.
    #[must_use]
    pub const fn at_most(most: Duration) -> Self {
        let pause = Duration::from_millis(20);
        Self { most, pause }
    }

    /// Sets the pause.
    #[must_use]
    pub const fn every_ms(mut self, milliseconds: u64) -> Self {
        self.pause = Duration::from_millis(milliseconds);
        self
    }

    /// Repeats `attempt` until it succeeds.
    ///
    /// # Errors
    /// The last error, after the timeout.
    pub fn retry<T, E>(self, mut attempt: impl FnMut() -> Result<T, E>) -> Result<T, E> {
        let began = Instant::now();
        loop {
            match attempt() {
                Err(_) if began.elapsed() < self.most => std::thread::sleep(self.pause),
                result => return result,
            }
        }
    }

    /// As [`Wait::retry`], but a timeout fails the test and shows the last error.
    #[track_caller]
    pub fn value<T, E: Display>(self, what: &str, attempt: impl FnMut() -> Result<T, E>) -> T {
        match self.retry(attempt) {
            Ok(value) => value,
            Err(last) => panic!("not within {:?}: {what}\n{last}", self.most),
        }
    }

    /// Waits until a condition holds. A timeout fails the test.
    #[track_caller]
    pub fn until(self, what: &str, mut holds: impl FnMut() -> bool) {
        self.value(what, || holds().then_some(()).ok_or(""));
    }
}
