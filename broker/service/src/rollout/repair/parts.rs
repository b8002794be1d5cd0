//! Divides the correction of an event into parts, each of which is made whole or not at all.
//!
//! A wrong message is in one part with what replaces it. One that nothing replaces is deleted only
//! if a rollback has disowned it, or the caller consents.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::base::unknown::UnknownReason;
use millrace_model::log::delivered::RecordedDelivery;
use millrace_model::{Lane, QueueId};

use super::effect::{Altered, Left};
use super::today::Wanted;
use crate::rollout::wrong_messages::WrongMessage;

/// The indexes of a recorded message: that of its entry, and its own there.
pub(super) type Place = (usize, usize);

/// A recorded message that the routing in force does not make.
#[derive(Clone)]
pub(super) struct Wrong {
    pub(super) subscription: usize,
    pub(super) place: Place,
    /// Its content hash is never that of an untouched event.
    pub(super) message: RecordedDelivery,
    pub(super) lane: Option<Lane>,
    /// Whether a rollback lets it go without a replacement.
    pub(super) is_disowned: bool,
    /// Whether the caller does.
    pub(super) is_consented: bool,
    /// Whether it is right, and only sent again to follow a missing output with its FIFO key.
    pub(super) is_misplaced: bool,
    /// The result of the search for it.
    pub(super) found: Option<WrongMessage>,
}

impl Wrong {
    /// Returns the queue or partition in which it waits, and its sequence there.
    pub(super) fn waits_at(&self) -> Option<(QueueId, u64)> {
        self.found.as_ref()?.waits_at
    }
}

/// A message that the record lacks.
#[derive(Clone)]
pub(super) struct Missing {
    pub(super) subscription: usize,
    pub(super) wanted: Wanted,
    /// An equal message that a consumer had before a redo superseded it. It is not sent again.
    pub(super) twin: Option<Place>,
    /// In a FIFO queue, the sequence of the wrong message whose place it takes.
    pub(super) replaces: Option<u64>,
    /// Whether it is appended to a FIFO queue, and the later messages of its key after it.
    pub(super) is_ordered: bool,
}

impl Missing {
    pub(super) fn queue(&self) -> QueueId {
        self.wanted.message.queue
    }
}

#[derive(Clone, Default)]
pub(super) struct Part {
    pub(super) wrong: Vec<Wrong>,
    pub(super) missing: Vec<Missing>,
    /// The entries of the record whose parks it ends.
    pub(super) unparked: Vec<usize>,
    /// Why it stays as it is, whatever the state of its queues.
    pub(super) held: Option<Left>,
    /// The messages that must follow its own in FIFO queues, but cannot be moved.
    pub(super) blockers: Vec<(QueueId, u64)>,
}

impl Part {
    fn new(wrong: Vec<Wrong>, missing: Vec<Missing>) -> Self {
        Self {
            wrong,
            missing,
            ..Self::default()
        }
    }

    fn held_for(mut self, reason: UnknownReason) -> Self {
        self.held = Some(Left::Unknown(reason));
        self
    }

    pub(super) fn subscriptions(&self) -> impl Iterator<Item = usize> {
        let wrong = self.wrong.iter().map(|wrong| wrong.subscription);
        wrong.chain(self.missing.iter().map(|missing| missing.subscription))
    }

    /// Returns the messages that it sends.
    pub(super) fn sent(&self) -> impl Iterator<Item = &Missing> {
        self.missing.iter().filter(|missing| missing.twin.is_none())
    }

    /// Returns the places of its wrong messages that leave them.
    pub(super) fn retracted(&self) -> impl Iterator<Item = (QueueId, u64)> {
        let places = self.wrong.iter().filter_map(Wrong::waits_at);
        places.filter(|place| !self.is_replaced_in_place(*place))
    }

    pub(super) fn is_replaced_in_place(&self, (queue, sequence): (QueueId, u64)) -> bool {
        self.missing.iter().any(|missing| {
            missing.replaces == Some(sequence) && missing.wanted.delivery.target() == queue
        })
    }

