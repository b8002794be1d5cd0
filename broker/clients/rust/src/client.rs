//! The client, and its topics and queues.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use reqwest::Method;
use tokio::time::{Instant, timeout};

use crate::batch::Accepted;
use crate::error::{Error, ErrorKind, Result};
use crate::event::Event;
use crate::leases::Leases;
use crate::ledger::Report;
use crate::message::Message;
use crate::producer::{DropWarning, Pending, Producer};
use crate::receive::{Arguments, Receives};
use crate::request::{Request, escape};
use crate::retry::{FOREVER, Retries};
use crate::sends::Sends;
use crate::transport::Transport;
use crate::verdict::Verdict;
use crate::worker::{Worker, Workers};

/// A connection to a broker. Clones are cheap, and share the buffer and the connections.
///
/// Its futures need a tokio runtime with time enabled. Each thread may have its own.
#[derive(Clone)]
pub struct Client {
    transport: Arc<Transport>,
    producer: Arc<Producer>,
    receives: Arc<Receives>,
    workers: Workers,
    _drop_warning: Arc<DropWarning>,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Client").field(&self.transport).finish()
    }
}

impl Client {
    pub(crate) fn new(transport: Transport, buffer_bytes: usize) -> Self {
        let transport = Arc::new(transport);
        let producer = Arc::new(Producer::new(transport.clone(), buffer_bytes));
        let workers = Workers::default();
        Self {
            _drop_warning: Arc::new(DropWarning(producer.clone())),
            transport,
            producer,
            receives: Arc::new(Receives::new(workers.clone())),
            workers,
        }
    }

    /// The topic with this name. This sends no request.
    pub fn topic(&self, name: &str) -> Topic {
        let path = format!("/v1/topics/{}", escape(name)).into();
        Topic {
            client: self.clone(),
            name: name.into(),
            path,
        }
    }

    /// The queue with this name. This sends no request.
    pub fn queue(&self, name: &str) -> Queue {
        let leases = Leases {
            transport: self.transport.clone(),
            path: format!("/v1/queues/{}", escape(name)).into(),
            limit: FOREVER,
            health: None,
        };
        Queue {
            client: self.clone(),
            name: name.into(),
            leases,
        }
    }

    /// Prepares a call of any route, such as `/v1/queues`.
    ///
    /// It refuses what it cannot send unchanged as one request with one JSON response.
    pub fn request(&self, method: Method, path: &str) -> Request {
        Request::new(
            self.transport.clone(),
            self.producer.ledger.clone(),
            method,
            path,
        )
    }

    /// Waits until the events that are in the buffer now have their results.
    pub async fn flush(&self) {
        let ledger = &self.producer.ledger;
        ledger.flush(ledger.end()).await;
    }

    /// Like [`flush`](Self::flush), for at most `limit`. Pending events are still being sent.
    pub async fn flush_within(&self, limit: Duration) -> Report {
        let ledger = &self.producer.ledger;
        let end = ledger.end();
        let _ = timeout(limit, ledger.flush(end)).await;
        ledger.report(end)
    }

    /// Stops the workers and flushes. Later calls fail with [`ErrorKind::Closed`], on all clones.
    ///
    /// Returns an error if called from one of this client's handlers, since it waits for them.
    pub async fn close(&self) -> Result<()> {
        // Handlers may still publish during their grace.
        self.workers.close().await?;
        self.producer.ledger.close().await;
        Ok(())
    }

    /// Like [`close`](Self::close), for at most `limit`.
    ///
    /// Pending events then fail with [`ErrorKind::Closed`], or [`ErrorKind::OutcomeUnknown`] if
    /// they may have been stored. Workers that are still stopping go on until their `run` returns.
    pub async fn close_within(&self, limit: Duration) -> Result<Report> {
        timeout(limit, self.close()).await.unwrap_or(Ok(()))?;
        Ok(self.producer.abandon().await)
    }
}

/// A topic.
#[derive(Clone, Debug)]
pub struct Topic {
    client: Client,
    name: Arc<str>,
    path: Arc<str>,
}

impl Topic {
    /// Publishes an event, and waits for its result. Concurrent calls share a request.
    ///
    /// Dropping the future does not withdraw an event that has entered the buffer.
    pub async fn publish(&self, event: Event) -> Result<Accepted> {
        self.enqueue(event).await?.await
    }

    /// Waits only until the event is in the buffer, so that one task can fill a batch in order.
    pub async fn enqueue(&self, event: Event) -> Result<Pending> {
        self.client
            .producer
            .add(&self.name, &self.path, event)
            .await
    }
}

