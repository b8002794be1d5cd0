//! Counts and limits open stats and task streams, each of which costs the node continuous work.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use millrace_model::limit;

use crate::{Observe, Principal, ServiceError};

/// Most streams of one user: others find room, whatever somebody does.
const OF_A_USER_MAX: usize = limit::LIVE_STREAMS_MAX / 2;

/// One entry for each open stream: the user's name, or `None` for a caller who is no user.
#[derive(Debug, Default)]
pub(crate) struct LiveStreams(Mutex<Vec<Option<String>>>);

/// The place of a client that looks again and again, given back when it is dropped.
#[derive(Debug)]
pub struct LiveStreamPermit {
    streams: Arc<LiveStreams>,
    who: Option<String>,
}

impl LiveStreams {
    fn lock(&self) -> MutexGuard<'_, Vec<Option<String>>> {
        // A name is added or removed as a whole.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for LiveStreamPermit {
    fn drop(&mut self) {
        let mut all = self.streams.lock();
        if let Some(own) = all.iter().position(|who| *who == self.who) {
            all.swap_remove(own);
        }
    }
}

impl Observe<'_> {
    /// Takes a place for one more stream of figures or tasks.
    ///
    /// # Errors
    /// `too_many_streams`.
    pub fn open_live_stream(self, principal: Principal) -> Result<LiveStreamPermit, ServiceError> {
        let me = self.auth().me(principal);
        let user = me.user.map(|user| user.name.full(me.account).to_string());
        let who = user.or_else(|| me.subject.map(|subject| subject.name.clone()));
        let streams = Arc::clone(&self.state.live_streams);
        let mut all = streams.lock();
        let own = all.iter().filter(|it| **it == who).count();
        if all.len() >= limit::LIVE_STREAMS_MAX || (who.is_some() && own >= OF_A_USER_MAX) {
            let detail = "the limit of open stats and task streams is reached, for this node or \
                          for the user: try another node";
            return Err(ServiceError::problem("", "too_many_streams", detail));
        }
        all.push(who.clone());
        drop(all);
        Ok(LiveStreamPermit { streams, who })
    }
}
