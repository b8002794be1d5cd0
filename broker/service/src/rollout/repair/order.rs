//! Finds the messages of a FIFO key that must follow a correction.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_model::catalog::Queue;
use millrace_model::log::query::{EntryState, PeekedEntry, States};
use millrace_model::messaging::output;
use millrace_model::{Event, Lane, Origin, PayloadRef, QueueId, Timestamp, limit};

use crate::rollout::wrong_messages;
use crate::{Rollout, ServiceError};

/// The key of a message; `None` for one without an origin and a `partitionkey`, which has the lane
/// of the subscription that has sent it.
type Key = Option<Lane>;

/// A message in a FIFO queue.
#[derive(Clone, Copy)]
pub(super) struct Queued {
    pub(super) sequence: u64,
    /// Without one it cannot be moved, since nothing would find it again.
    pub(super) origin: Option<Origin>,
    /// For a message without an origin, the hash of its event's id.
    id_hash: u64,
    accepted_at: Timestamp,
    payload: PayloadRef,
    /// Whether it was listed for a move, so that an equal message behind it is the same one.
    is_listed: bool,
}

/// The messages of one queue or partition, by key. Those that have left it can still be here.
#[derive(Default)]
struct Keys {
    by_key: BTreeMap<Key, Vec<Queued>>,
    /// The last sequence that was read.
    last: u64,
    /// Whether that was the end of the queue.
    is_complete: bool,
}

/// The FIFO queues of one redo. Queues only grow at their end, so each message is read once.
#[derive(Default)]
pub(super) struct Order {
    queues: BTreeMap<QueueId, Keys>,
    /// The events that have needed a correction, by the hashes of their ids. This gives a place to
    /// their messages that have no origin.
    events: BTreeMap<u64, Origin>,
}

/// A correction that is about to be appended.
#[derive(Clone, Copy)]
pub(super) struct Arrival {
    pub(super) origin: Origin,
    pub(super) accepted_at: Timestamp,
    pub(super) lane: Lane,
    pub(super) has_key: bool,
}

impl Arrival {
    fn keys(&self) -> impl Iterator<Item = Key> {
        let keyless = (!self.has_key).then_some(None);
        std::iter::once(Some(self.lane)).chain(keyless)
    }
}

impl Order {
    pub(super) fn note_event(&mut self, origin: Origin, event: &Event) {
        if self.events.len() < limit::REDO_SEARCH_MESSAGES_MAX {
            self.events.insert(id_hash(event), origin);
        }
    }

    /// Returns the first sequence of a queue that was not read.
    pub(super) fn unread_from(&self, queue: QueueId) -> u64 {
        self.queues.get(&queue).map_or(0, |keys| keys.last + 1)
    }

    /// Returns the messages of a correction's key from the first that must follow it; `None` if they
    /// are not all known. Of very many, it returns only the last.
    pub(super) fn followers(&self, queue: QueueId, arrival: &Arrival) -> Option<Vec<Queued>> {
        let keys = self.queues.get(&queue).filter(|keys| keys.is_complete)?;
        let is_later = |message: &Queued| {
            let known = self.events.get(&message.id_hash).copied();
            let origin = message.origin.or(known);
            arrival
                .origin
                .precedes(arrival.accepted_at, origin, message.accepted_at)
        };

        let mut followers = Vec::new();
        for messages in arrival.keys().filter_map(|key| keys.by_key.get(&key)) {
            let last = &messages[messages.len().saturating_sub(limit::REDO_KEY_MOVES_MAX + 1)..];
            let first_later = last.iter().position(is_later).unwrap_or(last.len());
            followers.extend(&last[first_later..]);
        }
        Some(followers)
    }

    /// Notes that the messages of a key from the sequence `first` on are about to be moved.
    pub(super) fn note_listed(&mut self, queue: QueueId, lane: Lane, first: u64) {
        let keys = self.queues.get_mut(&queue);
        let messages = keys.and_then(|keys| keys.by_key.get_mut(&Some(lane)));
        for message in messages.into_iter().flatten().rev() {
            if message.sequence < first {
                break;
            }
            message.is_listed = true;
        }
    }
}

