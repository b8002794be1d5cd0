//! A watch channel for openraft, with one list of waiters.
//!
//! openraft updates about 15 channels for each commit, and nobody waits on most of them. Tokio's
//! channel notifies eight lists each time, which pays off only with very many receivers.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use openraft::rt::watch::{self, RecvError, SendError};
use parking_lot::{RwLock, RwLockReadGuard};
use tokio::sync::Notify;
use tokio::task::coop::cooperative;

pub(crate) struct Watch;

struct Shared<T> {
    value: RwLock<T>,
    /// The number of changes. It rises while `value` is locked, so that a reader sees both or none.
    version: AtomicU64,
    senders: AtomicUsize,
    receivers: AtomicUsize,
    /// Notified after a change, and when the last sender is dropped.
    changed: Notify,
}

pub(crate) struct Sender<T>(Arc<Shared<T>>);

pub(crate) struct Receiver<T> {
    shared: Arc<Shared<T>>,
    seen: u64,
}

impl<T> Shared<T> {
    fn receiver(self: &Arc<Self>, seen: u64) -> Receiver<T> {
        self.receivers.fetch_add(1, SeqCst);
        let shared = Arc::clone(self);
        Receiver { shared, seen }
    }
}

impl watch::Watch for Watch {
    type Sender<T: Send + Sync> = Sender<T>;
    type Receiver<T: Send + Sync> = Receiver<T>;
    type Ref<'a, T: Send + 'a> = RwLockReadGuard<'a, T>;

    fn channel<T: Send + Sync>(value: T) -> (Sender<T>, Receiver<T>) {
        let shared = Arc::new(Shared {
            value: RwLock::new(value),
            version: AtomicU64::new(0),
            senders: AtomicUsize::new(1),
            receivers: AtomicUsize::new(0),
            changed: Notify::new(),
        });
        let receiver = shared.receiver(0);
        (Sender(shared), receiver)
    }
}

impl<T: Send + Sync> watch::WatchSender<Watch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        if self.0.receivers.load(SeqCst) == 0 {
            return Err(SendError(value));
        }
        self.send_if_modified(|current| {
            *current = value;
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let mut value = self.0.value.write();
        if !modify(&mut value) {
            return false;
        }
        self.0.version.fetch_add(1, SeqCst);
        drop(value);
        self.0.changed.notify_waiters();
        true
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.0.value.read()
    }

    fn subscribe(&self) -> Receiver<T> {
        self.0.receiver(self.0.version.load(SeqCst))
    }
}

impl<T: Send + Sync> watch::WatchReceiver<Watch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        cooperative(async {
            loop {
                // It sees each notification from now on, so none is lost after the checks.
                let notified = self.shared.changed.notified();
                // Read first, so that the last sender's final value is not missed.
                let is_closed = self.shared.senders.load(SeqCst) == 0;
                let version = self.shared.version.load(SeqCst);
                if std::mem::replace(&mut self.seen, version) != version {
                    return Ok(());
                }
                if is_closed {
                    return Err(RecvError(()));
                }
                notified.await;
            }
        })
        .await
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.shared.value.read()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        let value = self.shared.value.read();
        self.seen = self.shared.version.load(SeqCst);
        value
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.senders.fetch_add(1, SeqCst);
        Self(Arc::clone(&self.0))
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.0.senders.fetch_sub(1, SeqCst) == 1 {
            self.0.changed.notify_waiters();
        }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        self.shared.receiver(self.seen)
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.shared.receivers.fetch_sub(1, SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use openraft::rt::AsyncRuntime as _;
    use openraft::rt::testing::Suite;

    use super::watch::{Watch as _, WatchReceiver as _, WatchSender as _};
    use super::*;
    use crate::platform::Runtime;

    type Conformance = Suite<Runtime>;

    #[test]
    fn it_passes_the_tests_of_openraft() {
        Runtime::new(2).block_on(async {
            Conformance::test_watch_init_value().await;
            Conformance::test_watch_overwrite_init_value().await;
            Conformance::test_watch_send_error_no_receiver().await;
            Conformance::test_watch_send_if_modified().await;
            Conformance::test_watch_wait_until_ge().await;
            Conformance::test_watch_wait_until().await;
            Conformance::test_watch_changed_marks_as_seen().await;
            Conformance::test_watch_borrow_and_update_marks_seen().await;
            Conformance::test_watch_changed_returns_immediately_when_unseen().await;
            Conformance::test_watch_changed_reports_final_value_before_close().await;
            Conformance::test_watch_multiple_borrow_then_changed().await;
            Conformance::test_watch_wait_loop_pattern().await;
            Conformance::test_watch_multiple_receivers().await;
            Conformance::test_watch_subscribe().await;
        });
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn no_change_is_lost_between_threads() {
        const LAST: u32 = 20_000;
        let ((ping, mut pinged), (pong, mut ponged)) = (Watch::channel(0), Watch::channel(0));
        let echo = tokio::spawn(async move {
            while pinged.changed().await.is_ok() {
                pong.send(*pinged.borrow_and_update()).unwrap();
            }
        });
        for number in 1..=LAST {
            ping.send(number).unwrap();
            assert_eq!(ponged.wait_until_ge(&number).await.unwrap(), number);
        }
        drop(ping);
        echo.await.unwrap();
    }
}
