//! Keeps acked entries for `rewind_seconds`, and restores them on a rewind.

use std::ops::Range;

use millrace_model::base::row as codec;
use millrace_model::log::command::{MoveChunk, MovedAcked, Rewind};
use millrace_model::log::outcome::Rewound;
use millrace_model::log::query::HeldMessage;
use millrace_model::messaging::intake::EnqueueReason;
use millrace_model::messaging::totals::Entrance;
use millrace_model::{EntryMetadata, Fault, Feature, PayloadRef, Tables, Timestamp, limit};
use serde::{Deserialize, Serialize};

use super::{Arrival, Entry, Queue};
use crate::storage::keys;
use crate::storage::scan::damaged;

/// Acked entries with their sequences, and the `next` of a [`Rewound`].
type Step = (Vec<(u64, AckedEntry)>, Option<(u64, u64)>);

/// The count and cursors of a queue's acked entries.
///
/// Invariant: there are `count` rows, with sequences from `from` on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AckedRange {
    pub(super) count: u64,
    pub(super) from: u64,
    /// The first acked entry was accepted at this time or later.
    oldest: Timestamp,
}

/// The row of an acked entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AckedEntry {
    pub(crate) payload: PayloadRef,
    enqueued_at: Timestamp,
    pub(crate) marks: EntryMetadata,
}

impl AckedEntry {
    pub(crate) fn decode(value: &[u8]) -> Result<Self, Fault> {
        codec::decode("an acked entry", value)
    }
}

impl Queue {
    /// Stores an acked entry with its own payload reference, if the queue can be rewound.
    pub(super) fn keep_acked(&mut self, tables: &mut dyn Tables, sequence: u64, entry: &Entry) {
        if self.rules.rewind_ms == 0 {
            return;
        }
        let row = AckedEntry {
            payload: entry.payload,
            enqueued_at: entry.enqueued_at,
            // A rewound entry expires as a new entry would.
            marks: entry.marks().without_expiry(),
        };
        self.insert_acked(tables, sequence, &row);
    }

    fn insert_acked(&mut self, tables: &mut dyn Tables, sequence: u64, entry: &AckedEntry) {
        let acked = &mut self.row.acked;
        if acked.count == 0 {
            (acked.from, acked.oldest) = (sequence, entry.enqueued_at);
        }
        acked.count += 1;
        acked.from = acked.from.min(sequence);
        acked.oldest = acked.oldest.min(entry.enqueued_at);
        let key = keys::sequenced(keys::ACKED, self.id.0, sequence);
        tables.insert(&key, codec::encode(entry));
        tables.retain(entry.payload, 1);
    }

    /// Returns a lower bound for the sequences of acked entries, if there are any.
    pub(crate) fn first_acked(&self) -> Option<u64> {
        (self.row.acked.count > 0).then_some(self.row.acked.from)
    }

    /// Whether acked entries are still moving to this group.
    pub(crate) fn awaits_acked(&self) -> bool {
        self.incoming()
            .is_some_and(|incoming| incoming.positions.acked_from.is_some())
    }

    /// Reads the part of a move with the acked entries from `from` on, and their payload locations.
    pub(crate) fn acked_part(
        &self,
        tables: &dyn Tables,
        from: u64,
    ) -> Result<(MoveChunk, Vec<PayloadRef>), Fault> {
        let mut entries = Vec::new();
        let mut payloads = Vec::new();
        let mut bytes = 0;
        let mut next = None;

        // One extra row shows where the next part starts.
        let rows = self.scan_acked(tables, from, u64::MAX, limit::CARRY_ROWS_MAX + 1)?;
        for (sequence, entry) in rows {
            bytes += entry.payload.len as usize;
            let is_full = entries.len() == limit::CARRY_ROWS_MAX || bytes > limit::CARRY_BYTES_MAX;
            if is_full && !entries.is_empty() {
                next = Some(sequence);
                break;
            }
            payloads.push(entry.payload);
            entries.push(MovedAcked {
                sequence,
                enqueued_at: entry.enqueued_at,
                marks: entry.marks,
            });
        }

        let part = MoveChunk::Acked {
            queue: self.id,
            from,
            next,
            entries,
        };
        Ok((part, payloads))
    }

