//! Finds a message of another data group among those that arrived at about its time.

use std::ops::RangeInclusive;

use millrace_model::catalog::Queue;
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

fn is_sought(wrong: &WrongMessage) -> bool {
    wrong.message.sequence == 0 && wrong.is_lost()
}

impl QueueSearch<'_> {
    fn sought(&self) -> usize {
        self.wrong.iter().filter(|it| is_sought(it)).count()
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
        let mut sought = usize::MAX;
        while *last_found > 0 && (1..sought).contains(&search.sought()) {
            sought = search.sought();
            self.search_page(search, 0..=u64::MAX, *last_found, last_found)
                .await?;
        }
        let times = search.wrong.iter().filter(|it| is_sought(it));
        let times = times.flat_map(|it| &it.times).map(|at| at.0).collect();
        for span in spans(times) {
            let first = span.start().saturating_sub(CLOCK_SKEW_MS);
            let start = first.saturating_sub(TRANSIT_MS);
            let mut next = Some(self.before(search.queue, start).await?);
            while let Some(after) = next.filter(|_| search.sought() > 0) {
                let page = self.search_page(search, first..=*span.end(), after, last_found);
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
        let page = self.entries(search.queue, WAITING, after, limit::PAGE_ITEMS_MAX);
        let (group, mut entries) = page.await?;
        let next = entries.get(limit::PAGE_ITEMS_MAX as usize - 1);
        let next = next.filter(|end| end.enqueued_at.0 <= times.end().saturating_add(TRANSIT_MS));
        let next = next.map(|end| end.sequence);
        entries.retain(|it| times.contains(&it.enqueued_at.0) && it.dead_letter.is_none());
        while !entries.is_empty() && search.sought() > 0 {
            let read = self.read_keys(group, search.subscription, &mut entries);
            for (sequence, keys) in read.await? {
                let place = (search.queue.id, sequence);
                let mut sought = search.wrong.iter_mut().filter(|it| is_sought(it));
                let wrong = sought.find(|it| it.key.is_some_and(|key| keys.contains(&key)));
                if let Some(wrong) = wrong
                    && search.claimed.insert(place)
                {
                    (wrong.waits_at, *last_found) = (Some(place), sequence);
                }
            }
        }
        Ok(next)
    }

    /// Finds a sequence before all waiting messages that were enqueued at `at` or later, by binary
    /// search. Messages that were delayed in transit may be out of order.
    async fn before(self, queue: &Queue, at: u64) -> Result<u64, ServiceError> {
        let (mut low, mut high) = (0, SEQUENCE_MAX);
        while low + 1 < high {
            let middle = low + (high - low) / 2;
            let (_, next) = self.entries(queue, WAITING, middle, 1).await?;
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
    let near = times.chunk_by(|one, next| next - one <= TRANSIT_MS);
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
        assert_eq!(spans(vec![far, 5, 4]), [4..=far]);
    }
}
