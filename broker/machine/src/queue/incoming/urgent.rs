//! The first of a move's two passes, which copies the *urgent* entries. The second pass copies the
//! rest in order.
//!
//! In a standard queue, all entries except the delayed ones are urgent, so that receives do not
//! wait for those. In a queue with lanes (keys or priorities), the entries that are leased or in a
//! FIFO retry delay are urgent: once the target knows which lanes they lock, it can deliver entries
//! as the second pass brings them.

use millrace_model::{Fault, Tables, Timestamp};
use serde::{Deserialize, Serialize};

use super::Chunk;
use crate::queue::{Entry, Queue};
use crate::storage::keys;
use crate::storage::scan::damaged;

/// The fields that later formats added to [`super::Incoming`]. Only a row's last field may be
/// omitted, so they share one field.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Encoded", into = "Encoded")]
pub(in crate::queue) struct Positions {
    /// The acked entries from this sequence on are in transit.
    pub(in crate::queue) acked_from: Option<u64>,
    /// All urgent entries below this sequence have arrived. `None` in a move with a single pass.
    pub(super) urgent: Option<u64>,
}

/// The stored form of [`Positions`]. The first two variants match the `Option` of format 2.
#[derive(Serialize, Deserialize)]
enum Encoded {
    Unset,
    Acked(u64),
    Both(Option<u64>, u64),
}

impl Positions {
    pub(super) fn is_unset(&self) -> bool {
        *self == Self::default()
    }
}

impl From<Positions> for Encoded {
    fn from(positions: Positions) -> Self {
        match (positions.acked_from, positions.urgent) {
            (None, None) => Self::Unset,
            (Some(acked), None) => Self::Acked(acked),
            (acked, Some(urgent)) => Self::Both(acked, urgent),
        }
    }
}

impl From<Encoded> for Positions {
    fn from(encoded: Encoded) -> Self {
        let (acked_from, urgent) = match encoded {
            Encoded::Unset => (None, None),
            Encoded::Acked(acked) => (Some(acked), None),
            Encoded::Both(acked, urgent) => (acked, Some(urgent)),
        };
        Self { acked_from, urgent }
    }
}

impl Queue {
    /// Whether an entry of a frozen queue belongs to the first pass.
    pub(crate) fn is_urgent(&self, sequence: u64, entry: &Entry) -> bool {
        let is_delayed = self.delays.contains(sequence);
        if !self.rules.kind.has_lanes() {
            return !is_delayed;
        }
        self.is_out_of_lane(entry, is_delayed)
    }

    /// Returns the first sequence from `from` on that may belong to the given pass.
    pub(crate) fn next_of_pass(
        &self,
        tables: &dyn Tables,
        from: u64,
        is_urgent: bool,
    ) -> Result<u64, Fault> {
        let has_lanes = self.rules.kind.has_lanes();
        let next = if has_lanes && is_urgent {
            let key = |sequence| keys::sequenced(keys::HELD, self.id.0, sequence);
            let Some((key, _)) = tables.scan(&key(from), &key(u64::MAX), 1)?.pop() else {
                return Ok(self.row.tail);
            };
            keys::sequence(&key).ok_or_else(|| damaged("a held entry"))?
        } else if has_lanes {
            from
        } else if is_urgent {
            self.delays.next_absent(from)
        } else {
            self.delays.sequences(from).next().unwrap_or(self.row.tail)
        };
        Ok(next.min(self.row.tail))
    }

    /// Returns where the first pass continues, unless it has ended.
    pub(in crate::queue) fn urgent_from(&self) -> Option<u64> {
        let gap = self.gap()?;
        gap.positions.urgent.filter(|next| *next < gap.until)
    }

    /// Whether the first pass has ended, and the second has not.
    pub(in crate::queue) fn is_in_second_pass(&self) -> bool {
        self.gap()
            .is_some_and(|gap| gap.positions.urgent == Some(gap.until))
    }

    /// Stores a chunk of the first pass, if it is the next one.
    pub(crate) fn store_urgent_chunk(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        chunk: &Chunk<'_>,
    ) -> Result<(), Fault> {
        if self.urgent_from() != Some(chunk.from) {
            return Ok(());
        }
        for (moved, payload) in chunk.entries.iter().zip(chunk.payloads) {
            self.store_moved_entry(tables, at, moved, *payload)?;
        }
        if let Some(incoming) = &mut self.incoming {
            incoming.positions.urgent = Some(chunk.until.min(incoming.until));
        }
        self.end_finished_passes();
        Ok(())
    }
}
