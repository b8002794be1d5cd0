//! The server's requests in flight on one connection.

use std::collections::BTreeMap;
use std::future::Future;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use crate::frame::{Kind, OutgoingFrame};

/// The most requests in flight on one connection, including long polls.
const REQUESTS_MAX: usize = 16_384;

/// The parts of a response's body, or the reason why the request failed.
pub type Response = Result<Vec<Bytes>, String>;

/// Sends responses on one connection.
#[derive(Clone, Debug)]
pub struct Responder(mpsc::Sender<OutgoingFrame>);

impl Responder {
    /// Sends the response to request `id`. Returns whether the connection is still open.
    pub async fn send(&self, id: u64, response: Response) -> bool {
        let (kind, parts) = match response {
            Ok(parts) => (Kind::Reply, parts),
            Err(reason) => (Kind::Failed, vec![reason.into()]),
        };
        self.0.send(OutgoingFrame { kind, id, parts }).await.is_ok()
    }

    /// Sends a frame without a body, unless the queue is full.
    fn try_send(&self, kind: Kind, id: u64) {
        // Dropping the frame is safe. The queued frames prove that this side is alive, and a
        // request without a response ends at its deadline.
        let _ = self.0.try_send(OutgoingFrame::new(kind, id, Bytes::new()));
    }
}

/// The tasks that handle one connection's requests. They are aborted when the connection ends.
#[derive(Debug)]
pub struct Requests {
    responder: Responder,
    /// Each task returns the id of its request.
    tasks: JoinSet<u64>,
    /// The requests that the peer may cancel. Dropping a sender cancels one.
    cancel_senders: BTreeMap<u64, oneshot::Sender<()>>,
}

impl Requests {
    pub(crate) fn new(responder: mpsc::Sender<OutgoingFrame>) -> Self {
        Self {
            responder: Responder(responder),
            tasks: JoinSet::new(),
            cancel_senders: BTreeMap::new(),
        }
    }

    /// Runs `work` in the background, and sends its result as the response to request `id`. Refuses
    /// the request if too many are in flight.
    pub fn spawn(&mut self, id: u64, work: impl Future<Output = Response> + Send + 'static) {
        if self.tasks.len() >= REQUESTS_MAX {
            self.responder.try_send(Kind::Overloaded, id);
            return;
        }
        let responder = self.responder.clone();
        let (cancel_sender, cancelled) = oneshot::channel();
        self.tasks.spawn(async move {
            // A finished request gets its response even if cancelled: it may hold leases.
            let response = tokio::select! {
                biased;
                response = work => response,
                _ = cancelled => Err("cancelled".to_owned()),
            };
            // The connection may be gone by now.
            responder.send(id, response).await;
            id
        });
        self.cancel_senders.insert(id, cancel_sender);
    }

    /// Runs a task that responds to many requests, until the connection ends.
    pub fn serve<F>(&mut self, work: impl FnOnce(Responder) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let work = work(self.responder.clone());
        self.tasks.spawn(async move {
            work.await;
            // No request has this id.
            0
        });
    }

    /// Removes the finished tasks.
    pub(crate) fn reap_finished(&mut self) {
        while let Some(task_result) = self.tasks.try_join_next() {
            if let Ok(id) = task_result {
                self.cancel_senders.remove(&id);
            }
        }
    }

    pub(crate) fn cancel(&mut self, id: u64) {
        self.cancel_senders.remove(&id);
    }

    pub(crate) fn pong(&self) {
        self.responder.try_send(Kind::Pong, 0);
    }
}
