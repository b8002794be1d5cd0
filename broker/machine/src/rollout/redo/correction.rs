//! The correction of one event in a redo: what is counted, and the record that remains.

use millrace_model::log::command::{Delivery, Redo, Replanned};
use millrace_model::log::delivered::{Difference, Message};
use millrace_model::messaging::decision::{Edited, EventOutputs, Status};
use millrace_model::rollout::redo::{RedoCounts, RedoMode};
use millrace_model::{Decision, Decisions, PayloadRef, QueueId, limit};

use crate::messaging::publish::count;

/// What became of a wrong message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// It waits at this place in this group, and can be retracted.
    Waits(QueueId, u64),
    /// It waits at this place in another group. The record must stop counting it as delivered
    /// before it is retracted, or a crash in between could lose the event.
    WaitsAway(QueueId, u64),
    /// A consumer has it now.
    Leased,
    /// It is not in its queue any more.
    Gone,
    /// It is in another group, where the node that runs the redo retracts and counts it.
    Away,
}

/// An event whose deliveries are corrected.
pub(super) struct Correction<'r> {
    pub(super) redo: &'r Redo,
    pub(super) event: &'r Replanned,
    /// The event as the topic keeps it.
    pub(super) payload: PayloadRef,
    /// The last decision about the event, and its messages.
    pub(super) made: EventOutputs,
    pub(super) record: Vec<Message>,
    /// The messages of the new plan.
    pub(super) wanted: Vec<Message>,
    /// Its place in the parked list, and its payload there, if it still waits in the list.
    pub(super) parked: Option<(u64, PayloadRef)>,
    pub(super) difference: Difference,
    /// What became of each wrong message.
    pub(super) fates: Vec<Fate>,
    /// Whether the group has [`millrace_model::Feature::DeliveryRecord`].
    pub(super) keeps_record: bool,
    pub(super) mode: RedoMode,
}

