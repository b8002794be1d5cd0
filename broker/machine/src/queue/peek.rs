//! Reads a queue's counters and entries without changing it.

use millrace_model::config::queue::QueueCounters;
use millrace_model::limit::PAGE_ITEMS_MAX;
use millrace_model::log::query::{EntryState, PeekedEntry, States};
use millrace_model::{Fault, Tables, Timestamp};

use super::window::WINDOW_SCAN;
use super::{Entry, Queue};
use crate::storage::keys;
use crate::storage::scan::damaged;

/// The minimum rows per scan, since some entries may be delayed.
const PEEK_SCAN_MIN: usize = 16;

const _: () = assert!(PEEK_SCAN_MIN <= WINDOW_SCAN);

impl Queue {
    /// Returns the counters as of the last batch.
    pub(crate) fn counters(
        &self,
        tables: &dyn Tables,
        at: Timestamp,
    ) -> Result<QueueCounters, Fault> {
        let since = self.first_waiting_since(tables)?;
        let age = since.map(|since| at.since(since) / 1_000);
        let state = self.stats().state;
        Ok(QueueCounters {
            ready: state.ready,
            leased: state.leased,
            delayed: state.delayed,
            rewindable: state.rewindable,
            oldest_ready_age_seconds: age,
            bytes: state.bytes,
        })
    }

    /// Returns the first entries in any of `states` after the sequence `after`.
    pub(crate) fn peek(
        &self,
        tables: &dyn Tables,
        states: States,
        after: Option<u64>,
        limit: u32,
    ) -> Result<Vec<PeekedEntry>, Fault> {
        let limit = limit.min(PAGE_ITEMS_MAX) as usize;
        let from = after.map_or(0, |after| after.saturating_add(1));

        let mut page = Vec::new();
        if states.ready {
            let ready = self.ready_from(tables, from, limit)?;
            page.extend(
                ready
                    .into_iter()
                    .map(|sequence| (sequence, EntryState::Ready)),
            );
        }
        if states.delayed {
            let delayed = self.delays.sequences(from).take(limit);
            page.extend(delayed.map(|sequence| (sequence, EntryState::Delayed)));
        }
        if states.leased {
            let leased = self.leases.sequences(from).take(limit);
            page.extend(leased.map(|sequence| (sequence, EntryState::Leased)));
        }

        page.sort_unstable();
        page.truncate(limit);
        let peeked = page.into_iter().map(|(sequence, state)| {
            let entry = self.read(tables, sequence)?;
            Ok(self.to_peeked(sequence, state, entry))
        });
        peeked.collect()
    }

    fn to_peeked(&self, sequence: u64, state: EntryState, entry: Entry) -> PeekedEntry {
        let visible_at = match state {
            EntryState::Ready => self.ready_again_at(&entry),
            EntryState::Delayed => entry.due,
            EntryState::Leased => entry.lease.map(|term| term.visible_at),
        };
        PeekedEntry {
            sequence,
            state,
            enqueued_at: entry.enqueued_at,
            receive_count: entry.receive_count.max(entry.stamp.earlier_receives()),
            first_received_at: entry.first_received_at,
            visible_at,
            dead_letter: entry.letter,
            payload: entry.payload,
            stamp: entry.stamp,
            origin: entry.origin,
            lane: entry.origin.and(entry.lane),
        }
    }

    /// Returns the sequences of the first `limit` ready entries from `from` on. Reads rows only
    /// for entries that are not cached in memory.
    pub(super) fn ready_from(
        &self,
        tables: &dyn Tables,
        from: u64,
        limit: usize,
    ) -> Result<Vec<u64>, Fault> {
        let window = self.window.iter().map(|fresh| fresh.sequence);
        let window = window.filter(|sequence| *sequence >= from).take(limit);
        let returned = self.returned.range(from..).copied().take(limit);
        let mut ready: Vec<_> = window.chain(returned).collect();
        ready.sort_unstable();
        ready.truncate(limit);

        // The window ends here, so further ready entries must be read from the rows.
        let mut next = from.max(self.window.covered());
        while ready.len() < limit && next < self.row.tail {
            let from = keys::entry(self.id, self.delays.next_absent(next));
            let page_size = limit.clamp(PEEK_SCAN_MIN, WINDOW_SCAN);
            let rows = tables.scan(&from, &keys::entry(self.id, self.row.tail), page_size)?;
            next = self.row.tail;
            for (key, _) in &rows {
                let sequence = keys::sequence(key).ok_or_else(|| damaged("an entry"))?;
                let is_ready = !self.is_delayed(sequence) && self.leases.get(sequence).is_none();
                if ready.len() < limit && is_ready {
                    ready.push(sequence);
                }
                // After a full page, the next scan starts behind its last row.
                if rows.len() == page_size {
                    next = sequence + 1;
                }
            }
        }
        Ok(ready)
    }
}
