//! One queue: its entries, and what is kept of them in memory.

mod acked;
mod age;
mod append;
mod audit;
mod close;
pub(crate) mod collection;
mod delays;
mod entry;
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
mod row;
mod rules;
mod runs;
mod settle;
mod settle_late;
mod stamp;
mod stats;
mod time_index;
mod window;

use std::collections::BTreeSet;
use std::ops::Range;

use millrace_model::base::row as form;
use millrace_model::messaging::intake::Vacancy;
use millrace_model::messaging::totals::Exit;
use millrace_model::{Fault, Feature, QueueId, Refusal, Tables, Timestamp, limit};

use crate::storage::keys;
use crate::storage::scan::{damaged, each_row};
use acked::Acked;
use delays::Delays;
use failing::Failing;
use lanes::{Lanes, Turns};
use leases::Leases;
use row::QueueRow;
use time_index::{End, Ends};
use window::Window;

pub(crate) use acked::AckedEntry;
pub(crate) use append::Arrival;
pub(crate) use entry::Entry;
pub(crate) use incoming::{Chunk, Coming};
pub(crate) use lanes::Open;
pub use receivable::Receivable;
pub(crate) use redrive::Availability;
pub(crate) use rules::{Conditions, Rules, Settings};
pub(crate) use settle::Dead;

/// An upper bound for all keys of entries that are listed by a time.
const END: End = (Timestamp::MAX, u64::MAX);

/// What a purge dropped.
pub(crate) struct Purged {
    /// How many entries.
    pub(crate) entries: u64,
    /// Where their rows are to be swept.
    pub(crate) rows: Range<u64>,
    /// The turns of the lanes that were open, to be swept as well.
    pub(crate) turns: Range<u64>,
    /// The acked entries that could have come back.
    pub(crate) acked: Range<u64>,
}

/// A queue of a data group.
///
/// A backlog costs rows, not memory: of the entries that were never received only the next few are
/// held here (the window). Whether a delay or a lease has ended is decided by ticks alone, so that
/// the state of an entry follows from the batches and not from who looks when.
///
/// Invariants:
/// - Every entry is in exactly one state: leased (in `leases`), delayed (in `delays`) or ready (all
///   others).
/// - A ready entry below the window's cover is in the window or in `returned`, and in one of them
///   only.
/// - Receives take the ready entry of the smallest sequence, whichever list holds it, unless it is
///   [`failing`]. What is in memory never decides what is taken.
/// - In a queue with lanes the window and `returned` are empty: ready entries wait in lanes.
/// - Entries are in the order in which they came. One that was carried here from another group was
///   accepted earlier than it came, so `enqueued_at` may fall from one sequence to the next by that
///   time. If it falls by much, the entry is in `late`.
/// - `row.entries` counts all entries, `row.bytes` sums their sizes.
#[derive(Debug)]
pub(crate) struct Queue {
    id: QueueId,
    rules: Rules,
    row: QueueRow,
    window: Window,
    returned: BTreeSet<u64>,
    failing: Failing,
    leases: Leases,
    delays: Delays,
    lanes: Lanes,
    delayed_keys: Option<Box<partition::DelayedKeys>>,
    /// Entries that came late, by the time at which they were accepted.
    late: Ends,
    /// Entries that expire, by that time; those that are leased are not here.
    expiring: Ends,
    /// What is still to come, of a queue that moves here.
    coming: Option<Box<Coming>>,
    /// Delayed entries that joined behind those that are to come.
    delayed_behind: u64,
    /// Since when the longest-waiting entry has been ready, as of the last batch.
    waiting_since: Option<Timestamp>,
    /// An entry that has been ready since its acceptance, with that time. It saves reads.
    untouched: Option<(u64, Timestamp)>,
    /// Whether a command of this batch may have changed the queue.
    pub(crate) touched: bool,
    /// The time under which the queue is listed in the index of due work.
    pub(crate) listed: Option<Timestamp>,
}

impl Queue {
    /// A new queue.
    pub(crate) fn new(id: QueueId, rules: Rules) -> Self {
        let row = partition::first_row(&rules);
        Self::with_row(id, rules, row)
    }

    fn with_row(id: QueueId, rules: Rules, row: QueueRow) -> Self {
        Self {
            id,
            rules,
            window: Window::new(row.fresh),
            row,
            returned: BTreeSet::new(),
            failing: Failing::default(),
            leases: Leases::default(),
            delays: Delays::default(),
            lanes: Lanes::default(),
            delayed_keys: None,
            late: Ends::default(),
            expiring: Ends::default(),
            coming: None,
            delayed_behind: 0,
            waiting_since: None,
            untouched: None,
            touched: false,
            listed: None,
        }
    }

