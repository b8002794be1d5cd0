//! Finds the entries in lanes that are likely to have waited longest.

use millrace_model::{Fault, Lane, Tables};

use super::Queue;
use super::receive::TurnsAhead;
use crate::storage::keys;
use crate::storage::scan::damaged;

impl Queue {
    /// Returns the first waiting entries of two lanes: `oldest_lane`, which has the queue's oldest
    /// entry and may be blocked, and the lane that is next to be served.
    pub(in crate::queue) fn longest_waiting(
        &self,
        tables: &dyn Tables,
        oldest_lane: Lane,
    ) -> Result<Vec<u64>, Fault> {
        let mut sequences = Vec::new();
        let mut scan_lane = |lane, from: u64, count| -> Result<(), Fault> {
            let from = keys::waiting(self.id, lane, from.max(self.row.head));
            for (key, _) in tables.scan(&from, &keys::waiting(self.id, lane, u64::MAX), count)? {
                sequences.push(keys::sequence(&key).ok_or_else(|| damaged("a waiting entry"))?);
            }
            Ok(())
        };

        // The lane's row, its lock or its leases tell where its waiting entries start.
        let row_from = self
            .read_open_lane(tables, oldest_lane)?
            .map(|open| open.from);
        let lock_from = self
            .lanes
            .locks
            .get(&oldest_lane)
            .map(|lock| lock.waiting_from);
        let leases = self.lanes.leased.get(&oldest_lane);
        let next_lane = self.next_lane(tables, &mut TurnsAhead::default())?;
        if let Some(from) = row_from
            .or(lock_from)
            .or(leases.map(|leases| leases.waiting_from))
        {
            // In a FIFO lane, the second entry waits through all retries of the first.
            scan_lane(oldest_lane, from, if self.rules.is_fifo() { 2 } else { 1 })?;
        }

        if let Some((lane, open)) = next_lane
            && lane != oldest_lane
        {
            scan_lane(lane, open.from, 1)?;
        }
        Ok(sequences)
    }
}
