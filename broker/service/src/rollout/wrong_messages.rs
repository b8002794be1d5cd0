//! Finds the wrong messages of events in their queues, for redos and their forecasts.
//!
//! A topic knows no sequence for a message in another group, and a message gets a new one when it
//! becomes a dead letter, is redriven or is rewound. Such messages are found by id and content.
//! Equal messages of one queue are interchangeable.

mod index;
mod window;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use millrace_model::catalog::{Catalog, Queue};
use millrace_model::log::command::Located;
use millrace_model::log::delivered::{Difference, Message};
use millrace_model::log::query::{EntryState, EventRecord, KeptEvent, Peeked, States};
use millrace_model::messaging::decision::EventOutputs;
use millrace_model::messaging::output::{self, Original, UNTOUCHED};
use millrace_model::{
    Event, Feature, GroupId, Name, QueueId, Refusal, Timestamp, limit, messaging::partition,
};

use self::index::Indexes;
use crate::limits::memory::{cut, response_bytes};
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
    pub(super) message: Message,
    /// The times at which the message may have been sent.
    times: Vec<Timestamp>,
    /// The hash to look for (see `read_keys`); `None` if a correct message would have the same.
    key: Option<u64>,
    /// The queue and sequence at which the message was found waiting.
    pub(super) waits_at: Option<(QueueId, u64)>,
    is_leased: bool,
    /// Whether a search for it has reached its limit.
    is_cut_off: bool,
}

/// The wrong messages of some events, in the order of the events.
#[derive(Debug, Default)]
pub(super) struct WrongMessages {
    pub(super) all: Vec<WrongMessage>,
    /// Entries that are accounted for: the records name them, or they were found.
    claimed: BTreeSet<(QueueId, u64)>,
}

/// The progress of the search, which one redo or backtest keeps across its pages.
#[derive(Debug, Default)]
pub(super) struct Search {
    /// The last message that was found by its time, in each queue.
    last_found: BTreeMap<QueueId, u64>,
    indexes: Indexes,
}

/// The searches of the latest redos of changes, between two of their requests. They only save work.
#[derive(Default)]
pub(super) struct PausedSearches(Mutex<Vec<(String, Search)>>);

impl PausedSearches {
    const MAX: usize = 4;

    /// Takes the search that has stopped at a position, or else a new one.
    pub(super) fn resume(&self, position: &str) -> Search {
        let mut searches = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let index = searches
            .iter()
            .position(|(paused_at, _)| paused_at == position);
        index
            .map(|index| searches.remove(index).1)
            .unwrap_or_default()
    }

    pub(super) fn has(&self, position: &str) -> bool {
        let searches = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        searches.iter().any(|(paused_at, _)| paused_at == position)
    }

    pub(super) fn pause(&self, position: String, search: Search) {
        let mut searches = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        searches.insert(0, (position, search));
        searches.truncate(Self::MAX);
    }
}

/// The messages of an event, compared with those of a new plan.
pub(super) struct Comparison<'c> {
    pub(super) kept: &'c KeptEvent,
    pub(super) event: &'c Event,
    pub(super) made: &'c EventOutputs,
    pub(super) record: Vec<Message>,
    pub(super) wanted: Vec<Message>,
    pub(super) difference: Difference,
}

impl Comparison<'_> {
    pub(super) fn wrong(&self) -> impl Iterator<Item = &Message> {
        self.difference.wrong.iter().map(|at| &self.record[*at])
    }

    /// Returns whether a wrong message is in a queue of another account. That account has only
    /// allowed the topic to send, so a redo may neither delete the message nor reveal its state.
    pub(super) fn reaches_other_account(&self, catalog: &Catalog, topic: &Name) -> bool {
        // An account's view of the catalog lacks the queues of others.
        let (catalog, own) = match &catalog.whole {
            Some(whole) => (&*whole.catalog, whole.account),
            None => (catalog, topic.account().unwrap_or_default()),
        };
        let mut queues = self.wrong().filter_map(|it| catalog.queue(it.queue));
        queues.any(|queue| queue.name.account().unwrap_or_default() != own)
    }
}

impl WrongMessage {
    /// Returns whether it may still wait, although it was not found.
    pub(super) fn is_unknown(&self) -> bool {
        self.is_cut_off && self.is_lost()
    }

    fn is_lost(&self) -> bool {
        self.waits_at.is_none() && !self.is_leased && self.key.is_some()
    }
}

