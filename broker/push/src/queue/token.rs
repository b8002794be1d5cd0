//! The OAuth 2 token of a push: cached, and renewed as rarely as works. Token servers are often
//! metered, so an endpoint that refuses every token must not use them up.

mod issuer;

use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use millrace_model::config::push::oauth::{NO_TOKEN, PushOAuth};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::answer::shortened;
use crate::post::PushClient;
use issuer::{Issuer, Token};

/// The longest wait for a token, in seconds. A shorter timeout of the push applies too.
pub(super) const SECONDS_MAX: u32 = 10;

/// How long a failure stands for all requests that need a token, so that they do not queue up.
const FAILURE_KEPT: Duration = Duration::from_secs(1);

/// So many refused tokens in quick succession are replaced at once, as long as that helps.
const DISCARDS_FREE: u32 = 3;

/// The first and the longest wait before a further refused token is replaced. Each is twice as long
/// as the one before.
const BACKOFF_MIN: Duration = Duration::from_secs(10);
const BACKOFF_MAX: Duration = Duration::from_secs(3_600);

/// A token that has worked for this long ends the backoff.
const LASTING_MIN: Duration = Duration::from_secs(60);

/// The tokens of a push.
pub(super) struct Tokens {
    issuer: Issuer,
    state: Mutex<State>,
    /// Held during a request to the issuer, so that there is one at a time.
    renewal: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Default)]
struct State {
    token: Option<Token>,
    /// Why the last request failed, and when the next may be sent.
    failure: Option<(String, Instant)>,
    discards: Discards,
}

/// The recent tokens that were replaced because the endpoint refused them.
#[derive(Default)]
struct Discards {
    count: u32,
    last_at: Option<Instant>,
    /// Whether the endpoint refused the last replacement too.
    was_futile: bool,
}

impl Tokens {
    /// `shared` is the node's poster, which has its address guard and proxy.
    pub(super) fn new(
        oauth: &PushOAuth,
        shared: &PushClient,
        timeout_seconds: u32,
    ) -> Option<Self> {
        let timeout = Duration::from_secs(timeout_seconds.min(SECONDS_MAX).into());
        Some(Self {
            issuer: Issuer::new(oauth, shared, timeout)?,
            state: Mutex::default(),
            renewal: Arc::default(),
        })
    }

    /// Returns the `Authorization` header. A token that is still valid is renewed in the
    /// background.
    ///
    /// # Errors
    /// A message that says why there is no token.
    pub(super) async fn header(
        self: &Arc<Self>,
        secret: Option<&[u8]>,
    ) -> Result<HeaderValue, String> {
        let valid = self.state.lock().valid_header();
        if let Some(header) = valid {
            self.renew_in_background(secret);
            return Ok(header);
        }

        let _renewing = self.renewal.lock().await;
        if let Some(header) = self.renew_if_due(secret).await {
            return Ok(header);
        }
        let state = self.state.lock();
        state.valid_header().ok_or_else(|| {
            let reason = state
                .failure
                .as_ref()
                .map_or("it has expired", |(reason, _)| reason);
            shortened(format!("{NO_TOKEN}: {reason}"))
        })
    }

    /// Drops a token that the endpoint has refused, unless renewals are backing off. Returns
    /// whether the next header is another one.
    pub(super) fn discard(&self, refused: &HeaderValue) -> bool {
        let mut state = self.state.lock();
        let is_current = state
            .token
            .as_ref()
            .is_some_and(|token| token.header == refused);
        if !is_current {
            return true;
        }

        let is_allowed = state.discards.allow_one();
        if is_allowed {
            state.token = None;
        }
        is_allowed
    }

    /// Notes that a request was refused with a fresh token as well.
    pub(super) fn note_futile_renewal(&self) {
        self.state.lock().discards.note_futile();
    }

    /// Lets the next refused token be replaced at once, and the issuer be asked again.
    pub(super) fn end_backoff(&self) {
        let mut state = self.state.lock();
        state.discards = Discards::default();
        state.failure = None;
    }

    fn renew_in_background(self: &Arc<Self>, secret: Option<&[u8]>) {
        if !self.state.lock().is_renewal_due() {
            return;
        }
        let Ok(renewing) = Arc::clone(&self.renewal).try_lock_owned() else {
            return;
        };

        let tokens = Arc::clone(self);
        let secret = secret.map(<[u8]>::to_vec);
        tokio::spawn(async move {
            tokens.renew_if_due(secret.as_deref()).await;
            drop(renewing);
        });
    }

    /// Returns the header of the new token, if one was issued. The caller must hold `renewal`.
    async fn renew_if_due(&self, secret: Option<&[u8]>) -> Option<HeaderValue> {
        if !self.state.lock().is_renewal_due() {
            return None;
        }

        let issued = self.issuer.issue(secret).await;
        let mut state = self.state.lock();
        match issued {
            Ok(token) => {
                state.failure = None;
                Some(state.token.insert(token).header.clone())
            }
            Err(denial) => {
                let pause = denial.retry_after.unwrap_or_default().max(FAILURE_KEPT);
                state.failure = Some((denial.reason, Instant::now() + pause));
                None
            }
        }
    }
}

impl State {
    fn valid_header(&self) -> Option<HeaderValue> {
        let token = self.token.as_ref()?;
        (token.expires_at > Instant::now()).then(|| token.header.clone())
    }

    fn is_renewal_due(&self) -> bool {
        let now = Instant::now();
        self.token
            .as_ref()
            .is_none_or(|token| token.renew_at <= now)
            && self.failure.as_ref().is_none_or(|(_, until)| *until <= now)
    }
}

impl Discards {
    /// Counts a discard, if the backoff has passed.
    fn allow_one(&mut self) -> bool {
        let backoff = self.backoff();
        let since_last = self.last_at.map_or(Duration::MAX, |at| at.elapsed());
        if since_last < backoff {
            return false;
        }

        // A token that never worked does not end the backoff by lying unused.
        let lasting = if self.was_futile {
            BACKOFF_MAX
        } else {
            backoff
        };
        if since_last > LASTING_MIN.max(2 * lasting) {
            self.count = 0;
        }
        self.count = self.count.saturating_add(1);
        self.last_at = Some(Instant::now());
        self.was_futile = false;
        true
    }

    fn note_futile(&mut self) {
        self.count = self.count.max(DISCARDS_FREE);
        self.was_futile = true;
    }

    fn backoff(&self) -> Duration {
        match self.count.checked_sub(DISCARDS_FREE) {
            None => Duration::ZERO,
            Some(doublings) => (BACKOFF_MIN * (1 << doublings.min(10))).min(BACKOFF_MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the renewals of a day, if a token is refused every `seconds`.
    async fn renewals_in_a_day(seconds: u64, is_futile: bool) -> usize {
        let mut discards = Discards::default();
        let mut renewals = 0;
        for _ in 0..86_400 / seconds {
            if discards.allow_one() {
                renewals += 1;
                if is_futile {
                    discards.note_futile();
                }
            }
            tokio::time::advance(Duration::from_secs(seconds)).await;
        }
        renewals
    }

    #[tokio::test(start_paused = true)]
    async fn renewals_back_off_to_one_an_hour_unless_tokens_last() {
        for (seconds, is_futile) in [(5, true), (300, true), (5, false)] {
            let renewals = renewals_in_a_day(seconds, is_futile).await;
            assert!((24..=36).contains(&renewals), "{renewals} at {seconds} s");
        }
        assert_eq!(renewals_in_a_day(900, false).await, 96);
    }
}
