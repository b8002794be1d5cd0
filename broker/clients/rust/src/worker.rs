//! The worker as the application sees it: options, run and stop.

use std::error::Error as StdError;
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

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
    stops: mpsc::UnboundedReceiver<Option<Duration>>,
}

impl Worker {
    pub(crate) fn new(queue: Arc<str>, leases: Leases, workers: Workers) -> Self {
        let options = Options {
            concurrency: 1,
            ordered: false,
            until_empty: false,
            lease: Duration::from_secs(30),
            handler_timeout: Duration::from_secs(3600),
            grace: Duration::from_secs(20),
        };
        let (sender, stops) = mpsc::unbounded_channel();
        Self {
            queue,
            leases,
            workers,
            options,
            reporter: Reporter::default(),
            health: Health::new(),
            handle: StopHandle(sender),
            stops,
        }
    }

    /// Sets how many handlers run at a time: 1, the default, to 1,000.
    pub fn concurrency(mut self, concurrency: usize) -> Self {
        self.options.concurrency = concurrency;
        self
    }

    /// Handles one message of a key at a time. Set it for FIFO queues, and only for those.
    pub fn ordered(mut self, ordered: bool) -> Self {
        self.options.ordered = ordered;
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
    /// [`Failure::retry`] and [`Failure::reject`] are not errors. The hook must not block. Its
    /// panic is logged, and the message is nacked all the same.
    pub fn on_error(
        mut self,
        hook: impl Fn(&(dyn StdError + Send + Sync + 'static), &Message) + Send + Sync + 'static,
    ) -> Self {
        self.reporter.hook = Some(Box::new(hook));
        self
    }

    /// A handle that tells whether this worker is running and connected.
    pub fn health(&self) -> Health {
        self.health.clone()
    }

    /// A handle that stops this worker from elsewhere, also from its handler.
    pub fn stop_handle(&self) -> StopHandle {
        self.handle.clone()
    }

    /// Works until it is stopped, and returns when all messages are settled.
    ///
    /// Each call of `handler` is a task. `Ok` acks the message, and a panic nacks it. An absent
    /// broker is waited out, and a permanent error stops the worker and is returned. Dropping the
    /// future stops the worker without grace, in the background: its handlers are cancelled, and
    /// dropped after 5 s.
    pub async fn run<H, F>(self, handler: H) -> Result<()>
    where
        H: Fn(Message) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.run_until(handler, pending::<()>()).await
    }

    /// Like [`run`](Self::run), and also stops when `shutdown` completes, such as on a signal.
    pub async fn run_until<H, F>(self, handler: H, shutdown: impl Future) -> Result<()>
    where
        H: Fn(Message) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.check()
            .inspect_err(|it| self.leases.warn("the worker cannot start", it))?;
        let Workers { closing, tasks } = self.workers;
        let (handler, own) = (erase(self.queue, handler), tasks.clone());
        let marked: Handler =
            Box::new(move |it| Box::pin(HANDLING.scope(own.clone(), handler(it))));
        let pool = Pool::new(
            self.leases,
            self.options,
            marked,
            self.reporter,
            self.health,
        );
        let mut task = pin!(tasks.spawn(pool.run(self.stops, closing)));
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
        } else if !(3..=43_200).contains(&self.options.lease.as_secs()) {
            Err(Error::invalid("lease must be from 3 to 43200 seconds"))
        } else if self.options.handler_timeout.is_zero() {
            Err(Error::invalid("handler_timeout must be positive"))
        } else {
            Ok(())
        }
    }
}

/// Stops a [`Worker`]. Its methods return at once, and do nothing if the worker has ended.
#[derive(Clone, Debug)]
pub struct StopHandle(mpsc::UnboundedSender<Option<Duration>>);

impl StopHandle {
    /// Stops receiving, and cancels the handlers that still run after the worker's grace.
    pub fn stop(&self) {
        let _ = self.0.send(None);
    }

    /// Like [`stop`](Self::stop), with another grace. Of several stops, the earliest end applies.
    pub fn stop_with_grace(&self, grace: Duration) {
        let _ = self.0.send(Some(grace));
    }
}

struct StopOnDrop(StopHandle);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop_with_grace(Duration::ZERO);
    }
}
