//! The rules of a single queue, and the [`collection`] of a group's queues.
//!
//! Owns the rows of entries and their indexes. [`Queue`] lists the invariants. Uses only `storage`,
//! `group` and `history`, so commands that involve anything else are in `messaging`, `jobs` and
//! `moves`.
//!
//! Terms of this folder:
//! - An *entry* is one event in one queue. Its *sequence* is its number there.
//! - A *fresh* entry was never received. A *returned* entry is ready again after a lease or delay.
//! - A *lane* holds the ready entries of one key or priority. See [`lanes`].
//! - While a queue moves to this group, the *gap* is the range of sequences still in transit.
//! - A purge leaves *dead* rows behind, which later ticks *sweep* (delete).

mod acked;
mod age;
mod append;
mod audit;
mod close;
pub(crate) mod collection;
mod corrections;
mod delays;
mod entry;
mod exits;
mod expire;
mod failing;
mod incoming;
mod indexes;
mod lanes;
mod leases;
mod overflow;
mod partition;
mod peek;
mod receivable;
mod receive;
mod redrive;
mod retry_now;
mod row;
mod rules;
mod runs;
mod settle;
mod settle_late;
mod stamp;
mod stats;
mod time_index;
mod unreceived;
mod untried;
mod window;

use std::collections::BTreeSet;
use std::ops::Range;

use millrace_model::base::row as codec;
use millrace_model::messaging::exit::Exit;
use millrace_model::messaging::intake::FreeCapacity;
use millrace_model::{Fault, Feature, QueueId, Refusal, Tables, Timestamp, limit};

use crate::history::Exits;
use crate::storage::keys;
use crate::storage::scan::{damaged, each_row};
use acked::AckedRange;
use delays::Delays;
use failing::FailingCache;
use lanes::{Lanes, Turns};
use leases::Leases;
use row::QueueRow;
use time_index::{TimeIndex, TimeKey};
use unreceived::Unreceived;
use untried::Unexamined;
use window::Window;

pub(crate) use acked::AckedEntry;
pub(crate) use append::Arrival;
pub(crate) use entry::Entry;
pub(crate) use incoming::{Chunk, Incoming};
pub(crate) use lanes::OpenLane;
pub use receivable::Receivable;
pub(crate) use receive::Wanted;
pub(crate) use redrive::Availability;
pub(crate) use rules::{Conditions, Rules, Settings};
pub(crate) use settle::DeadEntry;

/// An upper bound for all keys of a time index.
const END: TimeKey = (Timestamp::MAX, u64::MAX);

/// The result of a purge: the number of entries, and the ranges of dead rows to sweep.
pub(crate) struct PurgeResult {
    pub(crate) entries: u64,
    pub(crate) rows: Range<u64>,
    pub(crate) turns: Range<u64>,
    pub(crate) acked: Range<u64>,
}

/// A queue of a data group.
///
/// A backlog costs rows, not memory: only the next few fresh entries are cached, in the window.
/// Only ticks end delays and leases, so an entry's state depends on the batches alone, and not on
/// the time of a query.
///
/// Invariants:
/// - Each entry is in exactly one state: leased (in `leases`), delayed (in `delays`) or ready.
/// - A ready entry below `window.covered()` is either in the window or in `returned`.
/// - A receive takes the ready entry with the lowest sequence, unless it is [`failing`]. The
///   contents of caches never affect the choice.
/// - In a queue with lanes, ready entries wait in lanes. The window and `returned` are empty.
/// - Sequences follow the order of arrival. An entry from another group was accepted before it
///   arrived, so `enqueued_at` can decrease. If it decreases by much, the entry is in `late`.
/// - `row.entries` counts all entries, and `row.bytes` sums their sizes.
#[derive(Debug)]
pub(crate) struct Queue {
    id: QueueId,
    rules: Rules,
    row: QueueRow,
    window: Window,
    returned: BTreeSet<u64>,
    failing: FailingCache,
    unexamined: Unexamined,
    leases: Leases,
    delays: Delays,
    lanes: Lanes,
    delayed_keys: Option<Box<partition::DelayedKeys>>,
    /// The entries that were accepted long before those in front of them, by acceptance time.
    late: TimeIndex,
    /// The entries that expire and are not leased, by expiry time.
    expiring: TimeIndex,
    /// Set while the queue is moving here.
    incoming: Option<Box<Incoming>>,
    /// The number of delayed entries behind the gap of a move.
    delayed_behind: u64,
    /// When the longest-waiting entry became ready, as of the last batch.
    waiting_since: Option<Timestamp>,
    /// In a queue with lanes whose head was delayed or received: the same time for the first ready
    /// entry that was never received.
    unreceived_since: Option<Timestamp>,
    /// Caches the acceptance time of a head entry that has always been ready.
    ready_head: Option<age::ReadyHead>,
    unreceived: Unreceived,
    /// The exits of this batch, for the history.
    exits: Exits,
    /// Whether a command of this batch may have changed the queue.
    is_touched: bool,
    /// The time under which the queue is listed in the collection's index of due work.
    listed_at: Option<Timestamp>,
}

