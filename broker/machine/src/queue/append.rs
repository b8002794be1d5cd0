//! Appends an event to a queue as a new entry.

use millrace_model::messaging::dead_letter::DeadLetterOrigin;
use millrace_model::messaging::totals::Entrance;
use millrace_model::{EntryMetadata, Fault, PayloadRef, Tables, Timestamp};

use super::{Entry, Queue};
use crate::storage::keys;

/// An event that is about to be appended to a queue.
#[derive(Clone, Debug)]
pub(crate) struct Arrival {
    pub(crate) payload: PayloadRef,
    /// `None` selects the queue's default delay.
    pub(crate) delay_ms: Option<u64>,
    /// Set for a dead letter.
    pub(crate) letter: Option<Box<DeadLetterOrigin>>,
    /// Set if the event was accepted earlier, such as in another group. Delay and retention count
    /// from this time.
    pub(crate) accepted_at: Option<Timestamp>,
    /// The lane and the expiry time of the event.
    pub(crate) marks: EntryMetadata,
    /// Selects the total that counts the entry.
    pub(crate) entrance: Entrance,
    /// Whether an operator's repair, such as a rewind, redelivers the event. A repair drops no
    /// other entry, and ignores an expiry time that has passed.
    pub(crate) is_repair: bool,
}

impl Queue {
    /// Appends an entry, and returns its sequence. The caller must retain the payload, or pass on
    /// an existing reference.
    pub(crate) fn append(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        arrival: Arrival,
    ) -> Result<u64, Fault> {
        if !arrival.is_repair {
            self.drop_to_fit(tables, at, u64::from(arrival.payload.len))?;
        }
        if self.rules.transactions.is_some() {
            // After a restore, the sequences of transactions that were lost must not be reused.
            self.skip_to(self.rules.first_transaction);
        }

        let (entry, due) = self.entry_for(at, &arrival);
        let entry = Entry {
            letter: arrival.letter,
            ..entry
        };
        self.row.totals.enter(arrival.entrance, entry.bytes());
        self.push(tables, at, entry, due)
    }

    /// Returns the entry for an arrival, without its letter, and when it becomes ready.
    #[inline]
    pub(super) fn entry_for(&self, at: Timestamp, arrival: &Arrival) -> (Entry, Timestamp) {
        let delay_ms = arrival.delay_ms.unwrap_or(self.rules.delay_ms);
        let enqueued_at = arrival.accepted_at.unwrap_or(at);
        assert!(enqueued_at <= at, "nothing is accepted later than now");

        let mut entry = Entry::new(arrival.payload, enqueued_at, None);
        entry.stamp = self.stamp(at, arrival);
        if !entry.stamp.is_none() {
            entry.origin = arrival.marks.origin;
        }
        if self.rules.kind.has_lanes() {
            entry.lane = Some(arrival.marks.lane.unwrap_or_default());
        }

        let due = enqueued_at.plus_ms(delay_ms);
        // Without a usable expiry time of its own, the queue's time to live counts from the moment
        // when the entry is ready.
        let own_expiry = arrival.marks.expires_at;
        entry.expires_at = match own_expiry.map(|real| self.rules.sync.to_group(real)) {
            Some(expiry) if !arrival.is_repair || expiry > at => Some(expiry),
            _ => self.rules.ttl_ms.map(|ttl_ms| due.max(at).plus_ms(ttl_ms)),
        };
        (entry, due)
    }

    /// Stores an entry that was never received at the end of the queue, and returns its sequence.
    #[inline]
    pub(super) fn push(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        mut entry: Entry,
        due: Timestamp,
    ) -> Result<u64, Fault> {
        let sequence = self.row.tail;
        if due > at {
            self.delay(tables, sequence, &mut entry, due);
        }
        self.track_age(tables, sequence, &mut entry);
        tables.insert(&keys::entry(self.id, sequence), entry.encode());
        self.index_expiry(tables, sequence, &entry);

        // A ready entry waits in its lane, or in the window of a queue without lanes.
        match entry.lane {
            Some(lane) if due <= at => self.wait_in_lane(tables, lane, sequence)?,
            // While a move brings earlier entries, the window (a cache) must not skip them.
            None if !self.is_behind_gap(sequence) => {
                self.window.note_appended(sequence, &entry, due <= at);
            }
            _ => {}
        }

        self.row.tail += 1;
        self.row.entries += 1;
        self.row.bytes += entry.bytes();
        assert!(self.row.oldest <= at, "time does not go back");
        Ok(sequence)
    }

    /// Adds an entry to the delays. The caller must write the entry's row.
    pub(super) fn delay(
        &mut self,
        tables: &mut dyn Tables,
        sequence: u64,
        entry: &mut Entry,
        due: Timestamp,
    ) {
        entry.due = Some(due);
        self.delays.insert(sequence, due);
        if self.is_behind_gap(sequence) {
            self.delayed_behind += 1;
        }
        let key = keys::timed(keys::DELAY, self.id, (due, sequence));
        tables.insert(&key, Vec::new());
    }
}