impl WrongMessages {
    /// Adds those wrong messages of an event that `is_wanted` accepts.
    pub(super) fn add(
        &mut self,
        subscription: Option<&Name>,
        compared: &Comparison<'_>,
        is_wanted: impl Fn(&Message) -> bool,
    ) {
        let original = Original::new(compared.event);
        let (before, id) = (self.all.len(), &compared.event.id);
        let mut event_id = None;
        for message in compared.wrong().filter(|it| is_wanted(it)) {
            // A wrong message can have correct content: it may be a surplus copy, or have another
            // delay.
            let has_twin = compared.wanted.iter().any(|it| {
                it.queue == message.queue && original.is_same_content(it.form, message.form)
            });
            let key = if message.detail.is_format_1 && message.form != UNTOUCHED {
                message.form
            } else {
                key(subscription, id, original.resolve(message.form))
            };
            self.all.push(WrongMessage {
                event: compared.kept.sequence,
                event_id: Arc::clone(event_id.get_or_insert_with(|| id.as_str().into())),
                message: *message,
                times: [&[compared.kept.accepted_at], &compared.made.times[..]].concat(),
                key: (message.is_current() || !has_twin).then_some(key),
                waits_at: None,
                is_leased: false,
                is_cut_off: false,
            });
        }
        if self.all.len() > before {
            self.claimed.extend(&compared.made.entries);
        }
    }

    /// Adds wrong messages of any subscriptions from the whole record of an event.
    pub(super) fn add_recorded(
        &mut self,
        record: &EventRecord,
        event: &Event,
        messages: impl Iterator<Item = Message>,
    ) {
        let original = Original::new(event);
        let later_times = record.decisions.iter().flat_map(|part| &part.times);
        let times = Vec::from_iter(
            [&record.event.accepted_at]
                .into_iter()
                .chain(later_times)
                .copied(),
        );

        self.claimed
            .extend(record.decisions.iter().flat_map(|part| &part.entries));
        self.all.extend(messages.map(|message| WrongMessage {
            event: record.event.sequence,
            event_id: event.id.as_str().into(),
            message,
            times: times.clone(),
            key: Some(key(None, &event.id, original.resolve(message.form))),
            waits_at: None,
            is_leased: false,
            is_cut_off: false,
        }));
    }

    /// Returns the events with a message that [is unknown](WrongMessage::is_unknown).
    pub(super) fn unknown_events(&self) -> BTreeSet<u64> {
        let unknown = self.all.iter().filter(|wrong| wrong.is_unknown());
        unknown.map(|wrong| wrong.event).collect()
    }

    /// Returns the messages that were found waiting.
    pub(super) fn located(&self) -> Vec<Located> {
        let located = self.all.iter().filter_map(|wrong| {
            let ((queue, sequence), message) = (wrong.waits_at?, wrong.message);
            Some(Located {
                event: wrong.event,
                recorded: (message.queue, message.sequence, message.form),
                queue,
                sequence,
            })
        });
        located.collect()
    }
}

/// The wrong messages of one queue while they are searched for.
struct QueueSearch<'q> {
    queue: &'q Queue,
    subscription: Option<&'q Name>,
    wrong: Vec<&'q mut WrongMessage>,
    claimed: &'q mut BTreeSet<(QueueId, u64)>,
}