    /// Whether nothing has happened to the queue yet: then [`Queue::new`] makes the same.
    pub(crate) fn is_unused(&self) -> bool {
        self.row == QueueRow::default() && self.coming.is_none()
    }

    pub(crate) fn unused_row() -> Vec<u8> {
        form::encode(&QueueRow::default())
    }

    pub(crate) fn into_rules(self) -> Rules {
        self.rules
    }

    /// Reads a queue from its rows: the cursors, the delays, and of the entries only those that
    /// were received.
    pub(crate) fn open(tables: &dyn Tables, id: QueueId, rules: Rules) -> Result<Self, Fault> {
        let value = tables.get(&keys::numbered(keys::QUEUE, id.0))?;
        let value = value.ok_or_else(|| damaged("a queue"))?;
        let mut queue = Self::with_row(id, rules, form::decode("a queue", &value)?);
        // An empty queue has no other rows, unless more is to come.
        if queue.row.entries > 0 || queue.comes(tables)? {
            queue.open_entries(tables)?;
        }
        Ok(queue)
    }

    fn open_entries(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        self.open_delays(tables)?;
        (self.late, self.expiring) = (Ends::of_rows(), Ends::of_rows());
        self.read_late(tables)?;
        self.read_expiring(tables)?;
        self.open_coming(tables)?;
        self.open_received(tables)?;
        self.open_lanes(tables)?;
        self.note_waiting(tables)
    }

    fn open_delays(&mut self, tables: &dyn Tables) -> Result<(), Fault> {
        let from = keys::timed(keys::DELAY, self.id, (self.row.delayed_from, 0));
        let until = keys::timed(keys::DELAY, self.id, END);
        each_row(tables, &from, &until, |key, _| {
            let (due, sequence) = keys::time_and_sequence(key).ok_or_else(|| damaged("a delay"))?;
            // Those before the head were purged and wait to be swept.
            if sequence >= self.row.head {
                self.delays.insert(sequence, due);
            }
            Ok(())
        })
    }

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

    /// Writes the cursors: once a batch.
    pub(crate) fn write(&mut self, tables: &mut dyn Tables) {
        let head = self.lowest_received();
        assert!(
            head >= self.row.head,
            "the head of queue {} went back",
            self.id
        );
        self.row.head = head;
        self.check();
        let key = keys::numbered(keys::QUEUE, self.id.0);
        tables.put(&key, form::encode(&self.row));
        self.write_coming(tables);
    }

    /// Asserts what can be told of cursors, counts and sums without looking at entries.
    fn check(&self) {
        let (row, covered) = (&self.row, self.window.covered());
        let listed = self.leases.len() + self.delays.len() + self.returned.len() as u64;
        let checks = [
            (row.head <= row.fresh, "its head is past the fresh entries"),
            (
                row.fresh <= row.tail,
                "its fresh entries begin past the tail",
            ),
            (
                row.fresh <= covered,
                "its window covers less than was received",
            ),
            (covered <= row.tail, "its window covers more than there is"),
            (
                row.entries <= row.tail - row.head,
                "it counts more than it has",
            ),
            (
                listed + self.window.len() <= row.entries,
                "it lists more than it counts",
            ),
            (
                row.entries > 0 || row.bytes == 0,
                "it has bytes and no entries",
            ),
            (
                self.leased() <= limit::QUEUE_LEASED_MAX,
                "more is leased than may be",
            ),
        ];
        for (holds, violation) in checks {
            assert!(holds, "queue {}: {violation}", self.id);
        }
    }

    /// The smallest sequence that an entry can have: the lowest of those received or delayed, or
    /// where the fresh ones begin, or those that are to come.
    fn lowest_received(&self) -> u64 {
        let lists = [
            self.leases.first_sequence(),
            self.returned.first().copied(),
            self.delays.first_sequence(),
            self.gap().map(|coming| coming.next),
        ];
        let lowest = lists.into_iter().flatten().min();
        lowest.map_or(self.row.fresh, |lowest| lowest.min(self.row.fresh))
    }

    /// Takes on another configuration.
    pub(crate) fn configure(&mut self, rules: Rules) {
        if self.rules.partition != rules.partition {
            self.delayed_keys = None;
        }
        if !rules.reorders_failing() {
            self.failing = Failing::default();
        }
        self.rules = rules;
    }

    /// When somebody received last. Only temporary queues know it.
    pub(crate) fn used_at(&self) -> Timestamp {
        self.row.used_at
    }

    pub(crate) fn rules(&self) -> &Rules {
        &self.rules
    }

