//! The model of a queue.

use std::collections::BTreeSet;

use millrace_model::config::queue::Overflow;
use millrace_model::log::query::{EntryState, PeekedEntry};
use millrace_model::messaging::dead_letter::DeadLetterOrigin;
use millrace_model::messaging::exit::Exit;
use millrace_model::messaging::totals::{Entrance, QueueTotals};
use millrace_model::{
    EntryMetadata, Feature, FormatVersion, Lane, Origin, PayloadRef, QueueConfig, QueueId,
    QueueKind, Refusal, Stamp, Timestamp, limit,
};

#[derive(Clone, Debug)]
pub(super) enum State {
    Ready,
    Delayed(Timestamp),
    Leased {
        nonce: u64,
        until: Timestamp,
    },
    /// Detached by a redrive.
    Taken,
}

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) sequence: u64,
    pub(super) payload: PayloadRef,
    pub(super) enqueued_at: Timestamp,
    pub(super) receive_count: u32,
    pub(super) first_received_at: Option<Timestamp>,
    pub(super) letter: Option<DeadLetterOrigin>,
    pub(super) state: State,
    /// The end of its last delay, or of its last lease if that was a failure.
    pub(super) due: Option<Timestamp>,
    /// Accepted long before the entries in front of it.
    pub(super) late: bool,
    pub(super) lane: Option<Lane>,
    pub(super) expires_at: Option<Timestamp>,
    pub(super) stamp: Stamp,
    pub(super) origin: Option<Origin>,
    /// For a dead letter, the nonce with which a late ack in its source deletes it.
    pub(super) last_nonce: Option<u64>,
}

/// An entry that was in transit for less time is not late.
const LATE_MS: u64 = 10_000;

#[derive(Clone, Debug)]
pub(super) struct Queue {
    pub(super) name: String,
    pub(super) config: QueueConfig,
    pub(super) dead_letter: Option<QueueId>,
    pub(super) next: u64,
    /// The highest sequence that was received, redriven in order, or skipped by a redrive.
    pub(super) taken: u64,
    /// A lower bound for the oldest entry's time. It only decides when a tick is due.
    pub(super) oldest: Timestamp,
    pub(super) latest: Timestamp,
    pub(super) entries: Vec<Entry>,
    /// The open lanes, in the order in which they were opened.
    pub(super) turns: Vec<Lane>,
    /// The rewindable entries, sorted by sequence.
    pub(super) acked: Vec<Entry>,
    /// Like `oldest`, for `acked`.
    pub(super) acked_oldest: Timestamp,
    pub(super) totals: QueueTotals,
    pub(super) format: FormatVersion,
    /// Since when ticks have an excess to drop.
    pub(super) trim_at: Option<Timestamp>,
}

impl Queue {
    pub(super) fn append(
        &mut self,
        at: Timestamp,
        payload: PayloadRef,
        delay_ms: Option<u64>,
        marks: EntryMetadata,
        how: Entrance,
    ) -> Result<u64, Refusal> {
        if self.is_at_entry_limit() {
            return Err(Refusal::QueueFull(self.name.clone()));
        }
        let delay_ms = delay_ms.unwrap_or(self.config.delay_seconds * 1_000);
        Ok(self.append_anyway(at, payload, delay_ms, marks, None, how))
    }

    pub(super) fn is_at_entry_limit(&self) -> bool {
        let is_full = self.entries.len() as u64 >= self.config.max_entries.unwrap_or(u64::MAX);
        is_full && self.config.overflow == Overflow::Refuse
    }

    /// Whether an entry is treated as expired although no tick has dropped it.
    pub(super) fn is_overdue(&self, at: Timestamp, entry: &Entry) -> bool {
        let retention = self.config.retention_seconds;
        let retention_end = retention.map(|it| entry.enqueued_at.plus_ms(it * 1_000));
        let mut ends = entry.expires_at.into_iter().chain(retention_end);
        ends.any(|end| end <= at) && self.format.has(Feature::ExpiryOnReceive)
    }

    /// Whether an entry holds back later ones with its key.
    pub(super) fn is_held(&self, entry: &Entry) -> bool {
        match entry.state {
            _ if self.config.kind != QueueKind::Fifo => false,
            State::Ready | State::Taken => false,
            State::Delayed(_) => entry.receive_count > 0,
            State::Leased { .. } => true,
        }
    }

    /// Whether the queue has reached `max_bytes`. Until then it accepts an event of any size, with
    /// all of its deliveries.
    pub(super) fn is_at_byte_limit(&self) -> bool {
        let is_full = self.bytes() >= self.config.max_bytes.unwrap_or(u64::MAX);
        is_full && self.config.overflow == Overflow::Refuse
    }

