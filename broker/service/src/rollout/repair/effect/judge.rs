//! Decides whether the output of one subscription is the result of a mistake.

use std::sync::Arc;

use super::Sides;
use crate::rollout::repair::outputs::Outputs;
use crate::rollout::repair::scope::Mistake;

pub(super) enum Verdict {
    /// The mistake has not altered its output, or the members still give that output.
    Right,
    Wrong,
    /// Its output is that of neither side, or another version has given it for a reason of its own.
    Edited,
}

/// The results of one event under each version of a mistake's members.
#[derive(Clone, Copy)]
pub(super) struct Judge<'j> {
    pub(super) mistake: &'j Mistake,
    pub(super) sides: &'j Sides,
    pub(super) got: &'j Outputs,
    /// From the event's own version up to the change; `None` if there are too many.
    pub(super) results: Option<&'j [Arc<Outputs>]>,
    pub(super) present: &'j Outputs,
}

impl Judge<'_> {
    /// Returns whether a subscription has sent fewer messages than its good side does.
    pub(super) fn is_short(&self, subscription: usize) -> bool {
        let [got, good] = [self.got, &self.sides.good].map(|outputs| outputs.of(subscription));
        got.messages.len() < good.messages.len()
    }

    /// Returns whether the mistake has kept a subscription from sending a message.
    pub(super) fn is_missed(&self, subscription: usize) -> bool {
        let Sides { bad, good } = self.sides;
        self.is_short(subscription) && bad.of(subscription) != good.of(subscription)
    }

    /// Returns whether a cut backlog may have given an output that neither side has.
    pub(super) fn is_mixture(&self, subscription: usize) -> bool {
        let interruption = self.mistake.change.interruption;
        interruption.is_some_and(|interruption| interruption.cuts_backlog)
            && self.got.of(subscription) != self.sides.good.of(subscription)
    }

    /// `exists` says whether the subscription is in the routing in force.
    pub(super) fn verdict(&self, subscription: usize, exists: bool) -> Verdict {
        let Sides { bad, good } = self.sides;
        let got = self.got.of(subscription);
        let present = self.present.of(subscription);

        // An edit is recognized by its message, and a move by all destinations of the event.
        let is_move = !bad.of(subscription).has_same_places(good.of(subscription));
        let is_alike = |one: &Outputs, other: &Outputs| {
            if is_move {
                one.has_same_places(other)
            } else {
                one.of(subscription) == other.of(subscription)
            }
        };

        let has_lasted = self
            .results
            .is_some_and(|results| results.iter().all(|result| is_alike(result, bad)));
        if !has_lasted || bad.of(subscription) == good.of(subscription) {
            // Unless the mistake has edited the message, its content is no concern of this redo.
            let is_edit = !is_move && bad.of(subscription) != good.of(subscription);
            let is_in_place = !is_edit && got.has_same_places(good.of(subscription));
            if is_in_place || got == good.of(subscription) || got == present {
                return Verdict::Right;
            }
            return Verdict::Edited;
        }

        let mut members = self.mistake.bad.iter();
        let is_member = members.any(|(member, _)| *member == subscription);
        let is_still_done = if is_move {
            present.has_same_places(bad.of(subscription))
        } else {
            present == bad.of(subscription)
        };
        if !is_still_done || !(exists || is_member) {
            Verdict::Wrong
        } else if is_alike(self.present, bad) || is_alike(self.present, good) {
            Verdict::Right
        } else {
            // A later edit has moved the event again.
            Verdict::Edited
        }
    }
}
