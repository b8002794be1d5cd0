//! Checks the invariants of a queue.

use std::collections::BTreeSet;
use std::ops::Range;

use millrace_model::base::row as codec;
use millrace_model::{Fault, Tables, Timestamp, limit};

use super::entry::Entry;
use super::row::QueueRow;
use super::time_index::TimeKey;
use super::{END, Incoming, Queue, lanes};
use crate::storage::keys;
use crate::storage::scan::{damaged, each_row};

/// The results of a scan of all rows of a queue.
#[derive(Default)]
struct ScanResult {
    is_ordered: bool,
    entries: u64,
    bytes: u64,
    leased: u64,
    oldest: Option<Timestamp>,
    latest: Timestamp,
    delays: BTreeSet<TimeKey>,
    late: BTreeSet<TimeKey>,
    expiring: BTreeSet<TimeKey>,
    lanes: lanes::ExpectedLanes,
    violations: Vec<String>,
}

impl ScanResult {
    fn report(&mut self, violation: &str) {
        self.violations.push(violation.to_owned());
    }
}

impl Queue {
    /// Compares memory with the rows, and returns the violations. `dead` are the sequences being
    /// swept. `is_ordered` means that no entry came from another group, so times must not decrease.
    pub(crate) fn audit(
        &self,
        tables: &dyn Tables,
        dead: Option<&Range<u64>>,
        is_ordered: bool,
    ) -> Result<Vec<String>, Fault> {
        let mut found = ScanResult {
            is_ordered: is_ordered && !self.row.was_rewound,
            ..ScanResult::default()
        };
        self.audit_row(tables, &mut found)?;
        self.audit_indexes(tables, &mut found)?;
        let (from, until) = (keys::entry(self.id, 0), keys::entry(self.id, u64::MAX));
        each_row(tables, &from, &until, |key, value| {
            let sequence = keys::sequence(key).ok_or_else(|| damaged("an entry"))?;
            if sequence >= self.row.head {
                self.audit_entry(sequence, &Entry::decode(value)?, &mut found);
            } else if !dead.is_some_and(|dead| dead.contains(&sequence)) {
                found
                    .violations
                    .push(format!("entry {sequence} is below the head"));
            }
            Ok(())
        })?;
        self.audit_counts(&mut found);
        found.violations.extend(self.audit_acked(tables)?);
        let lanes = self.audit_lanes(tables, &found.lanes)?;
        found.violations.extend(lanes);
        let name = &self.rules.name;
        let named = found.violations.into_iter();
        Ok(named.map(|text| format!("queue {name}: {text}")).collect())
    }

    fn audit_row(&self, tables: &dyn Tables, found: &mut ScanResult) -> Result<(), Fault> {
        let value = tables.get(&keys::numbered(keys::QUEUE, self.id.0))?;
        let row: QueueRow = codec::decode("a queue", &value.ok_or_else(|| damaged("a queue"))?)?;
        let lowest = self.lowest_received();
        let checks = [
            (row == self.row, "the row is out of sync with memory"),
            (row.head <= row.fresh, "the head is past the fresh entries"),
            (
                row.fresh <= row.tail,
                "the fresh entries begin past the tail",
            ),
            (row.head == lowest, "the head is not at the lowest entry"),
            (
                self.window.covered() <= row.tail,
                "the window covers more than there is",
            ),
            (
                self.window.covered() >= row.fresh,
                "the window covers less than was received",
            ),
            (self.leases.is_consistent(), "the lists of leases differ"),
            (
                self.leased() <= limit::QUEUE_LEASED_MAX,
                "more is leased than may be",
            ),
            (!self.touched, "it is touched between two batches"),
            (
                self.gap().is_none()
                    || self.window.covered() <= self.receivable_end().max(row.fresh),
                "the window covers entries in transit",
            ),
            (
                self.incoming()
                    .is_none_or(|incoming| incoming.is_consistent(row.tail)),
                "its incoming state is inconsistent",
            ),
        ];
        let wrong = checks.iter().filter(|(holds, _)| !holds);
        found
            .violations
            .extend(wrong.map(|(_, text)| (*text).to_owned()));
        Ok(())
    }

    fn audit_indexes(&self, tables: &dyn Tables, found: &mut ScanResult) -> Result<(), Fault> {
        found.delays = self.rows_by_time(tables, keys::DELAY)?;
        if found
            .delays
            .first()
            .is_some_and(|(due, _)| *due < self.row.delayed_from)
        {
            found.report("a delay ends before the cursor of delays");
        }
        if !self.delays.is_consistent(&found.delays) {
            found.report("the rows of delays are out of sync with memory");
        }
        found.late = self.rows_by_time(tables, keys::LATE)?;
        if !self.late.is_consistent(&found.late) {
            found.report("the rows of late entries are out of sync with memory");
        }
        found.expiring = self.rows_by_time(tables, keys::EXPIRES)?;
        if !self.expiring.is_consistent(&found.expiring) {
            found.report("the rows of entries that expire are out of sync with memory");
        }
        Ok(())
    }

