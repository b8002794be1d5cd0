//! The correction of one event in a redo: its counts, and its new delivery record.

use millrace_model::log::command::{Delivery, Redo, Replanned};
use millrace_model::log::delivered::{Difference, Message};
use millrace_model::messaging::decision::{Edited, EventOutputs, Status};
use millrace_model::rollout::redo::{RedoCounts, RedoMode};
use millrace_model::{Decision, Decisions, PayloadRef, QueueId, limit};

use crate::messaging::publish::count;

/// The current state of a wrong message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MessageState {
    /// Waiting at this sequence in a local queue, from which it can be retracted.
    Waiting(QueueId, u64),
    /// Waiting at this sequence in another group. The record must stop counting it as delivered
    /// before it is retracted, or a crash in between could lose the event.
    WaitingRemotely(QueueId, u64),
    Leased,
    /// No longer in its queue.
    Gone,
    /// In another group, where the node that runs the redo retracts and counts it.
    Remote,
}

/// An event whose deliveries are corrected.
pub(super) struct Correction<'r> {
    pub(super) redo: &'r Redo,
    pub(super) event: &'r Replanned,
    /// The retained event.
    pub(super) payload: PayloadRef,
    /// The subscription's last recorded output for the event.
    pub(super) made: EventOutputs,
    pub(super) record: Vec<Message>,
    /// The messages of the new plan.
    pub(super) wanted: Vec<Message>,
    /// Set if the event is still parked.
    pub(super) parked: Option<(u64, PayloadRef)>,
    pub(super) difference: Difference,
    /// The state of each message in `difference.wrong`.
    pub(super) states: Vec<MessageState>,
    /// Whether the group has [`millrace_model::Feature::DeliveryRecord`].
    pub(super) keeps_record: bool,
    pub(super) mode: RedoMode,
}