    /// How many entries are neither leased nor delayed, nor wait behind others that have not come.
    pub(crate) fn ready(&self) -> u64 {
        let held = self.leases.len() + self.delays.len();
        assert!(
            held <= self.row.entries,
            "queue {} holds more than it counts",
            self.id
        );
        self.row.entries - held - self.held()
    }

    /// How far it is below its limits. A closed queue takes nothing.
    pub(crate) fn vacancy(&self) -> Vacancy {
        match self.is_closed_to_entries() {
            true => Vacancy::default(),
            false => self.vacancy_if_open(),
        }
    }

    pub(crate) fn vacancy_if_open(&self) -> Vacancy {
        let left = |most: Option<u64>, used| most.unwrap_or(u64::MAX).saturating_sub(used);
        let coming = self
            .coming()
            .filter(|_| self.rules.format.has(Feature::SafeRepairs));
        let entries = self.row.entries + self.missing();
        Vacancy {
            entries: left(self.rules.entries_max, entries),
            bytes: left(
                self.rules.bytes_max,
                self.row.bytes + coming.map_or(0, |it| it.bytes),
            ),
            is_empty: entries == 0,
            drops_oldest: self.rules.drops_oldest,
        }
    }

    /// Whether ticks drop entries for their age. The oldest one may still be moving here.
    fn expires_entries(&self) -> bool {
        self.gap().is_none() && !self.rules.is_held
    }

    /// The refusal for an event that does not fit.
    pub(crate) fn full(&self) -> Refusal {
        Refusal::QueueFull(self.rules.name.to_string())
    }

    /// When a tick next has work here: a lease or delay ends, or an entry may expire or pass its
    /// retention.
    pub(crate) fn due(&self) -> Option<Timestamp> {
        let has_oldest = self.row.entries > 0 && self.expires_entries();
        let retention = self.rules.retention_ms.filter(|_| has_oldest);
        let late = self.late.next_at().unwrap_or(Timestamp::MAX);
        let oldest = self.row.oldest.min(late);
        let lists = [
            self.leases.first_end().map(|(at, _)| at),
            self.delays.ends.next_at(),
            self.expiring.next_at().filter(|_| self.expires_entries()),
            retention.map(|ms| oldest.plus_ms(ms)),
            self.acked_until(),
            self.row.timers.trim_at,
            self.row.timers.review.map(|it| it.due),
            self.row.timers.closed.map(|(_, until)| until),
        ];
        lists.into_iter().flatten().min()
    }

    /// Drops everything at once.
    pub(crate) fn purge(&mut self) -> Purged {
        self.wake_all_lanes();
        let (turns, acked) = (self.row.turns, self.row.acked);
        // See `commands/purged_ids.rs`.
        let is_exact = self.rules.format.has(Feature::ExactPurge) && self.coming.is_none();
        if !is_exact {
            self.row.purged_to = self.row.tail;
        }
        let first = if acked.count > 0 {
            acked.from
        } else {
            self.row.tail
        };
        let purged = Purged {
            acked: first..self.row.tail,
            entries: self.row.entries + self.purge_coming(),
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
            acked: Acked::default(),
            ..self.row
        };
        self.window = Window::new(self.row.tail);
        self.returned = BTreeSet::new();
        self.failing = Failing::default();
        self.leases = Leases::default();
        self.delays = Delays::default();
        self.lanes = Lanes::default();
        self.late = Ends::default();
        self.expiring = Ends::default();
        assert_eq!(self.ready(), 0, "nothing is left after a purge");
        purged
    }

    /// The deduplication ids of all entries before this one are forgotten.
    pub(crate) fn purged_to(&self) -> u64 {
        self.row.purged_to
    }

    /// Moves the head of a queue with lanes to `sequence`. No entry is left before it.
    fn begin_at(&mut self, sequence: u64) {
        (self.row.head, self.row.fresh) = (sequence, sequence);
        self.window = Window::new(sequence);
    }

    /// An entry leaves: its row goes, and it is counted no more. Its reference is the caller's.
    fn forget(&mut self, tables: &mut dyn Tables, (sequence, entry): (u64, &Entry), how: Exit) {
        tables.remove(&keys::entry(self.id, sequence));
        self.unlist_expiry(tables, sequence, entry);
        if entry.is_late {
            self.unlist_late(tables, (entry.enqueued_at, sequence));
        }
        assert!(self.row.entries > 0, "queue {} counts its entries", self.id);
        assert!(
            self.row.bytes >= entry.bytes(),
            "queue {} sums its entries",
            self.id
        );
        self.row.totals.leave(how);
        self.row.entries -= 1;
        self.row.bytes -= entry.bytes();
    }
}
