//! Finds a message of another data group among those that arrived at about its time.

use millrace_model::catalog::Queue;
use millrace_model::limit;
use millrace_model::log::query::States;

use super::{InQueue, Wrong};
use crate::{Rollout, ServiceError};

/// How long a message may be under way to its group, in milliseconds: the order of a queue can
/// differ from the order of times by this much.
const UNDER_WAY_MS: u64 = 10_000;

/// How far the clock of the other group may be behind, in milliseconds. A message bears the earlier
/// time.
const CLOCKS_MS: u64 = 1_000;

/// No queue has such a sequence.
const SEQUENCE_MAX: u64 = 1 << 56;

/// The states in which a message can be retracted.
const WAITING: States = States {
    ready: true,
    delayed: true,
    leased: false,
};

fn is_sought(wrong: &Wrong) -> bool {
    wrong.message.sequence == 0 && wrong.is_lost()
}

impl InQueue<'_> {
    fn sought(&self) -> usize {
        self.wrong.iter().filter(|it| is_sought(it)).count()
    }
}

impl Rollout<'_> {
    /// Searches for the messages whose sequence is not known.
    pub(super) async fn find_by_time(
        self,
        own: &mut InQueue<'_>,
        last_found: &mut u64,
    ) -> Result<(), ServiceError> {
        // The messages of the next events usually follow those of the last ones. Starting there
        // keeps the search from reading a burst of messages again for each of its pages.
        let mut sought = usize::MAX;
        while *last_found > 0 && (1..sought).contains(&own.sought()) {
            sought = own.sought();
            self.search_page(own, (0, u64::MAX), *last_found, last_found)
                .await?;
        }
        let times = own.wrong.iter().filter(|it| is_sought(it));
        let times = times.flat_map(|it| &it.times).map(|at| at.0).collect();
        for (first, last) in spans(times) {
            let first = first.saturating_sub(CLOCKS_MS);
            let start = first.saturating_sub(UNDER_WAY_MS);
            let mut next = Some(self.before(own.queue, start).await?);
            while let Some(after) = next.filter(|_| own.sought() > 0) {
                let page = self.search_page(own, (first, last), after, last_found);
                next = page.await?;
            }
        }
        Ok(())
    }

    /// Searches the next waiting messages that came between two times. Returns where to continue,
    /// if more such messages may follow.
    async fn search_page(
        self,
        own: &mut InQueue<'_>,
        (first, last): (u64, u64),
        after: u64,
        last_found: &mut u64,
    ) -> Result<Option<u64>, ServiceError> {
        let page = self.entries(own.queue, WAITING, after, limit::PAGE_ITEMS_MAX);
        let (group, mut entries) = page.await?;
        let next = entries.get(limit::PAGE_ITEMS_MAX as usize - 1);
        let next = next.filter(|end| end.enqueued_at.0 <= last.saturating_add(UNDER_WAY_MS));
        let next = next.map(|end| end.sequence);
        entries.retain(|it| (first..=last).contains(&it.enqueued_at.0) && it.dead_letter.is_none());
        while !entries.is_empty() && own.sought() > 0 {
            let read = self.read_keys((group, own.subscription), &mut entries);
            for (sequence, keys) in read.await? {
                let place = (own.queue.id, sequence);
                let mut sought = own.wrong.iter_mut().filter(|it| is_sought(it));
                let wrong = sought.find(|it| it.key.is_some_and(|key| keys.contains(&key)));
                if let Some(wrong) = wrong
                    && own.claimed.insert(place)
                {
                    (wrong.waits_at, *last_found) = (Some(place), sequence);
                }
            }
        }
        Ok(next)
    }

    /// A sequence in front of all waiting messages that came at a time or later, but for those that
    /// were under way.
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

/// Joins times that are near each other: the first and the last of each span.
fn spans(mut times: Vec<u64>) -> Vec<(u64, u64)> {
    times.sort_unstable();
    let near = times.chunk_by(|one, next| next - one <= UNDER_WAY_MS);
    near.map(|span| (span[0], span[span.len() - 1])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_that_are_near_make_one_span() {
        assert_eq!(spans(vec![]), []);
        let far = 5 + UNDER_WAY_MS;
        assert_eq!(spans(vec![far + 1, 4, 5]), [(4, 5), (far + 1, far + 1)]);
        assert_eq!(spans(vec![far, 5, 4]), [(4, far)]);
    }
}