    /// Reads the live rows of a time index.
    fn rows_by_time(&self, tables: &dyn Tables, tag: u8) -> Result<BTreeSet<TimeKey>, Fault> {
        let mut rows = BTreeSet::new();
        let from = keys::timed(tag, self.id, (Timestamp(0), 0));
        each_row(tables, &from, &keys::timed(tag, self.id, END), |key, _| {
            let (at, sequence) =
                keys::time_and_sequence(key).ok_or_else(|| damaged("an entry by its time"))?;
            if sequence >= self.row.head {
                rows.insert((at, sequence));
            }
            Ok(())
        })?;
        Ok(rows)
    }

    fn audit_entry(&self, sequence: u64, entry: &Entry, found: &mut ScanResult) {
        let leased = self.leases.get(sequence);
        let delayed = self.delays.contains(sequence);
        let is_delayed = |due| found.delays.contains(&(due, sequence));
        let returned = self.returned.contains(&sequence);
        let is_cached = self.window.holds(sequence);
        let lists = [leased.is_some(), delayed, returned, is_cached];
        let states = lists.iter().filter(|is_listed| **is_listed).count();
        let covered = sequence < self.window.covered();
        let checks = [
            (states <= 1, "is in two states"),
            (states == 1 || !covered, "is in no state"),
            (
                covered || (!returned && !is_cached),
                "is ready in memory past the window",
            ),
            (sequence < self.row.tail, "is past the tail"),
            (
                !self.may_be_in_transit(sequence)
                    || self.gap().is_some_and(Incoming::has_two_passes),
                "has come before its turn",
            ),
            (
                leased.is_none_or(|leased| leased == entry),
                "is leased in another way",
            ),
            (
                leased.is_some() == entry.lease.is_some(),
                "has a lease that is not listed",
            ),
            (
                entry.due.is_some_and(is_delayed) == delayed,
                "is delayed in another way",
            ),
            (
                found.late.contains(&(entry.enqueued_at, sequence)) == entry.is_late,
                "came late, and is not listed so",
            ),
            (
                entry.expires_at.is_none_or(|at| {
                    found.expiring.contains(&(at, sequence)) == entry.expiry().is_some()
                }),
                "expires, and is not listed so",
            ),
            (
                !found.is_ordered || entry.enqueued_at >= found.latest,
                "is older than the one before",
            ),
            (
                (entry.receive_count == 0) == entry.first_received_at.is_none(),
                "has a receive count that contradicts its first receive",
            ),
            (
                sequence < self.row.fresh || entry.receive_count == 0 || entry.lane.is_some(),
                "was received but is among the fresh",
            ),
            (
                entry.lane.is_some() == self.rules.kind.has_lanes(),
                "has a lane that contradicts the queue's kind",
            ),
        ];
        let wrong = checks.iter().filter(|(holds, _)| !holds);
        let wrong = wrong.map(|(_, text)| format!("entry {sequence} {text}"));
        found.violations.extend(wrong);
        if entry.lane.is_some() {
            found
                .lanes
                .add(sequence, entry, delayed, self.rules.is_fifo());
        }
        found.entries += 1;
        found.bytes += entry.bytes();
        found.leased += u64::from(leased.is_some());
        found.oldest.get_or_insert(entry.enqueued_at);
        found.latest = entry.enqueued_at;
    }

    fn audit_counts(&self, found: &mut ScanResult) {
        let held = found.leased + self.delays.len() + self.blocked();
        let ready = found.entries.saturating_sub(held);
        let checks = [
            (
                self.row.totals.entered()
                    == self.row.totals.left() + found.entries + self.in_transit(),
                "the totals do not come to its entries",
            ),
            (
                found.entries == self.row.entries,
                "the count of entries is wrong",
            ),
            (found.bytes == self.row.bytes, "the sum of bytes is wrong"),
            (found.leased == self.leases.len(), "a lease has no entry"),
            (ready == self.ready(), "the count of ready entries is wrong"),
            (
                !found.is_ordered || found.oldest.is_none_or(|oldest| self.row.oldest <= oldest),
                "an entry is older than the oldest",
            ),
        ];
        let wrong = checks.iter().filter(|(holds, _)| !holds);
        found
            .violations
            .extend(wrong.map(|(_, text)| (*text).to_owned()));
    }
}
