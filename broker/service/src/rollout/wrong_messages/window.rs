//! Finds a message of another data group among those that arrived at about its time.

use std::ops::RangeInclusive;

use millrace_model::limit;
use millrace_model::log::query::States;

use super::{QueueSearch, WrongMessage};
use crate::{Rollout, ServiceError};

/// How long a message may be in transit to its group, in milliseconds. The order of a queue can
/// differ from the order of its messages' times by this much.
const TRANSIT_MS: u64 = 10_000;

/// How far the other group's clock may be behind, in milliseconds. A message then has the earlier
/// time.
pub(super) const CLOCK_SKEW_MS: u64 = 1_000;

/// An upper bound on the sequences of a queue.
const SEQUENCE_MAX: u64 = 1 << 56;

/// The states in which a message can be retracted.
const WAITING: States = States {
    ready: true,
    delayed: true,
    leased: false,
};

/// Returns whether a message has no recorded sequence, and has not been found yet.
fn is_sought(wrong: &WrongMessage) -> bool {
    wrong.message.sequence == 0 && wrong.needs_search()
}

impl QueueSearch<'_> {
    fn states(&self) -> States {
        match self.unsent {
            Some(_) => States::ALL,
            None => WAITING,
        }
    }

    fn sought_count(&self) -> usize {
        self.wrong.iter().filter(|wrong| is_sought(wrong)).count()
    }
}

impl Rollout<'_> {
    /// Searches for the messages whose sequence is not known.
    pub(super) async fn find_by_time(
        self,
        search: &mut QueueSearch<'_>,
        last_found: &mut u64,
    ) -> Result<(), ServiceError> {
        // The messages of the next events usually follow those of the last ones. Starting there
        // keeps the search from reading a burst of messages again for each of its pages.
        while *last_found > 0 && search.sought_count() > 0 {
            let sought_before = search.sought_count();
            self.search_page(search, 0..=u64::MAX, *last_found, last_found)
                .await?;
            if search.sought_count() == sought_before {
                break;
            }
        }

        // Search for the rest around the times at which they may have been sent.
        let sought = search.wrong.iter().filter(|wrong| is_sought(wrong));
        let times = sought
            .flat_map(|wrong| &wrong.times)
            .map(|time| time.0)
            .collect();
        for span in spans(times) {
            let earliest = span.start().saturating_sub(CLOCK_SKEW_MS);
            let scan_from = earliest.saturating_sub(TRANSIT_MS);
            let mut next = Some(self.sequence_before(search, scan_from).await?);
            while let Some(after) = next
                && search.sought_count() > 0
            {
                let page = self.search_page(search, earliest..=*span.end(), after, last_found);
                next = page.await?;
            }
        }
        Ok(())
    }

    /// Searches the next page of waiting messages for those enqueued within `times`. Returns the
    /// sequence after which to continue, if more may follow.
    async fn search_page(
        self,
        search: &mut QueueSearch<'_>,
        times: RangeInclusive<u64>,
        after: u64,
        last_found: &mut u64,
    ) -> Result<Option<u64>, ServiceError> {
        let page = self.entries(search.queue, search.states(), after, limit::PAGE_ITEMS_MAX);
        let (group, mut entries) = page.await?;

        // More may follow if the page is full, and does not end too long after `times`.
        let scan_until = times.end().saturating_add(TRANSIT_MS);
        let next = entries
            .get(limit::PAGE_ITEMS_MAX as usize - 1)
            .filter(|last| last.enqueued_at.0 <= scan_until)
            .map(|last| last.sequence);

        entries.retain(|entry| times.contains(&entry.enqueued_at.0) && entry.dead_letter.is_none());
        let place = (search.queue.id, group);
        if let Some(sequence) = self.claim(search, place, &entries, is_sought).await? {
            *last_found = sequence;
        }
        Ok(next)
    }

    /// Finds a sequence before all waiting messages that were enqueued at `at` or later, by binary
    /// search. Messages that were delayed in transit may be out of order.
    async fn sequence_before(self, search: &QueueSearch<'_>, at: u64) -> Result<u64, ServiceError> {
        let mut low = 0;
        let mut high = SEQUENCE_MAX;
        while low + 1 < high {
            let middle = low + (high - low) / 2;
            let (_, next) = self
                .entries(search.queue, search.states(), middle, 1)
                .await?;
            match next.first() {
                Some(entry) if entry.enqueued_at.0 < at => low = entry.sequence,
                _ => high = middle,
            }
        }
        Ok(low)
    }
}

/// Merges nearby times into ranges.
fn spans(mut times: Vec<u64>) -> Vec<RangeInclusive<u64>> {
    times.sort_unstable();
    let near = times.chunk_by(|earlier, later| later - earlier <= TRANSIT_MS);
    near.map(|span| span[0]..=span[span.len() - 1]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_that_are_near_make_one_span() {
        assert_eq!(spans(vec![]), []);
        let far = 5 + TRANSIT_MS;
        assert_eq!(spans(vec![far + 1, 4, 5]), [4..=5, far + 1..=far + 1]);
        assert_eq!(spans(vec![far, 5, 4]), [RangeInclusive::new(4, far)]);
    }
}