impl Rollout<'_> {
    /// Records where the wrong messages of a subscription wait. The others are leased, consumed, or
    /// still in transit to another group.
    pub(super) async fn find_waiting(
        self,
        catalog: &Catalog,
        subscription: Option<&Name>,
        messages: &mut WrongMessages,
        search: &mut Search,
    ) -> Result<(), ServiceError> {
        let mut by_queue = BTreeMap::<QueueId, Vec<&mut WrongMessage>>::new();
        for wrong in &mut messages.all {
            by_queue.entry(wrong.message.queue).or_default().push(wrong);
        }
        // Records name the whole queue, and searches name its partitions.
        let partitions: Vec<_> = messages
            .claimed
            .iter()
            .filter_map(|(id, at)| Some((catalog.queue(*id)?.partition_with(*at).id, *at)))
            .collect();
        messages.claimed.extend(partitions);
        for (id, wrong) in by_queue {
            let Some(queue) = catalog.queue(id) else {
                continue;
            };
            let mut own = QueueSearch {
                queue,
                subscription,
                wrong,
                claimed: &mut messages.claimed,
            };
            for index in 0..queue.partition_count() {
                own.queue = queue.partition(index);
                self.find_by_sequence(&mut own).await?;
            }
            for index in 0..queue.partition_count() {
                own.queue = queue.partition(index);
                let last_found = search.last_found.entry(own.queue.id).or_default();
                self.find_by_time(&mut own, last_found).await?;
                if catalog.has(Feature::DeliveryRecord) {
                    self.find_requeued(catalog, &mut own, &mut search.indexes)
                        .await?;
                }
            }
        }
        Ok(())
    }

    /// Looks again at the messages that were found in a queue, since a consumer may have come.
    pub(super) async fn confirm_waiting(
        self,
        queue: &Queue,
        messages: &mut [WrongMessage],
    ) -> Result<(), ServiceError> {
        let places = messages.iter().filter_map(|wrong| wrong.waits_at);
        let sequences = places
            .filter(|(id, _)| *id == queue.id)
            .map(|(_, sequence)| sequence);
        let states = self.entry_states(queue, sequences.collect()).await?;

        for wrong in messages {
            let taken = wrong.waits_at.take_if(|(id, sequence)| {
                *id == queue.id
                    && states
                        .get(sequence)
                        .is_none_or(|state| *state == EntryState::Leased)
            });
            wrong.is_leased |= taken.is_some();
        }
        Ok(())
    }

    async fn find_by_sequence(self, own: &mut QueueSearch<'_>) -> Result<(), ServiceError> {
        let known = own.wrong.iter().map(|it| it.message.sequence);
        let known = known
            .filter(|sequence| {
                *sequence > 0 && partition::of_sequence(*sequence) == own.queue.partitioning.index
            })
            .collect();
        let states = self.entry_states(own.queue, known).await?;
        for wrong in &mut own.wrong {
            match states.get(&wrong.message.sequence) {
                Some(EntryState::Leased) => wrong.is_leased = true,
                Some(_) => wrong.waits_at = Some((own.queue.id, wrong.message.sequence)),
                None => {}
            }
        }
        Ok(())
    }

    /// Returns the state of each of these entries that the queue still has.
    async fn entry_states(
        self,
        queue: &Queue,
        mut sequences: BTreeSet<u64>,
    ) -> Result<BTreeMap<u64, EntryState>, ServiceError> {
        let mut states = BTreeMap::new();
        while let Some(first) = sequences.first() {
            let max = sequences.len().min(limit::PAGE_ITEMS_MAX as usize) as u32;
            let (_, entries) = self.entries(queue, States::ALL, first - 1, max).await?;
            let Some(last) = entries.last() else { break };
            let own = entries.iter().filter(|it| sequences.contains(&it.sequence));
            states.extend(own.map(|entry| (entry.sequence, entry.state)));
            sequences = sequences.split_off(&(last.sequence + 1));
        }
        Ok(states)
    }

    /// Reads a page of a queue. Fails during a move, as entries in transit would look consumed.
    async fn entries(
        self,
        queue: &Queue,
        states: States,
        after: u64,
        limit: u32,
    ) -> Result<(GroupId, Vec<Peeked>), ServiceError> {
        let request = PeekRequest {
            states,
            after: Some(after),
            limit,
        };
        let catalog = self.context.log().catalog();
        let known = catalog.queue(queue.id).map_or(queue, |it| it);
        let moving = || Refusal::QueueMoving(queue.name.to_string().into()).into();
        if known.moving.is_some_and(|it| it.leaves) {
            return Err(moving());
        }
        let (group, entries) = self
            .messaging()
            .entries(queue.name.as_str(), queue.partitioning.index, request)
            .await?;
        if known.group != group {
            return Err(moving());
        }
        Ok((group, entries))
    }

    /// Reads the first few of these entries, and removes them from the list. Returns the sequence
    /// of each with its keys: the hash of its bytes, and that of its id and content.
    async fn read_keys(
        self,
        group: GroupId,
        subscription: Option<&Name>,
        entries: &mut Vec<Peeked>,
    ) -> Result<Vec<(u64, [u64; 2])>, ServiceError> {
        let places = entries.iter().take(READ_AT_ONCE).map(|it| it.payload);
        let mut places: Vec<_> = places.collect();
        cut(&mut places, |place| *place);
        let read: Vec<_> = entries.drain(..places.len()).collect();
        let bytes = response_bytes(places.iter().copied());
        let _charge = self.context.charge(bytes).await?;
        let texts = self.context.log().payloads(group, places).await?;
        let keys = read.iter().zip(texts).filter_map(|(entry, text)| {
            let bytes = output::byte_hash(&text);
            let event = Event::from_stored(text).ok()?;
            let content = key(subscription, &event.id, output::content(&event));
            Some((entry.sequence, [bytes, content]))
        });
        let keys = keys.collect();
        tokio::task::yield_now().await;
        Ok(keys)
    }
}

/// Hashes a message's content together with the id of its original event.
fn key(subscription: Option<&Name>, id: &str, content: u64) -> u64 {
    let id = event_id(subscription.map(Name::as_str), id);
    output::byte_hash(&[&content.to_le_bytes()[..], id.as_bytes()].concat())
}

/// Returns the subscription in `TOPIC/SUBSCRIPTION/PART`.
fn piece_author(suffix: &str) -> Option<&str> {
    let (path, _) = suffix.rsplit_once('/')?;
    Some(path.rsplit_once('/')?.1)
}

/// Removes each `#TOPIC/SUBSCRIPTION/PART` that splitting, a replay or a redo appended to an id.
/// Without `subscription`, it removes those of all.
fn event_id<'i>(subscription: Option<&str>, mut id: &'i str) -> &'i str {
    while let Some((rest, suffix)) = id.rsplit_once('#')
        && let Some(author) = piece_author(suffix)
        && subscription.is_none_or(|name| name == author)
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