    /// Gives a missing message the place of a wrong one with its queue and key, if one waits.
    pub(super) fn take_place(&mut self, index: usize) -> bool {
        let delivery = self.missing[index].wanted.delivery;
        let same_key = self
            .wrong
            .iter()
            .filter(|wrong| wrong.lane == delivery.marks.lane);
        let places = same_key.filter_map(Wrong::waits_at);
        let free = places
            .filter(|place| place.0 == delivery.target() && !self.is_replaced_in_place(*place));

        self.missing[index].replaces = free.map(|(_, sequence)| sequence).min();
        self.missing[index].replaces.is_some()
    }

    /// Returns by how many messages of the last decision it lengthens a queue.
    pub(super) fn growth_of(&self, queue: QueueId) -> i64 {
        let wrong = self.wrong.iter().map(|wrong| wrong.message);
        let lost = wrong.filter(|message| message.queue == queue && message.is_current());
        self.count_in(queue).1 as i64 - lost.count() as i64
    }

    /// Leaves the misplaced messages that no longer wait as they are.
    pub(super) fn keep_taken(&mut self) {
        let is_taken = |wrong: &mut Wrong| wrong.is_misplaced && wrong.waits_at().is_none();
        for taken in self.wrong.extract_if(.., is_taken) {
            let mut missing = self.missing.iter();
            let copy =
                missing.rposition(|missing| is_equal(&taken.message, &missing.wanted.message));
            if let Some(index) = copy {
                self.missing.remove(index);
            }
        }
    }

    fn is_empty(&self) -> bool {
        self.wrong.is_empty() && self.missing.is_empty() && self.unparked.is_empty()
    }

    pub(super) fn absorb(&mut self, other: Self) {
        self.wrong.extend(other.wrong);
        self.missing.extend(other.missing);
        self.unparked.extend(other.unparked);
        self.held = self.held.or(other.held);
    }

    /// Returns whether it deletes no more than it replaces or may delete.
    fn is_lossless(&self) -> bool {
        let wrong = self.wrong.iter();
        let needed = wrong.filter(|wrong| !wrong.is_disowned && !wrong.is_consented);
        needed.count() <= self.missing.len()
    }

    /// Takes out the messages of one queue.
    fn take_queue(&mut self, queue: QueueId) -> Self {
        let wrong = self
            .wrong
            .extract_if(.., |wrong| wrong.message.queue == queue);
        let wrong = wrong.collect();
        let missing = self
            .missing
            .extract_if(.., |missing| missing.queue() == queue);
        Self::new(wrong, missing.collect())
    }

    fn count_in(&self, queue: QueueId) -> (usize, usize) {
        let wrong = self
            .wrong
            .iter()
            .filter(|wrong| wrong.message.queue == queue);
        let missing = self
            .missing
            .iter()
            .filter(|missing| missing.queue() == queue);
        (wrong.count(), missing.count())
    }

    /// Makes each message a part of its own.
    fn into_singles(self) -> impl Iterator<Item = Self> {
        let wrong = self.wrong.into_iter();
        let missing = self.missing.into_iter();
        let deletions = wrong.map(|wrong| Self::new(vec![wrong], Vec::new()));
        deletions.chain(missing.map(|missing| Self::new(Vec::new(), vec![missing])))
    }
}

pub(super) fn is_equal(one: &RecordedDelivery, other: &RecordedDelivery) -> bool {
    one.queue == other.queue
        && one.content_hash == other.content_hash
        && one.detail.delay_ms == other.detail.delay_ms
}

/// The wrong and the missing messages of one subscription.
pub(super) struct Share<'s> {
    pub(super) altered: &'s Altered,
    pub(super) messages: Part,
    /// Whether the routing in force sends fewer messages than the good side.
    pub(super) is_unmet: bool,
    /// Whether it no longer exists, and no successor takes part in the redo.
    pub(super) is_retired: bool,
}

