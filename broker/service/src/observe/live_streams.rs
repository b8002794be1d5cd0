//! Who has a stream of figures or tasks open. Each costs the node something all the time.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use millrace_model::limit;

use crate::{Principal, Service, ServiceError};

/// Most streams of one user: others find room, whatever somebody does.
const OF_A_USER_MAX: usize = limit::LIVE_STREAMS_MAX / 2;

/// One entry for each open stream: the user's name, or `None` for a caller who is no user.
#[derive(Debug, Default)]
pub(crate) struct Lookers(Mutex<Vec<Option<String>>>);

/// The place of a client that looks again and again, given back when it is dropped.
#[derive(Debug)]
pub struct Looking {
    lookers: Arc<Lookers>,
    who: Option<String>,
}

impl Lookers {
    fn lock(&self) -> MutexGuard<'_, Vec<Option<String>>> {
        // A name is added or removed as a whole.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Looking {
    fn drop(&mut self) {
        let mut all = self.lookers.lock();
        if let Some(own) = all.iter().position(|who| *who == self.who) {
            all.swap_remove(own);
        }
    }
}

impl Service {
    /// Takes a place for one more stream of figures or tasks.
    ///
    /// # Errors
    /// `too_many_streams`.
    pub fn begin_looking(&self, principal: Principal) -> Result<Looking, ServiceError> {
        let me = self.me(principal);
        let user = me.user.map(|user| user.name.full(me.account).to_string());
        let who = user.or_else(|| me.subject.map(|subject| subject.name.clone()));
        let lookers = Arc::clone(self.lookers());
        let mut all = lookers.lock();
        let own = all.iter().filter(|it| **it == who).count();
        if all.len() >= limit::LIVE_STREAMS_MAX || (who.is_some() && own >= OF_A_USER_MAX) {
            let detail = "this node keeps as many streams of figures and tasks open as it may, or \
                          as one user may have: try another one";
            return Err(ServiceError::problem("", "too_many_streams", detail));
        }
        all.push(who.clone());
        drop(all);
        Ok(Looking { lookers, who })
    }
}
