//! Remembers which rows refer to which part of the log.
//!
//! Finding the payloads of a segment takes a pass over all rows, so emptying every segment would
//! take quadratic time. But rows are keyed by sequences, which grow with the log. One pass therefore
//! divides them into *blocks*, and each segment needs only the few blocks that reach into it.

use std::ops::RangeInclusive;

use millrace_model::Fault;
use millrace_model::tables::Row;

use crate::spill::ReferencesOf;
use crate::tables::TableSnapshot;

/// The references after which a block ends. A block takes about 130 bytes.
const BLOCK_REFERENCES: usize = if cfg!(any(test, simulation)) {
    16
} else {
    1_024
};

/// The blocks of a group's rows. It misses rows that were added later, so a caller must compare
/// what it finds with the segment's reference count.
#[derive(Debug, Default)]
pub(crate) struct RowMap {
    blocks: Vec<Block>,
}

/// Consecutive rows that refer to payloads.
#[derive(Debug)]
struct Block {
    from: Vec<u8>,
    /// The first key after the block.
    until: Vec<u8>,
    /// The lowest and the highest log entry that the rows refer to.
    lowest_index: u64,
    highest_index: u64,
}

impl RowMap {
    /// Reads every row.
    pub(crate) fn build(view: &TableSnapshot, references: ReferencesOf) -> Result<Self, Fault> {
        let mut blocks: Vec<Block> = Vec::new();
        // The references that the last block can still take.
        let mut room = 0;

        for row in view.rows() {
            let (mut key, value) = row?;
            let mut count = 0;
            let mut lowest_index = u64::MAX;
            let mut highest_index = 0;
            references(&key, &value, &mut |location| {
                count += 1;
                lowest_index = lowest_index.min(location.index);
                highest_index = highest_index.max(location.index);
            })?;

            // End the block here, so that no block spans the kinds of rows without payloads.
            if count == 0 {
                room = 0;
                continue;
            }

            if room == 0 {
                room = BLOCK_REFERENCES;
                blocks.push(Block {
                    from: key.clone(),
                    until: Vec::new(),
                    lowest_index,
                    highest_index,
                });
            }
            let block = blocks.last_mut().expect("a block with room exists");
            key.push(0);
            block.until = key;
            block.lowest_index = block.lowest_index.min(lowest_index);
            block.highest_index = block.highest_index.max(highest_index);
            room = room.saturating_sub(count);
        }
        Ok(Self { blocks })
    }

    /// Returns the rows of `view` in the blocks that reach into the log entries `indexes`.
    pub(crate) fn rows<'a>(
        &'a self,
        view: &'a TableSnapshot,
        indexes: RangeInclusive<u64>,
    ) -> impl Iterator<Item = Result<Row, Fault>> + 'a {
        let (first, last) = indexes.into_inner();
        self.blocks
            .iter()
            .filter(move |block| block.lowest_index <= last && first <= block.highest_index)
            .flat_map(|block| view.range(&block.from, &block.until))
    }
}
