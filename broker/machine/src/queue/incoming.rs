//! A queue that moves to this group, while its entries are still arriving from the old group.

mod urgent;

use millrace_model::base::row as form;
use millrace_model::log::command::{Moved, QueueDeparture};
use millrace_model::log::outcome::Taken;
use millrace_model::{Fault, Feature, Lane, PayloadRef, Revision, Tables, Timestamp};
use serde::{Deserialize, Serialize};

use super::Queue;
use super::entry::{Entry, Term};
use super::row::QueueRow;
use super::rules::Rules;
use crate::storage::keys;
use urgent::Positions;

/// The part of a moving queue that has not arrived yet.
///
/// Invariants: `next <= until`, and only urgent entries from `next` to before `until` have come;
/// the counts are 0 when the two are equal. Entries from `until` on joined the queue here: they are
/// not received before earlier ready ones have come, so that the order stays.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Coming {
    /// The revision that began the move.
    pub(crate) revision: Revision,
    /// All entries below have come.
    pub(crate) next: u64,
    /// The entries that come end before this sequence.
    pub(crate) until: u64,
    /// How many of those to come are ready.
    pub(super) ready: u64,
    /// How many are leased.
    pub(super) leased: u64,
    /// How many are delayed.
    pub(super) delayed: u64,
    /// The sum of their sizes, in bytes.
    pub(super) bytes: u64,
    /// The last key of the remembered requests that came.
    keys_after: Option<[u8; 16]>,
    /// Never set at format 1, and not written when unset.
    #[serde(skip_serializing_if = "Positions::is_unset")]
    pub(super) positions: Positions,
}

/// Entries that arrive in one command.
pub(crate) struct Chunk<'a> {
    /// The chunk has every entry from this sequence …
    pub(crate) from: u64,
    /// … to before this one.
    pub(crate) until: u64,
    pub(crate) entries: &'a [Moved],
    /// Their events, stored here.
    pub(crate) places: &'a [PayloadRef],
}

impl Coming {
    /// How many entries are to come.
    pub(super) fn entries(&self) -> u64 {
        self.ready + self.leased + self.delayed
    }

    pub(crate) fn has_two_passes(&self) -> bool {
        self.positions.urgent.is_some()
    }

    /// Whether it is as the invariants say, in a queue whose next entry is `tail`.
    pub(super) fn agrees(&self, tail: u64) -> bool {
        let is_empty = self.next == self.until;
        self.next <= self.until && self.until <= tail && is_empty == (self.entries() == 0)
    }

    /// The same gap, with no entries announced for it.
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

    /// Announces one more entry.
    pub(crate) fn add(&mut self, entry: &Moved, payload: PayloadRef) {
        match (entry.lease, entry.due) {
            (Some(_), _) => self.leased += 1,
            (None, Some(_)) => self.delayed += 1,
            (None, None) => self.ready += 1,
        }
        self.bytes += u64::from(payload.len);
    }

    fn discount(&mut self, entry: &Entry) {
        let count = match (entry.lease, entry.due) {
            (Some(_), _) => &mut self.leased,
            (None, Some(_)) => &mut self.delayed,
            (None, None) => &mut self.ready,
        };
        assert!(
            *count > 0 && self.bytes >= entry.bytes(),
            "what was announced comes"
        );
        *count -= 1;
        self.bytes -= entry.bytes();
    }

    /// Stops waiting for the remaining entries.
    fn drop_rest(&mut self) {
        self.next = self.until;
        (self.ready, self.leased, self.delayed, self.bytes) = (0, 0, 0, 0);
    }
}

