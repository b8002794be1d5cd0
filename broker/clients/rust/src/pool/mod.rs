//! A running worker: one task that owns all state, and starts handlers and requests.

mod batch;
mod handling;
mod job;
mod judging;
mod narrowing;
mod original;
mod pace;
mod receiving;
mod settling;

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use self::batch::Batch;
use self::job::Job;
use self::pace::Pace;
use self::receiving::Receiver;
use self::settling::Extender;
use crate::control::Signal;
use crate::error::{Error, ErrorKind, Result};
use crate::handler::{Failure, Handler, Reporter};
use crate::health::{Health, Running};
use crate::leases::Leases;
use crate::retry::FOREVER;
use crate::verdict::Verdict;

/// How long a cancelled handler has to return. It is then dropped, and its message settled.
const WIND_DOWN: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    pub(crate) concurrency: usize,
    pub(crate) ordered: Option<bool>,
    /// Whether the queue's kind decides if `ordered` is not given.
    pub(crate) follows_kind: bool,
    pub(crate) batch_max: usize,
    pub(crate) batch_wait: Duration,
    pub(crate) narrow: bool,
    pub(crate) slow_down: bool,
    pub(crate) until_empty: bool,
    pub(crate) lease: Duration,
    pub(crate) handler_timeout: Duration,
    pub(crate) grace: Duration,
}

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Working,
    /// It receives no more, and cancels its handlers when the grace ends.
    Stopping {
        grace_ends: Instant,
    },
    /// No handler holds a lease, and only requests remain.
    Settling {
        give_up: Instant,
    },
}

/// Applies the result of a request to the pool.
type Completion = Box<dyn FnOnce(&mut Pool) + Send>;

pub(crate) struct Pool {
    leases: Leases,
    options: Options,
    handler: Handler,
    reporter: Reporter,
    health: Health,
    _running: Running,
    phase: Phase,
    signals: UnboundedReceiver<Signal>,
    /// As of the latest `review`.
    is_paused: bool,
    is_ordered: bool,
    pace: Pace,
    /// By their numbers, which follow the order of arrival.
    batches: BTreeMap<u64, Batch>,
    arrivals: u64,
    handlers: JoinSet<Result<(), Failure>>,
    requests: JoinSet<Completion>,
    receiver: Receiver,
    extender: Extender,
    is_acking: bool,
    /// The releases, nacks and rejects that wait for a request, oldest first.
    verdicts: Vec<(u64, Verdict)>,
    is_sending_verdicts: bool,
    /// When `review` must run again, even if nothing happens.
    due: Instant,
    error: Option<Error>,
}

impl Pool {
    pub(crate) fn new(
        mut leases: Leases,
        options: Options,
        handler: Handler,
        reporter: Reporter,
        health: Health,
        signals: UnboundedReceiver<Signal>,
    ) -> Self {
        // A frozen node must leave time to try the others before a lease ends.
        leases.limit = options.lease / 6;
        leases.health = Some(health.clone());
        Self {
            receiver: Receiver::new(),
            extender: Extender::default(),
            leases,
            options,
            handler,
            reporter,
            _running: health.start(),
            health,
            phase: Phase::Working,
            signals,
            is_paused: false,
            is_ordered: options.ordered.unwrap_or(options.follows_kind),
            pace: Pace::new(options.slow_down),
            batches: BTreeMap::new(),
            arrivals: 0,
            handlers: JoinSet::new(),
            requests: JoinSet::new(),
            is_acking: false,
            verdicts: Vec::new(),
            is_sending_verdicts: false,
            due: Instant::now(),
            error: None,
        }
    }

    /// Works until a stop is complete.
    pub(crate) async fn run(mut self, closing: CancellationToken) -> Result<()> {
        loop {
            tokio::select! {
                biased;
                Some(signal) = self.signals.recv() => self.obey(signal),
                () = closing.cancelled(), if self.is_working() => self.stop(None),
                Some(done) = self.requests.join_next() => self.complete(done),
                Some(returned) = self.handlers.join_next_with_id() => self.finish(returned),
                () = sleep_until(self.due) => {}
            }
            // All at once, so that their acks share a request.
            while let Some(returned) = self.handlers.try_join_next_with_id() {
                self.finish(returned);
            }
            while let Some(done) = self.requests.try_join_next() {
                self.complete(done);
            }
            self.read_signals();

            let now = Instant::now();
            self.review(now);
            if self.is_over(now) {
                break;
            }
        }
        if !self.handlers.is_empty() {
            // Those that have lost their leases get the rest of their wind-down.
            let mut handlers = mem::take(&mut self.handlers);
            let ends = async move { while handlers.join_next().await.is_some() {} };
            tokio::spawn(timeout(WIND_DOWN, ends));
        }
        let path = &*self.leases.path;
        tracing::info!(target: "millrace_client", path, "the worker has stopped");
        self.error.map_or(Ok(()), Err)
    }

    fn read_signals(&mut self) {
        while let Ok(signal) = self.signals.try_recv() {
            self.obey(signal);
        }
    }

