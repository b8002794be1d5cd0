//! One supervised task: its stop signal, and the policy for panics.

use std::any::Any;
use std::fmt::Debug;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::ServiceError;

/// The delay before the first restart. It doubles with each further panic.
const BACKOFF_MIN: Duration = Duration::from_secs(1);

/// The longest delay. A task that ran this long before it panicked starts at the shortest again.
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// How a task ends when it is no longer wanted.
#[derive(Clone, Copy, Debug)]
pub enum Stop {
    /// It is cancelled at its next `await`.
    Cancel,
    /// It returns by itself after [`Task::stopped`]. Once the supervisor stops, it has this long.
    Graceful(Duration),
}

/// A task's link to the supervisor. Both signals also fire when their sender is dropped.
#[derive(Clone, Debug)]
pub struct Task {
    job: &'static str,
    key: Option<Arc<str>>,
    mode: Stop,
    panics: Counter,
    restarts: bool,
    stop: watch::Receiver<bool>,
    shutdown: watch::Receiver<bool>,
}

impl Task {
    /// A task that runs until `shutdown`.
    pub(super) fn root(
        job: &'static str,
        panics: Counter,
        restarts: bool,
        shutdown: watch::Receiver<bool>,
    ) -> Self {
        Self {
            job,
            key: None,
            mode: Stop::Cancel,
            panics,
            restarts,
            stop: shutdown.clone(),
            shutdown,
        }
    }

    /// Another task of the same job, which runs until the sender is dropped.
    pub(super) fn child(&self, key: &dyn Debug, mode: Stop) -> (watch::Sender<bool>, Self) {
        let (sender, stop) = watch::channel(false);
        let mut child = self.clone();
        child.key = Some(format!("{key:?}").into());
        child.mode = mode;
        child.stop = stop;
        (sender, child)
    }

    /// Completes when the task is no longer wanted.
    pub async fn stopped(&self) {
        let _ = self.stop.clone().wait_for(|is_set| *is_set).await;
    }

    /// Sleeps, unless the task is stopped first. Returns whether it should continue.
    pub(crate) async fn pause(&self, duration: Duration) -> bool {
        timeout(duration, self.stopped()).await.is_err()
    }

    /// Runs one item of work, and turns a panic into an error after logging and counting it. Use
    /// this where a restart would meet the same item again and hold up all items behind it.
    pub(crate) async fn catch_panic<T>(
        &self,
        work: impl Future<Output = Result<T, ServiceError>>,
    ) -> Result<T, ServiceError> {
        let result = AssertUnwindSafe(work).catch_unwind().await;
        result.unwrap_or_else(|panic| {
            self.report(&*panic);
            Err(ServiceError::Bug)
        })
    }

    /// Spawns the future that `start` makes, and makes a new one after each panic.
    pub(super) fn spawn(self, start: impl FnMut(Self) -> BoxFuture<'static, ()> + Send + 'static) {
        let start = Box::new(start);
        tokio::spawn(self.supervise(start));
    }

    async fn supervise(self, mut start: Box<dyn FnMut(Self) -> BoxFuture<'static, ()> + Send>) {
        let mut backoff = BACKOFF_MIN;
        loop {
            let started = Instant::now();
            let work = AssertUnwindSafe(async { start(self.clone()).await }).catch_unwind();
            tokio::select! {
                biased;
                () = self.cancelled() => return,
                result = work => match result {
                    Ok(()) => return,
                    Err(panic) if !self.restarts => resume_unwind(panic),
                    Err(panic) => self.report(&*panic),
                },
            }
            if started.elapsed() >= BACKOFF_MAX {
                backoff = BACKOFF_MIN;
            }
            if !self.pause(backoff).await {
                return;
            }
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    async fn cancelled(&self) {
        let Stop::Graceful(limit) = self.mode else {
            return self.stopped().await;
        };
        let _ = self.shutdown.clone().wait_for(|is_set| *is_set).await;
        if !limit.is_zero() {
            sleep(limit).await;
            let key = self.key.as_deref();
            tracing::warn!(
                job = self.job,
                key,
                "cancelled a job that did not stop in time"
            );
        }
    }

    fn report(&self, panic: &(dyn Any + Send)) {
        let formatted = panic.downcast_ref::<String>().map(String::as_str);
        let message = formatted.or_else(|| panic.downcast_ref::<&str>().copied());
        let key = self.key.as_deref();
        tracing::error!(
            job = self.job,
            key,
            panic = message,
            "a background job panicked"
        );
        self.panics.inc();
    }
}