    /// Stores acked entries from a move. `next` is where the next part starts, if there is one.
    pub(crate) fn store_moved_acked(
        &mut self,
        tables: &mut dyn Tables,
        entries: &[MovedAcked],
        payloads: &[PayloadRef],
        next: Option<u64>,
    ) {
        for (moved, payload) in entries.iter().zip(payloads) {
            let entry = AckedEntry {
                payload: *payload,
                enqueued_at: moved.enqueued_at,
                marks: moved.marks,
            };
            self.insert_acked(tables, moved.sequence, &entry);
        }
        if let Some(incoming) = &mut self.incoming {
            incoming.positions.acked_from = next;
        }
    }

    /// Returns a lower bound for the expiry of the first acked entry. Acked entries expire during a
    /// move too, or a move that has filled the disk could never end.
    pub(super) fn acked_until(&self) -> Option<Timestamp> {
        let acked = self.row.acked;
        // Older formats postpone the expiry until all acked entries have arrived.
        let is_postponed = self.awaits_acked() && !self.rules.format.has(Feature::TwoPassMoves);
        if acked.count == 0 || is_postponed || self.rules.is_held {
            return None;
        }
        Some(acked.oldest.plus_ms(self.rules.rewind_ms))
    }

    /// Drops acked entries that are too old to be rewound, in order. Returns the budget used.
    pub(super) fn end_acked(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        budget: usize,
    ) -> Result<usize, Fault> {
        if self.acked_until().is_none_or(|until| until > at) || budget == 0 {
            return Ok(0);
        }
        let rows = self.scan_acked(tables, self.row.acked.from, u64::MAX, budget)?;
        let mut work = 0;
        for (sequence, entry) in rows {
            if entry.enqueued_at.plus_ms(self.rules.rewind_ms) > at {
                let acked = &mut self.row.acked;
                (acked.from, acked.oldest) = (sequence, entry.enqueued_at);
                // Correcting the bound counts as work too.
                return Ok(work.max(1));
            }
            self.remove_acked(tables, sequence);
            tables.release(entry.payload, 1);
            work += 1;
            if self.row.acked.count > 0 {
                self.row.acked.from = sequence + 1;
            }
        }
        Ok(work)
    }

    fn scan_acked(
        &self,
        tables: &dyn Tables,
        from: u64,
        until: u64,
        limit: usize,
    ) -> Result<Vec<(u64, AckedEntry)>, Fault> {
        let key = |sequence| keys::sequenced(keys::ACKED, self.id.0, sequence);
        let rows = tables.scan(&key(from), &key(until), limit)?;
        let rows = rows.iter().map(|(key, value)| {
            let sequence = keys::sequence(key).ok_or_else(|| damaged("an acked entry"))?;
            Ok((sequence, AckedEntry::decode(value)?))
        });
        rows.collect()
    }

    /// Returns up to `limit` acked entries, from the sequence `from` on.
    pub(crate) fn held_acked(
        &self,
        tables: &dyn Tables,
        from: u64,
        limit: usize,
    ) -> Result<Vec<HeldMessage>, Fault> {
        let Some(first) = self.first_acked() else {
            return Ok(Vec::new());
        };

        let rows = self.scan_acked(tables, from.max(first), u64::MAX, limit)?;
        let messages = rows.into_iter().map(|(sequence, entry)| HeldMessage {
            sequence,
            since: entry.enqueued_at,
            payload: entry.payload,
            origin: entry.marks.origin,
            detail: None,
        });
        Ok(messages.collect())
    }

    /// Deletes an acked entry with this payload. Returns whether it was there.
    pub(crate) fn erase_acked(
        &mut self,
        tables: &mut dyn Tables,
        sequence: u64,
        payload: PayloadRef,
    ) -> Result<bool, Fault> {
        // Rows below the first were purged, and belong to a sweep.
        if self.first_acked().is_none_or(|first| sequence < first) {
            return Ok(false);
        }
        let value = tables.get(&keys::sequenced(keys::ACKED, self.id.0, sequence))?;
        let entry = value.as_deref().map(AckedEntry::decode).transpose()?;
        if entry.is_none_or(|entry| entry.payload != payload) {
            return Ok(false);
        }

        self.remove_acked(tables, sequence);
        tables.release(payload, 1);
        Ok(true)
    }