    fn bytes(&self) -> u64 {
        let bytes = self.entries.iter().map(|it| u64::from(it.payload.len));
        bytes.sum()
    }

    /// Whether the oldest entry must be dropped to fit these additional entries and bytes.
    fn overflows(&self, entries: u64, bytes: u32) -> bool {
        let (entries_max, bytes_max) = (self.config.max_entries, self.config.max_bytes);
        let entries = self.entries.len() as u64 + entries;
        self.config.overflow == Overflow::DropOldest
            && entries > 1
            && (entries > entries_max.unwrap_or(u64::MAX)
                || self.bytes() + u64::from(bytes) > bytes_max.unwrap_or(u64::MAX))
    }

    /// Whether a repair leaves out `count` messages of this size, because others would be dropped.
    pub(super) fn would_drop(&self, count: u64, bytes: u32) -> bool {
        self.format.has(Feature::SafeRepairs) && self.overflows(count, bytes * count as u32)
    }

    /// Drops the oldest entries until another one fits, and leaves a large excess to ticks.
    fn drop_to_fit(&mut self, at: Timestamp, bytes: u32) {
        let mut left = match self.trim_at {
            Some(_) => 2,
            None if self.format.has(Feature::BoundedOverflow) => limit::OVERFLOW_DROPS_MAX,
            None => usize::MAX,
        };
        while left > 0 && self.overflows(1, bytes) {
            self.remove(self.entries[0].sequence, Exit::Dropped);
            left -= 1;
        }
        if self.overflows(1, bytes) {
            self.trim_at.get_or_insert(at);
        }
    }

    /// Drops the excess, as ticks do.
    pub(super) fn trim(&mut self) {
        while self.trim_at.is_some() && self.overflows(0, 0) {
            self.remove(self.entries[0].sequence, Exit::Dropped);
        }
        self.trim_at = None;
    }

    pub(super) fn append_anyway(
        &mut self,
        at: Timestamp,
        payload: PayloadRef,
        delay_ms: u64,
        marks: EntryMetadata,
        letter: Option<DeadLetterOrigin>,
        how: Entrance,
    ) -> u64 {
        self.drop_to_fit(at, payload.len);
        self.push(at, payload, delay_ms, marks, letter, how)
    }

    fn push(
        &mut self,
        at: Timestamp,
        payload: PayloadRef,
        delay_ms: u64,
        marks: EntryMetadata,
        letter: Option<DeadLetterOrigin>,
        how: Entrance,
    ) -> u64 {
        self.totals.enter(how, payload.len.into());
        let lane = self
            .config
            .kind
            .has_lanes()
            .then(|| marks.lane.unwrap_or_default());
        let ttl_ends = self
            .config
            .ttl_seconds
            .map(|ttl| at.plus_ms(delay_ms + ttl * 1_000));
        self.oldest = if self.entries.is_empty() {
            at
        } else {
            self.oldest.min(at)
        };
        self.latest = at;
        let is_stamped =
            self.format.has(Feature::UniqueIds) && !matches!(how, Entrance::Sent { .. });
        let stamp = match marks.stamp {
            Stamp::None if is_stamped && letter.is_some() => Stamp::OldLetter(at),
            Stamp::None if is_stamped => Stamp::Appended(at),
            Stamp::OldLetter(_) => Stamp::Appended(at),
            stamp => stamp,
        };
        self.next += 1;
        self.entries.push(Entry {
            sequence: self.next - 1,
            payload,
            enqueued_at: at,
            receive_count: 0,
            first_received_at: None,
            letter,
            state: if delay_ms > 0 {
                State::Delayed(at.plus_ms(delay_ms))
            } else {
                State::Ready
            },
            due: (delay_ms > 0).then(|| at.plus_ms(delay_ms)),
            late: false,
            lane,
            expires_at: marks.expires_at.or(ttl_ends),
            stamp,
            origin: marks.origin,
            last_nonce: None,
        });
        self.review(lane);
        self.next - 1
    }

    /// Returns the receivable entries of a lane. In a FIFO queue they end at the first held entry,
    /// and while there is one, also at the first fresh entry. In a fair queue they end at the key's
    /// limit.
    fn open(&self, lane: Lane) -> Vec<u64> {
        let own = self.entries.iter().filter(|entry| entry.lane == Some(lane));
        let is_held = |entry: &Entry| self.is_held(entry);
        let is_exclusive = self.format.has(Feature::ExclusiveKeys) && own.clone().any(is_held);
        let open = own.take_while(|entry| !is_held(entry));
        let ready = open.filter(|entry| matches!(entry.state, State::Ready));
        let ready = ready.take_while(|entry| !is_exclusive || entry.receive_count > 0);
        let ready = ready.take(self.lane_leases_left(Some(lane)));
        ready.map(|entry| entry.sequence).collect()
    }

