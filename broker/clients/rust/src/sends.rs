//! The sends that a handler has begun. Its call ends only when they have their results.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use tokio::sync::watch;

use crate::error::Error;

tokio::task_local! {
    static CURRENT: Sends;
}

#[derive(Debug, Default)]
struct State {
    unfinished: usize,
    failures: Vec<(Arc<Marks>, Error)>,
}

#[derive(Debug, Default)]
struct Marks {
    /// True once the application has awaited the send or read its result.
    is_seen: AtomicBool,
    /// Whether the send no longer counts as unfinished.
    has_ended: AtomicBool,
}

/// The sends of one call of a handler, through any client.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sends(watch::Sender<State>);

impl Sends {
    /// Runs a handler, and takes note of the sends that its task begins.
    pub(crate) fn track<F: Future>(&self, handler: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), handler)
    }

    /// Returns those of the handler whose task this is.
    pub(crate) fn current() -> Option<Self> {
        CURRENT.try_with(Self::clone).ok()
    }

    /// Waits for all results, and returns the first failure that the application has ignored.
    pub(crate) async fn ignored_failure(&self) -> Option<Error> {
        let mut changes = self.0.subscribe();
        let state = changes.wait_for(|state| state.unfinished == 0).await.ok()?;

        let mut failures = state.failures.iter();
        let (_, error) = failures.find(|(marks, _)| !marks.is_seen.load(SeqCst))?;
        Some(error.clone())
    }
}

/// Tells a handler's call what the application does about one of its sends.
#[derive(Clone, Debug)]
pub(crate) struct Attention {
    sends: Sends,
    marks: Arc<Marks>,
}

impl Attention {
    /// From now on, a failure of the send is the application's to handle.
    pub(crate) fn mark_seen(&self) {
        self.marks.is_seen.store(true, SeqCst);
    }

    /// If the application was waiting, as under a timeout, the call stops waiting too.
    pub(crate) fn withdraw(&self) {
        if self.marks.is_seen.load(SeqCst) {
            self.end(None);
        }
    }

    fn end(&self, failure: Option<Error>) {
        if self.marks.has_ended.swap(true, SeqCst) {
            return;
        }

        self.sends.0.send_modify(|state| {
            state.unfinished -= 1;
            if let Some(error) = failure {
                state.failures.push((self.marks.clone(), error));
            }
        });
    }
}

/// A send of a handler, which is unfinished until this is dropped.
pub(crate) struct OwnSend {
    pub(crate) attention: Attention,
    failure: Option<Error>,
}

impl OwnSend {
    /// Returns `None` outside the task of a handler.
    pub(crate) fn begin() -> Option<Self> {
        let sends = Sends::current()?;
        sends.0.send_modify(|state| state.unfinished += 1);

        Some(Self {
            attention: Attention {
                sends,
                marks: Arc::default(),
            },
            // It stands if the task that sends the event fails.
            failure: Some(Error::sender_failed()),
        })
    }

    pub(crate) fn finish(mut self, failure: Option<&Error>) {
        self.failure = failure.cloned();
    }
}

impl Drop for OwnSend {
    fn drop(&mut self) {
        self.attention.end(self.failure.take());
    }
}
