//! The worker as the application sees it: options, run and stop.

use std::error::Error as StdError;
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::control::{Inboxes, PauseHandle, Signal, StopHandle};
use crate::error::{Error, ErrorKind, Result};
use crate::handler::{Failure, Handler, Reporter, erase};
use crate::health::Health;
use crate::leases::Leases;
use crate::message::Message;
use crate::pool::{Options, Pool, interrupted};
use crate::retry::{FOREVER, seconds};

tokio::task_local! {
    /// In a handler, the workers of its client.
    static HANDLING: TaskTracker;
}

/// The running workers of a client, and other work on leases that `close` waits for.
#[derive(Clone, Debug, Default)]
pub(crate) struct Workers {
    pub(crate) closing: CancellationToken,
    pub(crate) tasks: TaskTracker,
    pub(crate) inboxes: Inboxes,
}

impl Workers {
    pub(crate) async fn close(&self) -> Result<()> {
        let is_handler = HANDLING.try_with(|it| TaskTracker::ptr_eq(it, &self.tasks));
        if is_handler.unwrap_or(false) {
            return Err(Error::invalid(
                "a handler cannot close its client; stop the worker",
            ));
        }
        self.closing.cancel();
        self.tasks.close();
        self.tasks.wait().await;
        Ok(())
    }
}

/// Calls a handler for the messages of a queue. [`Queue::worker`](crate::Queue::worker) makes one.
#[derive(Debug)]
#[must_use = "a worker does nothing until it is run"]
pub struct Worker {
    queue: Arc<str>,
    leases: Leases,
    workers: Workers,
    options: Options,
    reporter: Reporter,
    health: Health,
    handle: StopHandle,
    signals: mpsc::UnboundedReceiver<Signal>,
}

impl Worker {
    pub(crate) fn new(queue: Arc<str>, leases: Leases, workers: Workers) -> Self {
        let options = Options {
            concurrency: 1,
            ordered: None,
            follows_kind: false,
            batch_max: 100,
            batch_wait: Duration::from_secs(1),
            narrow: true,
            slow_down: true,
            until_empty: false,
            lease: Duration::from_secs(30),
            handler_timeout: Duration::from_secs(3600),
            grace: Duration::from_secs(20),
        };
        let (sender, signals) = mpsc::unbounded_channel();
        Self {
            queue,
            leases,
            workers,
            options,
            reporter: Reporter::default(),
            health: Health::new(),
            handle: StopHandle(sender),
            signals,
        }
    }

    /// Sets how many handlers run at a time: 1, the default, to 1,000.
    pub fn concurrency(mut self, concurrency: usize) -> Self {
        self.options.concurrency = concurrency;
        self
    }

    /// Handles one message of a key at a time. Set it for FIFO queues, and only for those.
    ///
    /// `false` says that no order is intended. Without either, [`run`](Self::run) keeps no order,
    /// and warns if that breaks a FIFO queue's. [`run_batches`](Self::run_batches) follows the
    /// queue's kind.
    pub fn ordered(mut self, ordered: bool) -> Self {
        self.options.ordered = Some(ordered);
        self
    }

    /// Sets the largest batch of [`run_batches`](Self::run_batches): 1 to 1,000, by default 100.
    pub fn batch_max(mut self, messages: usize) -> Self {
        self.options.batch_max = messages;
        self
    }

    /// Sets how long a batch waits for more messages after its first, by default 1 s.
    pub fn batch_wait(mut self, wait: Duration) -> Self {
        self.options.batch_wait = wait.min(FOREVER);
        self
    }

    /// Sets whether a failed batch is narrowed down to its bad messages, by default `true`.
    ///
    /// After an error or [`Failure::reject`], the handler gets each half of the unsettled messages
    /// again, until the bad ones are alone. Only those use up an attempt, unless over 30 calls in a
    /// row fail: the rest is then nacked. With `false`, the whole batch gets the verdict.
    pub fn narrow(mut self, narrow: bool) -> Self {
        self.options.narrow = narrow;
        self
    }

    /// Sets whether the worker slows down after 10 failed messages in a row, by default `true`.
    ///
    /// It then takes one message at a time, after pauses of up to 2 s, so that an outage uses up
    /// few attempts. After 30 s at most, messages that were never received pass at full speed.
    pub fn slow_down(mut self, slow_down: bool) -> Self {
        self.options.slow_down = slow_down;
        self
    }

