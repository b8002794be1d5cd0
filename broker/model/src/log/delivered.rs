//! The *delivery record*: the messages that one subscription has put into queues for one event.
//!
//! A redo compares the record with the messages that a plugin wants today, in two steps: [`align`],
//! then [`Difference::between`]. A replay, or the redrive of a parked event, makes a new decision,
//! and carries the record over with [`Decisions::continue_record`].
//!
//! The record is not stored as one list. The queue and sequence of each message are in
//! [`Decisions::entries`]. Its content hash and its [`Detail`] are at the same position in the
//! subscription's [`Decision`]. [`Decision::messages`] joins the two.
//!
//! The messages of the last decision come first, then those of earlier decisions that were not
//! retracted, newest first. Beyond [`limit::DECISIONS_KEPT_MAX`] messages, the oldest are dropped.

use crate::base::id::QueueId;
use crate::limit;
use crate::log::command::Delivery;
use crate::messaging::decision::{
    Decision, Decisions, Detail, Edited, EventOutputs, RecordedStatus,
};
use crate::messaging::output::{Destination, Original, Output, UNTOUCHED};

/// One message that a subscription has delivered for an event, or plans to deliver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordedDelivery {
    /// The queue that it went to.
    pub queue: QueueId,
    /// Its sequence there; 0 if another group assigned it, or it is not sent yet.
    pub sequence: u64,
    /// The hash of its content, or [`UNTOUCHED`] for the unchanged event. See
    /// [`Edited::content_hashes`].
    pub content_hash: u64,
    /// Its delay, piece number and status.
    pub detail: Detail,
}

impl RecordedDelivery {
    /// The same message with another status.
    #[must_use]
    pub fn with_status(mut self, status: RecordedStatus) -> Self {
        self.detail.status = status;
        self
    }

    /// Whether it belongs to the last decision.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.detail.status == RecordedStatus::Current
    }

    /// Whether `output` would repeat this message: it has the same queue, content and delay.
    /// `original` is the event that the plugin was given.
    fn matches_output(&self, output: &Output, original: &Original<'_>) -> bool {
        if output.to != Destination::Queue(self.queue) {
            return false;
        }

        // Format 1 recorded no delay, so every delay matches. Of an edited event it hashed the
        // bytes instead of the content.
        let is_format_1 = self.detail.is_format_1;
        if is_format_1 && self.content_hash != UNTOUCHED {
            return self.content_hash == output.byte_hash;
        }

        let delay_matches = is_format_1 || self.detail.delay_ms == output.delay_ms;
        delay_matches && original.is_same_content(self.content_hash, output.content)
    }

    /// Whether this recorded message makes it unnecessary to send `wanted`, which must be
    /// [aligned](align). A message that is being retracted does not, since it may be gone.
    fn satisfies(&self, wanted: &Self) -> bool {
        self.detail.status != RecordedStatus::Retracting
            && self.queue == wanted.queue
            && self.content_hash == wanted.content_hash
            && self.detail.delay_ms == wanted.detail.delay_ms
    }
}

impl Decision {
    /// Joins the queue and sequence of each message, given in `entries`, with the content hash and
    /// the detail that the decision has at the same position.
    #[must_use]
    pub fn messages(&self, entries: impl Iterator<Item = (QueueId, u64)>) -> Vec<RecordedDelivery> {
        entries
            .enumerate()
            .map(|(index, (queue, sequence))| RecordedDelivery {
                queue,
                sequence,
                content_hash: self.content_hash(index),
                detail: self.detail(index),
            })
            .collect()
    }

    /// The detail of the message at `index`, whether the decision stores one or not.
    fn detail(&self, index: usize) -> Detail {
        if let Some(edited) = &self.edited
            && let Some(details) = &edited.details
        {
            return details.get(index).copied().unwrap_or_default();
        }

        // A decision has no details if no plugin ran, and then the default is exact. If one did
        // run, the decision is from format 1, and the delay that the plugin asked for is unknown.
        let plugin_ran = self.fuel > 0 || self.content_hash(index) != UNTOUCHED;
        Detail {
            is_format_1: plugin_ran,
            ..Detail::default()
        }
    }

    /// The messages that a plan with this decision will send, one for each of `deliveries`. They
    /// have no sequence yet. Those beyond the decision's own count are made by the subscriptions of
    /// topics that the event is forwarded to.
    #[must_use]
    pub fn planned(&self, deliveries: &[Delivery]) -> Vec<RecordedDelivery> {
        self.messages(deliveries.iter().map(|delivery| (delivery.queue, 0)))
    }

