//! Decides which entries of a queue are the wrong messages.

use std::collections::BTreeMap;

use bytes::Bytes;
use millrace_model::log::query::PeekedEntry;
use millrace_model::messaging::output;
use millrace_model::{Event, GroupId, Name, Origin, QueueId};

use super::window::CLOCK_SKEW_MS;
use super::{QueueSearch, WrongMessage, search_key};
use crate::{Rollout, ServiceError};

/// The hashes by which a message's content is recognized.
pub(super) struct ContentKeys {
    content_hash: u64,
    /// The hash of its bytes, for records of format 1, and its search key.
    pub(super) search_keys: [u64; 2],
}

impl ContentKeys {
    pub(super) fn of(subscription: Option<&Name>, text: &Bytes, event: &Event) -> Self {
        let content_hash = output::content(event);
        let key = search_key(subscription, &event.id, content_hash);
        Self {
            content_hash,
            search_keys: [output::byte_hash(text), key],
        }
    }
}

impl WrongMessage {
    /// Returns whether an entry is this message. One with an origin must have that of its event,
    /// and then its content only tells it from the event's other messages.
    fn is(&self, entry: &PeekedEntry, content: Option<&ContentKeys>) -> bool {
        if entry.origin.is_none() {
            let keys = content.zip(self.search_key);
            return keys.is_some_and(|(content, key)| content.search_keys.contains(&key));
        }

        // After a salvage, a topic can use a sequence again.
        let is_older = entry.enqueued_at.plus_ms(CLOCK_SKEW_MS) < self.times[0];
        let has_content = content.is_some_and(|keys| keys.content_hash == self.content_hash);
        has_content || (self.is_only_one && !is_older)
    }
}

impl Rollout<'_> {
    /// Matches waiting `entries` of a queue with the messages that are still missing and that
    /// `is_sought` accepts. Returns the sequence of the last entry that matched.
    pub(super) async fn claim(
        self,
        search: &mut QueueSearch<'_>,
        (queue, group): (QueueId, GroupId),
        entries: &[PeekedEntry],
        is_sought: fn(&WrongMessage) -> bool,
    ) -> Result<Option<u64>, ServiceError> {
        // An entry without an origin can be any of the messages.
        let mut candidates = BTreeMap::<Option<Origin>, Vec<usize>>::new();
        for (index, wrong) in search.wrong.iter().enumerate() {
            if is_sought(wrong) {
                let origin = Origin {
                    topic: search.topic,
                    sequence: wrong.event,
                };
                candidates.entry(Some(origin)).or_default().push(index);
                candidates.entry(None).or_default().push(index);
            }
        }

        let needs_content = |entry: &&PeekedEntry| {
            let mut indexes = candidates.get(&entry.origin).into_iter().flatten();
            indexes.any(|index| !search.wrong[*index].is(entry, None))
        };
        let to_read = Vec::from_iter(entries.iter().filter(needs_content));
        let subscription = search.subscription;
        let digest = |text: &Bytes, event: &Event| ContentKeys::of(subscription, text, event);
        let contents = self.read_messages(group, &to_read, digest).await?;

        let mut last_claimed = None;
        for entry in entries {
            let content = contents.get(&entry.sequence);
            let mut indexes = candidates.get(&entry.origin).into_iter().flatten();
            let matching = indexes.find(|index| {
                let wrong = &search.wrong[**index];
                is_sought(wrong) && wrong.is(entry, content)
            });
            if let Some(index) = matching
                && search.claimed.insert((queue, entry.sequence))
            {
                search.wrong[*index].set_found(queue, entry);
                last_claimed = Some(entry.sequence);
            }
        }
        Ok(last_claimed)
    }
}
