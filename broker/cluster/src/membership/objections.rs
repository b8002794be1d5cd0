//! Records why peer connections were rejected, in either direction.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a repeated log message is suppressed.
const SAY_AGAIN: Duration = Duration::from_secs(60);

/// The most messages that are tracked for suppression.
const SAID_MAX: usize = 256;

/// The reasons for which nodes refused this one, or this node refused others.
#[derive(Default)]
pub(super) struct PeerRejections {
    /// The last reason, while this node was in no cluster.
    last: Mutex<Option<String>>,
    said: Mutex<BTreeMap<String, Instant>>,
}

impl PeerRejections {
    pub(super) fn note(&self, reason: &str) {
        *self.last.lock() = Some(reason.to_owned());
    }

    pub(super) fn last(&self) -> Option<String> {
        self.last.lock().clone()
    }

    /// Clears the last reason.
    pub(super) fn settle(&self) {
        self.last.lock().take();
    }

    /// Whether `sentence` was not logged recently. If so, it counts as logged from now on.
    pub(super) fn should_log(&self, sentence: &str) -> bool {
        let mut said = self.said.lock();
        said.retain(|_, at| at.elapsed() < SAY_AGAIN);
        if said.contains_key(sentence) || said.len() >= SAID_MAX {
            return false;
        }
        said.insert(sentence.to_owned(), Instant::now());
        true
    }
}
