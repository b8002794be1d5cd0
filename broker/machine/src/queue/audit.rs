//! Checks a queue's memory against its rows, for the invariants that [`Queue`] lists.
//!
//! The *window* caches the next *fresh* entries, which were never received. `returned` has the
//! other ready entries that the window has passed.

use std::collections::BTreeSet;
use std::ops::Range;

use millrace_model::base::row as codec;
use millrace_model::{Fault, Tables, Timestamp, limit};

use super::time_index::TimeKey;
use super::{END, Entry, Incoming, Queue, QueueRow, lanes};
use crate::storage::keys;
use crate::storage::scan::{damaged, each_row};

/// The results of a scan of all rows of a queue.
#[derive(Default)]
struct ScanResult {
    /// Whether acceptance times must never decrease from one entry to the next.
    is_ordered: bool,
    entries: u64,
    bytes: u64,
    leased: u64,
    first_accepted_at: Option<Timestamp>,
    last_accepted_at: Timestamp,
    /// The rows of the three time indexes.
    delays: BTreeSet<TimeKey>,
    late: BTreeSet<TimeKey>,
    expiring: BTreeSet<TimeKey>,
    lanes: lanes::ExpectedLanes,
    violations: Vec<String>,
}

impl ScanResult {
    fn check(&mut self, holds: bool, violation: &str) {
        if !holds {
            self.violations.push(violation.to_owned());
        }
    }
}

impl Queue {
    /// Compares memory with the rows, and returns the violations. `dead` are purged sequences
    /// whose rows remain. `is_ordered` means that no entry came from another group.
    pub(crate) fn audit(
        &self,
        tables: &dyn Tables,
        dead: Option<&Range<u64>>,
        is_ordered: bool,
    ) -> Result<Vec<String>, Fault> {
        let mut scan = ScanResult {
            is_ordered: is_ordered && !self.row.was_rewound,
            ..ScanResult::default()
        };
        self.audit_row(tables, &mut scan)?;
        self.audit_indexes(tables, &mut scan)?;

        let from = keys::entry(self.id, 0);
        let until = keys::entry(self.id, u64::MAX);
        each_row(tables, &from, &until, |key, value| {
            let sequence = keys::sequence(key).ok_or_else(|| damaged("an entry"))?;
            if sequence >= self.row.head {
                self.audit_entry(sequence, &Entry::decode(value)?, &mut scan);
            } else if !dead.is_some_and(|dead| dead.contains(&sequence)) {
                let violation = format!("entry {sequence} is below the head");
                scan.violations.push(violation);
            }
            Ok(())
        })?;

        self.audit_counts(&mut scan);
        scan.violations.extend(self.audit_acked(tables)?);
        let lanes = self.audit_lanes(tables, &scan.lanes)?;
        scan.violations.extend(lanes);

        let name = &self.rules.name;
        let with_name = |violation| format!("queue {name}: {violation}");
        Ok(scan.violations.into_iter().map(with_name).collect())
    }

    fn audit_row(&self, tables: &dyn Tables, scan: &mut ScanResult) -> Result<(), Fault> {
        let value = tables.get(&keys::numbered(keys::QUEUE, self.id.0))?;
        let row: QueueRow = codec::decode("a queue", &value.ok_or_else(|| damaged("a queue"))?)?;
        let covered = self.window.covered();
        scan.check(row == self.row, "the row is out of sync with memory");
        scan.check(row.head <= row.fresh, "head > fresh");
        scan.check(row.fresh <= row.tail, "fresh > tail");
        let lowest = self.lowest_sequence();
        scan.check(row.head == lowest, "the head is not at the lowest entry");
        scan.check(covered <= row.tail, "the window ends after the tail");
        scan.check(covered >= row.fresh, "the window ends before fresh");
        scan.check(self.leases.is_consistent(), "the lease indexes differ");
        scan.check(self.leased() <= limit::QUEUE_LEASED_MAX, "too many leases");
        scan.check(!self.is_touched, "marked as changed between two batches");
        if self.gap().is_some() {
            let covered_max = self.receivable_end().max(row.fresh);
            scan.check(covered <= covered_max, "the window skips moving entries");
        }
        if let Some(incoming) = self.incoming() {
            scan.check(incoming.is_consistent(row.tail), "inconsistent move state");
        }
        Ok(())
    }

