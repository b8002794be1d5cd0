//! Locates wrongly delivered messages in their queues, so that a redo can retract them and a
//! forecast can count them.
//!
//! A topic records each message that it delivered for an event. A message is *wrong* if the new
//! plan of the event does not have it. [`Rollout::find_waiting`] looks for it in three ways:
//!
//! 1. By the sequence in the record.
//! 2. By its time (`window`), since the record has no sequence for a message in another group.
//! 3. In an index of the queue and its dead-letter queue (`index`), since a message gets a new
//!    sequence when it becomes a dead letter, is redriven or rewound, or moves behind a correction.
//!
//! The last two recognize a message by its origin (`claim`). One from before format 7 has none, and
//! is recognized by its *search key*, a hash of its event's id and its content.
//! Equal messages of one queue are interchangeable, but each entry is claimed for only one of them.

mod claim;
mod comparison;
mod index;
mod window;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::{Catalog, Queue};
use millrace_model::log::command::{MessageLocation, Purge, Retract};
use millrace_model::log::delivered::RecordedDelivery;
use millrace_model::log::query::{EntryState, EventRecord, PeekedEntry, States};
use millrace_model::messaging::output::{self, Original, UNTOUCHED};
use millrace_model::{
    Event, Feature, GroupId, Name, QueueId, Refusal, Timestamp, TopicId, limit,
    messaging::partition,
};

pub(super) use self::comparison::Comparison;
use self::index::Indexes;
use crate::limits::memory::{response_bytes, truncate_to_response_limit};
use crate::messaging::peek::PeekRequest;
use crate::{Rollout, ServiceError};

/// The maximum number of messages in one read.
const READ_AT_ONCE: usize = 128;

/// A delivered message that the new plan does not have.
#[derive(Clone, Debug)]
pub(super) struct WrongMessage {
    /// The sequence of its event.
    pub(super) event: u64,
    pub(super) event_id: Arc<str>,
    /// The message as its topic has recorded it.
    pub(super) message: RecordedDelivery,
    /// The times at which the message may have been sent. The first is its event's acceptance.
    times: Vec<Timestamp>,
    /// `None` if it must not be searched for by content, because a correct message has the same.
    search_key: Option<u64>,
    /// The hash of its content, never [`UNTOUCHED`].
    content_hash: u64,
    /// Whether its event is known to have no other message in the queue.
    is_only_one: bool,
    /// Its entry, if it was found waiting.
    pub(super) entry: Option<PeekedEntry>,
    /// The queue and sequence at which the message was found waiting.
    pub(super) waits_at: Option<(QueueId, u64)>,
    /// Whether it was found, but a consumer has it.
    is_leased: bool,
    /// Whether a search for it stopped at its limit, before the end of a queue.
    is_search_incomplete: bool,
}

/// The wrong messages of some events, in the order of the events.
#[derive(Debug, Default)]
pub(super) struct WrongMessages {
    pub(super) all: Vec<WrongMessage>,
    /// The entries that a search by content must skip, as queue and sequence: a record names them,
    /// or they were already matched with a wrong message.
    claimed: BTreeSet<(QueueId, u64)>,
}

/// The progress of the search, which one redo or backtest keeps across its pages.
#[derive(Debug, Default)]
pub(super) struct Search {
    /// The last message that was found by its time, in each queue.
    last_found: BTreeMap<QueueId, u64>,
    indexes: Indexes,
    /// Set by a resend: the events that it has yet to send. Leased messages are then found too,
    /// and the messages of other events do not count against the limits.
    pub(super) unsent: Option<Range<u64>>,
}

impl WrongMessage {
    /// Returns whether it may still wait, although it was not found.
    pub(super) fn is_unknown(&self) -> bool {
        self.is_search_incomplete && self.needs_search()
    }

    /// Returns whether it was found, in any state.
    pub(super) fn exists(&self) -> bool {
        self.waits_at.is_some() || self.is_leased
    }

    fn set_found(&mut self, queue: QueueId, entry: &PeekedEntry) {
        self.waits_at = Some((queue, entry.sequence));
        self.entry = Some(entry.clone());
    }

    /// Returns whether it has not been found yet, and can be searched for by content.
    fn needs_search(&self) -> bool {
        self.waits_at.is_none() && !self.is_leased && self.search_key.is_some()
    }
}

