//! Finds messages that got a new sequence: dead letters, and redriven or rewound messages.
//!
//! They can be anywhere in their queue. Queues only grow at their end, so each message is read
//! once per redo and kept in an index.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::catalog::{Catalog, Queue};
use millrace_model::log::query::{EntryState, States};
use millrace_model::{QueueId, limit};

use super::QueueSearch;
use super::window::CLOCK_SKEW_MS;
use crate::{Rollout, ServiceError};

/// The indexes of one redo, by the queue that messages were sent to and the one that has them now.
#[derive(Debug, Default)]
pub(super) struct Indexes {
    by_queues: BTreeMap<(QueueId, QueueId), Index>,
    /// The number of messages examined so far. It is limited, and so are the `bytes` read.
    messages: usize,
    bytes: u64,
}

#[derive(Debug, Default)]
struct Index {
    /// The last sequence that was examined.
    last: u64,
    /// Each key with the sequence of its message.
    keys: BTreeSet<(u64, u64)>,
}

impl Index {
    fn sequences(&self, key: u64) -> impl Iterator<Item = u64> {
        let matches = self.keys.range((key, 0)..=(key, u64::MAX));
        matches.map(|(_, sequence)| *sequence)
    }
}

impl Rollout<'_> {
    /// Searches the dead-letter queue of a queue, and the queue itself if messages can return.
    pub(super) async fn find_requeued(
        self,
        catalog: &Catalog,
        search: &mut QueueSearch<'_>,
        indexes: &mut Indexes,
    ) -> Result<(), ServiceError> {
        let queue = search.queue;
        let config = &queue.settings.config;
        let dead_letter_queue = config
            .dead_letter
            .as_ref()
            .and_then(|rule| catalog.queues.get(&rule.queue));

        // All partitions share the dead-letter queue, so it is searched only with the first.
        if queue.partitioning.index == 0
            && let Some(dead_letter_queue) = dead_letter_queue
        {
            self.find_in(dead_letter_queue, search, indexes).await?;
        }
        if dead_letter_queue.is_some() || config.rewind_seconds > 0 {
            self.find_in(queue, search, indexes).await?;
        }
        Ok(())
    }

    /// Looks up the messages that are still missing in the index of `queue`.
    async fn find_in(
        self,
        queue: &Queue,
        search: &mut QueueSearch<'_>,
        indexes: &mut Indexes,
    ) -> Result<(), ServiceError> {
        if !search.wrong.iter().any(|wrong| wrong.needs_search()) {
            return Ok(());
        }
        let is_complete = self.extend_index(queue, search, indexes).await?;
        let index = &indexes.by_queues[&(search.queue.id, queue.id)];

        // The index also has messages that were consumed since, so ask for their current states.
        let missing = search.wrong.iter().filter(|wrong| wrong.needs_search());
        let keys: BTreeSet<u64> = missing.filter_map(|wrong| wrong.search_key).collect();
        let candidates = keys.iter().flat_map(|key| index.sequences(*key)).collect();
        let states = self.entry_states(queue, candidates).await?;
        let is_waiting = |sequence: &u64| {
            states
                .get(sequence)
                .is_some_and(|state| *state != EntryState::Leased)
        };

        // Each message claims the first waiting entry with its key that is still unclaimed.
        for wrong in search.wrong.iter_mut().filter(|wrong| wrong.needs_search()) {
            let sequences = wrong
                .search_key
                .into_iter()
                .flat_map(|key| index.sequences(key));
            let mut locations = sequences
                .filter(is_waiting)
                .map(|sequence| (queue.id, sequence));
            wrong.waits_at = locations.find(|location| search.claimed.insert(*location));
            wrong.is_search_incomplete |= !is_complete;
        }
        Ok(())
    }

    /// Adds the messages that came since the last search, within the limits. Returns whether it
    /// has reached the end of the queue.
    async fn extend_index(
        self,
        queue: &Queue,
        search: &QueueSearch<'_>,
        indexes: &mut Indexes,
    ) -> Result<bool, ServiceError> {
        let index = indexes
            .by_queues
            .entry((search.queue.id, queue.id))
            .or_default();

        // Pages are in time order, so dead letters older than this page can be skipped for good.
        let accepted = search.wrong.iter().map(|wrong| wrong.times[0].0).min();
        let earliest = accepted.unwrap_or(0).saturating_sub(CLOCK_SKEW_MS);
        // A dead-letter queue may serve several queues that got the same event.
        let source = Some(search.queue.id).filter(|id| *id != queue.id);

        let mut is_at_end = false;
        while !is_at_end && indexes.messages < limit::REDO_SEARCH_MESSAGES_MAX {
            let page = self.entries(queue, States::ALL, index.last, limit::PAGE_ITEMS_MAX);
            let (group, mut entries) = page.await?;
            let last = entries.last().map_or(index.last, |entry| entry.sequence);
            let is_last_page = entries.len() < limit::PAGE_ITEMS_MAX as usize;

            entries.retain(|entry| {
                entry
                    .dead_letter
                    .as_ref()
                    .is_none_or(|letter| letter.dead_at.0 >= earliest)
            });
            let examined = entries.len();
            entries.retain(|entry| entry.dead_letter.as_ref().map(|letter| letter.queue) == source);

            let bytes: u64 = entries
                .iter()
                .map(|entry| u64::from(entry.payload.len))
                .sum();
            if indexes.bytes + bytes > limit::REDO_SEARCH_BYTES_MAX {
                break;
            }

            while !entries.is_empty() {
                let read = self.read_keys(group, search.subscription, &mut entries);
                for (sequence, keys) in read.await? {
                    index.keys.extend(keys.map(|key| (key, sequence)));
                }
            }

            index.last = last;
            indexes.messages += examined;
            indexes.bytes += bytes;
            is_at_end = is_last_page;
        }
        Ok(is_at_end)
    }
}
