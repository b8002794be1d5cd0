//! The counts of one event, which are added to those of the step once the event is done.

use millrace_model::base::unknown::UnknownReason;
use millrace_model::rollout::resend::ResendStep;

use crate::rollout::repair::parts::Place;
use crate::rollout::repair::resend::source::{Choice, NOT_ON_RECORD};

/// See [`ResendStep`] for the counts.
#[derive(Default)]
pub(super) struct Tally {
    selected: u64,
    pub(super) sent: u64,
    pub(super) differing: u64,
    pub(super) resent_before: u64,
    pub(super) out_of_order: u64,
    pub(super) waiting: u64,
    pub(super) dead_letters: u64,
    already_sent: u64,
    pub(super) not_routed: u64,
    pub(super) failed: u64,
    /// The number of acks, if it is not known which of the event's messages they belong to.
    unplaced_acks: Option<u64>,
    /// Why else messages of the event are left, with what the count of such events counts.
    left: Option<(UnknownReason, &'static str)>,
}

impl Tally {
    /// Counts the selected messages, and returns those that are to be sent.
    pub(super) fn select(&mut self, choice: &Choice) -> Vec<Place> {
        match choice {
            Choice::Known {
                places,
                already_sent,
            } => {
                self.selected = places.len() as u64 + already_sent;
                self.already_sent = *already_sent;
                return places.clone();
            }
            Choice::Cut => self.leave(UnknownReason::IncompleteRecord),
            Choice::NotOnRecord => self.left = Some((UnknownReason::NoHistory, NOT_ON_RECORD)),
            Choice::Partial { places, ack_count } => {
                self.unplaced_acks = Some(*ack_count);
                return places.clone();
            }
        }
        Vec::new()
    }

    /// Selects the messages that are `gone`, if they are as many as the acks of a partial choice.
    pub(super) fn confirm_acks(&mut self, gone: &mut Vec<Place>) {
        let Some(ack_count) = self.unplaced_acks else {
            return;
        };

        self.waiting = 0;
        self.dead_letters = 0;
        if self.left.is_none() && gone.len() as u64 == ack_count {
            self.selected = ack_count;
            return;
        }
        gone.clear();
        let detail = "events with several messages in the queue, of which only some were \
                      acknowledged in the period (select them by id to resend all)";
        self.left = Some((UnknownReason::Unreplaced, detail));
    }

    pub(super) fn leave(&mut self, reason: UnknownReason) {
        let detail = match reason {
            UnknownReason::LimitReached => "events on which the filter exceeded its work limit",
            UnknownReason::SearchIncomplete => {
                "events whose message may still wait, in a queue that is too long to search"
            }
            _ => reason.detail(),
        };
        self.left = Some((reason, detail));
    }

    pub(super) fn leave_regrouped(&mut self) {
        let detail = "events whose messages are now made differently, so that they can only be \
                      sent together (select them by id, once none of them waits)";
        self.left = Some((UnknownReason::OtherRouting, detail));
    }

    pub(super) fn leave_expired(&mut self) {
        let detail = "events whose `expirytime` has passed";
        self.left = Some((UnknownReason::Expired, detail));
    }

    pub(super) fn add_to(&self, step: &mut ResendStep) {
        step.selected += self.selected;
        step.sent += self.sent;
        step.differing += self.differing;
        step.resent_before += self.resent_before;
        step.out_of_order += self.out_of_order;
        step.waiting += self.waiting;
        step.dead_letters += self.dead_letters;
        step.already_sent += self.already_sent;
        step.not_routed += self.not_routed;
        step.failed += self.failed;
        if let Some((reason, detail)) = self.left {
            step.unknown.add_described(reason, 1, detail);
        }
    }
}
