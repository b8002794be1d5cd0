//! Estimates what a move of a queue or topic would copy, from a bounded number of rows.

use std::ops::Range;

use millrace_model::log::query::Footprint;
use millrace_model::{Fault, KeyScope, QueueId, SubscriptionId, Tables, TopicId};

use crate::Machine;
use crate::deduplication::Deduplications;
use crate::queue::Queue;
use crate::references::references;
use crate::storage::keys;

/// The overhead of a row in the log and the tables, without its event.
const ROW_BYTES: u64 = 64;

/// A sample has up to `SAMPLE_ROWS` rows from each of this many equal parts of a range.
const SAMPLE_PARTS: u64 = 32;
const SAMPLE_ROWS: usize = 8;

impl Machine<dyn Tables> {
    pub(crate) fn queue_footprint(&self, id: QueueId, queue: &Queue) -> Result<Footprint, Fault> {
        let state = queue.stats().state;
        let count = state.ready + state.leased + state.delayed;
        let entry_bytes = state.bytes + count * ROW_BYTES;
        let acked = queue.first_acked().unwrap_or(queue.tail())..queue.tail();
        let acked_bytes = self.estimate_rows(keys::ACKED, id.0, acked, state.rewindable)?;
        let key_bytes = Deduplications::estimate_bytes(&self.tables, KeyScope::Queue(id))?;
        // Consumers of a standard queue do not stall, because its oldest messages arrive first.
        // A queue that orders its entries by key (in lanes) must wait for all of them.
        let has_lanes = queue.rules().kind.has_lanes();
        Ok(Footprint {
            bytes: entry_bytes + acked_bytes + key_bytes,
            stalling_bytes: if has_lanes { entry_bytes } else { 0 },
        })
    }

    pub(crate) fn topic_footprint(
        &self,
        id: TopicId,
        subscriptions: &[SubscriptionId],
    ) -> Result<Footprint, Fault> {
        let retained = self.topics.stats(id).unwrap_or_default().state;
        let key_bytes = Deduplications::estimate_bytes(&self.tables, KeyScope::Topic(id))?;
        let mut bytes = retained.retained_bytes + retained.retained * ROW_BYTES + key_bytes;

        let mut has_cursors = false;
        for id in subscriptions {
            let parked = self.parked.extent(*id).unwrap_or_default();
            bytes += self.estimate_rows(keys::PARKED, id.0, parked, self.parked.count(*id))?;
            if let Some(cursor) = self.cursors.get(*id) {
                let migration = cursor.migration.iter().map(|migration| migration.size);
                let sizes = migration.chain([cursor.state, self.timers_size(*id)]);
                bytes += sizes
                    .map(|size| size.bytes + size.keys * ROW_BYTES)
                    .sum::<u64>();
                has_cursors = true;
            }
        }

        Ok(Footprint {
            bytes,
            stalling_bytes: if has_cursors { bytes } else { 0 },
        })
    }

    /// Estimates the bytes of `count` rows and their events, from a sample of the sequences in
    /// `range`.
    fn estimate_rows(&self, tag: u8, id: u32, range: Range<u64>, count: u64) -> Result<u64, Fault> {
        let step = range.end.saturating_sub(range.start).div_ceil(SAMPLE_PARTS);

        let mut rows = 0_u64;
        let mut bytes = 0;
        let mut from = range.start;
        while count > 0 && from < range.end {
            let first = keys::sequenced(tag, id, from);
            let end = keys::sequenced(tag, id, from + step);
            for (key, value) in self.tables.scan(&first, &end, SAMPLE_ROWS)? {
                references(&key, &value, &mut |payload| bytes += u64::from(payload.len))?;
                bytes += ROW_BYTES + value.len() as u64;
                rows += 1;
            }
            from += step;
        }
        Ok(bytes.div_ceil(rows.max(1)).saturating_mul(count))
    }
}
