//! [`Batching`]: chooses the number of events in each call of a plugin.
//!
//! The limits of time, fuel, memory and output apply to a call, so a call can fail although each of
//! its events would pass alone. A failed call is therefore repeated with fewer events, and an event
//! is at fault only when it fails alone.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use millrace_model::Event;

use crate::call::isolation::Isolation;
use crate::limits::Limits;

/// Calls grow only while they use less than this fraction of their time and fuel.
const HEADROOM: u32 = 4;

/// Sizes the calls of one run.
pub(crate) struct Batching<'b> {
    limits: &'b Limits,
    /// The size with which the next run of the binding begins.
    proven: &'b AtomicUsize,
    size: usize,
    /// The number of upcoming events that were in a failed call.
    suspects: usize,
    /// Spent by events that fail alone, and renewed by each call that succeeds. It bounds the cost
    /// of a plugin that fails on everything.
    isolation: Isolation,
}

impl<'b> Batching<'b> {
    /// Begins a run with the size that worked before.
    pub(crate) fn new(limits: &'b Limits, proven: &'b AtomicUsize) -> Self {
        Self {
            limits,
            proven,
            size: proven.load(Ordering::Relaxed),
            suspects: 0,
            isolation: Isolation::new(limits.isolation_time_max),
        }
    }

    /// The number of remaining events that go into the next call: at least one.
    pub(crate) fn count(&self, events: &[&Event], wants_body: bool) -> usize {
        let most = if !self.isolation.goes_on() {
            self.limits.batch_events_max
        } else if self.suspects > 0 {
            self.size.min(self.suspects.div_ceil(2))
        } else {
            self.size
        };
        let mut bytes = 0;
        let fitting = events.iter().take(most).take_while(|event| {
            if wants_body {
                bytes += event.data.bytes().len();
            }
            bytes <= self.limits.batch_bytes_max
        });
        fitting.count().max(1)
    }

    /// Returns false once too many consecutive failures have stopped batch splitting.
    pub(crate) fn isolates(&self) -> bool {
        self.isolation.goes_on()
    }

    /// Records a successful call of `count` events, with its time and fuel.
    pub(crate) fn succeeded(&mut self, count: usize, time: Duration, fuel: u64) {
        let limits = self.limits;
        let is_heavy =
            time > limits.run_time_max / HEADROOM || fuel > limits.fuel_max / u64::from(HEADROOM);
        let adjusted = |size: usize| {
            if is_heavy {
                count
            } else {
                size.max(2 * count).min(limits.batch_events_max)
            }
        };
        self.size = adjusted(self.size);
        let proven = self.proven.load(Ordering::Relaxed);
        if adjusted(proven) != proven {
            self.proven.store(adjusted(proven), Ordering::Relaxed);
        }
        self.suspects = self.suspects.saturating_sub(count);
        self.isolation = Isolation::new(limits.isolation_time_max);
    }

    /// Records a call of `count` events that failed after `time`. Returns whether its events run
    /// again in smaller calls.
    pub(crate) fn splits(&mut self, count: usize, time: Duration) -> bool {
        self.size = count.div_ceil(2);
        let splits = count > 1 && self.isolation.goes_on();
        if splits {
            self.suspects = count;
        } else {
            self.suspects = 0;
            self.isolation.spend(time);
        }
        splits
    }
}
