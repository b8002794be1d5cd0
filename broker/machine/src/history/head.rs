//! The head of a queue's history: its counts and its last page, in the one row that a batch writes.
//! Full pages are *sealed* into rows of their own.

use millrace_model::base::row;
use millrace_model::messaging::exit::ExitPosition;
use millrace_model::{Fault, QueueId, Tables, Timestamp, limit};
use serde::{Deserialize, Serialize};

use super::page::{ExitRun, NAME, PAGE_BYTES, PAGE_SPAN_MS, Summary};
use crate::storage::keys;
use crate::storage::scan::damaged;

/// An estimate of the bytes that the summary of the last page takes.
const SUMMARY_BYTES: usize = 64;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Head {
    /// No exit from this time on is missing.
    pub(super) complete_since: Timestamp,
    /// The time of the first exit of the oldest page.
    pub(super) oldest_at: Option<Timestamp>,
    next_number: u64,
    /// The size of the sealed pages, with their keys.
    pub(super) sealed_bytes: u64,
    /// Whether the queue was deleted, so that all pages are due.
    pub(super) is_deleted: bool,
    /// The summary of the last page, unless that is sealed.
    pub(super) open: Option<Summary>,
    /// The runs of that page, which follow the other fields in the row.
    #[serde(skip)]
    pub(super) runs: Vec<u8>,
}

impl Head {
    pub(super) fn new(complete_since: Timestamp) -> Self {
        Self {
            complete_since,
            ..Self::default()
        }
    }

    pub(super) fn read(tables: &dyn Tables, queue: QueueId) -> Result<Option<Self>, Fault> {
        let value = tables.get(&keys::numbered(keys::HISTORY_HEAD, queue.0))?;
        value.map(Self::decode).transpose()
    }

    pub(super) fn decode(mut value: Vec<u8>) -> Result<Self, Fault> {
        let mut runs = &value[..];
        let head = row::take(NAME, &mut runs)?;
        value.drain(..value.len() - runs.len());
        Ok(Self {
            runs: value,
            ..head
        })
    }

    pub(super) fn write(&self, tables: &mut dyn Tables, queue: QueueId) {
        let key = keys::numbered(keys::HISTORY_HEAD, queue.0);
        tables.put(&key, joined(self, &self.runs));
    }

    /// Returns the size of all pages.
    pub(super) fn bytes(&self) -> u64 {
        let open_bytes = match self.open {
            Some(_) => SUMMARY_BYTES + self.runs.len(),
            None => 0,
        };
        self.sealed_bytes + open_bytes as u64
    }

    /// Returns when the oldest page is to be dropped, or without pages the head itself.
    pub(super) fn due(&self) -> Timestamp {
        if self.is_deleted {
            return Timestamp(0);
        }
        let newest = match self.oldest_at {
            Some(oldest_at) => oldest_at.plus_ms(PAGE_SPAN_MS),
            None => self.complete_since,
        };
        newest.plus_ms(limit::HISTORY_MS)
    }

    /// Adds exits of the time `at`.
    pub(super) fn append(
        &mut self,
        tables: &mut dyn Tables,
        queue: QueueId,
        at: Timestamp,
        mut run: ExitRun,
    ) {
        let is_full = |page: &mut Summary| {
            self.runs.len() >= PAGE_BYTES || at.since(page.first.at) >= PAGE_SPAN_MS
        };
        if let Some(page) = self.open.take_if(is_full) {
            let key = keys::exits(queue, page.last);
            let value = joined(&page, &self.runs);
            self.sealed_bytes += (key.len() + value.len()) as u64;
            self.runs.clear();
            tables.insert(&key, value);
        }

        let number = self.next_number;
        run.first.position = ExitPosition { at, number };
        self.next_number += u64::from(run.count);
        self.oldest_at.get_or_insert(at);

        let page = self.open.get_or_insert_with(|| Summary::new(&run.first));
        page.append(&mut self.runs, &run);
    }

    /// Drops the oldest page, if there is one.
    pub(super) fn drop_oldest(
        &mut self,
        tables: &mut dyn Tables,
        queue: QueueId,
    ) -> Result<(), Fault> {
        let mut dropped = None;
        let mut second = None;
        if self.sealed_bytes == 0 {
            dropped = self.open.take();
            self.runs.clear();
        } else {
            let mut rows = self.sealed(tables, queue, ExitPosition::default(), 2)?;
            if let Some((_, value)) = rows.get(1) {
                second = Some(row::take::<Summary>(NAME, &mut &value[..])?);
            }
            rows.truncate(1);

            let (key, value) = rows.pop().ok_or_else(|| damaged(NAME))?;
            self.sealed_bytes -= (key.len() + value.len()) as u64;
            tables.remove(&key);
            dropped.replace(row::take::<Summary>(NAME, &mut &value[..])?);
        }

        if let Some(page) = dropped {
            self.complete_since = self.complete_since.max(page.last.at.plus_ms(1));
        }
        let oldest = second.as_ref().or(self.open.as_ref());
        self.oldest_at = oldest.map(|page| page.first.at);
        Ok(())
    }

    /// Reads the first `limit` sealed pages that end at `from` or later.
    pub(super) fn sealed(
        &self,
        tables: &dyn Tables,
        queue: QueueId,
        from: ExitPosition,
        limit: usize,
    ) -> Result<Vec<row::Row>, Fault> {
        // Starting at the oldest page skips the tombstones of dropped ones.
        let oldest = ExitPosition {
            at: self.oldest_at.unwrap_or_default(),
            number: 0,
        };
        let end = ExitPosition {
            at: Timestamp::MAX,
            number: u64::MAX,
        };
        let from = keys::exits(queue, from.max(oldest));
        tables.scan(&from, &keys::exits(queue, end), limit)
    }
}

/// Builds a row from its first item and the runs of a page.
fn joined(first: &impl Serialize, runs: &[u8]) -> Vec<u8> {
    let mut value = Vec::with_capacity(2 * SUMMARY_BYTES + runs.len());
    row::append(&mut value, first);
    value.extend_from_slice(runs);
    value
}
