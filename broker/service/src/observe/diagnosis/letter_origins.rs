//! Finds the queues that the dead letters in a queue came from.

use std::collections::BTreeSet;

use millrace_model::Name;
use millrace_model::catalog::Queue;
use millrace_model::log::query::PeekedEntry;
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::{QueueStats, Stats};

use crate::Observe;

impl Observe<'_> {
    /// The origins of the letters in `sample`. If the queue has more `entries` than that, the
    /// `configured` sources that have ever produced a dead letter count too.
    pub(super) fn letter_origins(
        self,
        sample: &[PeekedEntry],
        entries: u64,
        configured: &[Name],
    ) -> Vec<Name> {
        let catalog = self.context.log().catalog();
        let letters = sample.iter().filter_map(|entry| entry.dead_letter.as_ref());
        let mut origins: BTreeSet<_> = letters
            .filter_map(|letter| catalog.whole_queue(letter.queue))
            .filter(|queue| queue.owner.is_none())
            .map(|queue| queue.name.clone())
            .collect();

        let sampled: BTreeSet<_> = sample.iter().map(|entry| entry.sequence).collect();
        if (sampled.len() as u64) < entries {
            let sources = configured
                .iter()
                .filter_map(|name| catalog.queues.get(name));
            let producers = sources.filter(|queue| self.may_have_produced_letters(queue));
            origins.extend(producers.map(|queue| queue.name.clone()));
        }
        origins.into_iter().collect()
    }

    fn may_have_produced_letters(self, queue: &Queue) -> bool {
        let values = self.state.watch.now(StatsKey::Queue(queue.id));
        let stats = values.and_then(|values| QueueStats::read(&values));
        stats.is_none_or(|stats| stats.totals.dead_lettered > 0)
    }
}
