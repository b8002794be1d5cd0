//! The difference between an event's record and its plan, and its independent parts.
//!
//! If one queue loses the event and another gains it, that may be a move, which is made whole or
//! not at all. Any other queue is corrected by itself.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_model::base::unknown::UnknownReason;
use millrace_model::log::command::Delivery;
use millrace_model::log::delivered::RecordedDelivery;
use millrace_model::messaging::decision::RecordedStatus;
use millrace_model::messaging::output::Original;
use millrace_model::{QueueId, SubscriptionId};

use super::record::Entry;

/// Why an event, or a part of it, stays as it is, although it may be wrong.
#[derive(Clone, Copy)]
pub(super) enum Skip {
    Fails,
    Consumed,
    Unknown(UnknownReason),
}

/// A message that the record lacks.
#[derive(Clone)]
pub(super) struct Missing {
    /// Its indexes in [`Difference::entries`], and in that entry's messages.
    pub(super) place: (usize, usize),
    pub(super) delivery: Delivery,
    /// `None` for the retained event.
    pub(super) body: Option<Bytes>,
}

#[derive(Clone, Default)]
pub(super) struct Difference {
    /// The new record, without the wrong messages.
    pub(super) entries: Vec<Entry>,
    pub(super) missing: Vec<Missing>,
    pub(super) wrong: Vec<(SubscriptionId, RecordedDelivery)>,
    pub(super) unparked: Vec<(SubscriptionId, u64)>,
    /// Why some queues were left out, if any was.
    pub(super) left: Option<Skip>,
}

impl Difference {
    pub(super) fn is_empty(&self) -> bool {
        self.missing.is_empty() && self.wrong.is_empty() && self.unparked.is_empty()
    }

    /// Returns the net change in the length of each corrected queue.
    pub(super) fn growth(&self) -> BTreeMap<QueueId, i64> {
        let mut growth = BTreeMap::new();
        for missing in &self.missing {
            *growth.entry(missing.delivery.queue).or_default() += 1;
        }
        for (_, message) in &self.wrong {
            *growth.entry(message.queue).or_default() -= 1;
        }
        growth
    }

    /// Returns the queues between which the event may move.
    pub(super) fn moved(&self) -> BTreeSet<QueueId> {
        let missing = Vec::from_iter(self.missing.iter().map(|Missing { place, .. }| {
            let entry = &self.entries[place.0];
            (entry.author(), entry.messages[place.1])
        }));

        let mut growth = self.growth();
        growth.retain(|queue, count| {
            *count != 0 || comes_from_elsewhere(&missing, &self.wrong, *queue)
        });
        let is_move =
            growth.values().any(|count| *count >= 0) && growth.values().any(|count| *count <= 0);
        if !is_move {
            return BTreeSet::new();
        }
        growth.into_keys().collect()
    }

    /// Leaves the parts with these queues as they are. Fails if nothing else remains.
    pub(super) fn leave(&mut self, queues: &BTreeSet<QueueId>, why: Skip) -> Result<(), Skip> {
        let growth = self.growth();
        let mut left = BTreeSet::from_iter(
            growth
                .keys()
                .copied()
                .filter(|queue| queues.contains(queue)),
        );
        if left.is_empty() {
            return Ok(());
        }
        let moved = self.moved();
        if !left.is_disjoint(&moved) {
            left.extend(moved);
        }

        // A parked event is only given up for all of its messages.
        if !self.unparked.is_empty() && left.iter().any(|queue| growth[queue] > 0) {
            return Err(why);
        }

        let mut removed = vec![0; self.entries.len()];
        self.missing.retain_mut(
            |Missing {
                 place: (entry, index),
                 delivery,
                 ..
             }| {
                *index -= removed[*entry];
                let is_left = left.contains(&delivery.queue);
                if is_left {
                    self.entries[*entry].messages.remove(*index);
                    removed[*entry] += 1;
                }
                !is_left
            },
        );
        for (author, message) in Vec::from_iter(
            self.wrong
                .extract_if(.., |(_, message)| left.contains(&message.queue)),
        ) {
            self.keep(author, message);
        }

        self.left = Some(why);
        if self.is_empty() { Err(why) } else { Ok(()) }
    }

    /// Cancels each missing message against an equal one of the record, first within a
    /// subscription.
    pub(super) fn pair(&mut self, original: &Original<'_>) {
        let is_equal = |one: &RecordedDelivery, other: &RecordedDelivery| {
            one.queue == other.queue
                && one.detail.delay_ms == other.detail.delay_ms
                && original.is_same_content(one.content_hash, other.content_hash)
        };

        for crosses_subscriptions in [false, true] {
            self.missing.retain(|Missing { place, .. }| {
                let entry = &mut self.entries[place.0];
                let twin = self.wrong.iter().position(|(author, message)| {
                    (crosses_subscriptions || *author == entry.author())
                        && message.detail.status != RecordedStatus::Retracting
                        && is_equal(message, &entry.messages[place.1])
                });
                let Some(twin) = twin else { return true };

                let (_, delivered) = self.wrong.remove(twin);
                let wanted = &mut entry.messages[place.1];
                wanted.sequence = delivered.sequence;
                wanted.detail.piece = delivered.detail.piece;
                false
            });
        }

        // "Unchanged" would be ambiguous behind an edit, and unequal to the same content elsewhere.
        if !self.wrong.is_empty() {
            let wanted = self
                .entries
                .iter_mut()
                .flat_map(|entry| &mut entry.messages);
            for message in self
                .wrong
                .iter_mut()
                .map(|(_, message)| message)
                .chain(wanted)
            {
                message.content_hash = original.resolve(message.content_hash);
            }
        }

        // An earlier redo has dealt with some of the rest, and a replay has made copies on purpose.
        let wanted = Vec::from_iter(self.entries.iter().flat_map(|entry| entry.messages.clone()));
        for (author, message) in std::mem::take(&mut self.wrong) {
            match message.detail.status {
                RecordedStatus::Superseded | RecordedStatus::Retracting => {
                    self.keep(author, message);
                }
                RecordedStatus::Replayed
                    if wanted.iter().any(|other| is_equal(&message, other)) =>
                {
                    self.keep(author, message);
                }
                RecordedStatus::Current | RecordedStatus::Replayed => {
                    self.wrong.push((author, message));
                }
            }
        }
    }

    /// Keeps a message on record that the routing in force does not make.
    pub(super) fn keep(&mut self, author: SubscriptionId, message: RecordedDelivery) {
        let index = self
            .entries
            .iter()
            .position(|entry| entry.author() == author);
        let index = index.unwrap_or_else(|| {
            self.entries.push(Entry::withdrawn(author));
            self.entries.len() - 1
        });
        self.entries[index].messages.push(message);
    }
}

/// Returns whether a message that `queue` lacks is wrong in another queue: with its content, or
/// from a subscription that has no wrong one here. Then it moves, even if the queue's length stays.
fn comes_from_elsewhere(
    missing: &[(SubscriptionId, RecordedDelivery)],
    wrong: &[(SubscriptionId, RecordedDelivery)],
    queue: QueueId,
) -> bool {
    let (here, elsewhere): (Vec<_>, Vec<_>) =
        wrong.iter().partition(|(_, other)| other.queue == queue);
    let mut lacking = missing.iter().filter(|(_, message)| message.queue == queue);

    lacking.any(|(author, message)| {
        let is_edit = here.iter().any(|(other_author, _)| other_author == author);
        elsewhere.iter().any(|(other_author, other)| {
            other.content_hash == message.content_hash || (other_author == author && !is_edit)
        })
    })
}
