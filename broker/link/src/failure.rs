//! Why a step of a link has failed, and how long to wait before the next try.

use std::time::Duration;

use millrace_model::config::link::Cause;
use millrace_service::{Entropy, ServiceError, Stopped};

const DELAY_MIN: Duration = Duration::from_millis(100);
const DELAY_MAX: Duration = Duration::from_secs(10);

/// The longest `Retry-After` that is obeyed.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);

#[derive(Debug)]
pub(crate) struct Failure {
    /// Boxed, to keep every `Result` with a failure small.
    pub(crate) cause: Box<Cause>,
    pub(crate) retry_after: Duration,
}

impl Failure {
    pub(crate) fn new(code: &str, detail: impl AsRef<str>) -> Self {
        Self {
            cause: Box::new(Cause::new(code, detail.as_ref())),
            retry_after: Duration::ZERO,
        }
    }

    /// Adds text that can contain an event.
    pub(crate) fn quoting(mut self, quote: &str) -> Self {
        *self.cause = self.cause.quoting(quote);
        self
    }
}

impl From<Stopped> for Failure {
    fn from(Stopped { error, .. }: Stopped) -> Self {
        match error {
            ServiceError::Refused(_) | ServiceError::Unavailable(_) => error.into(),
            _ => Self::new(error.code(), "the destination defers a message")
                .quoting(&error.to_string()),
        }
    }
}

impl From<ServiceError> for Failure {
    fn from(error: ServiceError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}

/// Exponential backoff with jitter.
#[derive(Debug, Default)]
pub(crate) struct Backoff(Duration);

impl Backoff {
    pub(crate) fn after(&mut self, failure: &Failure, entropy: &Entropy) -> Duration {
        self.0 = (self.0 * 2).clamp(DELAY_MIN, DELAY_MAX);
        let percent = 50 + (entropy.number() % 51) as u32;
        (self.0 * percent / 100).max(failure.retry_after.min(RETRY_AFTER_MAX))
    }
}
