//! One message in a worker, and its deadlines.

use std::mem;
use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{Options, WIND_DOWN};
use crate::leases::Verdict;
use crate::message::Message;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Lease {
    Held,
    /// Its ack waits for the next request.
    AckDue,
    Settling,
    Over,
}

/// How far a job's handler is.
pub(super) enum Stage {
    Waiting(Box<Message>),
    Running,
    /// It is cancelled, and has until then to return. The verdict replaces its own.
    WindingDown(Verdict, Instant),
    /// It was aborted then, which takes effect when it next yields.
    Aborted(Instant),
    Ended,
}

/// What a job needs now.
pub(super) enum Need {
    Nothing(Option<Instant>),
    Lose,
    Release,
    Cancel { is_timed_out: bool },
    Abort(Verdict),
}

/// Occupies a slot until its lease is over and its handler has ended.
pub(super) struct Job {
    pub(super) stage: Stage,
    /// While its handler runs.
    pub(super) task: Option<AbortHandle>,
    /// For `on_error`, since the handler takes the message.
    pub(super) copy: Option<Box<Message>>,
    pub(super) receipt: String,
    pub(super) key: Option<String>,
    pub(super) cancellation: CancellationToken,
    pub(super) lease: Lease,
    /// When the request that last set the lease was sent. The broker's lease began no earlier.
    pub(super) renewed: Instant,
    /// When it arrived, and then when its handler started.
    pub(super) since: Instant,
}

impl Job {
    pub(super) fn new(mut message: Message, sent: Instant) -> Self {
        // The handler gets a child, so that only the worker can cancel this one.
        let cancellation = CancellationToken::new();
        message.cancellation = cancellation.child_token();
        Self {
            task: None,
            copy: None,
            receipt: message.receipt.clone(),
            key: message.key.clone(),
            cancellation,
            lease: Lease::Held,
            renewed: sent,
            since: Instant::now(),
            stage: Stage::Waiting(Box::new(message)),
        }
    }

    pub(super) fn is_leased(&self) -> bool {
        self.lease != Lease::Over
    }

    pub(super) fn is_settling(&self) -> bool {
        matches!(self.lease, Lease::AckDue | Lease::Settling)
    }

    /// Takes the message for its handler, unless that has started already.
    pub(super) fn start(&mut self, now: Instant) -> Option<Box<Message>> {
        match mem::replace(&mut self.stage, Stage::Running) {
            Stage::Waiting(message) => {
                self.since = now;
                Some(message)
            }
            stage => {
                self.stage = stage;
                None
            }
        }
    }

    pub(super) fn cancel(&mut self, verdict: Verdict, now: Instant) {
        if matches!(self.stage, Stage::Running) {
            self.stage = Stage::WindingDown(verdict, now + WIND_DOWN);
        }
        self.cancellation.cancel();
    }

    pub(super) fn abort(&mut self, now: Instant) {
        self.stage = Stage::Aborted(now);
        self.task.iter().for_each(AbortHandle::abort);
    }

    pub(super) fn need(&self, now: Instant, options: &Options, grace: Option<Instant>) -> Need {
        let is_held = self.lease == Lease::Held;
        let lease_ends = self.renewed + options.lease;
        let time_ends = self.since + options.handler_timeout;
        let ends = grace.map_or(time_ends, |it| it.min(time_ends));
        let until =
            |end: Instant| Need::Nothing(Some(if is_held { end.min(lease_ends) } else { end }));
        match &self.stage {
            _ if is_held && now >= lease_ends => Need::Lose,
            Stage::WindingDown(_, at) if now < *at => until(*at),
            Stage::WindingDown(verdict, _) => Need::Abort(verdict.clone()),
            _ if !is_held => Need::Nothing(None),
            Stage::Waiting(_) if grace.is_none() && now < time_ends => until(time_ends),
            Stage::Waiting(_) => Need::Release,
            Stage::Running if now < ends => until(ends),
            Stage::Running => Need::Cancel {
                is_timed_out: now >= time_ends,
            },
            Stage::Aborted(_) | Stage::Ended => Need::Nothing(None),
        }
    }
}

pub(super) fn timed_out(after: Duration) -> String {
    format!("the handler timed out after {} s", after.as_secs_f64())
}