    /// Stores the number, the content hashes and the details of `messages` in the decision. The
    /// caller stores their queues and sequences. Needs [`Feature::DeliveryRecord`](crate::Feature).
    pub fn set_messages(&mut self, messages: &[RecordedDelivery]) {
        // Default details at the end are not stored: a reader fills them in.
        let mut details: Vec<_> = messages.iter().map(|message| message.detail).collect();
        while details.last() == Some(&Detail::default()) {
            details.pop();
        }

        self.deliveries = u32::try_from(messages.len()).unwrap_or(u32::MAX);
        self.edited = Some(Edited {
            bytes: self.edited.as_ref().map_or(0, |edited| edited.bytes),
            content_hashes: messages
                .iter()
                .map(|message| message.content_hash)
                .collect(),
            details: Some(details),
            provenance: self.edited.take().and_then(|edited| edited.provenance),
        });
    }
}

impl EventOutputs {
    /// The subscription's delivery record for the event.
    #[must_use]
    pub fn messages(&self) -> Vec<RecordedDelivery> {
        self.decision.messages(self.entries.iter().copied())
    }

    /// Whether the record covers all deliveries of the event: it was not forwarded to a topic, and
    /// the record was not truncated.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.decision.topics.is_empty() && self.entries.len() == self.decision.deliveries as usize
    }
}

impl Decisions {
    /// Carries a subscription's `earlier` record over to its new decision about the same event,
    /// which must be the first in `self`. The earlier messages follow the new ones, as far as they
    /// fit. Needs [`Feature::DeliveryRecord`](crate::Feature).
    pub fn continue_record(&mut self, earlier: &EventOutputs) {
        let free_capacity = limit::DECISIONS_KEPT_MAX.saturating_sub(self.entries.len());
        let mut earlier_messages = earlier.messages();
        earlier_messages.truncate(free_capacity);
        if earlier_messages.is_empty() {
            return;
        }
        let Some(decision) = self.decisions.first_mut() else {
            return;
        };

        // Only the messages of the new decision are current.
        for message in &mut earlier_messages {
            if message.is_current() {
                message.detail.status = RecordedStatus::Replayed;
            }
        }

        // The decision stores the content hashes and details: the new ones, then the earlier ones.
        let new_entries = self.entries.iter().take(decision.deliveries as usize);
        let mut messages = decision.messages(new_entries.copied());
        let new_count = messages.len();
        messages.extend(&earlier_messages);
        decision.set_messages(&messages);

        // The queues and sequences go to the same positions, before the entries of other decisions.
        let earlier_entries = earlier_messages
            .iter()
            .map(|message| (message.queue, message.sequence));
        self.entries.splice(new_count..new_count, earlier_entries);
        self.times.clone_from(&earlier.times);
    }
}

/// Prepares `wanted` for [`Difference::between`]. `wanted[i]` is the message that would be sent for
/// `outputs[i]`, and `original` is the event that the plugin was given.
///
/// The same content can be recorded in three ways: as [`UNTOUCHED`], as a content hash, or as the
/// byte hash of format 1. Recognizing that takes the event, which the state machine does not read.
/// So a wanted message that repeats a recorded one gets the recorded hash and delay here, and the
/// state machine only has to compare them for equality.
pub fn align(
    original: &Original<'_>,
    record: &[RecordedDelivery],
    outputs: &[Output],
    wanted: &mut [RecordedDelivery],
) {
    // A recorded message matches at most one output, and none if it is being retracted.
    let mut unmatched: Vec<&RecordedDelivery> = record.iter().collect();
    unmatched.retain(|recorded| recorded.detail.status != RecordedStatus::Retracting);

    for (output, wanted_message) in outputs.iter().zip(wanted) {
        let matching = unmatched
            .iter()
            .position(|recorded| recorded.matches_output(output, original));
        let Some(index) = matching else {
            continue;
        };

        let recorded = unmatched.remove(index);
        wanted_message.content_hash = recorded.content_hash;
        wanted_message.detail.delay_ms = recorded.detail.delay_ms;
        wanted_message.detail.is_format_1 = recorded.detail.is_format_1;
    }
}

/// The difference between an event's record and the messages that a plugin wants for it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Difference {
    /// Indexes in the record of the messages that are not wanted.
    pub wrong: Vec<usize>,
    /// Indexes in the record of the messages that are wanted.
    pub right: Vec<usize>,
    /// Indexes of the wanted messages that the record lacks.
    pub missing: Vec<usize>,
    /// Whether the wanted messages differ from those of the last decision. If not, an earlier redo
    /// has already found the wrong messages, and they matter only if they wait in a queue again.
    pub is_change: bool,
}