    fn audit_indexes(&self, tables: &dyn Tables, scan: &mut ScanResult) -> Result<(), Fault> {
        scan.delays = self.rows_by_time(tables, keys::DELAY)?;
        if let Some(&(first_due, _)) = scan.delays.first() {
            let is_in_range = first_due >= self.row.delayed_from;
            scan.check(is_in_range, "a delay ends before `delayed_from`");
        }
        let delays_match = self.delays.is_consistent(&scan.delays);
        scan.check(delays_match, "the delays differ from their rows");
        scan.late = self.rows_by_time(tables, keys::LATE)?;
        let late_arrivals_match = self.late.is_consistent(&scan.late);
        scan.check(late_arrivals_match, "late arrivals differ from their rows");
        scan.expiring = self.rows_by_time(tables, keys::EXPIRES)?;
        let expiries_match = self.expiring.is_consistent(&scan.expiring);
        scan.check(expiries_match, "the expiries differ from their rows");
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

    /// Checks one entry against memory and the indexes, and adds it to the totals in `scan`.
    fn audit_entry(&self, sequence: u64, entry: &Entry, scan: &mut ScanResult) {
        let mut check = |holds: bool, violation: &str| {
            if !holds {
                scan.violations
                    .push(format!("entry {sequence} {violation}"));
            }
        };
        let leased_entry = self.leases.get(sequence);
        let is_leased = leased_entry.is_some();
        let is_delayed = self.delays.contains(sequence);
        let is_returned = self.returned.contains(&sequence);
        let is_in_window = self.window.holds(sequence);
        let states = [is_leased, is_delayed, is_returned, is_in_window];
        let state_count = states.iter().filter(|is_in_state| **is_in_state).count();
        check(state_count <= 1, "is in two states");
        if sequence < self.window.covered() {
            check(state_count == 1, "is not in exactly one state");
        } else {
            check(!is_returned && !is_in_window, "is cached past the window");
        }
        check(sequence < self.row.tail, "is past the tail");
        if self.may_be_in_transit(sequence) {
            let may_come_early = self.gap().is_some_and(Incoming::has_two_passes);
            check(may_come_early, "arrived out of order in a move");
        }
        if let Some(leased_entry) = leased_entry {
            check(leased_entry == entry, "differs from its copy in memory");
        }
        check(is_leased == entry.lease.is_some(), "has a wrong lease");

        let has_row = |index: &BTreeSet<TimeKey>, at| index.contains(&(at, sequence));
        let has_delay_row = entry.due.is_some_and(|due| has_row(&scan.delays, due));
        check(has_delay_row == is_delayed, "contradicts the delay index");
        let has_late_row = has_row(&scan.late, entry.enqueued_at);
        check(has_late_row == entry.is_late, "contradicts the late index");
        if let Some(expires_at) = entry.expires_at {
            let is_indexed = has_row(&scan.expiring, expires_at);
            let needs_index = entry.expiry().is_some();
            check(is_indexed == needs_index, "contradicts the expiry index");
        }
        if scan.is_ordered {
            let is_in_order = entry.enqueued_at >= scan.last_accepted_at;
            check(is_in_order, "is older than the previous entry");
        }

        let was_received = entry.receive_count > 0;
        let has_receive_time = entry.first_received_at.is_some();
        check(was_received == has_receive_time, "has a wrong receive time");
        let has_lane = entry.lane.is_some();
        if was_received && !has_lane {
            check(
                sequence < self.row.fresh,
                "was received but counts as fresh",
            );
        }
        check(has_lane == self.rules.kind.has_lanes(), "has a wrong lane");

        if has_lane {
            scan.lanes.add(self, sequence, entry);
        }
        scan.entries += 1;
        scan.bytes += entry.bytes();
        if is_leased {
            scan.leased += 1;
        }
        scan.first_accepted_at.get_or_insert(entry.enqueued_at);
        scan.last_accepted_at = entry.enqueued_at;
    }

    fn audit_counts(&self, scan: &mut ScanResult) {
        let totals = self.row.totals;
        let accounted = totals.left() + scan.entries + self.in_transit_count();
        scan.check(totals.entered() == accounted, "the totals do not add up");
        scan.check(scan.entries == self.row.entries, "wrong count of entries");
        scan.check(scan.bytes == self.row.bytes, "wrong sum of bytes");
        scan.check(scan.leased == self.leases.len(), "a lease has no entry");
        let unavailable = scan.leased + self.delays.len() + self.blocked_count();
        let ready = scan.entries.saturating_sub(unavailable);
        scan.check(ready == self.ready(), "wrong count of ready entries");
        if scan.is_ordered
            && let Some(accepted_at) = scan.first_accepted_at
        {
            scan.check(self.row.oldest <= accepted_at, "`oldest` is too recent");
        }
    }
}