impl Correction<'_> {
    pub(super) fn is_needed(&self) -> bool {
        let waits = |state: &MessageState| {
            matches!(
                state,
                MessageState::Waiting(..) | MessageState::WaitingRemotely(..)
            )
        };
        self.difference.is_change || self.parked.is_some() || self.states.iter().any(waits)
    }

    pub(super) fn missing(&self) -> Vec<Delivery> {
        let indexes = self.difference.missing.iter();
        indexes.map(|at| self.event.deliveries[*at]).collect()
    }

    /// Returns the missing deliveries that need capacity. The others replace a retracted message.
    pub(super) fn needing_capacity(&self) -> Vec<Delivery> {
        let mut freed: Vec<QueueId> = self.waiting().map(|(queue, _)| queue).collect();
        let mut missing = self.missing();
        missing.retain(|delivery| {
            let index = freed.iter().position(|queue| *queue == delivery.target());
            index.map(|at| freed.swap_remove(at)).is_none()
        });
        missing
    }

    /// Returns the queues and sequences of the wrong messages that wait in this group.
    pub(super) fn waiting(&self) -> impl Iterator<Item = (QueueId, u64)> {
        self.states.iter().filter_map(|state| match state {
            MessageState::Waiting(queue, sequence) => Some((*queue, *sequence)),
            _ => None,
        })
    }

    /// Whether there are wrong messages in other groups.
    pub(super) fn has_remote_messages(&self) -> bool {
        self.states.contains(&MessageState::Remote) || self.marks_messages()
    }

    /// Whether the redo must return for wrong messages in other groups.
    pub(super) fn needs_revisit(&self) -> bool {
        self.marks_messages() || (self.states.contains(&MessageState::Remote) && !self.is_settled())
    }

    fn marks_messages(&self) -> bool {
        let mut states = self.states.iter();
        !self.mode.is_dry()
            && states.any(|state| matches!(state, MessageState::WaitingRemotely(..)))
    }

    fn is_settled(&self) -> bool {
        self.redo.settled.contains(&self.event.sequence)
    }

    fn wrong(&self) -> impl Iterator<Item = (Message, MessageState)> {
        let wrong = self.difference.wrong.iter().map(|at| self.record[*at]);
        wrong.zip(self.states.iter().copied())
    }

    /// Returns the wrong messages that can no longer be retracted.
    fn consumed(&self) -> impl Iterator<Item = Message> {
        let wrong = self.wrong();
        wrong.filter_map(|(message, state)| {
            matches!(state, MessageState::Leased | MessageState::Gone).then_some(message)
        })
    }

    /// Whether a wrong message was consumed before the correction began. A correction that has
    /// begun must be completed, because it has already sent and perhaps retracted messages.
    pub(super) fn is_consumed(&self) -> bool {
        let has_begun = self
            .wrong()
            .any(|(message, _)| message.detail.status == Status::Retracting);
        self.difference.is_change && !has_begun && self.consumed().next().is_some()
    }

    fn count_consumed(&self, counts: &mut RedoCounts) {
        if self.mode.counts_consumed() && self.is_consumed() {
            counts.consumed.events += 1;
            counts.consumed.repeated += u64::from(!self.difference.missing.is_empty());
        }
    }

    /// Counts an event that stays unchanged because it was consumed.
    pub(super) fn count_skipped(&self, counts: &mut RedoCounts) {
        self.count_consumed(counts);
        for message in self.consumed() {
            counts.queue(message.queue).consumed += 1;
        }
    }

    /// Counts the changes. The event itself is counted once nothing is left to do. So is a consumed
    /// message, unless the record notes that it was counted.
    pub(super) fn count(&self, counts: &mut RedoCounts) {
        let needs_revisit = self.needs_revisit();
        if !needs_revisit {
            counts.change(self.event.sequence);
        }
        self.count_consumed(counts);
        counts.unparked += u64::from(self.parked.is_some());
        for (message, state) in self.wrong() {
            match state {
                MessageState::Waiting(queue, _) => counts.queue(queue).recalled += 1,
                MessageState::WaitingRemotely(queue, _) => {
                    counts.queue(queue).recalled += u64::from(self.mode.is_dry());
                }
                MessageState::Leased | MessageState::Gone
                    if !message.detail.status.is_uncounted() => {}
                MessageState::Leased | MessageState::Gone | MessageState::Remote => {
                    let is_counted =
                        state != MessageState::Remote && (self.keeps_record || !needs_revisit);
                    counts.queue(message.queue).consumed += u64::from(is_counted);
                }
            }
        }
        for delivery in self.missing() {
            counts.queue(delivery.queue).sent += 1;
        }
    }

    /// Builds the event's new delivery record. `sent` has the deliveries that were missing.
    pub(super) fn decisions(&self, plugin: String, sent: &Decisions) -> Decisions {
        let missing = self.difference.missing.iter().zip(&sent.entries);
        let missing = missing.map(|(at, (_, sequence))| Message {
            sequence: *sequence,
            ..self.wanted[*at]
        });
        let mut decision = self.event.decisions[0].clone();
        let mut messages: Vec<Message>;
        if self.keeps_record {
            messages = self.extended(missing);
            decision.set_messages(&messages);
        } else {
            messages = self.kept_at_format_1().chain(missing).collect();
            describe_at_format_1(&mut decision, &messages);
            messages.truncate(limit::DECISIONS_KEPT_MAX);
        }
        Decisions {
            made: vec![decision],
            entries: messages.iter().map(|it| (it.queue, it.sequence)).collect(),
            parked: Vec::new(),
            redone_by: Some(plugin),
            times: self.made.times.clone(),
            revision: sent.revision,
        }
    }

    /// Returns the recorded messages with those that were sent, and without the retracted ones.
    fn extended(&self, sent: impl Iterator<Item = Message>) -> Vec<Message> {
        let Difference { right, wrong, .. } = &self.difference;
        let kept = right.iter().map(|at| self.record[*at]);
        let kept = kept.map(|message| message.with_status(Status::Current));
        let earlier = self.wrong().filter_map(|(message, state)| match state {
            MessageState::Waiting(..) => None,
            MessageState::Remote => (!self.is_settled()).then_some(message),
            MessageState::WaitingRemotely(queue, sequence) => Some(Message {
                queue,
                sequence,
                ..message.with_status(Status::Retracting)
            }),
            MessageState::Leased | MessageState::Gone => {
                Some(message.with_status(Status::Superseded))
            }
        });
        let is_copy = |at: &usize| !right.contains(at) && !wrong.contains(at);
        let copies = (0..self.record.len()).filter(is_copy);
        let copies = copies.map(|at| self.record[at]);
        let mut all: Vec<_> = kept.chain(sent).chain(earlier).chain(copies).collect();
        if all.len() > limit::DECISIONS_KEPT_MAX {
            // A message that is being retracted must stay in the record until that is done.
            all.sort_by_key(|it| (!it.is_current(), !it.detail.status.is_uncounted()));
            all.truncate(limit::DECISIONS_KEPT_MAX);
        }
        all
    }

    /// Returns the messages that stay listed at format 1: right and leased ones, and while the redo
    /// must return, all that were not retracted.
    fn kept_at_format_1(&self) -> impl Iterator<Item = Message> {
        let needs_revisit = self.needs_revisit();
        let is_kept = move |at: &usize| {
            let wrong = self.difference.wrong.iter().position(|wrong| wrong == at);
            wrong.is_none_or(|index| match self.states[index] {
                MessageState::Leased => true,
                MessageState::Remote | MessageState::WaitingRemotely(..) | MessageState::Gone => {
                    needs_revisit
                }
                MessageState::Waiting(..) => false,
            })
        };
        let kept = (0..self.record.len()).filter(is_kept);
        kept.map(|at| self.record[at])
    }
}

fn describe_at_format_1(decision: &mut Decision, messages: &[Message]) {
    let forms: Vec<u64> = messages.iter().map(|message| message.form).collect();
    let bytes = decision.edited.as_ref().map_or(0, |edited| edited.bytes);
    let is_edited = bytes > 0 || forms.iter().any(|form| *form > 0);
    decision.deliveries = count(messages.len());
    decision.edited = is_edited.then_some(Edited {
        bytes,
        forms,
        details: None,
    });
}
