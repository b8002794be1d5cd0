//! One message in a worker, and its deadlines.

use std::time::Duration;

use tokio::task;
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

/// What a job needs now.
pub(super) enum Need {
    Nothing(Option<Instant>),
    Lose,
    Settle(Verdict),
    Cancel { is_timed_out: bool },
}

/// Occupies a slot until its lease is over and its handler has returned.
pub(super) struct Job {
    /// Until its handler starts.
    pub(super) message: Option<Message>,
    /// While its handler runs.
    pub(super) task: Option<task::Id>,
    pub(super) receipt: String,
    pub(super) key: Option<String>,
    pub(super) cancellation: CancellationToken,
    pub(super) lease: Lease,
    /// When the request that last set the lease was sent. The broker's lease began no earlier.
    pub(super) renewed: Instant,
    /// When it arrived, and then when its handler started.
    pub(super) since: Instant,
    /// How to settle it when its cancelled handler returns, and when to stop waiting for that.
    pub(super) parting: Option<(Verdict, Instant)>,
}

impl Job {
    pub(super) fn new(mut message: Message, sent: Instant) -> Self {
        // The handler gets a child, so that only the worker can cancel this one.
        let cancellation = CancellationToken::new();
        message.cancellation = cancellation.child_token();
        Self {
            task: None,
            receipt: message.receipt.clone(),
            key: message.key.clone(),
            cancellation,
            lease: Lease::Held,
            renewed: sent,
            since: Instant::now(),
            parting: None,
            message: Some(message),
        }
    }

    pub(super) fn is_leased(&self) -> bool {
        self.lease != Lease::Over
    }

    pub(super) fn is_settling(&self) -> bool {
        matches!(self.lease, Lease::AckDue | Lease::Settling)
    }

    pub(super) fn cancel(&mut self, verdict: Verdict, now: Instant) {
        self.parting = Some((verdict, now + WIND_DOWN));
        self.cancellation.cancel();
    }

    pub(super) fn need(&self, now: Instant, options: &Options, grace: Option<Instant>) -> Need {
        let lease_ends = self.renewed + options.lease;
        let time_ends = self.since + options.handler_timeout;
        let until = |end: Instant| Need::Nothing(Some(end.min(lease_ends)));
        if self.lease != Lease::Held {
            return Need::Nothing(None);
        }
        if now >= lease_ends {
            return Need::Lose;
        }
        if self.message.is_some() {
            let is_wanted = grace.is_none() && now < time_ends;
            return if is_wanted {
                until(time_ends)
            } else {
                Need::Settle(Verdict::Release)
            };
        }
        let ends = grace.map_or(time_ends, |it| it.min(time_ends));
        match &self.parting {
            Some((_, at)) if now < *at => until(*at),
            Some((verdict, _)) => Need::Settle(verdict.clone()),
            None if now < ends => until(ends),
            None => Need::Cancel {
                is_timed_out: now >= time_ends,
            },
        }
    }
}

pub(super) fn timed_out(after: Duration) -> String {
    format!("the handler timed out after {} s", after.as_secs_f64())
}