/// A queue.
///
/// The methods that settle fail with [`ErrorKind::LeaseLost`] if leases have ended.
///
/// An `ack`, `nack`, `reject` or `release` of a message that a worker of this client is handling
/// is its verdict from the first poll on. The worker then neither extends nor settles it.
#[derive(Clone, Debug)]
pub struct Queue {
    client: Client,
    name: Arc<str>,
    leases: Leases,
}

impl Queue {
    /// Like [`Topic::publish`].
    pub async fn send(&self, event: Event) -> Result<Accepted> {
        self.enqueue(event).await?.await
    }

    /// Like [`Topic::enqueue`].
    pub async fn enqueue(&self, event: Event) -> Result<Pending> {
        self.client
            .producer
            .add(&self.name, &self.leases.path, event)
            .await
    }

    /// A worker with the default options.
    pub fn worker(&self) -> Worker {
        Worker::new(
            self.name.clone(),
            self.leases.clone(),
            self.client.workers.clone(),
        )
    }

    /// Leases up to `max` messages, waiting up to `wait` for the first.
    ///
    /// Nothing extends these leases, which by default last the queue's `visibility_seconds`.
    ///
    /// # Cancel safety
    ///
    /// This is safe in `select!`. If the future is dropped, the next call with the same arguments
    /// takes over its request. Without such a call in half a second, or when the client closes,
    /// the wait is ended and any messages are released. Close the client before the process ends.
    pub async fn receive(
        &self,
        max: usize,
        wait: Duration,
        lease: Option<Duration>,
    ) -> Result<Vec<Message>> {
        self.client.producer.ledger.check_open()?;
        let wait = wait.min(FOREVER);
        let arguments = Arguments { max, wait, lease };
        self.client.receives.receive(&self.leases, arguments).await
    }

    /// Deletes the messages.
    pub async fn ack(&self, receipts: &[impl AsRef<str>]) -> Result<()> {
        // A handler's ack must not overtake the sends that it began.
        if let Some(sends) = Sends::current()
            && let Some(error) = sends.ignored_failure().await
        {
            return Err(error);
        }

        self.settle(receipts, Verdict::Ack).await
    }

    /// Returns the messages after `delay`, by default the queue's `retry_seconds`.
    pub async fn nack(
        &self,
        receipts: &[impl AsRef<str>],
        delay: Option<Duration>,
        reason: Option<&str>,
    ) -> Result<()> {
        self.settle(receipts, Verdict::Nack(delay, reason.map(Into::into)))
            .await
    }

    /// Dead-letters the messages, or deletes them if there is no dead-letter queue.
    pub async fn reject(&self, receipts: &[impl AsRef<str>], reason: Option<&str>) -> Result<()> {
        self.settle(receipts, Verdict::Reject(reason.map(Into::into)))
            .await
    }

    /// Makes the leases end `lease` from now.
    pub async fn extend(&self, receipts: &[impl AsRef<str>], lease: Duration) -> Result<()> {
        self.settle(receipts, Verdict::Extend(lease)).await
    }

    /// Returns messages that were not tried, so that their receive does not count.
    pub async fn release(&self, receipts: &[impl AsRef<str>]) -> Result<()> {
        self.settle(receipts, Verdict::Release).await
    }

    async fn settle(&self, receipts: &[impl AsRef<str>], verdict: Verdict) -> Result<()> {
        self.client.producer.ledger.check_open()?;
        let owned: Vec<_> = receipts
            .iter()
            .map(|receipt| receipt.as_ref().to_owned())
            .collect();
        if !matches!(verdict, Verdict::Extend(_)) {
            let inboxes = &self.client.workers.inboxes;
            inboxes.announce(&self.leases.path, &owned, &verdict);
        }

        let mut retries = Retries::until(Instant::now() + self.client.transport.timeout, true);
        let lost = self.leases.settle(&verdict, owned, &mut retries).await?;
        let Some(first) = lost.first() else {
            return Ok(());
        };
        let detail = format!(
            "{} of {} receipts have no lease",
            lost.len(),
            receipts.len()
        );
        let error = Error {
            code: first.code.as_str().into(),
            receipts: lost.into_iter().map(|it| it.receipt).collect(),
            ..Error::new(ErrorKind::LeaseLost, detail)
        };
        // An attempt without a response may be what ended the leases.
        let is_repeatable = matches!(verdict, Verdict::Ack | Verdict::Extend(_));
        Err(error.unknown_if(retries.in_doubt && !is_repeatable))
    }
}
