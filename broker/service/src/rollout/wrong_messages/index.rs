//! Finds messages that got a new sequence: dead letters, redriven or rewound messages, and
//! those that a redo has moved behind a correction.
//!
//! They can be anywhere in their queue. Queues only grow at their end, so each message is read
//! once per redo and kept in an index.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_model::catalog::{Catalog, Queue};
use millrace_model::log::query::{EntryState, States};
use millrace_model::{Event, Feature, Origin, QueueId, QueueKind, limit};

use super::claim::ContentKeys;
use super::window::CLOCK_SKEW_MS;
use super::{QueueSearch, WrongMessage};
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
    keys: BTreeSet<(Key, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    /// The sequence of the event that a message names as its origin.
    Event(u64),
    /// A search key of a message without an origin.
    Content(u64),
}

impl Index {
    fn sequences(&self, key: Key) -> impl Iterator<Item = u64> {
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
        let is_reordered = config.kind == QueueKind::Fifo && catalog.has(Feature::Repairs);
        if dead_letter_queue.is_some() || config.rewind_seconds > 0 || is_reordered {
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
        let keys = missing.flat_map(|wrong| {
            let content = wrong.search_key.map(Key::Content);
            content.into_iter().chain([Key::Event(wrong.event)])
        });
        let candidates = keys.flat_map(|key| index.sequences(key)).collect();
        let mut waiting = Vec::from_iter(self.entries_at(queue, candidates).await?.into_values());
        if search.unsent.is_none() {
            waiting.retain(|entry| entry.state != EntryState::Leased);
        }

        let place = (queue.id, queue.group);
        self.claim(search, place, &waiting, WrongMessage::needs_search)
            .await?;
        for wrong in search.wrong.iter_mut().filter(|wrong| wrong.needs_search()) {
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
            if let Some(unsent) = &search.unsent {
                let is_unsent = |origin: Origin| {
                    origin.topic == search.topic && unsent.contains(&origin.sequence)
                };
                entries.retain(|entry| entry.origin.is_none_or(is_unsent));
            }
            let examined = entries.len();
            entries.retain(|entry| entry.dead_letter.as_ref().map(|letter| letter.queue) == source);

            // Only messages without an origin have to be read.
            let older = Vec::from_iter(entries.iter().filter(|entry| entry.origin.is_none()));
            let bytes: u64 = older.iter().map(|entry| u64::from(entry.payload.len)).sum();
            if indexes.bytes + bytes > limit::REDO_SEARCH_BYTES_MAX {
                break;
            }

            let subscription = search.subscription;
            let digest = |text: &Bytes, event: &Event| ContentKeys::of(subscription, text, event);
            for (sequence, content) in self.read_messages(group, &older, digest).await? {
                let keys = content.search_keys.map(|key| (Key::Content(key), sequence));
                index.keys.extend(keys);
            }
            for entry in &entries {
                if let Some(origin) = entry.origin
                    && origin.topic == search.topic
                {
                    let key = Key::Event(origin.sequence);
                    index.keys.insert((key, entry.sequence));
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
