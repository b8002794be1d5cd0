//! The requests of one peer that are under way.

use std::collections::BTreeMap;
use std::future::Future;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use crate::frame::{Kind, Outgoing};

/// Most requests of one connection under way, long polls included.
const REQUESTS_MAX: usize = 16_384;

/// The parts of the answer to a request, or why there is none.
pub type Answer = Result<Vec<Bytes>, String>;

/// The way back to the peer.
#[derive(Clone, Debug)]
pub struct Answers(mpsc::Sender<Outgoing>);

impl Answers {
    /// Answers request `id`. Returns whether the connection is still open.
    pub async fn send(&self, id: u64, answer: Answer) -> bool {
        let (kind, parts) = match answer {
            Ok(parts) => (Kind::Reply, parts),
            Err(reason) => (Kind::Failed, vec![reason.into()]),
        };
        self.0.send(Outgoing { kind, id, parts }).await.is_ok()
    }

    /// Sends a frame without a body, if there is room for it now.
    fn try_send(&self, kind: Kind, id: u64) {
        // Without room the peer hears from this side anyway, or waits until its deadline.
        let _ = self.0.try_send(Outgoing::new(kind, id, Bytes::new()));
    }
}

/// The requests of one peer that are under way. They end with the connection.
#[derive(Debug)]
pub struct Requests {
    answers: Answers,
    tasks: JoinSet<u64>,
    /// The requests that the peer may cancel. Dropping a sender cancels one.
    handles: BTreeMap<u64, oneshot::Sender<()>>,
}

impl Requests {
    pub(crate) fn new(answers: mpsc::Sender<Outgoing>) -> Self {
        Self {
            answers: Answers(answers),
            tasks: JoinSet::new(),
            handles: BTreeMap::new(),
        }
    }

    /// Answers request `id` with the result of `work`, which goes on while further requests are
    /// read. When too many are under way the request is refused.
    pub fn spawn(&mut self, id: u64, work: impl Future<Output = Answer> + Send + 'static) {
        if self.tasks.len() >= REQUESTS_MAX {
            self.answers.try_send(Kind::Overloaded, id);
            return;
        }
        let answers = self.answers.clone();
        let (handle, cancelled) = oneshot::channel();
        self.tasks.spawn(async move {
            // A finished request gets its response even if cancelled: it may hold leases.
            let answer = tokio::select! {
                biased;
                answer = work => answer,
                _ = cancelled => Err("cancelled".to_owned()),
            };
            // The connection may be gone by now.
            answers.send(id, answer).await;
            id
        });
        self.handles.insert(id, handle);
    }

    /// Runs a task that answers many requests, until the connection ends.
    pub fn serve<F>(&mut self, work: impl FnOnce(Answers) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let work = work(self.answers.clone());
        self.tasks.spawn(async move {
            work.await;
            // No request has this id.
            0
        });
    }

    /// Forgets the requests that are answered.
    pub(crate) fn tidy(&mut self) {
        while let Some(done) = self.tasks.try_join_next() {
            if let Ok(id) = done {
                self.handles.remove(&id);
            }
        }
    }

    pub(crate) fn cancel(&mut self, id: u64) {
        self.handles.remove(&id);
    }

    pub(crate) fn pong(&self) {
        self.answers.try_send(Kind::Pong, 0);
    }
}