    fn obey(&mut self, signal: Signal) {
        match signal {
            Signal::Stop(grace) => self.stop(grace),
            Signal::Settled(receipts, verdict) => self.accept_verdict(&receipts, &verdict),
            Signal::PauseChanged => {}
        }
    }

    fn is_working(&self) -> bool {
        self.phase == Phase::Working
    }

    /// Moves a stop on, and tells whether it is complete.
    fn is_over(&mut self, now: Instant) -> bool {
        let give_up = match self.phase {
            Phase::Settling { give_up } => give_up,
            Phase::Stopping { .. } if !self.batches.values().any(Batch::delays_stop) => {
                // With the broker away, a stop waits no longer than a lease lasts.
                now + self.options.lease.min(self.leases.transport.timeout)
            }
            Phase::Working | Phase::Stopping { .. } => return false,
        };
        self.phase = Phase::Settling { give_up };
        let unsettled = self.count(Job::is_leased);
        if (unsettled > 0 || !self.receiver.is_done()) && !self.is_due(give_up, now) {
            return false;
        }
        if unsettled > 0 {
            let detail = format!("{unsettled} messages are unsettled");
            self.leases.warn("stopped", detail);
        }
        if !self.receiver.is_done() {
            self.warn_of_leases("no node responded in time");
        }
        true
    }

    fn stop(&mut self, grace: Option<Duration>) {
        let now = Instant::now();
        let ends = now + grace.unwrap_or(self.options.grace).min(FOREVER);
        match &mut self.phase {
            Phase::Working => self.phase = Phase::Stopping { grace_ends: ends },
            Phase::Stopping { grace_ends } => *grace_ends = ends.min(*grace_ends),
            Phase::Settling { .. } => {}
        }
        self.receiver.hang_up();
        self.due = now;
    }

    fn fail(&mut self, error: Error) {
        if self.error.is_none() {
            let path = &*self.leases.path;
            tracing::error!(target: "millrace_client", path, "the worker is stopping: {error}");
            self.error = Some(error);
        }
        self.stop(None);
    }

    /// Runs a request in a task, and then `apply` here.
    fn spawn<T: Send + 'static>(
        &mut self,
        request: impl Future<Output = T> + Send + 'static,
        apply: impl FnOnce(&mut Self, T) + Send + 'static,
    ) {
        self.requests.spawn(async {
            let result = request.await;
            Box::new(move |pool: &mut Self| apply(pool, result)) as Completion
        });
    }

    fn complete(&mut self, done: Result<Completion, JoinError>) {
        // An extension that has failed because of the application's own verdict is no lost lease.
        self.read_signals();

        match done {
            Ok(apply) => apply(self),
            Err(error) => self.fail(interrupted(error)),
        }
    }

    /// Whether that time has come. If not, `review` runs again then.
    fn is_due(&mut self, at: Instant, now: Instant) -> bool {
        if now < at {
            self.due = self.due.min(at);
        }
        now >= at
    }

    /// All jobs with their numbers, in the order of their arrival.
    fn jobs(&self) -> impl Iterator<Item = (u64, &Job)> {
        self.batches.values().flat_map(Batch::numbered_jobs)
    }

    fn job(&self, number: u64) -> Option<&Job> {
        let (first, batch) = self.batches.range(..=number).next_back()?;
        batch.jobs.get((number - first) as usize)
    }

    fn job_mut(&mut self, number: u64) -> Option<&mut Job> {
        let batch = self.batch_of(number)?;
        batch.jobs.get_mut((number - batch.number) as usize)
    }

    fn batch_of(&mut self, job_number: u64) -> Option<&mut Batch> {
        let (first, batch) = self.batches.range_mut(..=job_number).next_back()?;
        (job_number - first < batch.jobs.len() as u64).then_some(batch)
    }

    fn count(&self, condition: impl Fn(&Job) -> bool) -> usize {
        self.jobs().filter(|(_, job)| condition(job)).count()
    }

    fn taken_slots(&self) -> usize {
        let batches = self.batches.values();
        batches.filter(|batch| batch.takes_slot()).count()
    }

    fn free_slots(&self) -> usize {
        self.options.concurrency.saturating_sub(self.taken_slots())
    }

    /// Starts whatever is due. It runs after every change, and makes all decisions about time.
    fn review(&mut self, now: Instant) {
        self.due = now + Duration::from_secs(60);
        self.is_paused = self.health.paused();

        for number in self.batches.keys().copied().collect::<Vec<_>>() {
            self.review_batch(number, now);
        }
        self.batches.retain(|_, batch| !batch.is_over());

        self.start_handlers(now);
        self.receive_if_due(now);
        self.ack_if_due();
        self.send_verdicts_if_due();
        self.extend_if_due(now);
        self.fail_if_stuck(now);
    }
}

/// The error for one of the library's tasks that has not finished.
pub(crate) fn interrupted(error: JoinError) -> Error {
    Error::new(
        ErrorKind::Closed,
        format!("the worker was interrupted: {error}"),
    )
}