    fn leased(&self) -> impl Iterator<Item = &Entry> {
        let entries = self.entries.iter();
        entries.filter(|it| matches!(it.state, State::Leased { .. }))
    }

    /// Returns how many more leases the configuration allows.
    pub(super) fn leases_left(&self) -> usize {
        let max = self.config.max_leased.map_or(usize::MAX, |it| it as usize);
        let max = if self.config.paused { 0 } else { max };
        max.saturating_sub(self.leased().count())
    }

    /// Returns how many more leases one key may have.
    pub(super) fn lane_leases_left(&self, lane: Option<Lane>) -> usize {
        let max = self
            .config
            .max_leased_per_key
            .map_or(usize::MAX, |it| it as usize);
        max.saturating_sub(self.leased().filter(|it| it.lane == lane).count())
    }

    /// Returns the maximum entries of one turn, in a receive of up to `max`.
    pub(super) fn share(&self, max: usize, max_per_key: Option<u32>) -> usize {
        match self.config.kind {
            QueueKind::Fifo => max_per_key.map_or(max, |it| it as usize),
            QueueKind::Fair
                if self.format.has(Feature::LongerTurns) && self.turns.len() > 1_000 =>
            {
                4
            }
            QueueKind::Fair if self.format.has(Feature::FlowControl) => {
                (max / self.turns.len().max(1)).max(1)
            }
            _ => max,
        }
    }

    /// Applies a configuration, whose limit may open or close lanes.
    pub(super) fn configure(&mut self, config: &QueueConfig) {
        self.config = config.clone();
        let lanes = BTreeSet::from_iter(self.leased().map(|it| it.lane));
        lanes.into_iter().for_each(|lane| self.review(lane));
    }

    /// Opens a lane if it has a receivable entry, and closes it otherwise.
    pub(super) fn review(&mut self, lane: Option<Lane>) {
        let Some(lane) = lane else { return };
        let is_open = !self.open(lane).is_empty();
        if !is_open {
            self.turns.retain(|other| *other != lane);
        } else if !self.turns.contains(&lane) {
            self.turns.push(lane);
        }
    }

    pub(super) fn remove(&mut self, sequence: u64, how: Exit) {
        self.totals.leave(how);
        let lane = self.entry(sequence).lane;
        self.entries.retain(|entry| entry.sequence != sequence);
        self.review(lane);
    }

    /// Removes an acked entry, and keeps it for rewinds if the queue allows them.
    pub(super) fn ack(&mut self, sequence: u64) {
        if self.config.rewind_seconds > 0 {
            let entry = self.entry(sequence).clone();
            self.acked_oldest = if self.acked.is_empty() {
                entry.enqueued_at
            } else {
                self.acked_oldest.min(entry.enqueued_at)
            };
            let at = self.acked.partition_point(|it| it.sequence < sequence);
            self.acked.insert(at, entry);
        }
        self.remove(sequence, Exit::Acked);
    }

    /// Returns a lower bound for the expiry of the first acked entry.
    pub(super) fn acked_until(&self) -> Option<Timestamp> {
        let until = self
            .acked_oldest
            .plus_ms(self.config.rewind_seconds * 1_000);
        (!self.acked.is_empty()).then_some(until)
    }

    /// Changes the state of an entry.
    pub(super) fn set(&mut self, sequence: u64, state: State) {
        if matches!(state, State::Taken) {
            self.taken = self.taken.max(sequence);
        }
        let entry = self.entry(sequence);
        match state {
            State::Delayed(due) => entry.due = Some(due),
            State::Leased { .. } => entry.due = None,
            State::Ready | State::Taken => {}
        }
        entry.state = state;
        let lane = entry.lane;
        self.review(lane);
    }

    /// Returns the next entries for a receive of up to `max`, in the order of the queue's kind.
    pub(super) fn next(&mut self, max: usize, nonce: u64) -> Vec<u64> {
        let mut next = vec![];
        if self.config.kind.has_lanes() {
            let by_turn = self.config.kind != QueueKind::Priority || nonce.is_multiple_of(16);
            while next.len() < max && !self.turns.is_empty() {
                let urgent = (0..self.turns.len()).min_by_key(|at| self.turns[*at]);
                let lane = self.turns.remove(urgent.filter(|_| !by_turn).unwrap_or(0));
                next.extend(self.open(lane));
            }
        } else {
            let ready = self.entries.iter();
            let ready = ready.filter(|entry| matches!(entry.state, State::Ready));
            next.extend(ready.map(|entry| entry.sequence));
        }
        next.truncate(max);
        next
    }

