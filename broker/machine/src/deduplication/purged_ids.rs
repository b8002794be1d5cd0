//! Releases the deduplication ids of purged entries, so that their messages can be sent again.
//!
//! An id is released when it is next used. A purge leaves the rows of its entries behind as *dead
//! rows*, which show that the entries were purged. When a later *sweep* deletes these rows, it
//! marks them in a bitmap that lives as long as an id can. A marker record stores it as `request`.
//!
//! At format 1 and during a move there is only a watermark (`Queue::purged_to`). It releases the
//! ids of all earlier entries, including acked ones.

use std::collections::BTreeMap;

use millrace_model::log::command::StoredResult;
use millrace_model::{Fault, Feature, KeyScope, QueueId, Tables, limit};

use super::{Deduplications, Marker};
use crate::Machine;
use crate::storage::keys;

/// Sequences in one bitmap.
const BITMAP_BITS: u64 = u64::BITS as u64;

impl Machine<dyn Tables> {
    /// Removes the record under `key` if its entry was purged, and returns whether it did.
    pub(crate) fn release_if_purged(
        &mut self,
        scope: KeyScope,
        key: [u8; 16],
        is_unexpired: bool,
    ) -> Result<bool, Fault> {
        let KeyScope::Queue(id) = scope else {
            return Ok(false);
        };

        // Sequences start at 1, so a watermark of 1 releases nothing.
        let purged_to = self.queues.get(id).map_or(1, |queue| queue.purged_to());
        let has_watermark = purged_to > 1;
        let checks_entries = is_unexpired && self.format.has(Feature::ExactPurge);
        if !has_watermark && !checks_entries {
            return Ok(false);
        }

        let Some(record) = Deduplications::stored(&self.tables, scope, key)? else {
            return Ok(false);
        };
        for accepted in record.outcome.iter().flatten() {
            let is_purged = (has_watermark && accepted.sequence < purged_to)
                || (checks_entries && self.was_purged(id, accepted.sequence)?);
            if !is_purged {
                return Ok(false);
            }
        }

        self.deduplications
            .remove(&mut self.tables, &self.state, scope, &record)?;
        Ok(true)
    }

    fn was_purged(&self, id: QueueId, sequence: u64) -> Result<bool, Fault> {
        let dead = self.sweeps.unswept_range(keys::ENTRY, id.0);
        if dead.is_some_and(|dead| dead.contains(&sequence))
            && self.tables.get(&keys::entry(id, sequence))?.is_some()
        {
            return Ok(true);
        }
        let key = Marker::Purged.key(sequence / BITMAP_BITS);
        let bitmap = Deduplications::stored(&self.tables, KeyScope::Queue(id), key)?;
        Ok(bitmap.is_some_and(|bitmap| bitmap.request & bit(sequence) != 0))
    }

    /// Marks entries in the bitmaps, after a tick has swept their dead rows. `swept` holds the
    /// queue and the sequence of each.
    pub(crate) fn note_purged(&mut self, swept: &[(QueueId, u64)]) -> Result<(), Fault> {
        if !self.format.has(Feature::ExactPurge) {
            return Ok(());
        }
        for queue_entries in swept.chunk_by(|(queue, _), (next_queue, _)| queue == next_queue) {
            let (id, _) = queue_entries[0];
            let scope = KeyScope::Queue(id);
            // The rows of a queue that was deleted or has moved away are swept too.
            let is_local = self.queues.get(id).is_some() || self.moves.frozen(id).is_some();
            if !is_local || Deduplications::is_empty(&self.tables, scope)? {
                continue;
            }
            let mut blocks = BTreeMap::<u64, u64>::new();
            for (_, sequence) in queue_entries {
                *blocks.entry(sequence / BITMAP_BITS).or_default() |= bit(*sequence);
            }
            for (block, bits) in blocks {
                self.add_to_bitmap(scope, block, bits)?;
            }
        }
        Ok(())
    }

    fn add_to_bitmap(&mut self, scope: KeyScope, block: u64, bits: u64) -> Result<(), Fault> {
        let key = Marker::Purged.key(block);
        let lifetime_ms = limit::DEDUPLICATION_SECONDS_MAX * 1_000;
        let mut bitmap = StoredResult {
            key,
            request: bits,
            expires: self.state.time.plus_ms(lifetime_ms),
            outcome: Vec::new(),
        };
        if let Some(before) = Deduplications::stored(&self.tables, scope, key)? {
            bitmap.request |= before.request;
            // `upsert` replaces a record only with one that expires later.
            bitmap.expires = bitmap.expires.max(before.expires.plus_ms(1));
        }
        self.deduplications
            .upsert(&mut self.tables, &self.state, scope, &bitmap)
    }

    /// Returns the watermark that moves with a queue. Dead rows do not move, so it must cover those
    /// that are not swept yet.
    pub(crate) fn purge_watermark_for_move(&self, id: QueueId, purged_to: u64) -> u64 {
        match self.sweeps.unswept_range(keys::ENTRY, id.0) {
            Some(dead) if self.format.has(Feature::ExactPurge) => purged_to.max(dead.end),
            _ => purged_to,
        }
    }
}

fn bit(sequence: u64) -> u64 {
    1 << (sequence % BITMAP_BITS)
}
