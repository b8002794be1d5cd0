//! [`Logins`]: a cache of verified tokens. Verifying one costs as much as ten requests.

use std::collections::{HashMap, VecDeque};

use millrace_model::Timestamp;
use millrace_model::base::digest::Digest;
use millrace_service::{LoggedIn, LoginId};
use parking_lot::Mutex;

/// Maximum number of cached tokens. An evicted token's running requests end, and the token is
/// verified again at its next use.
const LOGINS_MAX: usize = 10_000;

/// Logins by the digest of their token.
#[derive(Default)]
pub(super) struct Logins(Mutex<Cache>);

#[derive(Default)]
struct Cache {
    by_token: HashMap<Digest, LoggedIn>,
    /// The tokens and their expiry times, in insertion order.
    order: VecDeque<(Digest, Timestamp)>,
}

impl Cache {
    /// Evicts an expired token if there is one, and otherwise the oldest. Expired tokens go first
    /// because streams may be using the valid ones.
    fn evict_if_full(&mut self, now: Timestamp) {
        if self.order.len() < LOGINS_MAX {
            return;
        }
        let expired = self.order.iter().position(|(_, ends_at)| *ends_at <= now);
        if let Some((token, _)) = self.order.remove(expired.unwrap_or(0)) {
            self.by_token.remove(&token);
        }
    }
}

impl Logins {
    pub(super) fn get(&self, token: Digest) -> Option<LoginId> {
        self.0.lock().by_token.get(&token).map(LoggedIn::id)
    }

    /// Caches a login. A token that is already cached keeps its first login, because dropping that
    /// login would end the requests that use it.
    pub(super) fn add(
        &self,
        token: Digest,
        ends_at: Timestamp,
        login: LoggedIn,
        now: Timestamp,
    ) -> LoginId {
        let id = login.id();
        let mut logins = self.0.lock();
        if let Some(first) = logins.by_token.get(&token) {
            return first.id();
        }
        logins.evict_if_full(now);
        logins.by_token.insert(token, login);
        logins.order.push_back((token, ends_at));
        id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expired_tokens_are_evicted_before_older_valid_ones() {
        let lasting = (Digest([1; 32]), Timestamp(9_000));
        let brief = (Digest([2; 32]), Timestamp(2_000));
        let keeps_the_oldest = |now| {
            let mut logins = Cache::default();
            logins.order.push_back(lasting);
            logins.order.resize(LOGINS_MAX, brief);
            logins.evict_if_full(Timestamp(now));
            assert_eq!(logins.order.len(), LOGINS_MAX - 1);
            logins.order.contains(&lasting)
        };
        assert!(keeps_the_oldest(2_000));
        assert!(!keeps_the_oldest(1_999), "all are valid");
    }
}
