//! Gives the corrections of a redo their places in a FIFO queue.
//!
//! The order of a key is that of its sequences. So a correction either takes the sequence of the
//! message that it replaces, or it is appended, and the later messages of its key follow it again.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::log::command::RestoreOrder;
use millrace_model::messaging::exit::Exit;
use millrace_model::{EntryMetadata, Fault, Lane, Origin, Tables, Timestamp, limit};

use super::unreceived::Unreceived;
use super::{Arrival, Entry, Queue};
use crate::storage::keys;

/// The entries of one key that may have to move, each with its sequence.
#[derive(Default)]
struct KeyEntries {
    /// In the order of their events, each with the time at which its event was accepted.
    corrections: Vec<(u64, Origin, Timestamp)>,
    /// In the order of their sequences.
    others: Vec<(u64, Entry)>,
}

impl KeyEntries {
    /// Returns the sequences in the right order: each correction comes before the first later
    /// entry.
    ///
    /// The other entries keep their order, except that all earlier events of the topic precede a
    /// correction. One can be behind a later entry that was leased during its own correction.
    fn ordered(&self) -> Vec<u64> {
        let mut unplaced = BTreeMap::from_iter(
            self.others
                .iter()
                .map(|(sequence, entry)| (*sequence, entry)),
        );
        let origins = self
            .others
            .iter()
            .filter_map(|(sequence, entry)| Some((entry.origin?, *sequence)));
        let mut by_origin = BTreeSet::from_iter(origins);

        let mut ordered = Vec::new();
        for &(correction, origin, accepted_at) in &self.corrections {
            while let Some((_, first)) = unplaced.first_key_value()
                && !origin.precedes(
                    accepted_at,
                    first.origin,
                    first.stamp.accepted_at(first.enqueued_at),
                )
            {
                ordered.extend(unplaced.pop_first().map(|(sequence, _)| sequence));
            }

            let topic_start = Origin {
                sequence: 0,
                ..origin
            };
            let earlier_events = (topic_start, 0)..=(origin, u64::MAX);
            for (_, sequence) in by_origin.extract_if(earlier_events, |_| true) {
                if unplaced.remove(&sequence).is_some() {
                    ordered.push(sequence);
                }
            }
            ordered.push(correction);
        }

        ordered.extend(unplaced.into_keys());
        ordered
    }
}

fn group_by_key(
    entries: BTreeMap<u64, Entry>,
    order: &RestoreOrder,
) -> BTreeMap<Option<Lane>, KeyEntries> {
    let acceptances = BTreeMap::from_iter(order.events.iter().map(|&(sequence, at)| {
        let topic = order.topic;
        (Origin { topic, sequence }, at)
    }));

    let mut by_key = BTreeMap::<_, KeyEntries>::new();
    for (sequence, entry) in entries {
        let key = by_key.entry(entry.lane).or_default();
        let corrected = entry
            .origin
            .and_then(|origin| acceptances.get_key_value(&origin));
        match corrected {
            Some((origin, accepted_at)) if sequence >= order.unread_from => {
                let place = if order.is_resend {
                    origin.previous()
                } else {
                    *origin
                };
                key.corrections.push((sequence, place, *accepted_at));
            }
            _ => key.others.push((sequence, entry)),
        }
    }

    for key in by_key.values_mut() {
        key.corrections.sort_by_key(|(_, origin, _)| *origin);
    }
    by_key
}

impl Queue {
    /// Whether a move has yet to bring entries. Corrections cannot take their places until then.
    pub(crate) fn awaits_entries(&self) -> bool {
        self.gap().is_some()
    }

    /// Returns the entry at `sequence`, if a correction with these marks can take its place: it
    /// waits in a FIFO queue, and has the same key and no other origin.
    pub(crate) fn find_replaceable(
        &self,
        tables: &dyn Tables,
        sequence: u64,
        marks: EntryMetadata,
    ) -> Result<Option<Entry>, Fault> {
        let Ok(Some(entry)) = self.find(tables, sequence)? else {
            return Ok(None);
        };

        // After a salvage, the sequence can belong to another message.
        let is_same_event = entry.origin.is_none() || entry.origin == marks.origin;
        let is_same_key =
            self.rules.is_fifo() && entry.lane == Some(marks.lane.unwrap_or_default());
        Ok((is_same_event && is_same_key && entry.lease.is_none()).then_some(entry))
    }