impl Correction<'_> {
    /// Whether there is anything to do.
    pub(super) fn is_needed(&self) -> bool {
        let waits = |fate: &Fate| matches!(fate, Fate::Waits(..) | Fate::WaitsAway(..));
        self.difference.is_change || self.parked.is_some() || self.fates.iter().any(waits)
    }

    /// The deliveries that are missing.
    pub(super) fn missing(&self) -> Vec<Delivery> {
        let places = self.difference.missing.iter();
        places.map(|at| self.event.deliveries[*at]).collect()
    }

    /// The missing deliveries that need room: the others take the place of a retracted message.
    pub(super) fn needs_room(&self) -> Vec<Delivery> {
        let mut freed: Vec<QueueId> = self.waiting().map(|(queue, _)| queue).collect();
        let mut missing = self.missing();
        missing.retain(|delivery| {
            let place = freed.iter().position(|queue| *queue == delivery.target());
            place.map(|at| freed.swap_remove(at)).is_none()
        });
        missing
    }

    /// Where wrong messages wait in this group.
    pub(super) fn waiting(&self) -> impl Iterator<Item = (QueueId, u64)> {
        self.fates.iter().filter_map(|fate| match fate {
            Fate::Waits(queue, sequence) => Some((*queue, *sequence)),
            _ => None,
        })
    }

    /// Whether there are wrong messages in other groups.
    pub(super) fn takes_two_steps(&self) -> bool {
        self.fates.contains(&Fate::Away) || self.marks_messages()
    }

    /// Whether the redo has to come back for the wrong messages in other groups.
    pub(super) fn is_left(&self) -> bool {
        self.marks_messages() || (self.fates.contains(&Fate::Away) && !self.is_settled())
    }

    fn marks_messages(&self) -> bool {
        let mut fates = self.fates.iter();
        !self.mode.is_dry() && fates.any(|fate| matches!(fate, Fate::WaitsAway(..)))
    }

    fn is_settled(&self) -> bool {
        self.redo.settled.contains(&self.event.sequence)
    }

    fn wrong(&self) -> impl Iterator<Item = (Message, Fate)> {
        let wrong = self.difference.wrong.iter().map(|at| self.record[*at]);
        wrong.zip(self.fates.iter().copied())
    }

    /// The wrong messages that can no longer be retracted.
    fn consumed(&self) -> impl Iterator<Item = Message> {
        let wrong = self.wrong();
        wrong.filter_map(|(it, fate)| matches!(fate, Fate::Leased | Fate::Gone).then_some(it))
    }

    /// Whether the correction has yet to begin, and a consumer has had a wrong message. One that
    /// has begun must be completed: it has sent its messages, and may have retracted others.
    pub(super) fn is_consumed(&self) -> bool {
        let has_begun = self
            .wrong()
            .any(|it| it.0.detail.status == Status::Retracting);
        self.difference.is_change && !has_begun && self.consumed().next().is_some()
    }

    fn count_consumed(&self, found: &mut RedoCounts) {
        if self.mode.counts_consumed() && self.is_consumed() {
            found.consumed.events += 1;
            found.consumed.repeated += u64::from(!self.difference.missing.is_empty());
        }
    }

    /// Counts an event that stays unchanged because it was consumed.
    pub(super) fn count_left_out(&self, found: &mut RedoCounts) {
        self.count_consumed(found);
        for message in self.consumed() {
            found.queue(message.queue).consumed += 1;
        }
    }

    /// Counts what changes. The event itself counts once nothing is left to do. So does a consumed
    /// message, unless the record notes that it was counted.
    pub(super) fn count(&self, found: &mut RedoCounts) {
        let is_left = self.is_left();
        if !is_left {
            found.change(self.event.sequence);
        }
        self.count_consumed(found);
        found.unparked += u64::from(self.parked.is_some());
        for (message, fate) in self.wrong() {
            match fate {
                Fate::Waits(queue, _) => found.queue(queue).recalled += 1,
                Fate::WaitsAway(queue, _) => {
                    found.queue(queue).recalled += u64::from(self.mode.is_dry());
                }
                Fate::Leased | Fate::Gone if !message.detail.status.is_uncounted() => {}
                Fate::Leased | Fate::Gone | Fate::Away => {
                    let counts = fate != Fate::Away && (self.keeps_record || !is_left);
                    found.queue(message.queue).consumed += u64::from(counts);
                }
            }
        }
        for delivery in self.missing() {
            found.queue(delivery.queue).sent += 1;
        }
    }

    /// The decisions that the topic keeps for the event from now on. `sent` has the deliveries that
    /// were missing.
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

    /// The record with the messages that were sent, and without those that were retracted.
    fn extended(&self, sent: impl Iterator<Item = Message>) -> Vec<Message> {
        let Difference { right, wrong, .. } = &self.difference;
        let kept = right.iter().map(|at| self.record[*at]);
        let kept = kept.map(|message| message.with_status(Status::Current));
        let earlier = self.wrong().filter_map(|(message, fate)| match fate {
            Fate::Waits(..) => None,
            Fate::Away => (!self.is_settled()).then_some(message),
            Fate::WaitsAway(queue, sequence) => Some(Message {
                queue,
                sequence,
                ..message.with_status(Status::Retracting)
            }),
            Fate::Leased | Fate::Gone => Some(message.with_status(Status::Superseded)),
        });
        let is_copy = |at: &usize| !right.contains(at) && !wrong.contains(at);
        let copies = (0..self.record.len()).filter(is_copy);
        let copies = copies.map(|at| self.record[at]);
        let mut all: Vec<_> = kept.chain(sent).chain(earlier).chain(copies).collect();
        if all.len() > limit::DECISIONS_KEPT_MAX {
            // A message that is being retracted is forgotten only when that is done.
            all.sort_by_key(|it| (!it.is_current(), !it.detail.status.is_uncounted()));
            all.truncate(limit::DECISIONS_KEPT_MAX);
        }
        all
    }

    /// The messages that stay listed at format 1: right and leased ones, and while the redo has to
    /// come back, all that were not retracted.
    fn kept_at_format_1(&self) -> impl Iterator<Item = Message> {
        let is_left = self.is_left();
        let is_kept = move |at: &usize| {
            let wrong = self.difference.wrong.iter().position(|wrong| wrong == at);
            wrong.is_none_or(|place| match self.fates[place] {
                Fate::Leased => true,
                Fate::Away | Fate::WaitsAway(..) | Fate::Gone => is_left,
                Fate::Waits(..) => false,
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