    /// Removes the row of an acked entry. The caller takes over its reference to the payload.
    fn remove_acked(&mut self, tables: &mut dyn Tables, sequence: u64) {
        tables.remove(&keys::sequenced(keys::ACKED, self.id.0, sequence));
        let acked = &mut self.row.acked;
        assert!(acked.count > 0, "queue {} counts acked entries", self.id);
        acked.count -= 1;
        if acked.count == 0 {
            *acked = AckedRange::default();
        }
    }

    /// Appends acked entries to the queue again, in their order. They keep their original time of
    /// acceptance. Examines a bounded number of them, stops when the queue is full, and returns
    /// where to continue.
    pub(crate) fn rewind(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        rewind: &Rewind,
    ) -> Result<Rewound, Fault> {
        let until = rewind.until.unwrap_or(self.row.tail);
        let (rows, mut next) = self.rewind_step(tables, rewind.from..until)?;
        let accepted = rewind.since..rewind.before.unwrap_or(Timestamp::MAX);

        let mut moved = 0;
        for (sequence, entry) in rows {
            if !accepted.contains(&entry.enqueued_at) {
                continue;
            }
            let intake = EnqueueReason::repair_at(self.rules.format, entry.payload.len);
            if !self.vacancy().takes(intake, 1) && self.rules.format.has(Feature::BoundedRewind) {
                next = Some((sequence, until));
                break;
            }

            self.remove_acked(tables, sequence);
            let arrival = Arrival {
                payload: entry.payload,
                delay_ms: Some(0),
                letter: None,
                // The entry may come from a group whose clock was ahead.
                accepted_at: Some(entry.enqueued_at.min(at)),
                marks: entry.marks,
                entrance: Entrance::Rewound,
                is_repair: intake.is_repair(),
            };
            self.append(tables, at, arrival)?;
            moved += 1;
        }

        self.row.was_rewound |= moved > 0;
        // The first acked entry may have changed. The lowest bound makes the next tick look it up.
        self.row.acked.oldest = Timestamp(0);
        Ok(Rewound { moved, next })
    }

    /// Counts the entries that one step of a rewind would restore in a queue without limits.
    pub(crate) fn count_rewindable(
        &self,
        tables: &dyn Tables,
        accepted: &Range<Timestamp>,
        from: u64,
    ) -> Result<Rewound, Fault> {
        let (rows, next) = self.rewind_step(tables, from..self.row.tail)?;
        let selected = rows
            .iter()
            .filter(|(_, entry)| accepted.contains(&entry.enqueued_at));
        let moved = selected.count() as u64;
        Ok(Rewound { moved, next })
    }

    /// Reads the acked entries that one step examines, and the sequences that it leaves.
    fn rewind_step(&self, tables: &dyn Tables, sequences: Range<u64>) -> Result<Step, Fault> {
        let from = sequences.start.max(self.row.acked.from);
        let max = limit::REWIND_EXAMINED_MAX;
        let rows = match self.row.acked.count {
            0 => Vec::new(),
            _ => self.scan_acked(tables, from, sequences.end.max(from), max)?,
        };
        let next = match rows.last() {
            Some((last, _)) if rows.len() == max => Some((last + 1, sequences.end)),
            _ => None,
        };
        Ok((rows, next))
    }

    /// Checks the count of acked entries against their rows, and returns the violation, if any.
    pub(super) fn audit_acked(&self, tables: &dyn Tables) -> Result<Option<String>, Fault> {
        let acked = self.row.acked;
        if acked.count == 0 {
            return Ok(None);
        }
        let rows = self.scan_acked(tables, acked.from, u64::MAX, usize::MAX)?;
        let count = acked.count;
        let rows = rows.len() as u64;
        Ok((rows != count).then(|| format!("{count} acked entries are counted, but {rows} exist")))
    }
}
