//! Serves a queue in the target of a move, while its entries are still arriving.
//!
//! The source group sends the entries in one pass, or in two with the [`urgent`] ones first. The
//! acked entries and the idempotency records follow.

mod urgent;

use millrace_model::base::row as codec;
use millrace_model::log::command::{Moved, QueueDeparture};
use millrace_model::log::outcome::MoveProgress;
use millrace_model::{Fault, Feature, Lane, PayloadRef, Revision, Tables, Timestamp};
use serde::{Deserialize, Serialize};

use super::entry::{Entry, LeaseTerm};
use super::unreceived::Unreceived;
use super::{Queue, QueueRow, Rules};
use crate::storage::keys;
use urgent::Positions;

/// The part of an incoming queue that has not arrived yet.
///
/// The sequences `next..until` are the *gap*. Only urgent entries in it may have arrived. The
/// counts describe the entries in transit, and are 0 when the gap is empty. Entries from `until` on
/// were appended here. To keep the order, they cannot be received before all earlier ready entries
/// have arrived.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Incoming {
    /// The revision that began the move.
    pub(crate) revision: Revision,
    /// All entries below this sequence have arrived.
    pub(crate) next: u64,
    /// The queue's tail when it was frozen.
    pub(crate) until: u64,
    pub(super) ready: u64,
    pub(super) leased: u64,
    pub(super) delayed: u64,
    pub(super) bytes: u64,
    /// The key of the last idempotency record that has arrived.
    keys_after: Option<[u8; 16]>,
    /// Never set at format 1, and not written when unset.
    #[serde(skip_serializing_if = "Positions::is_unset")]
    pub(super) positions: Positions,
}

/// The entries of one part of a move, which covers the sequences `from..until`.
pub(crate) struct Chunk<'a> {
    pub(crate) from: u64,
    pub(crate) until: u64,
    pub(crate) entries: &'a [Moved],
    /// The locations of their payloads in this group's log.
    pub(crate) payloads: &'a [PayloadRef],
}

impl Incoming {
    /// Counts the entries in transit.
    pub(super) fn entries(&self) -> u64 {
        self.ready + self.leased + self.delayed
    }

    pub(crate) fn has_two_passes(&self) -> bool {
        self.positions.urgent.is_some()
    }

    /// Whether the invariants hold in a queue with this `tail`.
    pub(super) fn is_consistent(&self, tail: u64) -> bool {
        let is_empty = self.next == self.until;
        self.next <= self.until && self.until <= tail && is_empty == (self.entries() == 0)
    }

    /// Returns the same gap with no entries counted.
    pub(crate) fn without_entries(&self) -> Self {
        Self {
            ready: 0,
            leased: 0,
            delayed: 0,
            bytes: 0,
            positions: Positions {
                acked_from: None,
                urgent: self.positions.urgent.map(|_| self.until),
            },
            ..self.clone()
        }
    }

    /// Counts another entry as in transit.
    pub(crate) fn add(&mut self, entry: &Moved, payload: PayloadRef) {
        match (entry.lease, entry.due) {
            (Some(_), _) => self.leased += 1,
            (None, Some(_)) => self.delayed += 1,
            (None, None) => self.ready += 1,
        }
        self.bytes += u64::from(payload.len);
    }

    /// Stops counting an entry as in transit.
    fn uncount(&mut self, entry: &Entry) {
        let count = match (entry.lease, entry.due) {
            (Some(_), _) => &mut self.leased,
            (None, Some(_)) => &mut self.delayed,
            (None, None) => &mut self.ready,
        };
        assert!(
            *count > 0 && self.bytes >= entry.bytes(),
            "only announced entries arrive"
        );
        *count -= 1;
        self.bytes -= entry.bytes();
    }

    /// Stops waiting for the remaining entries.
    fn drop_rest(&mut self) {
        self.next = self.until;
        self.ready = 0;
        self.leased = 0;
        self.delayed = 0;
        self.bytes = 0;
    }
}