impl Queue {
    pub(crate) fn new(id: QueueId, rules: Rules) -> Self {
        let row = partition::initial_row(&rules);
        Self::with_row(id, rules, row)
    }

    fn with_row(id: QueueId, rules: Rules, row: QueueRow) -> Self {
        Self {
            id,
            rules,
            window: Window::new(row.fresh),
            row,
            returned: BTreeSet::new(),
            failing: FailingCache::default(),
            unexamined: Unexamined::default(),
            leases: Leases::default(),
            delays: Delays::default(),
            lanes: Lanes::default(),
            delayed_keys: None,
            late: TimeIndex::default(),
            expiring: TimeIndex::default(),
            incoming: None,
            delayed_behind: 0,
            waiting_since: None,
            unreceived_since: None,
            ready_head: None,
            unreceived: Unreceived::default(),
            exits: Exits::default(),
            is_touched: false,
            listed_at: None,
        }
    }

    /// Whether the queue is still in its initial state, so that [`Queue::new`] can recreate it.
    pub(crate) fn is_unused(&self) -> bool {
        self.row == QueueRow::default() && self.incoming.is_none()
    }

    /// Loads a queue: its cursors, its delays, and only those entries that were received.
    pub(crate) fn open(tables: &dyn Tables, id: QueueId, rules: Rules) -> Result<Self, Fault> {
        let value = tables.get(&keys::numbered(keys::QUEUE, id.0))?;
        let value = value.ok_or_else(|| damaged("a queue"))?;
        let mut queue = Self::with_row(id, rules, codec::decode("a queue", &value)?);
        // An empty queue has no other rows, unless it is incoming.
        let incoming_key = keys::numbered(keys::INCOMING, id.0);
        if queue.row.entries > 0 || tables.get(&incoming_key)?.is_some() {
            queue.open_entries(tables)?;
        }
        Ok(queue)
    }

    fn open_entries(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        self.open_delays(tables)?;
        (self.late, self.expiring) = (TimeIndex::unread(), TimeIndex::unread());
        self.refill_late(tables)?;
        self.refill_expiring(tables)?;
        self.open_incoming(tables)?;
        self.open_received(tables)?;
        self.open_lanes(tables)?;
        self.update_waiting_since(tables)
    }

    fn open_delays(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        let from = keys::timed(keys::DELAY, self.id, (self.row.delayed_from, 0));
        let until = keys::timed(keys::DELAY, self.id, END);
        each_row(tables, &from, &until, |key, _| {
            let (due, sequence) = keys::time_and_sequence(key).ok_or_else(|| damaged("a delay"))?;
            // Entries before the head were purged and wait to be swept.
            if sequence >= self.row.head {
                self.delays.insert(sequence, due);
            }
            Ok(())
        })
    }