impl WrongMessages {
    /// Adds those wrong messages of one event that `should_add` accepts.
    pub(super) fn add(
        &mut self,
        subscription: Option<&Name>,
        compared: &Comparison<'_>,
        should_add: impl Fn(&RecordedDelivery) -> bool,
    ) {
        let mut messages = compared
            .wrong()
            .filter(|message| should_add(message))
            .peekable();
        if messages.peek().is_none() {
            return;
        }
        self.claimed.extend(&compared.made.entries);

        let original = Original::new(compared.event);
        let event_id: Arc<str> = compared.event.id.as_str().into();
        for message in messages {
            // Format 1 recorded the hash of an edited message's bytes, which is a key by itself.
            let key = if message.detail.is_format_1 && message.content_hash != UNTOUCHED {
                message.content_hash
            } else {
                search_key(
                    subscription,
                    &event_id,
                    original.resolve(message.content_hash),
                )
            };

            // A wrong message can have correct content: it may be a surplus copy, or have another
            // delay. If an earlier redo has already replaced it, a search could find the
            // replacement.
            let has_correct_twin = compared.wanted.iter().any(|planned| {
                planned.queue == message.queue
                    && original.is_same_content(planned.content_hash, message.content_hash)
            });
            let is_searchable = message.is_current() || !has_correct_twin;

            self.all.push(WrongMessage {
                event: compared.kept.sequence,
                event_id: Arc::clone(&event_id),
                message: *message,
                times: [&[compared.kept.accepted_at], &compared.made.times[..]].concat(),
                search_key: is_searchable.then_some(key),
                content_hash: original.resolve(message.content_hash),
                is_only_one: false,
                entry: None,
                waits_at: None,
                is_leased: false,
                is_search_incomplete: false,
            });
        }
    }

    /// As [`Self::add`], for the redo of a change, whose wrong `messages` can come from several
    /// subscriptions.
    pub(super) fn add_recorded(
        &mut self,
        record: &EventRecord,
        event: &Event,
        messages: impl Iterator<Item = RecordedDelivery>,
    ) {
        let original = Original::new(event);
        let mut times = vec![record.event.accepted_at];
        times.extend(record.decisions.iter().flat_map(|part| &part.times));

        self.claimed
            .extend(record.decisions.iter().flat_map(|part| &part.entries));

        // A redrive in another group leaves no record of its messages.
        let parts = &record.decisions;
        let is_complete = parts.iter().all(|part| !part.parked.contains(&0));

        for message in messages {
            let content_hash = original.resolve(message.content_hash);
            let recorded = parts.iter().flat_map(|part| &part.entries);
            let in_queue = recorded.filter(|(queue, _)| *queue == message.queue);
            self.all.push(WrongMessage {
                event: record.event.sequence,
                event_id: event.id.as_str().into(),
                message,
                times: times.clone(),
                search_key: Some(search_key(None, &event.id, content_hash)),
                content_hash,
                is_only_one: is_complete && in_queue.count() == 1,
                entry: None,
                waits_at: None,
                is_leased: false,
                is_search_incomplete: false,
            });
        }
    }

    /// Returns the events with a message that [is unknown](WrongMessage::is_unknown).
    pub(super) fn unknown_events(&self) -> BTreeSet<u64> {
        let unknown = self.all.iter().filter(|wrong| wrong.is_unknown());
        unknown.map(|wrong| wrong.event).collect()
    }

    /// Returns the messages that were found waiting.
    pub(super) fn located(&self) -> Vec<MessageLocation> {
        let located = self.all.iter().filter_map(|wrong| {
            let (queue, sequence) = wrong.waits_at?;
            let message = wrong.message;
            Some(MessageLocation {
                event: wrong.event,
                recorded: (message.queue, message.sequence, message.content_hash),
                queue,
                sequence,
            })
        });
        located.collect()
    }
}

/// The search for the wrong messages that were delivered to one queue.
struct QueueSearch<'q> {
    /// The partition that is being searched, or the queue itself if it has no partitions.
    queue: &'q Queue,
    /// The topic that retains the events.
    topic: TopicId,
    /// The subscription that delivered the messages; `None` if there can be several.
    subscription: Option<&'q Name>,
    wrong: Vec<&'q mut WrongMessage>,
    /// See [`WrongMessages::claimed`].
    claimed: &'q mut BTreeSet<(QueueId, u64)>,
    /// See [`Search::unsent`].
    unsent: Option<Range<u64>>,
}