impl Queue {
    /// Opens a queue with the cursors that it had in the source, and all entries in transit.
    pub(crate) fn from_departure(
        departure: &QueueDeparture,
        rules: Rules,
        revision: Revision,
    ) -> Self {
        let row = QueueRow {
            head: departure.head,
            fresh: departure.fresh,
            tail: departure.tail,
            latest: departure.latest,
            totals: departure.totals,
            purged_to: departure.purged_to,
            ..QueueRow::default()
        };
        let has_two_passes = rules.format.has(Feature::TwoPassMoves)
            && (rules.kind.has_lanes() || departure.delayed > 0);

        let mut queue = Self::with_row(departure.queue, rules, row);
        queue.incoming = Some(Box::new(Incoming {
            revision,
            next: departure.head,
            until: departure.tail,
            ready: departure.ready,
            leased: departure.leased,
            delayed: departure.delayed,
            bytes: departure.bytes,
            keys_after: None,
            positions: Positions {
                acked_from: departure
                    .history
                    .as_ref()
                    .and_then(|history| history.acked_from),
                urgent: has_two_passes.then_some(departure.head),
            },
        }));
        queue.end_finished_passes();
        queue
    }

    /// Replaces the expected entries, when the source of the move is lost.
    pub(crate) fn replace_incoming(&mut self, incoming: Incoming) {
        self.row.totals.dropped += self.in_transit_count().saturating_sub(incoming.entries());
        // An older copy can bring back entries that had left.
        self.row.totals.rewound += incoming.entries().saturating_sub(self.in_transit_count());
        self.incoming = Some(Box::new(incoming));
        self.unreceived = Unreceived::default();
        self.end_finished_passes();
    }

    /// Ends the passes for which no more entries are expected.
    fn end_finished_passes(&mut self) {
        if let Some(incoming) = &mut self.incoming {
            // Leased entries are always urgent. Which others can be depends on the queue's kind.
            let other_urgent_max = if self.rules.is_fifo() {
                incoming.delayed
            } else if self.rules.kind.has_lanes() {
                0
            } else {
                incoming.ready
            };
            if incoming.has_two_passes() && incoming.leased + other_urgent_max == 0 {
                incoming.positions.urgent = Some(incoming.until);
            }
            if incoming.entries() == 0 {
                incoming.drop_rest();
            }
        }

        if self.blocking_gap().is_none() {
            self.delayed_behind = 0;
        }
        if self.gap().is_none() {
            self.wake_all_lanes();
        }
    }

    /// Returns the cursors and counts that open the queue in the target of a move.
    pub(crate) fn describe_for_move(&self) -> QueueDeparture {
        QueueDeparture {
            queue: self.id,
            head: self.row.head,
            fresh: self.row.fresh,
            tail: self.row.tail,
            ready: self.ready(),
            leased: self.leases.len(),
            delayed: self.delays.len(),
            bytes: self.row.bytes,
            latest: self.row.latest,
            totals: self.row.totals,
            purged_to: self.row.purged_to,
            history: None,
        }
    }

    pub(crate) fn incoming(&self) -> Option<&Incoming> {
        self.incoming.as_deref()
    }

    /// Returns the queue's progress in the move that `revision` began.
    pub(crate) fn move_progress(&self, revision: Revision) -> MoveProgress {
        let Some(incoming) = self
            .incoming()
            .filter(|incoming| incoming.revision == revision)
        else {
            return MoveProgress::Done;
        };

        let next = incoming.next;
        if next < incoming.until {
            match self.urgent_from() {
                Some(next) => MoveProgress::Urgent { next },
                None if incoming.has_two_passes() => MoveProgress::Rest { next },
                None => MoveProgress::Entries { next },
            }
        } else if let Some(next) = incoming.positions.acked_from {
            MoveProgress::Acked { next }
        } else {
            let after = incoming.keys_after;
            MoveProgress::Keys { after }
        }
    }

    /// Returns the state of the move while entries are in transit.
    pub(super) fn gap(&self) -> Option<&Incoming> {
        self.incoming()
            .filter(|incoming| incoming.next < incoming.until)
    }

    /// Returns the end of the sequences that may be received now.
    pub(super) fn receivable_end(&self) -> u64 {
        let Some(incoming) = self.blocking_gap() else {
            return self.row.tail;
        };
        if self.rules.kind.has_lanes() {
            return incoming.next;
        }
        self.urgent_from().unwrap_or(incoming.next)
    }

