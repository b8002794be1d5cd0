//! [`Logins`]: the tokens that were checked. A check takes as long as ten requests.

use std::collections::{HashMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};

use millrace_model::digest::Digest;
use millrace_service::{LoggedIn, LoginId};

/// Most tokens that are remembered. With one more, the oldest is checked again when it comes.
const LOGINS_MAX: usize = 10_000;

/// Who has logged in, by the digest of the token.
#[derive(Default)]
pub(super) struct Logins(Mutex<Remembered>);

#[derive(Default)]
struct Remembered {
    all: HashMap<Digest, LoggedIn>,
    /// The oldest first.
    order: VecDeque<Digest>,
}

impl Logins {
    /// Who has logged in with this token.
    pub(super) fn get(&self, token: Digest) -> Option<LoginId> {
        self.lock().all.get(&token).map(LoggedIn::id)
    }

    /// Remembers a token. A token that is known keeps its first login: requests may be using that
    /// login, and dropping it would end them.
    pub(super) fn add(&self, token: Digest, login: LoggedIn) -> LoginId {
        let id = login.id();
        let mut logins = self.lock();
        if let Some(first) = logins.all.get(&token) {
            return first.id();
        }
        logins.all.insert(token, login);
        logins.order.push_back(token);
        if logins.order.len() > LOGINS_MAX
            && let Some(oldest) = logins.order.pop_front()
        {
            logins.all.remove(&oldest);
        }
        id
    }

    fn lock(&self) -> MutexGuard<'_, Remembered> {
        // Poisoning is harmless: a token that is in only one of the two collections is checked
        // again, or forgotten early.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
