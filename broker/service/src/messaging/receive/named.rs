//! Tracks the named long polls on this node, so that a retry can stop them from leasing messages.
//!
//! A client that stops closes its poll, asks what that has leased, and releases its messages. The
//! close can arrive last, and the poll would then lease a released message for nobody.

use std::collections::HashMap;

use parking_lot::Mutex;
use tokio::sync::watch;

/// Identifies a named receive by its queue's full name and the nonce of its `attempt`.
pub(super) type Key = (String, u64);

/// The named receives that may be waiting.
#[derive(Default)]
pub(in crate::messaging) struct NamedPolls(Mutex<HashMap<Key, watch::Sender<bool>>>);

/// Keeps a receive registered until it is dropped.
pub(super) struct Poll<'p> {
    polls: &'p NamedPolls,
    key: Key,
    is_ended: Option<watch::Receiver<bool>>,
}

impl NamedPolls {
    pub(super) fn begin(&self, key: Key) -> Poll<'_> {
        let is_ended = self.0.lock().entry(key.clone()).or_default().subscribe();
        Poll {
            polls: self,
            key,
            is_ended: Some(is_ended),
        }
    }

    /// Ends the polls of an attempt, and returns when they can lease no more.
    pub(super) async fn end(&self, key: &Key) {
        let Some(is_ended) = self.0.lock().remove(key) else {
            return;
        };
        is_ended.send_replace(true);
        is_ended.closed().await;
    }
}

impl Poll<'_> {
    pub(super) async fn ended(&self) {
        if let Some(mut is_ended) = self.is_ended.clone() {
            // An error means that the repeat has gone too.
            let _ = is_ended.wait_for(|is_ended| *is_ended).await;
        }
    }

    /// Unregisters the poll, which unblocks a waiting retry. Returns whether a retry stopped it.
    pub(super) fn finish(self) -> bool {
        let is_ended = self.is_ended.as_ref();
        is_ended.is_some_and(|is_ended| *is_ended.borrow())
    }
}

impl Drop for Poll<'_> {
    fn drop(&mut self) {
        self.is_ended = None;

        let mut polls = self.polls.0.lock();
        if polls.get(&self.key).is_some_and(watch::Sender::is_closed) {
            polls.remove(&self.key);
        }
    }
}
