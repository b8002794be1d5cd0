//! Finds the entries in lanes that are likely to have waited longest.

use millrace_model::{Fault, Lane, Tables};

use super::Queue;
use super::receive::TurnsAhead;
use crate::storage::keys;
use crate::storage::scan::damaged;

impl Queue {
    /// Returns the first entries of the lane `oldest`, which may be blocked, and of the lane whose
    /// turn it is.
    pub(in crate::queue) fn longest_waiting(
        &self,
        tables: &dyn Tables,
        oldest: Lane,
    ) -> Result<Vec<u64>, Fault> {
        let locked = self.lanes.locks.get(&oldest).map(|it| it.waiting_from);
        let leased = self.lanes.leased.get(&oldest).map(|it| it.waiting_from);
        let open = self.read_open_lane(tables, oldest)?.map(|it| it.from);
        // In a FIFO lane, the second entry waits through all retries of the first.
        let count = if self.rules.is_fifo() { 2 } else { 1 };
        let own = open.or(locked).or(leased).map(|from| (oldest, from, count));
        let next = self.next_lane(tables, &mut TurnsAhead::default())?;
        let next = next.filter(|(lane, _)| *lane != oldest);
        let next = next.map(|(lane, open)| (lane, open.from, 1));
        let mut sequences = Vec::new();
        for (lane, from, count) in own.into_iter().chain(next) {
            let range = [from.max(self.row.head), u64::MAX];
            let [from, until] = range.map(|it| keys::waiting(self.id, lane, it));
            for (key, _) in tables.scan(&from, &until, count)? {
                sequences.push(keys::sequence(&key).ok_or_else(|| damaged("a waiting entry"))?);
            }
        }
        Ok(sequences)
    }
}
