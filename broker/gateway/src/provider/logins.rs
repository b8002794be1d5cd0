//! [`Logins`]: the tokens that were checked. A check takes as long as ten requests.

use std::collections::{HashMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};

use millrace_model::Timestamp;
use millrace_model::base::digest::Digest;
use millrace_service::{LoggedIn, LoginId};

/// Most tokens that are remembered. With one more, an expired token is forgotten. If none has
/// expired, the oldest is: its running requests end, and it is checked again when it comes.
const LOGINS_MAX: usize = 10_000;

/// Who has logged in, by the digest of the token.
#[derive(Default)]
pub(super) struct Logins(Mutex<Remembered>);

#[derive(Default)]
struct Remembered {
    all: HashMap<Digest, LoggedIn>,
    /// The tokens with the times at which they expire, the oldest first.
    order: VecDeque<(Digest, Timestamp)>,
}

impl Remembered {
    /// Forgets a token if there is no room for another. Streams may be using a valid token, so an
    /// expired one goes first.
    fn make_room(&mut self, now: Timestamp) {
        if self.order.len() < LOGINS_MAX {
            return;
        }
        let expired = self.order.iter().position(|(_, ends_at)| *ends_at <= now);
        if let Some((token, _)) = self.order.remove(expired.unwrap_or(0)) {
            self.all.remove(&token);
        }
    }
}

impl Logins {
    /// Who has logged in with this token.
    pub(super) fn get(&self, token: Digest) -> Option<LoginId> {
        self.lock().all.get(&token).map(LoggedIn::id)
    }

    /// Remembers a token. A token that is known keeps its first login: requests may be using that
    /// login, and dropping it would end them.
    pub(super) fn add(
        &self,
        (token, ends_at): (Digest, Timestamp),
        login: LoggedIn,
        now: Timestamp,
    ) -> LoginId {
        let id = login.id();
        let mut logins = self.lock();
        if let Some(first) = logins.all.get(&token) {
            return first.id();
        }
        logins.make_room(now);
        logins.all.insert(token, login);
        logins.order.push_back((token, ends_at));
        id
    }

    fn lock(&self) -> MutexGuard<'_, Remembered> {
        // Poisoning is harmless: a token that is in only one of the two collections is checked
        // again, or forgotten early.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expired_tokens_are_forgotten_before_an_older_one_that_is_valid() {
        let lasting = (Digest([1; 32]), Timestamp(9_000));
        let brief = (Digest([2; 32]), Timestamp(2_000));
        let keeps_the_oldest = |now| {
            let mut logins = Remembered::default();
            logins.order.push_back(lasting);
            logins.order.resize(LOGINS_MAX, brief);
            logins.make_room(Timestamp(now));
            assert_eq!(logins.order.len(), LOGINS_MAX - 1);
            logins.order.contains(&lasting)
        };
        assert!(keeps_the_oldest(2_000));
        assert!(!keeps_the_oldest(1_999), "all are valid");
    }
}