    /// As [`Queue::next`], but from the first lane alone, and without changing the turns.
    pub(super) fn next_of_one_lane(&mut self, max: usize, nonce: u64) -> Vec<u64> {
        let mut next = self.clone().next(max, nonce);
        let lane = next.first().map(|it| self.entry(*it).lane);
        next.retain(|it| Some(self.entry(*it).lane) == lane);
        match lane {
            Some(lane) => self.around_failing(lane, next.len()).unwrap_or(next),
            None => next,
        }
    }

    /// Returns the next entries after `after`, by sequence. A FIFO key offers only its first.
    pub(super) fn next_after(&self, max: usize, after: u64) -> Vec<u64> {
        let may_go = |entry: &&Entry| match entry.lane {
            Some(lane) if self.config.kind == QueueKind::Fifo => {
                self.open(lane).first() == Some(&entry.sequence)
            }
            lane => matches!(entry.state, State::Ready) && self.lane_leases_left(lane) > 0,
        };
        let ready = self.entries.iter().filter(may_go).map(|it| it.sequence);
        ready.filter(|it| *it > after).take(max).collect()
    }

    /// Returns the count that wakes receivers.
    pub(super) fn receivable(&self) -> usize {
        let has_keys =
            self.config.kind == QueueKind::Fifo || self.config.max_leased_per_key.is_some();
        let count = if has_keys {
            self.turns.len()
        } else {
            self.clone().next(usize::MAX, 0).len()
        };
        count.min(self.leases_left())
    }

    /// Appends an event that was accepted at `at`, before `now`.
    pub(super) fn append_carried(
        &mut self,
        at: Timestamp,
        now: Timestamp,
        payload: PayloadRef,
        delay_ms: Option<u64>,
        marks: EntryMetadata,
        how: Entrance,
    ) {
        self.drop_to_fit(now, payload.len);
        let (oldest, latest) = (self.oldest, self.latest);
        let was_empty = self.entries.is_empty();
        let due = at.plus_ms(delay_ms.unwrap_or(self.config.delay_seconds * 1_000));
        let delay_ms = due.since(now);
        let sequence = self.push(now, payload, delay_ms, marks, None, how);
        let is_late = !was_empty && at.plus_ms(LATE_MS) < latest;
        let entry = self.entry(sequence);
        (entry.enqueued_at, entry.late) = (at, is_late);
        (self.oldest, self.latest) = match (was_empty, is_late) {
            (true, _) => (at, at),
            (false, true) => (oldest, latest),
            (false, false) => (oldest.min(at), latest.max(at)),
        };
    }

    pub(super) fn entry(&mut self, sequence: u64) -> &mut Entry {
        let mut entries = self.entries.iter_mut();
        entries.find(|entry| entry.sequence == sequence).unwrap()
    }

    pub(super) fn due(&self) -> Option<Timestamp> {
        let ends = self.entries.iter().filter_map(|entry| match entry.state {
            State::Ready | State::Taken => entry.expires_at,
            State::Delayed(due) => Some(entry.expires_at.map_or(due, |at| at.min(due))),
            State::Leased { until, .. } => Some(until),
        });
        let retention = self
            .config
            .retention_seconds
            .filter(|_| !self.entries.is_empty());
        let late = self.entries.iter().filter(|entry| entry.late);
        let late = late.map(|entry| entry.enqueued_at).min();
        let oldest = self.oldest.min(late.unwrap_or(Timestamp::MAX));
        let ends = ends.chain(self.acked_until()).chain(self.trim_at);
        ends.chain(retention.map(|it| oldest.plus_ms(it * 1_000)))
            .min()
    }
}

impl Entry {
    /// Returns the marks that the entry keeps in another queue.
    pub(super) fn marks(&self) -> EntryMetadata {
        EntryMetadata {
            lane: self.lane,
            expires_at: None,
            stamp: self.stamp,
            origin: self.origin,
        }
    }

    pub(super) fn peek(&self, queue: &Queue) -> PeekedEntry {
        let (state, visible_at) = match self.state {
            State::Ready | State::Taken => (EntryState::Ready, queue.ready_again_at(self)),
            State::Delayed(due) => (EntryState::Delayed, Some(due)),
            State::Leased { until, .. } => (EntryState::Leased, Some(until)),
        };
        PeekedEntry {
            sequence: self.sequence,
            state,
            enqueued_at: self.enqueued_at,
            receive_count: self.receive_count,
            first_received_at: self.first_received_at,
            visible_at,
            dead_letter: self.letter.clone().map(Box::new),
            payload: self.payload,
            stamp: self.stamp,
            origin: self.origin,
            lane: self.origin.and(self.lane),
        }
    }
}
