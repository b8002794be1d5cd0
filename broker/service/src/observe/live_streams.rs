//! Counts and limits open stats and task streams, each of which costs the node continuous work.

use std::sync::Arc;

use millrace_model::limit;
use parking_lot::{Mutex, MutexGuard};

use crate::{Observe, Principal, ServiceError};

/// Most streams of one user, so that no user can exhaust the node's limit.
const OF_A_USER_MAX: usize = limit::LIVE_STREAMS_MAX / 2;

/// One entry for each open stream: the user's name, or `None` for a caller who is no user.
#[derive(Debug, Default)]
pub(crate) struct LiveStreams(Mutex<Vec<Option<String>>>);

/// The permission to keep one stream open, until it is dropped.
#[derive(Debug)]
pub struct LiveStreamPermit {
    streams: Arc<LiveStreams>,
    who: Option<String>,
}

impl LiveStreams {
    fn lock(&self) -> MutexGuard<'_, Vec<Option<String>>> {
        self.0.lock()
    }
}

impl Drop for LiveStreamPermit {
    fn drop(&mut self) {
        let mut owners = self.streams.lock();
        if let Some(index) = owners.iter().position(|who| *who == self.who) {
            owners.swap_remove(index);
        }
    }
}

impl Observe<'_> {
    /// Takes a permit for one more stream of stats or tasks.
    ///
    /// # Errors
    /// `too_many_streams`.
    pub fn open_live_stream(self, principal: Principal) -> Result<LiveStreamPermit, ServiceError> {
        let me = self.auth().me(principal);
        let user = me.user.map(|user| user.name.full(me.account).to_string());
        let who = user.or_else(|| me.subject.map(|subject| subject.name.clone()));

        let streams = Arc::clone(&self.state.live_streams);
        let mut owners = streams.lock();
        let caller_streams = owners.iter().filter(|owner| **owner == who).count();
        if owners.len() >= limit::LIVE_STREAMS_MAX
            || (who.is_some() && caller_streams >= OF_A_USER_MAX)
        {
            let detail = "the limit of open stats and task streams is reached, for this node or \
                          for the user: try another node";
            return Err(ServiceError::problem("", "too_many_streams", detail));
        }

        owners.push(who.clone());
        drop(owners);
        Ok(LiveStreamPermit { streams, who })
    }
}