impl Queue {
    /// A queue as it stood when it left another group, with all of its entries still to come.
    pub(crate) fn begin(leaving: &QueueDeparture, rules: Rules, revision: Revision) -> Self {
        let row = QueueRow {
            head: leaving.head,
            fresh: leaving.fresh,
            tail: leaving.tail,
            latest: leaving.latest,
            totals: leaving.totals,
            purged_to: leaving.purged_to,
            ..QueueRow::default()
        };
        let has_two_passes = rules.format.has(Feature::TwoPassMoves)
            && (rules.kind.has_lanes() || leaving.delayed > 0);
        let mut queue = Self::with_row(leaving.queue, rules, row);
        queue.coming = Some(Box::new(Coming {
            revision,
            next: leaving.head,
            until: leaving.tail,
            ready: leaving.ready,
            leased: leaving.leased,
            delayed: leaving.delayed,
            bytes: leaving.bytes,
            keys_after: None,
            positions: Positions {
                acked_from: leaving.history.as_ref().and_then(|it| it.acked_from),
                urgent: has_two_passes.then_some(leaving.head),
            },
        }));
        queue.review_gap();
        queue
    }

    /// Waits for other entries than were announced, because the source of the move is lost.
    pub(crate) fn expect_instead(&mut self, coming: Coming) {
        self.row.totals.dropped += self.missing().saturating_sub(coming.entries());
        // An older copy can bring back entries that had left.
        self.row.totals.rewound += coming.entries().saturating_sub(self.missing());
        self.coming = Some(Box::new(coming));
        self.review_gap();
    }

    /// Ends the passes for which no more entries are expected.
    fn review_gap(&mut self) {
        let may_rest = self.rules.is_fifo();
        let has_lanes = self.rules.kind.has_lanes();
        if let Some(coming) = &mut self.coming {
            let may_be_urgent = match has_lanes {
                true => u64::from(may_rest) * coming.delayed,
                false => coming.ready,
            };
            if coming.leased + may_be_urgent == 0 {
                coming.positions.urgent = coming.positions.urgent.map(|_| coming.until);
            }
            if coming.entries() == 0 {
                coming.drop_rest();
            }
        }
        if self.barrier().is_none() {
            self.delayed_behind = 0;
        }
        if self.gap().is_none() {
            self.wake_all_lanes();
        }
    }

