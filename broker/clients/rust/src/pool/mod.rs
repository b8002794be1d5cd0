//! A running worker: one task that owns all state, and starts handlers and requests.

mod job;
mod receiving;
mod settling;

use std::collections::{BTreeMap, HashSet};
use std::mem;
use std::time::Duration;

use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::{self, JoinError, JoinSet};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use self::job::{Job, Lease, Need, Stage};
use self::receiving::Receiver;
use self::settling::Extender;
use crate::error::{Error, ErrorKind, Result};
use crate::handler::{Failure, Handler, Reporter};
use crate::health::{Health, Running};
use crate::leases::{Leases, Verdict};
use crate::retry::FOREVER;

/// How long a cancelled handler has to return. It is then dropped, and its message settled.
const WIND_DOWN: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    pub(crate) concurrency: usize,
    pub(crate) ordered: bool,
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
type Returned = Result<(task::Id, Result<(), Failure>), JoinError>;

pub(crate) struct Pool {
    leases: Leases,
    options: Options,
    handler: Handler,
    reporter: Reporter,
    health: Health,
    _running: Running,
    phase: Phase,
    /// By the order of their arrival.
    jobs: BTreeMap<u64, Job>,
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
            jobs: BTreeMap::new(),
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

    /// Works until a stop is complete. `stops` carries the grace of each.
    pub(crate) async fn run(
        mut self,
        mut stops: UnboundedReceiver<Option<Duration>>,
        closing: CancellationToken,
    ) -> Result<()> {
        loop {
            tokio::select! {
                biased;
                Some(grace) = stops.recv() => self.stop(grace),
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

    fn is_working(&self) -> bool {
        self.phase == Phase::Working
    }

    /// Moves a stop on, and tells whether it is complete.
    fn is_over(&mut self, now: Instant) -> bool {
        let give_up = match self.phase {
            Phase::Settling { give_up } => give_up,
            Phase::Stopping { .. } if self.count(|it| it.lease == Lease::Held) == 0 => {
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

    fn count(&self, condition: impl Fn(&Job) -> bool) -> usize {
        self.jobs.values().filter(|it| condition(it)).count()
    }

    /// A message whose ack can go with the receive no longer counts.
    fn free_slots(&self) -> usize {
        let taken = self.count(|it| it.lease != Lease::AckDue);
        self.options.concurrency.saturating_sub(taken)
    }

    /// Starts whatever is due. It runs after every change, and makes all decisions about time.
    fn review(&mut self, now: Instant) {
        self.due = now + Duration::from_secs(60);
        for number in self.jobs.keys().copied().collect::<Vec<_>>() {
            self.review_job(number, now);
        }
        self.jobs
            .retain(|_, it| it.is_leased() || it.task.is_some());
        self.start_handlers(now);
        self.receive_if_due(now);
        self.ack_if_due();
        self.send_verdicts_if_due();
        self.extend_if_due(now);
        self.fail_if_stuck(now);
    }

    fn review_job(&mut self, number: u64, now: Instant) {
        let Some(job) = self.jobs.get_mut(&number) else {
            return;
        };
        let grace_ends = match self.phase {
            Phase::Working => None,
            Phase::Stopping { grace_ends } => Some(grace_ends),
            Phase::Settling { .. } => Some(now),
        };
        match job.need(now, &self.options, grace_ends) {
            Need::Nothing(until) => self.due = until.map_or(self.due, |it| it.min(self.due)),
            Need::Lose => self.lose(number, "it could not be extended in time"),
            Need::Release => self.settle(number, Verdict::Release),
            Need::Abort(verdict) => {
                job.abort(now);
                if job.lease == Lease::Held {
                    self.settle(number, verdict);
                }
                let why = "it has not returned since its cancellation";
                self.leases.warn("dropping a handler", why);
            }
            Need::Cancel { is_timed_out } => {
                let mut verdict = Verdict::Release;
                if is_timed_out {
                    let reason = job::timed_out(self.options.handler_timeout);
                    self.leases.warn("cancelling a handler", &reason);
                    verdict = Verdict::Nack(None, Some(reason));
                }
                job.cancel(verdict, now);
                self.due = now;
            }
        }
    }

    fn start_handlers(&mut self, now: Instant) {
        // The broker frees a key when its lease ends, although a cancelled handler may still run.
        // Messages that a subscription delivered without a key are ordered too, under its name.
        let running = self
            .jobs
            .values()
            .filter(|it| self.options.ordered && it.task.is_some());
        let blocking = running.filter(|it| it.key.is_some() || it.cancellation.is_cancelled());
        let mut busy: HashSet<_> = blocking.map(|it| it.key.clone()).collect();
        for job in self.jobs.values_mut() {
            if job.task.is_some() || job.lease != Lease::Held || busy.contains(&job.key) {
                continue;
            }
            let Some(message) = job.start(now) else {
                continue;
            };
            job.copy = self.reporter.hook.is_some().then(|| message.clone());
            job.task = Some(self.handlers.spawn((self.handler)(*message)));
            if self.options.ordered && job.key.is_some() {
                busy.insert(job.key.clone());
            }
        }
    }

    fn finish(&mut self, returned: Returned) {
        let (id, result) = returned.unwrap_or_else(|error| {
            let id = error.id();
            let failure = error
                .try_into_panic()
                .map_or_else(Failure::from, |it| Failure::panicked(&*it));
            (id, Err(failure))
        });
        let has_id = |job: &Job| job.task.as_ref().is_some_and(|it| it.id() == id);
        let Some((&number, job)) = self.jobs.iter_mut().find(|(_, it)| has_id(it)) else {
            return;
        };
        job.task = None;
        let verdict = match (mem::replace(&mut job.stage, Stage::Ended), result) {
            _ if job.lease != Lease::Held => return,
            // A cancelled handler that returns has not necessarily done its work.
            (Stage::WindingDown(verdict, _), _) => verdict,
            (_, Ok(())) => Verdict::Ack,
            (_, Err(failure)) => {
                let message = job.copy.as_deref();
                self.reporter.report(&self.leases.path, &failure, message);
                failure.verdict
            }
        };
        self.settle(number, verdict);
    }

    fn lose(&mut self, number: u64, why: &str) {
        if let Some(job) = self.jobs.get_mut(&number) {
            self.due = Instant::now();
            job.lease = Lease::Over;
            job.cancel(Verdict::Release, self.due);
            self.leases.warn("lost a lease", why);
        }
    }

    /// Only a handler that blocks its thread outlasts being aborted.
    fn fail_if_stuck(&mut self, now: Instant) {
        if !self.is_working() || self.free_slots() > 0 || self.count(Job::is_settling) > 0 {
            return;
        }
        let allowed = self.options.handler_timeout + self.options.grace;
        let mut latest = None;
        for job in self.jobs.values().filter(|it| it.task.is_some()) {
            let Stage::Aborted(at) = job.stage else {
                return;
            };
            latest = latest.max(Some((at + WIND_DOWN).max(job.since + allowed)));
        }
        if latest.is_some_and(|it| self.is_due(it, now)) {
            let detail = format!("the handlers of {} block their threads", self.leases.path);
            self.fail(Error::new(ErrorKind::HandlersStuck, detail));
        }
    }
}

/// The error for one of the library's tasks that has not finished.
pub(crate) fn interrupted(error: JoinError) -> Error {
    Error::new(
        ErrorKind::Closed,
        format!("the worker was interrupted: {error}"),
    )
}