fn id_hash(event: &Event) -> u64 {
    output::byte_hash(wrong_messages::event_id(None, &event.id).as_bytes())
}

impl Keys {
    fn add(&mut self, entry: &PeekedEntry, key: Key, id_hash: u64) {
        let messages = self.by_key.entry(key).or_default();
        let recent = messages.len().saturating_sub(2 * limit::REDO_KEY_MOVES_MAX);
        let moved = messages[recent..].iter().position(|earlier| {
            earlier.is_listed && earlier.origin == entry.origin && earlier.payload == entry.payload
        });
        if let Some(index) = moved {
            messages.remove(recent + index);
        }

        messages.push(Queued {
            sequence: entry.sequence,
            origin: entry.origin,
            id_hash,
            accepted_at: entry.stamp.accepted_at(entry.enqueued_at),
            payload: entry.payload,
            is_listed: false,
        });
    }
}

impl Rollout<'_> {
    /// Reads the messages that have come since the last call, within the limits of a search.
    pub(super) async fn read_keys(
        self,
        order: &mut Order,
        queue: &Queue,
    ) -> Result<(), ServiceError> {
        let keys = order.queues.entry(queue.id).or_default();
        let (_, first) = self.entries(queue, States::ALL, 0, 1).await?;
        let head = first.first().map_or(u64::MAX, |entry| entry.sequence);
        keys.by_key.retain(|_, messages| {
            messages.drain(..messages.partition_point(|message| message.sequence < head));
            !messages.is_empty()
        });

        let mut count: usize = keys.by_key.values().map(Vec::len).sum();
        keys.is_complete = false;
        while !keys.is_complete && count < limit::REDO_SEARCH_MESSAGES_MAX {
            let page = self.entries(queue, States::ALL, keys.last, limit::PAGE_ITEMS_MAX);
            let (group, entries) = page.await?;

            let older = Vec::from_iter(entries.iter().filter(|entry| entry.origin.is_none()));
            let digest = |_: &Bytes, event: &Event| {
                let key = event.partition_key();
                (key.as_deref().map(Lane::of), id_hash(event))
            };
            let read = self.read_messages(group, &older, digest).await?;

            for entry in &entries {
                let (key, id_hash) = read
                    .get(&entry.sequence)
                    .copied()
                    .unwrap_or((entry.lane, 0));
                keys.add(entry, key, id_hash);
                keys.last = entry.sequence;
            }
            count += entries.len();
            keys.is_complete = entries.len() < limit::PAGE_ITEMS_MAX as usize;
        }
        Ok(())
    }

    /// Forgets the followers that no longer wait, and returns whether there were any. A key is
    /// consumed from its front, so all wait if the first does, unless `is_thorough`.
    pub(super) async fn forget_taken(
        self,
        order: &mut Order,
        queue: &Queue,
        (arrival, followers): (&Arrival, &[Queued]),
        is_thorough: bool,
    ) -> Result<bool, ServiceError> {
        let mut taken = BTreeSet::new();
        for checked in [&followers[..followers.len().min(1)], followers] {
            taken = checked.iter().map(|message| message.sequence).collect();
            let entries = self.entries_at(queue, taken.clone()).await?;
            taken.retain(|sequence| {
                let entry = entries.get(sequence);
                entry.is_none_or(|entry| entry.state == EntryState::Leased)
            });
            if taken.is_empty() && !is_thorough {
                break;
            }
        }

        let keys = order.queues.entry(queue.id).or_default();
        for key in arrival.keys() {
            if let Some(messages) = keys.by_key.get_mut(&key) {
                messages.retain(|message| !taken.contains(&message.sequence));
            }
        }
        Ok(!taken.is_empty())
    }
}
