//! The record of a subscription's deliveries of an event. Redos, replays and redrives of parked
//! events all read and extend it.
//!
//! The record is part of the subscription's [`Decision`]: first the messages of that decision, then
//! those of earlier ones that were not retracted, newest first. It has at most
//! [`limit::DECISIONS_KEPT_MAX`] messages, and drops the oldest.

use crate::base::id::QueueId;
use crate::limit;
use crate::log::command::Delivery;
use crate::messaging::decision::{Decision, Decisions, Detail, Edited, EventOutputs, Status};
use crate::messaging::output::{Destination, Original, Output, UNTOUCHED};

/// One message of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message {
    /// The queue that it went to.
    pub queue: QueueId,
    /// Its sequence there; 0 if another group assigned it, or it is not sent yet.
    pub sequence: u64,
    /// As [`Edited::forms`].
    pub form: u64,
    /// Its delay, piece number and status.
    pub detail: Detail,
}

impl Message {
    /// The same message with another status.
    #[must_use]
    pub fn with_status(mut self, status: Status) -> Self {
        self.detail.status = status;
        self
    }

    /// Whether it belongs to the last decision.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.detail.status == Status::Current
    }

    /// Whether it is this output. Format 1 recorded no delay, so there every delay matches.
    fn is_output(&self, output: &Output, original: &Original<'_>) -> bool {
        let is_same = || original.is_same_content(self.form, output.content);
        output.to == Destination::Queue(self.queue)
            && match (self.detail.is_format_1, self.form) {
                (true, UNTOUCHED) => is_same(),
                (true, hash) => hash == output.byte_hash,
                (false, _) => self.detail.delay_ms == output.delay_ms && is_same(),
            }
    }

    fn key(&self) -> (QueueId, u64, Option<u64>) {
        (self.queue, self.form, self.detail.delay_ms)
    }
}

impl Decision {
    /// The messages of the decision, given their queues and sequences.
    #[must_use]
    pub fn messages(&self, entries: impl Iterator<Item = (QueueId, u64)>) -> Vec<Message> {
        let details = self.edited.as_ref().and_then(|it| it.details.as_deref());
        let messages = entries.enumerate().map(|(at, (queue, sequence))| {
            let form = self.form(at);
            let detail = match details {
                Some(details) => details.get(at).copied().unwrap_or_default(),
                // Without a plugin there was no delay to record.
                None => Detail {
                    is_format_1: self.fuel > 0 || form != UNTOUCHED,
                    ..Detail::default()
                },
            };
            Message {
                queue,
                sequence,
                form,
                detail,
            }
        });
        messages.collect()
    }

    /// The messages of a plan with this decision. Deliveries beyond its own are made by the
    /// subscriptions of other topics.
    #[must_use]
    pub fn planned(&self, deliveries: &[Delivery]) -> Vec<Message> {
        self.messages(deliveries.iter().map(|delivery| (delivery.queue, 0)))
    }

    /// Makes the decision describe these messages.
    /// Needs [`Feature::DeliveryRecord`](crate::Feature).
    pub fn set_messages(&mut self, messages: &[Message]) {
        let mut details: Vec<_> = messages.iter().map(|message| message.detail).collect();
        while details.pop_if(|it| *it == Detail::default()).is_some() {}
        self.deliveries = u32::try_from(messages.len()).unwrap_or(u32::MAX);
        self.edited = Some(Edited {
            bytes: self.edited.as_ref().map_or(0, |edited| edited.bytes),
            forms: messages.iter().map(|message| message.form).collect(),
            details: Some(details),
        });
    }
}

impl EventOutputs {
    /// The record.
    #[must_use]
    pub fn messages(&self) -> Vec<Message> {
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
    /// Adds the record of an earlier decision to the first decision, which replaces it.
    /// Needs [`Feature::DeliveryRecord`](crate::Feature).
    pub fn continue_record(&mut self, earlier: &EventOutputs) {
        let free = limit::DECISIONS_KEPT_MAX.saturating_sub(self.entries.len());
        let mut added = earlier.messages();
        added.truncate(free);
        let Some(decision) = self.made.first_mut().filter(|_| !added.is_empty()) else {
            return;
        };
        for message in added.iter_mut().filter(|it| it.is_current()) {
            message.detail.status = Status::Replayed;
        }
        let own = decision.deliveries as usize;
        let mut messages = decision.messages(self.entries.iter().copied().take(own));
        let at = messages.len();
        messages.extend(&added);
        decision.set_messages(&messages);
        let entries = added.iter().map(|it| (it.queue, it.sequence));
        self.entries.splice(at..at, entries);
        self.times.clone_from(&earlier.times);
    }
}

/// Copies the recorded form to each output that the record already has. The state machine reads no
/// events, so it can only compare forms for equality. `wanted` has a message for each output.
pub fn align(
    original: &Original<'_>,
    record: &[Message],
    outputs: &[Output],
    wanted: &mut [Message],
) {
    let mut unused: Vec<&Message> = record.iter().collect();
    unused.retain(|it| it.detail.status != Status::Retracting);
    for (output, wanted) in outputs.iter().zip(wanted) {
        if let Some(at) = unused.iter().position(|it| it.is_output(output, original)) {
            let known = unused.remove(at);
            wanted.form = known.form;
            wanted.detail.delay_ms = known.detail.delay_ms;
            wanted.detail.is_format_1 = known.detail.is_format_1;
        }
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
    /// Whether the last decision was different. If not, the wrong messages were already known, and
    /// matter only if they are waiting again.
    pub is_change: bool,
}

impl Difference {
    /// Compares a record with messages that were [aligned](align) to it. Copies that a replay made
    /// of a wanted message are neither right nor wrong.
    #[must_use]
    pub fn between(record: &[Message], wanted: &[Message]) -> Self {
        let mut difference = Self {
            missing: (0..wanted.len()).collect(),
            ..Self::default()
        };
        for (place, message) in record.iter().enumerate() {
            let status = message.detail.status;
            let is_same = |it: &Message| status != Status::Retracting && it.key() == message.key();
            let mut missing = difference.missing.iter();
            if let Some(at) = missing.position(|at| is_same(&wanted[*at])) {
                difference.missing.remove(at);
                difference.right.push(place);
                difference.is_change |= status != Status::Current;
            } else if status != Status::Replayed || !wanted.iter().any(is_same) {
                difference.wrong.push(place);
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

    fn messages(all: &[(u32, u64)]) -> Vec<Message> {
        let message = |(queue, form): &(u32, u64)| Message {
            queue: QueueId(*queue),
            sequence: 1,
            form: *form,
            detail: Detail::default(),
        };
        all.iter().map(message).collect()
    }

    fn made(messages: &[Message]) -> EventOutputs {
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
                made: vec![next.decision],
                entries: next.entries,
                ..Decisions::default()
            };
            decisions.continue_record(&record);
            assert_eq!(decisions.violation(), None);
            record = decisions.made_by(SubscriptionId(1)).expect("its decision");
        }
        let record = record.messages();
        let count = |form| record.iter().filter(|it| it.form == form).count();
        assert_eq!([3, 2, 1].map(count), [400, 400, 200]);
        assert!(record.iter().all(|it| it.is_current() == (it.form == 3)));
    }
}