impl Difference {
    /// Pairs each recorded message with at most one of `wanted`, which must be [aligned](align) to
    /// the record. A recorded message with a partner is right, and one without is wrong. A wanted
    /// message without a partner is missing.
    ///
    /// The exception is a surplus copy of a wanted message from before a replay. The replay
    /// duplicated it on purpose, so it is neither right nor wrong.
    #[must_use]
    pub fn between(record: &[RecordedDelivery], wanted: &[RecordedDelivery]) -> Self {
        // Every wanted message is missing until it has a partner.
        let mut difference = Self {
            missing: (0..wanted.len()).collect(),
            ..Self::default()
        };

        for (record_index, recorded) in record.iter().enumerate() {
            let status = recorded.detail.status;
            let partner = difference
                .missing
                .iter()
                .position(|wanted_index| recorded.satisfies(&wanted[*wanted_index]));
            if let Some(position) = partner {
                difference.missing.remove(position);
                difference.right.push(record_index);
                // If an earlier decision made the message, the last one did not want it.
                difference.is_change |= status != RecordedStatus::Current;
                continue;
            }

            let is_replayed_copy = status == RecordedStatus::Replayed
                && wanted.iter().any(|message| recorded.satisfies(message));
            if !is_replayed_copy {
                difference.wrong.push(record_index);
                // A message that a replay or a finished redo has already replaced is no change.
                difference.is_change |= status.is_uncounted();
            }
        }

        difference.is_change |= !difference.missing.is_empty();
        difference
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::SubscriptionId;
    use crate::event::Event;
    use crate::messaging::decision::Verdict;
    use crate::messaging::output::content;

    fn messages(all: &[(u32, u64)]) -> Vec<RecordedDelivery> {
        let message = |(queue, form): &(u32, u64)| RecordedDelivery {
            queue: QueueId(*queue),
            sequence: 1,
            content_hash: *form,
            detail: Detail::default(),
        };
        all.iter().map(message).collect()
    }

    fn made(messages: &[RecordedDelivery]) -> EventOutputs {
        let mut decision = Decision {
            subscription: SubscriptionId(1),
            outcome: Verdict::Delivered,
            deliveries: 0,
            topics: vec![],
            fuel: 1,
            edited: None,
            reason: None,
        };
        decision.set_messages(messages);
        EventOutputs {
            decision,
            entries: messages.iter().map(|it| (it.queue, it.sequence)).collect(),
            parked: None,
            redone_by: None,
            times: vec![],
        }
    }

    #[test]
    fn only_what_is_wrong_or_missing_differs_in_whatever_order() {
        let none: &[usize] = &[];
        for (before, now, wrong, missing) in [
            (&[(1, 0), (2, 0)][..], &[(2, 0), (1, 0)][..], none, none),
            (&[(1, 0)], &[(2, 0)], &[0], &[0]),
            (&[(1, 5), (1, 6)], &[(1, 6), (1, 7)], &[0], &[1]),
            (&[(1, 0), (1, 0)], &[(1, 0)], &[1], &[]),
            (&[], &[(3, 0)], &[], &[0]),
        ] {
            let found = Difference::between(&messages(before), &messages(now));
            assert_eq!((&found.wrong[..], &found.missing[..]), (wrong, missing));
            assert_eq!(found.is_change, !wrong.is_empty() || !missing.is_empty());
        }
    }

    #[test]
    fn a_record_that_was_cut_or_leads_to_a_topic_is_incomplete() {
        let whole = made(&messages(&[(1, 0), (2, 0)]));
        let (mut cut, mut onward) = (whole.clone(), whole.clone());
        cut.entries.pop();
        onward.decision.topics.push(crate::base::id::TopicId(1));
        assert!(whole.is_complete() && !cut.is_complete() && !onward.is_complete());
    }

    #[test]
    fn records_of_format_1_are_matched_by_bytes_with_any_delay() {
        let text = r#"{"specversion":"1.0","id":"1","source":"/s","type":"t","data":1}"#;
        let event = Event::from_json(text.into()).expect("an event");
        let outputs = [(content(&event), 9), (7, 5)].map(|(content, byte_hash)| Output {
            to: Destination::Queue(QueueId(1)),
            content,
            delay_ms: Some(1),
            byte_hash,
        });
        let missing = |made: &EventOutputs| {
            let mut wanted = messages(&outputs.map(|it| (1, it.content)));
            let record = made.messages();
            align(&Original::new(&event), &record, &outputs, &mut wanted);
            Difference::between(&record, &wanted).missing
        };
        let mut stored = made(&messages(&[(1, UNTOUCHED), (1, 5)]));
        assert_eq!(missing(&stored), [0, 1]);
        stored.decision.edited.as_mut().expect("set").details = None;
        assert_eq!(missing(&stored), [0; 0]);
    }

    #[test]
    fn a_record_forgets_its_oldest_messages() {
        let mut record = made(&[]);
        for form in 1..=3 {
            let next = made(&messages(&[(1, form); 400]));
            let mut decisions = Decisions {
                decisions: vec![next.decision],
                entries: next.entries,
                ..Decisions::default()
            };
            decisions.continue_record(&record);
            assert_eq!(decisions.violation(), None);
            record = decisions
                .outputs_of(SubscriptionId(1))
                .expect("its decision");
        }
        let record = record.messages();
        let count = |form| record.iter().filter(|it| it.content_hash == form).count();
        assert_eq!([3, 2, 1].map(count), [400, 400, 200]);
        assert!(
            record
                .iter()
                .all(|it| it.is_current() == (it.content_hash == 3))
        );
    }
}