    /// Loads the leased and the returned entries.
    fn open_received(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        let from = keys::entry(self.id, self.row.head);
        let until = keys::entry(self.id, self.row.fresh);
        each_row(tables, &from, &until, |key, value| {
            let sequence = keys::sequence(key).ok_or_else(|| damaged("an entry"))?;
            let entry = Entry::decode(value)?;
            if entry.lease.is_some() {
                self.leases.insert(sequence, entry);
            } else if !self.delays.contains(sequence) {
                self.returned.insert(sequence);
            }
            Ok(())
        })
    }

    /// Writes the queue's row, once per batch.
    pub(crate) fn write(&mut self, tables: &mut dyn Tables) {
        let head = self.lowest_sequence();
        assert!(head >= self.row.head, "queue {}: head decreased", self.id);
        self.row.head = head;
        self.assert_invariants();
        let key = keys::numbered(keys::QUEUE, self.id.0);
        tables.put(&key, codec::encode(&self.row));
        if let Some(incoming) = self.incoming() {
            let key = keys::numbered(keys::INCOMING, self.id.0);
            tables.put(&key, codec::encode(incoming));
        }
    }

    /// Asserts the invariants that can be checked without reading entries.
    fn assert_invariants(&self) {
        let row = &self.row;
        let covered = self.window.covered();
        let check = |holds: bool, violation: &str| assert!(holds, "queue {}: {violation}", self.id);
        check(row.head <= row.fresh, "head > fresh");
        check(row.fresh <= row.tail, "fresh > tail");
        check(row.fresh <= covered, "the window ends before fresh");
        check(covered <= row.tail, "the window ends after the tail");
        let sequences = row.tail - row.head;
        check(row.entries <= sequences, "more entries than sequences");
        let returned = self.returned.len() as u64;
        let in_memory = self.leases.len() + self.delays.len() + returned + self.window.len();
        check(in_memory <= row.entries, "uncounted entries in memory");
        check(row.entries > 0 || row.bytes == 0, "bytes without entries");
        check(self.leased() <= limit::QUEUE_LEASED_MAX, "too many leases");
    }

    /// Returns the lowest sequence that an entry can have: received, delayed, fresh or in transit.
    fn lowest_sequence(&self) -> u64 {
        let candidates = [
            self.leases.first_sequence(),
            self.returned.first().copied(),
            self.delays.first_sequence(),
            self.gap().map(|incoming| incoming.next),
        ];
        let lowest = candidates.into_iter().flatten().min();
        lowest.map_or(self.row.fresh, |lowest| lowest.min(self.row.fresh))
    }

    pub(crate) fn configure(&mut self, rules: Rules) {
        if self.rules.partition != rules.partition {
            self.delayed_keys = None;
        }
        if !rules.reorders_failing() {
            self.failing = FailingCache::default();
        }
        self.unreceived.forget_time();
        self.rules = rules;
    }

    /// Returns the time of the last receive. Only temporary queues track it.
    pub(crate) fn used_at(&self) -> Timestamp {
        self.row.used_at
    }

    pub(crate) fn rules(&self) -> &Rules {
        &self.rules
    }

    /// Counts the entries that are not leased, delayed, or blocked by the gap of a move.
    pub(crate) fn ready(&self) -> u64 {
        let unavailable = self.leases.len() + self.delays.len();
        let available = self.row.entries.checked_sub(unavailable);
        available.expect("leased and delayed entries are counted") - self.blocked_count()
    }

    /// Returns the remaining capacity. A closed queue has none.
    pub(crate) fn vacancy(&self) -> FreeCapacity {
        if self.is_closed_to_entries() {
            FreeCapacity::default()
        } else {
            self.vacancy_if_open()
        }
    }

    pub(crate) fn vacancy_if_open(&self) -> FreeCapacity {
        let left = |max: Option<u64>, used| max.unwrap_or(u64::MAX).saturating_sub(used);
        let bytes_in_transit = match self.incoming() {
            Some(incoming) if self.rules.format.has(Feature::SafeRepairs) => incoming.bytes,
            _ => 0,
        };
        let entries = self.row.entries + self.in_transit_count();
        FreeCapacity {
            entries: left(self.rules.entries_max, entries),
            bytes: left(self.rules.bytes_max, self.row.bytes + bytes_in_transit),
            is_empty: entries == 0,
            drops_oldest: self.rules.drops_oldest,
        }
    }

