//! The sends that a handler has begun. Its call ends only when they have their results.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use tokio::sync::watch;

use crate::error::Error;

tokio::task_local! {
    static CURRENT: Sends;
}

#[derive(Default)]
struct State {
    unfinished: usize,
    failures: Vec<(Attention, Error)>,
}

/// The sends of one call of a handler, through any client.
#[derive(Clone, Default)]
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
        let (_, error) = failures.find(|(attention, _)| !attention.0.load(SeqCst))?;
        Some(error.clone())
    }
}

/// Whether the application has taken the result of a send, or is waiting for it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Attention(Arc<AtomicBool>);

impl Attention {
    pub(crate) fn set(&self, is_paid: bool) {
        self.0.store(is_paid, SeqCst);
    }
}

/// A send of a handler, which is unfinished until this is dropped.
pub(crate) struct OwnSend {
    sends: Sends,
    pub(crate) attention: Attention,
    failure: Option<Error>,
}

impl OwnSend {
    /// Returns `None` outside the task of a handler.
    pub(crate) fn begin() -> Option<Self> {
        let sends = Sends::current()?;
        sends.0.send_modify(|state| state.unfinished += 1);

        Some(Self {
            sends,
            attention: Attention::default(),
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
        self.sends.0.send_modify(|state| {
            state.unfinished -= 1;
            if let Some(error) = self.failure.take() {
                state.failures.push((self.attention.clone(), error));
            }
        });
    }
}
