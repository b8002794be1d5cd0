//! The correction of one event in a redo: its counts, and its new delivery record.
//!
//! The record lists the messages that the event was delivered as. A recorded message is *wrong* if
//! the new plan lacks it, and a planned message is *missing* if the record lacks it. A wrong
//! message that still is_waiting in its queue is *retracted*, that is, deleted.

use millrace_model::log::command::{Delivery, Redo, Replanned};
use millrace_model::log::delivered::{Difference, RecordedDelivery};
use millrace_model::messaging::decision::{Edited, EventOutputs, RecordedStatus};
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
    pub(super) outputs: EventOutputs,
    /// The messages of `outputs`.
    pub(super) record: Vec<RecordedDelivery>,
    /// The messages of the new plan.
    pub(super) planned: Vec<RecordedDelivery>,
    /// The event's sequence and payload in the parked list, if it is still there.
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
        let is_waiting = |state: &MessageState| {
            matches!(
                state,
                MessageState::Waiting(..) | MessageState::WaitingRemotely(..)
            )
        };
        self.difference.is_change || self.parked.is_some() || self.states.iter().any(is_waiting)
    }

    pub(super) fn missing(&self) -> Vec<Delivery> {
        let indexes = self.difference.missing.iter();
        indexes.map(|index| self.event.deliveries[*index]).collect()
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
        self.states.contains(&MessageState::Remote) || self.starts_remote_retraction()
    }

    /// Whether the redo must return for wrong messages in other groups.
    pub(super) fn needs_revisit(&self) -> bool {
        let has_remote = self.states.contains(&MessageState::Remote);
        self.starts_remote_retraction() || (has_remote && !self.are_remote_retracted())
    }

    /// Whether this step marks messages in other groups as being retracted.
    fn starts_remote_retraction(&self) -> bool {
        let mut states = self.states.iter();
        !self.mode.is_dry()
            && states.any(|state| matches!(state, MessageState::WaitingRemotely(..)))
    }

    /// Whether the service has already retracted the event's wrong messages in other groups.
    fn are_remote_retracted(&self) -> bool {
        self.redo.settled.contains(&self.event.sequence)
    }

    fn wrong(&self) -> impl Iterator<Item = (RecordedDelivery, MessageState)> {
        let wrong = self
            .difference
            .wrong
            .iter()
            .map(|index| self.record[*index]);
        wrong.zip(self.states.iter().copied())
    }

    /// Returns the wrong messages that can no longer be retracted.
    fn consumed(&self) -> impl Iterator<Item = RecordedDelivery> {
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
            .any(|(message, _)| message.detail.status == RecordedStatus::Retracting);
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

    /// Adds the correction to `counts`. The event itself is counted only on its last visit.
    pub(super) fn count(&self, counts: &mut RedoCounts) {
        let needs_revisit = self.needs_revisit();
        if !needs_revisit {
            counts.change(self.event.sequence);
        }
        self.count_consumed(counts);
        if self.parked.is_some() {
            counts.unparked += 1;
        }

        for (message, state) in self.wrong() {
            match state {
                MessageState::Waiting(queue, _) => counts.queue(queue).recalled += 1,
                MessageState::WaitingRemotely(queue, _) => {
                    let queue_counts = counts.queue(queue);
                    if self.mode.is_dry() {
                        queue_counts.recalled += 1;
                    }
                }
                // An earlier visit or redo has counted this message.
                MessageState::Leased | MessageState::Gone
                    if !message.detail.status.is_uncounted() => {}
                MessageState::Leased | MessageState::Gone => {
                    // Format 1 cannot record that a message was counted, so the last visit counts.
                    let queue_counts = counts.queue(message.queue);
                    if self.keeps_record || !needs_revisit {
                        queue_counts.consumed += 1;
                    }
                }
                // The service counts this message. Its queue still gets its place in the counts.
                MessageState::Remote => _ = counts.queue(message.queue),
            }
        }

        for delivery in self.missing() {
            counts.queue(delivery.queue).sent += 1;
        }
    }

    /// Builds the event's new delivery record. `sent` has the deliveries that were missing.
    pub(super) fn decisions(&self, plugin: String, sent: &Decisions) -> Decisions {
        let missing = self.difference.missing.iter().zip(&sent.entries);
        let missing = missing.map(|(index, (_, sequence))| RecordedDelivery {
            sequence: *sequence,
            ..self.planned[*index]
        });

        let mut decision = self.event.decisions[0].clone();
        let mut messages: Vec<RecordedDelivery>;
        if self.keeps_record {
            messages = self.merged_messages(missing);
            decision.set_messages(&messages);
        } else {
            messages = self.kept_at_format_1().chain(missing).collect();
            describe_at_format_1(&mut decision, &messages);
            messages.truncate(limit::DECISIONS_KEPT_MAX);
        }

        Decisions {
            decisions: vec![decision],
            entries: messages
                .iter()
                .map(|message| (message.queue, message.sequence))
                .collect(),
            parked: Vec::new(),
            redone_by: Some(plugin),
            times: self.outputs.times.clone(),
            revision: sent.revision,
        }
    }

    /// Returns the recorded messages with those that were sent, and without the retracted ones.
    fn merged_messages(
        &self,
        sent: impl Iterator<Item = RecordedDelivery>,
    ) -> Vec<RecordedDelivery> {
        let Difference { right, wrong, .. } = &self.difference;
        let right_messages = right
            .iter()
            .map(|index| self.record[*index].with_status(RecordedStatus::Current));
        let wrong_messages = self.wrong().filter_map(|(message, state)| match state {
            MessageState::Waiting(..) => None,
            MessageState::Remote => (!self.are_remote_retracted()).then_some(message),
            MessageState::WaitingRemotely(queue, sequence) => Some(RecordedDelivery {
                queue,
                sequence,
                ..message.with_status(RecordedStatus::Retracting)
            }),
            MessageState::Leased | MessageState::Gone => {
                Some(message.with_status(RecordedStatus::Superseded))
            }
        });

        // Further copies of a message are neither right nor wrong, and stay as they are.
        let is_copy = |index: &usize| !right.contains(index) && !wrong.contains(index);
        let copies = (0..self.record.len()).filter(is_copy);
        let copies = copies.map(|index| self.record[index]);

        let mut messages: Vec<_> = right_messages
            .chain(sent)
            .chain(wrong_messages)
            .chain(copies)
            .collect();
        if messages.len() > limit::DECISIONS_KEPT_MAX {
            // A message that is being retracted must stay in the record until that is done.
            messages.sort_by_key(|message| {
                (!message.is_current(), !message.detail.status.is_uncounted())
            });
            messages.truncate(limit::DECISIONS_KEPT_MAX);
        }
        messages
    }

    /// Returns the messages that stay listed at format 1: right and leased ones, and while the redo
    /// must return, all that were not retracted.
    fn kept_at_format_1(&self) -> impl Iterator<Item = RecordedDelivery> {
        let needs_revisit = self.needs_revisit();
        let is_kept = move |index: &usize| {
            let position = self
                .difference
                .wrong
                .iter()
                .position(|wrong| wrong == index);
            position.is_none_or(|position| match self.states[position] {
                MessageState::Leased => true,
                MessageState::Remote | MessageState::WaitingRemotely(..) | MessageState::Gone => {
                    needs_revisit
                }
                MessageState::Waiting(..) => false,
            })
        };
        let kept = (0..self.record.len()).filter(is_kept);
        kept.map(|index| self.record[index])
    }
}

/// Returns the missing deliveries that need capacity. The others replace a retracted message.
pub(super) fn needing_capacity(
    mut missing: Vec<Delivery>,
    retracted: impl Iterator<Item = (QueueId, u64)>,
) -> Vec<Delivery> {
    let mut freed: Vec<QueueId> = retracted.map(|(queue, _)| queue).collect();
    missing.retain(|delivery| {
        let Some(index) = freed.iter().position(|queue| *queue == delivery.target()) else {
            return true;
        };
        freed.swap_remove(index);
        false
    });
    missing
}

/// Writes the number and forms of `messages` into a decision. Form 0 is the unedited event.
fn describe_at_format_1(decision: &mut Decision, messages: &[RecordedDelivery]) {
    let content_hashes: Vec<u64> = messages
        .iter()
        .map(|message| message.content_hash)
        .collect();
    let bytes = decision.edited.as_ref().map_or(0, |edited| edited.bytes);
    let is_edited = bytes > 0 || content_hashes.iter().any(|form| *form > 0);
    decision.deliveries = count(messages.len());
    decision.edited = is_edited.then_some(Edited {
        bytes,
        content_hashes,
        details: None,
        provenance: None,
    });
}
