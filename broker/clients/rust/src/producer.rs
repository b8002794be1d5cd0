//! The client's buffer, and a task for each destination that has events in it.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use crate::batch::{Accepted, Batcher, Buffered};
use crate::error::{Error, ErrorKind, Result};
use crate::event::Event;
use crate::ledger::{Ledger, Report};
use crate::linger::Linger;
use crate::room::Room;
use crate::sends::{Attention, OwnSend};
use crate::sync::lock;
use crate::telemetry::Span;
use crate::transport::Transport;

/// What an event's channel and bookkeeping take, generously.
const EVENT_OVERHEAD: usize = 2048;
const LINGERS_MAX: usize = 1000;

/// The result of an event in the buffer. Dropping it does not withdraw the event.
///
/// If a handler never polls it, a failure of the event fails the handler's call. Dropping it after
/// a poll, as a timeout does, gives the event up: the ack neither waits for it nor depends on it.
#[derive(Debug)]
pub struct Pending {
    result: oneshot::Receiver<Result<Accepted>>,
    /// Of a handler's send, until its result is taken.
    attention: Option<Attention>,
}

impl Future for Pending {
    type Output = Result<Accepted>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Some(attention) = &self.attention {
            attention.mark_seen();
        }

        let result = ready!(Pin::new(&mut self.result).poll(context));
        self.attention = None;
        Poll::Ready(result.unwrap_or_else(|_| Err(Error::sender_failed())))
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if let Some(attention) = &self.attention {
            attention.withdraw();
        }
    }
}

/// Shared by a client's clones. The last one is usually dropped because `main` returns.
pub(crate) struct DropWarning(pub(crate) Arc<Producer>);

impl Drop for DropWarning {
    fn drop(&mut self) {
        let count = Arc::strong_count(&self.0.unfinished) - 1;
        if count > 0 {
            tracing::warn!(
                target: "millrace_client",
                "a client was dropped with {count} buffered events, which are lost if the process \
                 ends now; await `close` first"
            );
        }
    }
}

pub(crate) struct Producer {
    pub(crate) ledger: Ledger,
    transport: Arc<Transport>,
    room: Arc<Room>,
    destinations: Mutex<HashMap<String, mpsc::UnboundedSender<Buffered>>>,
    /// Of the idle destinations whose last wait was a miss, for their next burst.
    lingers: Mutex<HashMap<String, Linger>>,
    abandoned: CancellationToken,
    /// Each event holds a clone. Unlike its entry in the ledger, that goes before its result.
    unfinished: Arc<()>,
}

impl Producer {
    pub(crate) fn new(transport: Arc<Transport>, capacity: usize) -> Self {
        Self {
            ledger: Ledger::default(),
            transport,
            room: Arc::new(Room::new(capacity)),
            destinations: Mutex::default(),
            lingers: Mutex::default(),
            abandoned: CancellationToken::new(),
            unfinished: Arc::default(),
        }
    }

    /// Closes the buffer, and fails the events in it. They are reported as pending only.
    pub(crate) async fn abandon(&self) -> Report {
        self.ledger.refuse_entries();
        let end = self.ledger.end();
        let report = self.ledger.report(end);
        self.abandoned.cancel();
        self.ledger.flush(end).await;
        drop(self.ledger.report(end));
        report
    }

    pub(crate) async fn add(
        self: &Arc<Self>,
        name: &str,
        path: &str,
        event: Event,
    ) -> Result<Pending> {
        let (span, event) = Span::send(name, event.complete()?);
        let is_bytes = event.is_bytes();
        let (key, body) = (event.attribute("partitionkey"), event.encode()?);
        let place = self.room.line_up(path, key.clone());
        let room = place.take(body.len() + EVENT_OVERHEAD).await;
        let room = room.inspect_err(|error| span.fail(error))?;
        let entry = self.ledger.enter().inspect_err(|error| span.fail(error))?;

        let (reply, result) = oneshot::channel();
        let unfinished = self.unfinished.clone();
        let own_send = OwnSend::begin();
        let attention = own_send.as_ref().map(|send| send.attention.clone());
        let finish = move |mut result: Result<Accepted>| {
            if let Err(error) = &mut result {
                if is_bytes && error.kind == ErrorKind::TooLarge {
                    error.detail += "; bytes travel as base64, so about 768 KiB of them fill 1 MiB";
                }
                entry.fail(error);
                span.fail(error);
            }

            drop(unfinished);
            if let Some(own_send) = own_send {
                own_send.finish(result.as_ref().err());
            }
            // The caller need not wait for the result.
            let _ = reply.send(result);
            drop((room, entry));
        };

        let event = Buffered::new(body, key, Box::new(finish));
        let dispatched = place.unless_failed(|| self.dispatch(path, event));
        if let (Err(_), Some(attention)) = (&dispatched, &attention) {
            // The caller gets this error, so it is not ignored.
            attention.mark_seen();
        }
        dispatched?;
        Ok(Pending { result, attention })
    }

    fn dispatch(self: &Arc<Self>, path: &str, event: Buffered) {
        let mut destinations = lock(&self.destinations);
        // A task that has panicked leaves its inbox behind.
        let unsent = match destinations.get(path) {
            Some(inbox) => inbox.send(event).err().map(|it| it.0),
            None => Some(event),
        };
        if let Some(event) = unsent {
            let (sender, inbox) = mpsc::unbounded_channel();
            destinations.insert(path.to_owned(), sender);
            let batcher = Batcher::new(
                self.transport.clone(),
                self.room.clone(),
                self.abandoned.clone(),
                path,
                event,
                inbox,
            );
            self.transport
                .background
                .spawn(self.clone().serve(path.to_owned(), batcher));
        }
    }

    async fn serve(self: Arc<Self>, path: String, mut batcher: Batcher) {
        let mut linger = lock(&self.lingers).remove(&path).unwrap_or_default();
        loop {
            batcher.step(&mut linger).await;
            // Under the lock, so that no event arrives between the check and the removal.
            let mut destinations = lock(&self.destinations);
            if batcher.is_empty() {
                destinations.remove(&path);
                break;
            }
        }
        if linger.has_missed() {
            let mut lingers = lock(&self.lingers);
            if lingers.len() >= LINGERS_MAX {
                lingers.clear();
            }
            lingers.insert(path, linger);
        }
    }
}