    /// Replaces an entry that [`Queue::find_replaceable`] finds, and releases its payload. The
    /// caller must retain the new one. Returns `false`, and changes nothing, if there is no such
    /// entry.
    pub(crate) fn replace(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        sequence: u64,
        arrival: &Arrival,
    ) -> Result<bool, Fault> {
        let Some(old) = self.find_replaceable(tables, sequence, arrival.marks)? else {
            return Ok(false);
        };
        let (mut entry, due) = self.entry_for(at, arrival);

        self.detach(tables, sequence, &old)?;
        self.unindex_expiry(tables, sequence, &old);
        self.refill_expiring(tables)?;
        tables.release(old.payload, 1);
        self.row.bytes = self.row.bytes - old.bytes() + entry.bytes();
        self.note_exit(sequence, &old, Exit::Retracted);
        self.row.totals.enter(arrival.entrance, entry.bytes());

        // These caches rely on an entry never becoming new again.
        self.unreceived = Unreceived::default();
        self.ready_head = None;
        self.delayed_keys = None;

        // The age of the queue is tracked by position, so it stays as it is.
        entry.enqueued_at = old.enqueued_at;
        entry.is_late = old.is_late;
        if due > at {
            self.delay(tables, sequence, &mut entry, due);
        }
        tables.put(&keys::entry(self.id, sequence), entry.encode());
        self.index_expiry(tables, sequence, &entry);
        if due <= at {
            self.make_ready(tables, sequence, entry.lane)?;
        }
        Ok(true)
    }

    /// Moves the later messages of each corrected key behind its corrections. Leased ones stay.
    pub(crate) fn restore_order(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        order: &RestoreOrder,
    ) -> Result<(), Fault> {
        // To move only some messages of a key would reorder those too.
        let Some(entries) = self.entries_to_order(tables, order)? else {
            return Ok(());
        };

        for key in group_by_key(entries, order).values() {
            if key.corrections.is_empty() {
                continue;
            }

            // An entry can stay for as long as the sequences rise, and none before it has to move.
            let ordered = key.ordered();
            let rising = ordered.windows(2).take_while(|pair| pair[0] < pair[1]);
            for sequence in &ordered[rising.count() + 1..] {
                self.move_to_end(tables, at, *sequence)?;
            }
        }
        Ok(())
    }

    /// Returns the waiting entries that the redo has listed or not seen; `None` if not all of them
    /// can be read.
    fn entries_to_order(
        &self,
        tables: &dyn Tables,
        order: &RestoreOrder,
    ) -> Result<Option<BTreeMap<u64, Entry>>, Fault> {
        if !self.rules.is_fifo() || self.awaits_entries() {
            return Ok(None);
        }

        // The limit counts entries, not sequences: behind a stuck key, millions may have left.
        let arrivals_max = limit::REDO_ARRIVALS_MAX as usize;
        let unread = order.unread_from..self.row.tail;
        let arrivals = self.entries_in(tables, unread, arrivals_max + 1)?;
        if arrivals.len() > arrivals_max {
            return Ok(None);
        }

        let mut entries = BTreeMap::from_iter(arrivals);
        for sequence in &order.later {
            if let Ok(Some(entry)) = self.find(tables, *sequence)? {
                entries.insert(*sequence, entry);
            }
        }
        entries.retain(|_, entry| entry.lease.is_none());
        Ok(Some(entries))
    }

    /// Appends a waiting entry again. One that has failed starts anew, since it may have failed for
    /// lack of the correction.
    fn move_to_end(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        sequence: u64,
    ) -> Result<(), Fault> {
        let old = self.read(tables, sequence)?;
        let due = match old.due {
            Some(due) if old.receive_count == 0 => due,
            _ => at,
        };

        // The message stays in the queue, so no total counts it.
        let totals = self.row.totals;
        self.remove_entry(tables, sequence, &old, Exit::Unrecorded)?;
        self.row.totals = totals;
        self.row.was_rewound = true;

        // The age of a ready entry counts from the end of its last delay.
        let entry = Entry {
            receive_count: 0,
            first_received_at: None,
            due: old.due.map(|due| due.min(at)),
            is_late: false,
            ..old
        };
        self.push(tables, at, entry, due).map(drop)
    }
}