    /// Whether ticks drop entries for their age. They do not while the cluster is on hold, or while
    /// the oldest entry may be in transit.
    fn expires_entries(&self) -> bool {
        self.gap().is_none() && !self.rules.is_held
    }

    pub(crate) fn full_refusal(&self) -> Refusal {
        Refusal::QueueFull(self.rules.name.to_string())
    }

    /// Returns when a tick next has work in this queue.
    pub(crate) fn due(&self) -> Option<Timestamp> {
        let mut first_expiry = None;
        let mut retention_end = None;
        if self.expires_entries() {
            first_expiry = self.expiring.next_at();
            if self.row.entries > 0 {
                let oldest_late = self.late.next_at().unwrap_or(Timestamp::MAX);
                let oldest = self.row.oldest.min(oldest_late);
                retention_end = self.rules.retention_ms.map(|ms| oldest.plus_ms(ms));
            }
        }

        let candidates = [
            self.leases.first_end().map(|(at, _)| at),
            self.delays.ends.next_at(),
            first_expiry,
            retention_end,
            self.acked_until(),
            self.row.timers.trim_at,
            self.row.timers.withheld_until,
            self.row.timers.review.map(|review| review.due),
            self.row.timers.closed.map(|(_, until)| until),
        ];
        candidates.into_iter().flatten().min()
    }

    /// Drops all entries at once. The caller must schedule the sweep of their rows.
    pub(crate) fn purge(&mut self) -> PurgeResult {
        self.wake_all_lanes();
        let turns = self.row.turns;

        // An exact purge releases deduplication ids one by one: see `deduplication/purged_ids.rs`.
        let is_exact = self.rules.format.has(Feature::ExactPurge) && self.incoming.is_none();
        if !is_exact {
            self.row.purged_to = self.row.tail;
        }

        let purged = PurgeResult {
            acked: self.first_acked().unwrap_or(self.row.tail)..self.row.tail,
            entries: self.row.entries + self.purge_incoming(),
            rows: self.row.head..self.row.tail,
            turns: turns.first..turns.next,
        };
        self.row.totals.purged += purged.entries;

        self.row = QueueRow {
            head: self.row.tail,
            fresh: self.row.tail,
            tail: self.row.tail,
            entries: 0,
            bytes: 0,
            turns: Turns {
                first: turns.next,
                next: turns.next,
                open: 0,
            },
            acked: AckedRange::default(),
            ..self.row
        };

        self.window = Window::new(self.row.tail);
        self.returned = BTreeSet::new();
        self.failing = FailingCache::default();
        self.unexamined = Unexamined::default();
        self.unreceived = Unreceived::default();
        self.leases = Leases::default();
        self.delays = Delays::default();
        self.lanes = Lanes::default();
        self.late = TimeIndex::default();
        self.expiring = TimeIndex::default();
        assert_eq!(self.ready(), 0, "nothing is left after a purge");
        purged
    }

    /// Returns the sequence below which all deduplication ids are released.
    pub(crate) fn purged_to(&self) -> u64 {
        self.row.purged_to
    }

    /// Deletes the row of an entry after [`Queue::detach`], and updates the counts. The caller then
    /// owns the entry's payload reference.
    fn delete_row(&mut self, tables: &mut dyn Tables, sequence: u64, entry: &Entry, exit: Exit) {
        tables.remove(&keys::entry(self.id, sequence));
        self.unreceived.note_gone(sequence);
        self.unindex_expiry(tables, sequence, entry);
        if entry.is_late {
            self.unindex_late(tables, (entry.enqueued_at, sequence));
        }
        let is_counted = self.row.entries > 0 && self.row.bytes >= entry.bytes();
        assert!(is_counted, "queue {} counts entry {sequence}", self.id);
        self.note_exit(sequence, entry, exit);
        self.row.entries -= 1;
        self.row.bytes -= entry.bytes();
    }
}