    /// Returns the gap while it blocks the entries that were appended here.
    fn blocking_gap(&self) -> Option<&Incoming> {
        // Without lanes, the second pass brings only delayed entries, which block nothing.
        let blocks = self.rules.kind.has_lanes() || !self.is_in_second_pass();
        if blocks { self.gap() } else { None }
    }

    /// Raises the tail to `sequence`, unless entries were already appended behind a gap.
    pub(super) fn skip_to(&mut self, sequence: u64) {
        let tail = self.row.tail;
        if tail >= sequence || self.gap().is_some_and(|gap| gap.until < tail) {
            return;
        }

        if let Some(gap) = &mut self.incoming
            && gap.next < gap.until
        {
            // A first pass that has ended stays at the end of the gap.
            if gap.positions.urgent == Some(tail) {
                gap.positions.urgent = Some(sequence);
            }
            gap.until = sequence;
        }
        self.row.tail = sequence;
    }

    /// Counts the ready entries that the gap blocks.
    pub(super) fn blocked_count(&self) -> u64 {
        self.blocking_gap().map_or(0, |incoming| {
            self.row.tail - incoming.until - self.delayed_behind
        })
    }

    /// Counts the entries that have yet to arrive from the source of a move.
    pub(crate) fn in_transit_count(&self) -> u64 {
        self.incoming().map_or(0, Incoming::entries)
    }

    /// Whether the entry with this sequence may still be in transit.
    pub(super) fn may_be_in_transit(&self, sequence: u64) -> bool {
        self.gap()
            .is_some_and(|gap| (gap.next..gap.until).contains(&sequence))
    }

    /// Whether the gap blocks the entry with this sequence.
    pub(super) fn is_behind_gap(&self, sequence: u64) -> bool {
        self.blocking_gap().is_some_and(|gap| sequence >= gap.until)
    }

    /// Stores a chunk of entries. Skips duplicates, and ignores a chunk that starts after the next
    /// expected sequence.
    pub(crate) fn store_chunk(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        chunk: &Chunk<'_>,
    ) -> Result<(), Fault> {
        let Some(&Incoming { next, until, .. }) = self.gap() else {
            return Ok(());
        };
        if chunk.from > next {
            return Ok(());
        }

        assert!(chunk.until <= until, "a chunk ends within the gap");
        if let Some(incoming) = &mut self.incoming {
            incoming.next = next.max(chunk.until);
        }

        // Wake the lanes first, or the lanes of this chunk's entries would stay dormant.
        self.wake_lanes(tables)?;
        for (moved, payload) in chunk.entries.iter().zip(chunk.payloads) {
            if moved.sequence >= next {
                self.store_moved_entry(tables, at, moved, *payload)?;
            }
        }

        self.end_finished_passes();
        if self.gap().is_none() {
            assert_eq!(
                self.in_transit_count(),
                0,
                "all announced entries have arrived"
            );
        }
        Ok(())
    }

    /// Stores and indexes an entry as it was in the source: ready, leased or delayed.
    fn store_moved_entry(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        moved: &Moved,
        payload: PayloadRef,
    ) -> Result<(), Fault> {
        let sequence = moved.sequence;
        let mut entry = Entry {
            receive_count: moved.receive_count,
            first_received_at: moved.first_received_at,
            lane: moved.marks.lane,
            expires_at: moved.marks.expires_at,
            stamp: moved.marks.stamp,
            origin: moved.marks.origin,
            is_late: moved.is_late,
            ..Entry::new(payload, moved.enqueued_at, moved.dead_letter.clone())
        };
        if let Some((nonce, visible_at)) = moved.lease {
            entry.lease = Some(LeaseTerm { nonce, visible_at });
        }

        if moved.is_late {
            self.index_late(tables, (entry.enqueued_at, sequence));
        }
        if let Some(due) = moved.due {
            self.delay(tables, sequence, &mut entry, due);
            // The delay may have ended in transit.
            self.row.delayed_from = self.row.delayed_from.min(due);
        }

        if let Some(incoming) = &mut self.incoming {
            incoming.uncount(&entry);
        }
        entry.due = entry.due.or(moved.ready_at);

        tables.insert(&keys::entry(self.id, sequence), entry.encode());
        self.index_expiry(tables, sequence, &entry);
        tables.retain(payload, 1);

        if self.row.entries == 0 || entry.enqueued_at < self.row.oldest {
            // The clock of the other group may be ahead.
            self.row.oldest = entry.enqueued_at.min(at);
        }
        self.row.entries += 1;
        self.row.bytes += entry.bytes();

        match entry.lane {
            Some(lane) => self.index_moved_in_lane(tables, lane, sequence, entry)?,
            None => self.index_moved(sequence, entry),
        }
        Ok(())
    }

