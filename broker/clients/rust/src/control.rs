//! What reaches a running worker from outside: stops, pauses and the application's own verdicts.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::mpsc::UnboundedSender;

use crate::health::Health;
use crate::sync::lock;
use crate::verdict::Verdict;

pub(crate) enum Signal {
    /// With a grace that replaces the worker's.
    Stop(Option<Duration>),
    /// [`Health::paused`] has the new state.
    PauseChanged,
    /// The application is about to settle these receipts.
    Settled(HashSet<String>, Verdict),
}

/// Stops a [`Worker`](crate::Worker). Its methods return at once, and do nothing if the worker has
/// ended.
#[derive(Clone, Debug)]
pub struct StopHandle(pub(crate) UnboundedSender<Signal>);

impl StopHandle {
    /// Stops receiving, and cancels the handlers that still run after the worker's grace.
    pub fn stop(&self) {
        let _ = self.0.send(Signal::Stop(None));
    }

    /// Like [`stop`](Self::stop), with another grace. Of several stops, the earliest end applies.
    pub fn stop_with_grace(&self, grace: Duration) {
        let _ = self.0.send(Signal::Stop(Some(grace)));
    }
}

/// Pauses and resumes a [`Worker`](crate::Worker). Its methods return at once.
#[derive(Clone, Debug)]
pub struct PauseHandle {
    pub(crate) signals: UnboundedSender<Signal>,
    pub(crate) health: Health,
}

impl PauseHandle {
    /// Starts no more receives or calls, and releases the messages that have not started.
    ///
    /// Running calls go on.
    pub fn pause(&self) {
        self.set_paused(true);
    }

    /// Ends a pause.
    pub fn resume(&self) {
        self.set_paused(false);
    }

    fn set_paused(&self, is_paused: bool) {
        self.health.set_paused(is_paused);
        let _ = self.signals.send(Signal::PauseChanged);
    }
}

#[derive(Debug)]
struct Inbox {
    queue_path: Arc<str>,
    signals: UnboundedSender<Signal>,
}

/// Reaches the running workers of a client.
#[derive(Clone, Debug, Default)]
pub(crate) struct Inboxes(Arc<Mutex<Vec<Inbox>>>);

impl Inboxes {
    pub(crate) fn add(&self, queue_path: Arc<str>, signals: UnboundedSender<Signal>) {
        let mut inboxes = lock(&self.0);
        inboxes.retain(|inbox| !inbox.signals.is_closed());
        inboxes.push(Inbox {
            queue_path,
            signals,
        });
    }

    /// Tells a queue's workers of a verdict. They read it before anything that happens later.
    pub(crate) fn announce(&self, queue_path: &str, receipts: &[String], verdict: &Verdict) {
        for inbox in lock(&self.0).iter() {
            if *inbox.queue_path == *queue_path {
                let receipts = receipts.iter().cloned().collect();
                let _ = inbox
                    .signals
                    .send(Signal::Settled(receipts, verdict.clone()));
            }
        }
    }
}