impl Rollout<'_> {
    /// Deletes a message if it still waits. Returns 1 if so, else 0.
    pub(in crate::rollout) async fn retract_message(
        self,
        queue: &str,
        sequence: u64,
    ) -> Result<u64, ServiceError> {
        let purged = self.context.locate(queue, move |_, queue| async move {
            let partition = queue.partition_with(sequence);
            let queue = partition.id;
            let purged = if self.context.full_catalog().has(Feature::History) {
                let retract = Retract { queue, sequence };
                self.context.commit_bare(partition.group, retract).await?
            } else {
                let sequence = Some(sequence);
                let purge = Purge { queue, sequence };
                self.context.commit_bare(partition.group, purge).await?
            };
            Ok(match purged {
                // A consumer was faster.
                Err(Refusal::MessageLeased(_)) => Ok(0),
                purged => purged,
            })
        });
        purged.await
    }

    /// Sets `waits_at` for each wrong message that still waits in a queue. The others are leased,
    /// consumed, still in transit to another group, or [unknown](WrongMessage::is_unknown).
    pub(super) async fn find_waiting(
        self,
        catalog: &Catalog,
        topic: TopicId,
        subscription: Option<&Name>,
        messages: &mut WrongMessages,
        search: &mut Search,
    ) -> Result<(), ServiceError> {
        let mut by_queue = BTreeMap::<QueueId, Vec<&mut WrongMessage>>::new();
        for wrong in &mut messages.all {
            by_queue.entry(wrong.message.queue).or_default().push(wrong);
        }

        // A record names the whole queue, but a search names a partition. Claim both forms.
        let claimed_in_partitions: Vec<_> = messages
            .claimed
            .iter()
            .filter_map(|&(id, sequence)| {
                Some((catalog.queue(id)?.partition_with(sequence).id, sequence))
            })
            .collect();
        messages.claimed.extend(claimed_in_partitions);

        for (id, wrong) in by_queue {
            let Some(queue) = catalog.queue(id) else {
                continue;
            };
            let mut in_queue = QueueSearch {
                queue,
                topic,
                subscription,
                wrong,
                claimed: &mut messages.claimed,
                unsent: search.unsent.clone(),
            };

            // Sequences are exact and cheap, so try them in all partitions before comparing
            // content.
            for index in 0..queue.partition_count() {
                in_queue.queue = queue.partition(index);
                self.find_by_sequence(&mut in_queue).await?;
            }

            for index in 0..queue.partition_count() {
                in_queue.queue = queue.partition(index);
                let last_found = search.last_found.entry(in_queue.queue.id).or_default();
                self.find_by_time(&mut in_queue, last_found).await?;
                if catalog.has(Feature::DeliveryRecord) {
                    self.find_requeued(catalog, &mut in_queue, &mut search.indexes)
                        .await?;
                }
            }
        }
        Ok(())
    }

    /// Checks that the messages found in a queue still wait there. Those that a consumer has leased
    /// or acknowledged since then count as leased.
    pub(super) async fn confirm_waiting(
        self,
        queue: &Queue,
        messages: &mut [WrongMessage],
    ) -> Result<(), ServiceError> {
        let sequences = messages
            .iter()
            .filter_map(|wrong| wrong.waits_at)
            .filter(|(id, _)| *id == queue.id)
            .map(|(_, sequence)| sequence);
        let entries = self.entries_at(queue, sequences.collect()).await?;

        for wrong in messages {
            let Some((id, sequence)) = wrong.waits_at else {
                continue;
            };
            let entry = entries.get(&sequence);
            let is_taken = entry.is_none_or(|entry| entry.state == EntryState::Leased);
            if id == queue.id && is_taken {
                wrong.waits_at = None;
                wrong.is_leased = true;
            }
        }
        Ok(())
    }

    /// Looks up the messages whose recorded sequence is in this partition. A sequence of 0 means
    /// that none was recorded.
    async fn find_by_sequence(self, search: &mut QueueSearch<'_>) -> Result<(), ServiceError> {
        let queue = search.queue;
        let sequences = search
            .wrong
            .iter()
            .map(|wrong| wrong.message.sequence)
            .filter(|sequence| {
                *sequence > 0 && partition::of_sequence(*sequence) == queue.partitioning.index
            })
            .collect();
        let entries = self.entries_at(queue, sequences).await?;

        for wrong in &mut search.wrong {
            match entries.get(&wrong.message.sequence) {
                Some(entry) if entry.state == EntryState::Leased => wrong.is_leased = true,
                Some(entry) => wrong.set_found(queue.id, entry),
                None => {}
            }
        }
        Ok(())
    }

    /// Returns those of these entries that the queue still has.
    pub(super) async fn entries_at(
        self,
        queue: &Queue,
        mut sequences: BTreeSet<u64>,
    ) -> Result<BTreeMap<u64, PeekedEntry>, ServiceError> {
        let mut found = BTreeMap::new();
        while let Some(first) = sequences.first() {
            // Read a page from the lowest remaining sequence on. It can have other entries too.
            let max = sequences.len().min(limit::PAGE_ITEMS_MAX as usize) as u32;
            let (_, entries) = self.entries(queue, States::ALL, first - 1, max).await?;
            let Some(last) = entries.last().map(|entry| entry.sequence) else {
                break;
            };

            let requested = entries
                .into_iter()
                .filter(|entry| sequences.contains(&entry.sequence));
            found.extend(requested.map(|entry| (entry.sequence, entry)));
            sequences = sequences.split_off(&(last + 1));
        }
        Ok(found)
    }

    /// Reads a page of a queue. Fails during a move, as entries in transit would look consumed.
    pub(super) async fn entries(
        self,
        queue: &Queue,
        states: States,
        after: u64,
        limit: u32,
    ) -> Result<(GroupId, Vec<PeekedEntry>), ServiceError> {
        let catalog = self.context.log().catalog();
        let latest = catalog.queue(queue.id).map_or(queue, |latest| latest);
        let moving_error = || Refusal::QueueMoving(queue.name.to_string().into()).into();
        if latest.moving.is_some_and(|moving| moving.handover_started) {
            return Err(moving_error());
        }

        let request = PeekRequest {
            states,
            after: Some(after),
            limit,
        };
        let (group, entries) = self
            .messaging()
            .entries(queue.name.as_str(), queue.partitioning.index, request)
            .await?;

        // The queue may have moved during the read.
        if latest.group != group {
            return Err(moving_error());
        }
        Ok((group, entries))
    }

    /// Reads the messages of some entries, and returns what `digest` makes of each, by sequence.
    /// Messages that cannot be parsed are left out.
    pub(super) async fn read_messages<T>(
        self,
        group: GroupId,
        entries: &[&PeekedEntry],
        digest: impl Fn(&Bytes, &Event) -> T,
    ) -> Result<BTreeMap<u64, T>, ServiceError> {
        let mut digests = BTreeMap::new();
        let mut unread = entries;
        while !unread.is_empty() {
            let mut batch = Vec::from_iter(unread.iter().take(READ_AT_ONCE));
            truncate_to_response_limit(&mut batch, |entry| entry.payload);
            unread = &unread[batch.len()..];

            let payloads = Vec::from_iter(batch.iter().map(|entry| entry.payload));
            let bytes = response_bytes(payloads.iter().copied());
            let _reservation = self.context.charge(bytes).await?;
            let texts = self.context.log().payloads(group, payloads).await?;
            for (entry, text) in batch.iter().zip(texts) {
                if let Ok(event) = Event::from_stored(text.clone()) {
                    digests.insert(entry.sequence, digest(&text, &event));
                }
            }

            // Parsing a batch takes a while, so let other tasks run.
            tokio::task::yield_now().await;
        }
        Ok(digests)
    }
}

