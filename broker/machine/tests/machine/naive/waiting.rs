//! The model of waiting times, and of the order of failing entries.

use millrace_model::{Feature, Lane, QueueKind, Timestamp};

use super::queue::{Entry, Queue, State};

impl Queue {
    pub(super) fn ready_again_at(&self, entry: &Entry) -> Option<Timestamp> {
        let is_kept = self.format.has(Feature::FailingMessages);
        entry.due.filter(|_| is_kept)
    }

    fn ready_at(&self, entry: &Entry) -> Timestamp {
        self.ready_again_at(entry).unwrap_or(entry.enqueued_at)
    }

    fn ready(&self) -> impl Iterator<Item = &Entry> {
        let entries = self.entries.iter();
        entries.filter(|it| matches!(it.state, State::Ready))
    }

    /// The next `count` entries of a lane, if the queue lets entries pass those that keep failing.
    pub(super) fn around_failing(&self, lane: Option<Lane>, count: usize) -> Option<Vec<u64>> {
        if !self.format.has(Feature::FailingMessages) || self.config.kind == QueueKind::Fifo {
            return None;
        }
        let mut ready = Vec::from_iter(self.ready().filter(|it| it.lane == lane));
        let next = |_| {
            let failing = ready.iter().take_while(|it| it.receive_count >= 3).count();
            let place = |at: &usize| (self.ready_at(ready[*at]), ready[*at].receive_count);
            let joined_at = ready.get(failing).map(|it| it.enqueued_at);
            let first = (0..failing).min_by_key(place);
            let first = first.filter(|at| joined_at.is_none_or(|it| place(at).0 < it));
            ready.remove(first.unwrap_or(failing)).sequence
        };
        Some((0..count).map(next).collect())
    }

    /// The delay after a nack that names none.
    pub(super) fn backoff_ms(&self, receive_count: u32) -> Option<u64> {
        let applies =
            self.format.has(Feature::FailingMessages) && self.config.retry_seconds.is_empty();
        let seconds = [0, 0, 0, 0, 0, 1, 2, 4, 8, 16, 32].get(receive_count as usize);
        applies.then(|| seconds.unwrap_or(&60) * 1_000)
    }

    /// The time from which the counters measure the age.
    pub(super) fn first_waiting_since(&self) -> Option<Timestamp> {
        let second = if self.config.kind.has_lanes() {
            self.ready().nth(1)
        } else {
            self.ready().find(|it| it.sequence > self.taken)
        };
        let examined = self.ready().take(1).chain(second).chain(self.unreceived());
        examined.map(|entry| self.ready_at(entry)).min()
    }

    /// The first ready entry that was never received, if lanes can hide it behind the head.
    fn unreceived(&self) -> Option<&Entry> {
        let head = self.entries.first()?;
        let head_waits = matches!(head.state, State::Ready) && head.due.is_none();
        if head_waits || !self.config.kind.has_lanes() {
            return None;
        }
        self.ready().find(|entry| entry.receive_count == 0)
    }

    /// The time from which the figures measure it.
    pub(super) fn waiting_since(&self) -> Option<Timestamp> {
        if !self.config.kind.has_lanes() || self.ready().count() == 0 {
            return self.first_waiting_since();
        }
        let head = &self.entries[0];
        if matches!(head.state, State::Ready) && head.due.is_none() {
            return Some(head.enqueued_at);
        }
        let count = 1 + usize::from(self.config.kind == QueueKind::Fifo);
        let own = self.ready().filter(|it| it.lane == head.lane).take(count);
        let next = self.turns.first().copied();
        let next = self.ready().find(|it| it.lane == next);
        let examined = own.chain(next).chain(self.unreceived());
        examined.map(|entry| self.ready_at(entry)).min()
    }
}