impl Share<'_> {
    /// Lets as many wrong messages go as a rollback has disowned, first from the queues that the
    /// good side does not use.
    pub(super) fn disown(&mut self) {
        let altered = self.altered;
        let mut wrong = Vec::from_iter(&mut self.messages.wrong);
        wrong.sort_by_key(|wrong| altered.wanted.contains(&wrong.message.queue));
        for wrong in wrong.into_iter().take(altered.disowned) {
            wrong.is_disowned = true;
        }
    }

    /// Takes out the edits and moves within the subscription.
    fn take_own_parts(&mut self) -> Vec<Part> {
        let messages = &mut self.messages;
        let mut parts = Vec::new();

        // The pieces of a split can have changed queues with each other.
        let wrong_details = messages.wrong.iter().map(|wrong| wrong.message.detail);
        let missing = messages.missing.iter();
        let mut details = wrong_details.chain(missing.map(|missing| missing.wanted.message.detail));
        if details.all(|detail| detail.piece == 0) {
            for queue in BTreeSet::from_iter(messages.missing.iter().map(Missing::queue)) {
                let (wrong, missing) = messages.count_in(queue);
                if wrong == missing {
                    parts.push(messages.take_queue(queue));
                }
            }
        }

        let has_both = !messages.wrong.is_empty() && !messages.missing.is_empty();
        if has_both && messages.is_lossless() {
            parts.push(std::mem::take(messages));
        }
        parts
    }
}

/// Divides the messages of the subscriptions into parts.
pub(super) fn divide(mut shares: BTreeMap<usize, Share<'_>>) -> Vec<Part> {
    let mut parts = Vec::new();
    for share in shares.values_mut() {
        parts.extend(share.take_own_parts());
    }
    parts.extend(take_replacements(&mut shares));

    // Nothing replaces the message of a retired subscription, or one that is wanted elsewhere.
    let is_unmet = shares.values().any(|share| share.is_unmet);
    let mut pool = Part::default();
    let mut later = Vec::new();
    for share in shares.into_values() {
        if (share.is_retired || share.is_unmet) && !share.messages.is_lossless() {
            parts.push(share.messages.held_for(UnknownReason::Unreplaced));
        } else if share.altered.is_later {
            later.extend(share.messages.missing);
        } else {
            pool.absorb(share.messages);
        }
    }

    // A later subscription gets only what it takes over from another.
    let taken_over = pool.wrong.len().saturating_sub(pool.missing.len());
    for missing in later.split_off(taken_over.min(later.len())) {
        let part = Part::new(Vec::new(), vec![missing]);
        parts.push(part.held_for(UnknownReason::LaterSubscription));
    }
    pool.missing.extend(later);

    // What one subscription loses and another gains is a move.
    if !pool.wrong.is_empty() && !pool.missing.is_empty() {
        parts.push(hold_if_loss(pool, is_unmet));
    } else {
        parts.extend(pool.into_singles().map(|part| hold_if_loss(part, is_unmet)));
    }
    parts.retain(|part| !part.is_empty());
    parts
}

/// Takes out the messages that another subscription replaces in the same queue.
fn take_replacements(shares: &mut BTreeMap<usize, Share<'_>>) -> Vec<Part> {
    let mut parts = Vec::new();
    for subscription in Vec::from_iter(shares.keys().copied()) {
        let own = &mut shares.get_mut(&subscription).expect("it is a key").messages;
        let mut unreplaced = Vec::new();
        for wrong in std::mem::take(&mut own.wrong) {
            let mut others = shares
                .iter_mut()
                .filter(|(index, _)| **index != subscription);
            let replacement = others.find_map(|(_, share)| {
                let missing = &mut share.messages.missing;
                let mut queues = missing.iter().map(Missing::queue);
                let index = queues.position(|queue| queue == wrong.message.queue)?;
                Some(missing.remove(index))
            });
            match replacement {
                Some(missing) if is_equal(&wrong.message, &missing.wanted.message) => {}
                Some(missing) => parts.push(Part::new(vec![wrong], vec![missing])),
                None => unreplaced.push(wrong),
            }
        }
        shares
            .get_mut(&subscription)
            .expect("it is a key")
            .messages
            .wrong = unreplaced;
    }
    parts
}

/// Holds a part that would lose a message. If a delivery of the good side `is_unmet`, a disowned
/// message may be all that is left of the event, so only the caller's consent counts.
fn hold_if_loss(mut part: Part, is_unmet: bool) -> Part {
    for wrong in &mut part.wrong {
        wrong.is_disowned &= !is_unmet;
    }
    if part.is_lossless() {
        return part;
    }
    part.held_for(UnknownReason::Unreplaced)
}
