//! The client's buffer, and a task for each destination that has events in it.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use tokio::sync::{mpsc, oneshot};

use crate::batch::{Accepted, Batcher, Buffered};
use crate::error::{Error, ErrorKind, Result};
use crate::event::Event;
use crate::ledger::Ledger;
use crate::room::Room;
use crate::telemetry::Span;
use crate::transport::{Transport, lock};

/// What an event's channel and bookkeeping take, generously.
const EVENT_OVERHEAD: usize = 2048;

/// The result of an event in the buffer. Dropping it does not withdraw the event.
#[derive(Debug)]
pub struct Pending(oneshot::Receiver<Result<Accepted>>);

impl Future for Pending {
    type Output = Result<Accepted>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let detail = "the task that was sending the event has failed";
        let result = Pin::new(&mut self.0).poll(context);
        result.map(|it| it.unwrap_or_else(|_| Err(Error::new(ErrorKind::OutcomeUnknown, detail))))
    }
}

pub(crate) struct Producer {
    pub(crate) ledger: Ledger,
    transport: Arc<Transport>,
    room: Arc<Room>,
    destinations: Mutex<HashMap<String, mpsc::UnboundedSender<Buffered>>>,
}

impl Producer {
    pub(crate) fn new(transport: Arc<Transport>, capacity: usize) -> Self {
        Self {
            ledger: Ledger::default(),
            transport,
            room: Arc::new(Room::new(capacity)),
            destinations: Mutex::default(),
        }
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
        let (reply, pending) = oneshot::channel();
        let finish = move |mut result: Result<Accepted>| {
            if let Err(error) = &mut result {
                if is_bytes && error.kind == ErrorKind::TooLarge {
                    error.detail += "; bytes travel as base64, so about 768 KiB of them fill 1 MiB";
                }
                span.fail(error);
            }
            // The caller need not wait for the result.
            let _ = reply.send(result);
            drop((room, entry));
        };
        let event = Buffered::new(body, key, Box::new(finish));
        place.unless_failed(|| self.dispatch(path, event))?;
        Ok(Pending(pending))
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
        loop {
            batcher.step().await;
            // Under the lock, so that no event arrives between the check and the removal.
            let mut destinations = lock(&self.destinations);
            if batcher.is_empty() {
                destinations.remove(&path);
                return;
            }
        }
    }
}