    /// Indexes a moved entry by its state, in a queue with lanes.
    fn index_moved_in_lane(
        &mut self,
        tables: &mut dyn Tables,
        lane: Lane,
        sequence: u64,
        entry: Entry,
    ) -> Result<(), Fault> {
        let is_delayed = self.is_delayed(sequence);
        if self.is_out_of_lane(&entry, is_delayed) {
            self.hold(tables, lane, sequence);
            // Later entries of the lane may have been appended here.
            self.refresh_lane(tables, lane)?;
        } else if !is_delayed {
            self.wait_in_lane(tables, lane, sequence)?;
        }
        if entry.lease.is_some() {
            self.leases.insert(sequence, entry);
        }
        Ok(())
    }

    /// Indexes a moved entry by its state, in a queue without lanes.
    fn index_moved(&mut self, sequence: u64, entry: Entry) {
        let is_ready = entry.lease.is_none() && !self.is_delayed(sequence);
        if entry.lease.is_some() {
            self.leases.insert(sequence, entry);
        } else if sequence >= self.window.covered() {
            self.window.note_appended(sequence, &entry, is_ready);
        } else if is_ready {
            self.add_returned(sequence);
        }
    }

    /// Notes that idempotency records have arrived up to the key `last`. `is_last` completes the
    /// move.
    pub(crate) fn note_keys_arrived(
        &mut self,
        tables: &mut dyn Tables,
        last: Option<[u8; 16]>,
        is_last: bool,
    ) {
        assert!(self.gap().is_none(), "keys arrive after the entries");
        if is_last {
            self.incoming = None;
            tables.remove(&keys::numbered(keys::INCOMING, self.id.0));
        } else if let Some(incoming) = &mut self.incoming {
            incoming.keys_after = last.or(incoming.keys_after);
        }
    }

    pub(super) fn open_incoming(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        let value = tables.get(&keys::numbered(keys::INCOMING, self.id.0))?;
        let incoming = value.map(|value| codec::decode("an incoming queue", &value));
        self.incoming = incoming.transpose()?.map(Box::new);
        self.delayed_behind = match self.blocking_gap() {
            Some(gap) => self.delays.sequences(gap.until).count() as u64,
            None => 0,
        };
        Ok(())
    }

    /// Gives up the entries in transit, and returns their number.
    pub(super) fn purge_incoming(&mut self) -> u64 {
        let dropped = self.in_transit_count();
        if let Some(incoming) = &mut self.incoming {
            incoming.drop_rest();
            incoming.positions.acked_from = None;
        }
        self.delayed_behind = 0;
        dropped
    }

    /// Writes the queue for the last time before a move.
    pub(crate) fn freeze(&mut self, tables: &mut dyn Tables) -> Result<(), Fault> {
        assert!(self.incoming.is_none(), "queue {} is incomplete", self.id);
        // The end of the batch no longer sees the queue, and earlier commands of the batch may have
        // taken the entry at its head.
        self.refill_indexes(tables)?;
        self.update_age(tables)?;
        self.write(tables);
        self.is_touched = false;
        self.listed_at = None;
        Ok(())
    }

    /// Returns the sequence of the next entry.
    pub(crate) fn tail(&self) -> u64 {
        self.row.tail
    }

    pub(crate) fn is_delayed(&self, sequence: u64) -> bool {
        self.delays.contains(sequence)
    }

    /// Counts the entries in this group, in any state.
    pub(crate) fn entries(&self) -> u64 {
        self.row.entries
    }
}