    /// The cursors and counts with which the queue would be handed over.
    pub(crate) fn cursors(&self) -> QueueDeparture {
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

    pub(crate) fn coming(&self) -> Option<&Coming> {
        self.coming.as_deref()
    }

    /// How much of the queue is here, in the move that `revision` began.
    pub(crate) fn taken(&self, revision: Revision) -> Taken {
        match &self.coming {
            Some(coming) if coming.revision == revision && coming.next < coming.until => {
                match self.urgent_from() {
                    Some(next) => Taken::Urgent { next },
                    None if coming.has_two_passes() => Taken::Rest { next: coming.next },
                    None => Taken::Entries { next: coming.next },
                }
            }
            Some(coming) if coming.revision == revision => match coming.positions.acked_from {
                Some(next) => Taken::Acked { next },
                None => Taken::Keys {
                    after: coming.keys_after,
                },
            },
            _ => Taken::Done,
        }
    }

    /// The state of the move, while entries below `until` are still missing.
    pub(super) fn gap(&self) -> Option<&Coming> {
        self.coming().filter(|coming| coming.next < coming.until)
    }

    /// The end of the entries that may be received now.
    pub(super) fn reach(&self) -> u64 {
        let Some(coming) = self.barrier() else {
            return self.row.tail;
        };
        let urgent = self.urgent_from().filter(|_| !self.rules.kind.has_lanes());
        urgent.unwrap_or(coming.next)
    }

    /// The gap, while entries that have joined here must wait for it.
    fn barrier(&self) -> Option<&Coming> {
        self.gap()
            .filter(|_| self.rules.kind.has_lanes() || !self.has_urgent())
    }

    /// Gives the next entry at least this sequence, unless others wait behind a gap.
    pub(super) fn skip_to(&mut self, sequence: u64) {
        let tail = self.row.tail;
        if tail >= sequence || self.gap().is_some_and(|it| it.until < tail) {
            return;
        }
        if let Some(gap) = self.coming.as_mut().filter(|it| it.next < it.until) {
            let urgent = &mut gap.positions.urgent;
            *urgent = urgent.map(|next| if next == tail { sequence } else { next });
            gap.until = sequence;
        }
        self.row.tail = sequence;
    }

    /// Ready entries that wait behind those that have not come.
    pub(super) fn held(&self) -> u64 {
        self.barrier().map_or(0, |coming| {
            self.row.tail - coming.until - self.delayed_behind
        })
    }

    /// How many entries are still to come.
    pub(crate) fn missing(&self) -> u64 {
        self.coming().map_or(0, Coming::entries)
    }

    /// Whether an entry may be yet to come.
    pub(super) fn is_missing(&self, sequence: u64) -> bool {
        self.gap()
            .is_some_and(|coming| (coming.next..coming.until).contains(&sequence))
    }

    /// Whether an entry joined behind those that come.
    pub(super) fn is_behind(&self, sequence: u64) -> bool {
        self.barrier()
            .is_some_and(|coming| sequence >= coming.until)
    }

    /// Takes in a chunk of entries. Skips those that arrived before, and ignores a chunk that
    /// starts after the next expected sequence.
    pub(crate) fn take_over(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        chunk: &Chunk<'_>,
    ) -> Result<(), Fault> {
        let Some((next, end)) = self.gap().map(|coming| (coming.next, coming.until)) else {
            return Ok(());
        };
        if chunk.from > next {
            return Ok(());
        }
        assert!(chunk.until <= end, "what comes was there when it began");
        if let Some(coming) = &mut self.coming {
            coming.next = next.max(chunk.until);
        }
        // First, or the lanes of these entries would be dormant.
        self.wake_lanes(tables)?;
        for (moved, payload) in chunk.entries.iter().zip(chunk.places) {
            if moved.sequence >= next {
                self.take_one(tables, at, moved, *payload)?;
            }
        }
        self.review_gap();
        if self.gap().is_none() {
            assert_eq!(self.missing(), 0, "all that was announced has come");
        }
        Ok(())
    }

    fn take_one(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        moved: &Moved,
        payload: PayloadRef,
    ) -> Result<(), Fault> {
        let sequence = moved.sequence;
        let letter = moved.dead_letter.clone();
        let mut entry = Entry::new(payload, moved.enqueued_at, letter);
        entry.receive_count = moved.receive_count;
        entry.first_received_at = moved.first_received_at;
        entry.lane = moved.marks.lane;
        entry.expires_at = moved.marks.expires_at;
        entry.stamp = moved.marks.stamp;
        entry.lease = moved
            .lease
            .map(|(nonce, visible_at)| Term { nonce, visible_at });
        if moved.is_late {
            entry.is_late = true;
            self.list_late(tables, (entry.enqueued_at, sequence));
        }
        if let Some(due) = moved.due {
            self.delay(tables, sequence, &mut entry, due);
            // It may have ended while it was on its way.
            self.row.delayed_from = self.row.delayed_from.min(due);
        }
        if let Some(coming) = &mut self.coming {
            coming.discount(&entry);
        }
        entry.due = entry.due.or(moved.ready_at);
        tables.insert(&keys::entry(self.id, sequence), entry.encode());
        self.list_expiry(tables, sequence, &entry);
        tables.retain(payload, 1);
        if self.row.entries == 0 || entry.enqueued_at < self.row.oldest {
            // The clock of the other group may be ahead.
            self.row.oldest = entry.enqueued_at.min(at);
        }
        self.row.entries += 1;
        self.row.bytes += entry.bytes();
        match entry.lane {
            Some(lane) => self.list_in_lane(tables, lane, sequence, entry),
            None => {
                self.list_moved(sequence, entry);
                Ok(())
            }
        }
    }

    /// Lists an entry that came by its state, in a queue with lanes.
    fn list_in_lane(
        &mut self,
        tables: &mut dyn Tables,
        lane: Lane,
        sequence: u64,
        entry: Entry,
    ) -> Result<(), Fault> {
        let (is_leased, is_delayed) = (entry.lease.is_some(), self.is_delayed(sequence));
        let rests = is_delayed && entry.receive_count > 0 && self.rules.is_fifo();
        if is_leased || rests {
            self.hold(tables, lane, sequence);
            // Later ones may have joined here.
            self.review_lane(tables, lane)?;
        } else if !is_delayed {
            self.wait_in_lane(tables, lane, sequence)?;
        }
        if is_leased {
            self.leases.insert(sequence, entry);
        }
        Ok(())
    }

    /// Lists an entry that came by its state.
    fn list_moved(&mut self, sequence: u64, entry: Entry) {
        let is_ready = entry.lease.is_none() && !self.is_delayed(sequence);
        if entry.lease.is_some() {
            self.leases.insert(sequence, entry);
        } else if sequence >= self.window.covered() {
            self.window.appended(sequence, &entry, is_ready);
        } else if is_ready {
            self.list_returned(sequence);
        }
    }

    /// Notes that remembered requests have arrived up to the key `last`. With `is_last` the move is
    /// complete.
    pub(crate) fn keys_came(
        &mut self,
        tables: &mut dyn Tables,
        last: Option<[u8; 16]>,
        is_last: bool,
    ) {
        assert!(self.gap().is_none(), "keys come behind the entries");
        if is_last {
            self.coming = None;
            tables.remove(&keys::numbered(keys::COMING, self.id.0));
        } else if let Some(coming) = &mut self.coming {
            coming.keys_after = last.or(coming.keys_after);
        }
    }

    /// Whether the rows say that something is to come.
    pub(super) fn comes(&self, tables: &dyn Tables) -> Result<bool, Fault> {
        let value = tables.get(&keys::numbered(keys::COMING, self.id.0))?;
        Ok(value.is_some())
    }

    /// Reads what is to come.
    pub(super) fn open_coming(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        let value = tables.get(&keys::numbered(keys::COMING, self.id.0))?;
        let coming = value.map(|value| form::decode("a queue that comes", &value));
        self.coming = coming.transpose()?.map(Box::new);
        let behind = self.barrier().map(|coming| coming.until);
        self.delayed_behind = behind.map_or(0, |from| self.delays.sequences(from).count() as u64);
        Ok(())
    }

    /// Writes what is to come: with the cursors.
    pub(super) fn write_coming(&self, tables: &mut dyn Tables) {
        if let Some(coming) = &self.coming {
            let key = keys::numbered(keys::COMING, self.id.0);
            tables.put(&key, form::encode(&**coming));
        }
    }

    /// Drops the entries that are still to come, and returns how many these are.
    pub(super) fn purge_coming(&mut self) -> u64 {
        let missing = self.missing();
        if let Some(coming) = &mut self.coming {
            coming.drop_rest();
            coming.positions.acked_from = None;
        }
        self.delayed_behind = 0;
        missing
    }

    /// The queue leaves: it is written as it is, and never changes again.
    pub(crate) fn freeze(&mut self, tables: &mut dyn Tables) -> Result<(), Fault> {
        assert!(
            self.coming.is_none(),
            "queue {} leaves when it is whole",
            self.id
        );
        // The end of the batch does not see the queue any more, and earlier commands of the batch
        // may have taken the entry at its head.
        self.look_ahead(tables)?;
        self.note_next(tables)?;
        self.write(tables);
        self.touched = false;
        self.listed = None;
        Ok(())
    }

    /// The sequence of the next entry.
    pub(crate) fn tail(&self) -> u64 {
        self.row.tail
    }

    /// Whether an entry is delayed.
    pub(crate) fn is_delayed(&self, sequence: u64) -> bool {
        self.delays.contains(sequence)
    }

    /// How many entries there are.
    pub(crate) fn entries(&self) -> u64 {
        self.row.entries
    }
}