    /// Replaces the queue's `visibility_seconds`: 3 s to 12 h, by default 30 s.
    ///
    /// The lease is extended while the handler runs.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.options.lease = Duration::from_secs(seconds(lease));
        self
    }

    /// Sets when a handler is cancelled and its message nacked, by default after an hour.
    ///
    /// A handler that has not returned 5 s after its cancellation is dropped.
    pub fn handler_timeout(mut self, timeout: Duration) -> Self {
        self.options.handler_timeout = timeout.min(FOREVER);
        self
    }

    /// Sets how long handlers may go on after a stop, by default 20 s.
    ///
    /// They are then cancelled, and their messages released.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.options.grace = grace.min(FOREVER);
        self
    }

    /// Makes the worker run until no message is ready and it holds none.
    ///
    /// It waits for ready messages that a limit, a pause or a busy key holds back, if it may read
    /// the queue. It does not wait for delayed messages, such as those that it has nacked with a
    /// delay, or for those of other consumers.
    pub fn until_empty(mut self, until_empty: bool) -> Self {
        self.options.until_empty = until_empty;
        self
    }

    /// Gives each error or panic of a handler, with its message, to `hook` instead of the log.
    ///
    /// A retry or a rejection is not an error, nor is a failure that only narrows a batch down. The
    /// hook must not block. Its panic is logged, and the message is nacked all the same.
    pub fn on_error(
        mut self,
        hook: impl Fn(&(dyn StdError + Send + Sync + 'static), &Message) + Send + Sync + 'static,
    ) -> Self {
        self.reporter.hook = Some(Box::new(hook));
        self
    }

    /// A handle that tells whether this worker is running, connected or paused, and its counts.
    pub fn health(&self) -> Health {
        self.health.clone()
    }

    /// A handle that stops this worker from elsewhere, also from its handler.
    pub fn stop_handle(&self) -> StopHandle {
        self.handle.clone()
    }

    /// A handle that pauses and resumes this worker, also from its handler.
    pub fn pause_handle(&self) -> PauseHandle {
        PauseHandle {
            signals: self.handle.0.clone(),
            health: self.health.clone(),
        }
    }

    /// Works until it is stopped, and returns when all messages are settled.
    ///
    /// Each call of `handler` is a task. `Ok` acks the message, and a panic nacks it. An absent
    /// broker is waited out, and a permanent error stops the worker and is returned. Dropping the
    /// future stops the worker without grace, in the background: its handlers are cancelled, and
    /// dropped after 5 s.
    ///
    /// Await each send. As a safety net, the ack waits for the events that the handler's own task
    /// has put into a buffer and never awaited, and their failure nacks the message. That does not
    /// cover other tasks or threads, or a limiter or pool that runs sends there.
    pub async fn run<H, F>(self, handler: H) -> Result<()>
    where
        H: Fn(Message) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.run_until(handler, pending::<()>()).await
    }

    /// Like [`run`](Self::run), and also stops when `shutdown` completes, such as on a signal.
    pub async fn run_until<H, F>(mut self, handler: H, shutdown: impl Future) -> Result<()>
    where
        H: Fn(Message) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.options.batch_max = 1;
        let batch_handler = move |mut messages: Vec<Message>| handler(messages.swap_remove(0));

        let handler = erase(self.queue.clone(), batch_handler);
        self.work(handler, shutdown).await
    }

    /// Like [`run`](Self::run), with up to [`batch_max`](Self::batch_max) messages in each call.
    ///
    /// `Ok` or a retry is the verdict of each message that the handler has not settled through the
    /// [`Queue`](crate::Queue). An error or a rejection [narrows the batch down](Self::narrow), so
    /// the handler can see a message again: undo a failed call's work, or make it idempotent.
    ///
    /// `concurrency` counts batches. In a FIFO queue, a nack or release also releases the batch's
    /// later messages with that key.
    pub async fn run_batches<H, F>(self, handler: H) -> Result<()>
    where
        H: Fn(Vec<Message>) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.run_batches_until(handler, pending::<()>()).await
    }

    /// Like [`run_batches`](Self::run_batches), and also stops when `shutdown` completes.
    pub async fn run_batches_until<H, F>(mut self, handler: H, shutdown: impl Future) -> Result<()>
    where
        H: Fn(Vec<Message>) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.options.follows_kind = true;

        let handler = erase(self.queue.clone(), handler);
        self.work(handler, shutdown).await
    }

    async fn work(self, handler: Handler, shutdown: impl Future) -> Result<()> {
        self.check()
            .inspect_err(|error| self.leases.warn("the worker cannot start", error))?;
        let Workers {
            closing,
            tasks,
            inboxes,
        } = self.workers;
        inboxes.add(self.leases.path.clone(), self.handle.0.clone());

        let own_tasks = tasks.clone();
        let marked: Handler = Box::new(move |messages, cancellation| {
            Box::pin(HANDLING.scope(own_tasks.clone(), handler(messages, cancellation)))
        });
        let pool = Pool::new(
            self.leases,
            self.options,
            marked,
            self.reporter,
            self.health,
            self.signals,
        );
        let mut task = pin!(tasks.spawn(pool.run(closing)));

        let guard = StopOnDrop(self.handle);
        let stop = async {
            shutdown.await;
            guard.0.stop();
        };
        let ended = tokio::select! {
            ended = &mut task => ended,
            () = stop => task.await,
        };
        ended.map_err(interrupted)?
    }

    fn check(&self) -> Result<()> {
        if self.workers.closing.is_cancelled() {
            Err(Error::new(ErrorKind::Closed, "the client is closed"))
        } else if !(1..=1000).contains(&self.options.concurrency) {
            Err(Error::invalid("concurrency must be from 1 to 1000"))
        } else if !(1..=1000).contains(&self.options.batch_max) {
            Err(Error::invalid("batch_max must be from 1 to 1000"))
        } else if !(3..=43_200).contains(&self.options.lease.as_secs()) {
            Err(Error::invalid("lease must be from 3 to 43200 seconds"))
        } else if self.options.handler_timeout.is_zero() {
            Err(Error::invalid("handler_timeout must be positive"))
        } else {
            Ok(())
        }
    }
}

struct StopOnDrop(StopHandle);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop_with_grace(Duration::ZERO);
    }
}
