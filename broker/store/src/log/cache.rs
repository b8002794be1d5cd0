//! Caches the newest entries of a group: all that are not yet synced, and some that are.

use std::collections::VecDeque;

use crate::log::LogEntry;

/// The bytes charged for an entry in addition to its body, so that many empty entries cannot exceed
/// the budget.
const ENTRY_OVERHEAD: usize = 64;

/// Consecutive entries up to the group's last, each with the number of the append that added it.
#[derive(Debug, Default)]
pub(crate) struct Cache {
    entries: VecDeque<(u64, LogEntry)>,
}

impl Cache {
    pub(crate) fn get(&self, index: u64) -> Option<&LogEntry> {
        let (_, front) = self.entries.front()?;
        let at = usize::try_from(index.checked_sub(front.index)?).ok()?;
        self.entries.get(at).map(|(_, entry)| entry)
    }

    /// Appends the next entry. Returns the bytes that it adds to the cache.
    pub(crate) fn push(&mut self, op_number: u64, entry: LogEntry) -> usize {
        debug_assert!(
            self.entries
                .back()
                .is_none_or(|(_, back)| back.index + 1 == entry.index)
        );
        let bytes = cost(&entry);
        self.entries.push_back((op_number, entry));
        bytes
    }

    /// Removes the entries appended by operations up to `op_number`. Returns the bytes freed.
    pub(crate) fn evict(&mut self, op_number: u64) -> usize {
        let mut freed = 0;
        while let Some((_, entry)) = self.entries.pop_front_if(|(op, _)| *op <= op_number) {
            freed += cost(&entry);
        }
        freed
    }

    /// Removes the entries after `last`, or all entries for `None`. Returns the bytes freed.
    pub(crate) fn truncate_after(&mut self, last: Option<u64>) -> usize {
        let mut freed = 0;
        let is_removed = |entry: &LogEntry| last.is_none_or(|last| entry.index > last);
        while let Some((_, entry)) = self.entries.pop_back_if(|(_, entry)| is_removed(entry)) {
            freed += cost(&entry);
        }
        freed
    }
}

fn cost(entry: &LogEntry) -> usize {
    entry.body.len() + ENTRY_OVERHEAD
}
