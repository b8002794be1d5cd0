//! Releases the deduplication ids of purged entries, so that their messages can be sent again.
//!
//! An id is released when it is next used. Until the sweep, an entry's dead row shows that it was
//! purged. The sweep then leaves a bitmap for as long as an id can live. At format 1 and during a
//! move there is only a watermark (`Queue::purged_to`), which covers acked entries too.

use std::collections::BTreeMap;

use millrace_model::log::command::StoredResult;
use millrace_model::{Fault, Feature, KeyScope, QueueId, Tables, limit};

use super::{Deduplications, Marker};
use crate::Machine;
use crate::storage::keys;

/// Sequences in one bitmap.
const BLOCK: u64 = u64::BITS as u64;

impl Machine<dyn Tables> {
    /// Removes the record under `key` if its entry was purged, and returns whether it did.
    /// `is_known` means that the record has not expired.
    pub(crate) fn release_if_purged(
        &mut self,
        scope: KeyScope,
        key: [u8; 16],
        is_known: bool,
    ) -> Result<bool, Fault> {
        let KeyScope::Queue(id) = scope else {
            return Ok(false);
        };
        let purged_to = self.queues.get(id).map_or(1, |queue| queue.purged_to());
        let is_exact = is_known && self.format.has(Feature::ExactPurge);
        if purged_to <= 1 && !is_exact {
            return Ok(false);
        }
        let Some(event) = Deduplications::stored(&self.tables, scope, key)? else {
            return Ok(false);
        };
        for accepted in event.outcome.iter().flatten() {
            let is_below = purged_to > 1 && accepted.sequence < purged_to;
            if !(is_below || (is_exact && self.was_purged(id, accepted.sequence)?)) {
                return Ok(false);
            }
        }
        self.deduplications
            .remove(&mut self.tables, &self.state, scope, &event)?;
        Ok(true)
    }

    fn was_purged(&self, id: QueueId, sequence: u64) -> Result<bool, Fault> {
        let dead = self.sweeps.dead(keys::ENTRY, id.0);
        if dead.is_some_and(|dead| dead.contains(&sequence))
            && self.tables.get(&keys::entry(id, sequence))?.is_some()
        {
            return Ok(true);
        }
        let key = Marker::Purged.key(sequence / BLOCK);
        let bitmap = Deduplications::stored(&self.tables, KeyScope::Queue(id), key)?;
        Ok(bitmap.is_some_and(|bitmap| bitmap.request & bit(sequence) != 0))
    }

    /// Records the entries whose dead rows a tick has swept.
    pub(crate) fn note_purged(&mut self, swept: &[(QueueId, u64)]) -> Result<(), Fault> {
        if !self.format.has(Feature::ExactPurge) {
            return Ok(());
        }
        for swept in swept.chunk_by(|one, next| one.0 == next.0) {
            let id = swept[0].0;
            let scope = KeyScope::Queue(id);
            // The rows of a queue that was deleted or has moved away are swept too.
            let is_local = self.queues.get(id).is_some() || self.moves.frozen(id).is_some();
            if !is_local || Deduplications::is_empty(&self.tables, scope)? {
                continue;
            }
            let mut blocks = BTreeMap::<u64, u64>::new();
            for (_, sequence) in swept {
                *blocks.entry(sequence / BLOCK).or_default() |= bit(*sequence);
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
            expires: self.state.at.plus_ms(lifetime_ms),
            outcome: Vec::new(),
        };
        if let Some(before) = Deduplications::stored(&self.tables, scope, key)? {
            bitmap.request |= before.request;
            // Of two versions of a row, the one that expires later is kept.
            bitmap.expires = bitmap.expires.max(before.expires.plus_ms(1));
        }
        self.deduplications
            .upsert(&mut self.tables, &self.state, scope, &bitmap)
    }

    /// Returns the watermark that moves with a queue. Dead rows do not move, so it must cover those
    /// that are not swept yet.
    pub(crate) fn purged_to_on_leaving(&self, id: QueueId, purged_to: u64) -> u64 {
        let dead = self.sweeps.dead(keys::ENTRY, id.0);
        let dead = dead.filter(|_| self.format.has(Feature::ExactPurge));
        dead.map_or(purged_to, |dead| purged_to.max(dead.end))
    }
}

fn bit(sequence: u64) -> u64 {
    1 << (sequence % BLOCK)
}