/// Hashes a message's content together with the id of its original event.
fn search_key(subscription: Option<&Name>, id: &str, content_hash: u64) -> u64 {
    let id = event_id(subscription.map(Name::as_str), id);
    output::byte_hash(&[&content_hash.to_le_bytes()[..], id.as_bytes()].concat())
}

/// Returns the subscription in `TOPIC/SUBSCRIPTION/PART`.
fn subscription_in_suffix(suffix: &str) -> Option<&str> {
    let (path, _) = suffix.rsplit_once('/')?;
    Some(path.rsplit_once('/')?.1)
}

/// Returns the id of the event behind a message. Splitting, a replay and a redo each append
/// `#TOPIC/SUBSCRIPTION/PART` to an id. This removes the trailing suffixes of `subscription`, or
/// those of any subscription if it is `None`.
pub(super) fn event_id<'i>(subscription: Option<&str>, mut id: &'i str) -> &'i str {
    while let Some((rest, suffix)) = id.rsplit_once('#')
        && let Some(appended_by) = subscription_in_suffix(suffix)
        && subscription.is_none_or(|name| name == appended_by)
    {
        id = rest;
    }
    id
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_suffixes_of_the_subscription_are_removed_from_an_id() {
        assert_eq!(event_id(Some("s"), "order#7#t/s/r2#t/s/3"), "order#7");
        assert_eq!(event_id(Some("s"), "7#t/other/1"), "7#t/other/1");
    }
}
