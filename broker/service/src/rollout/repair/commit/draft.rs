//! The parts of one event that an attempt is about to correct, and those that it leaves.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::base::unknown::UnknownReason;
use millrace_model::{QueueId, Timestamp};

use super::{Examined, Pass, Writer};
use crate::messaging::event::expiry_error;
use crate::rollout::repair::effect::Left;
use crate::rollout::repair::parts::{Missing, Part, Wrong};
use crate::rollout::repair::scope::Scope;

const UNREPLACED: Left = Left::Unknown(UnknownReason::Unreplaced);

pub(super) struct Draft<'d> {
    pub(super) examined: &'d Examined,
    pub(super) parts: Vec<Part>,
    pub(super) left: BTreeSet<Left>,
    /// The subscriptions that keep some queues as they are.
    pub(super) unfinished: BTreeSet<usize>,
    /// The skipped queues for which the redo will return to the event.
    pub(super) waits_for: BTreeSet<QueueId>,
    /// The queue of each wrong message that no longer waits.
    pub(super) consumed: Vec<QueueId>,
    /// The queue of each wrong message that stays for lack of a replacement.
    pub(super) unreplaced: Vec<QueueId>,
    pub(super) has_unknown_delay: bool,
}

impl<'d> Draft<'d> {
    /// Takes the parts whose wrong messages have to be searched for.
    pub(super) fn new(examined: &'d Examined, writer: Writer<'_>, pass: &Pass<'_>) -> Self {
        let difference = &examined.difference;
        let mut draft = Self {
            examined,
            parts: difference.parts.clone(),
            left: difference.left.clone(),
            unfinished: difference.partly_spared.clone(),
            waits_for: BTreeSet::new(),
            consumed: Vec::new(),
            unreplaced: Vec::new(),
            has_unknown_delay: false,
        };
        draft.leave_where(|part| part.held.filter(|why| *why != UNREPLACED));
        draft.put_off_skipped(writer, pass);
        draft
    }

    /// Leaves each part for which `obstacle` has a reason.
    pub(super) fn leave_where(&mut self, mut obstacle: impl FnMut(&mut Part) -> Option<Left>) {
        self.parts.retain_mut(|part| {
            let Some(why) = obstacle(part) else {
                return true;
            };
            self.left.insert(why);
            self.unfinished.extend(part.subscriptions());
            false
        });
    }

    /// Keeps the parts that send to a skipped queue for the return to it.
    pub(super) fn put_off_skipped(&mut self, writer: Writer<'_>, pass: &Pass<'_>) {
        let sequence = self.examined.sequence();
        let skipped = pass.skipped.iter().filter(|skipped| {
            let is_ahead = pass.focus.is_none() || sequence < skipped.events.end;
            skipped.topic == writer.topic.id && skipped.events.start <= sequence && is_ahead
        });
        let skipped = BTreeSet::from_iter(skipped.map(|skipped| skipped.queue));

        self.parts.retain(|part| {
            let queues = BTreeSet::from_iter(part.sent().map(Missing::queue));
            let is_in_focus = pass.focus.is_some_and(|queue| queues.contains(&queue));
            if part.held.is_some() || is_in_focus || queues.is_disjoint(&skipped) {
                return true;
            }
            self.waits_for.extend(queues.intersection(&skipped));
            self.unfinished.extend(part.subscriptions());
            false
        });
    }

    /// Leaves the parts whose wrong messages cannot be retracted, or must not be.
    pub(super) fn leave_unretractable(&mut self, scope: &Scope) {
        for part in &mut self.parts {
            part.keep_taken();
            for wrong in &part.wrong {
                match obstacle(scope, wrong) {
                    None if part.held.is_some() => self.unreplaced.push(wrong.message.queue),
                    Some(Left::Consumed) => self.consumed.push(wrong.message.queue),
                    _ => {}
                }
            }
        }

        self.leave_where(|part| {
            let obstacles = Vec::from_iter(part.wrong.iter().map(|wrong| obstacle(scope, wrong)));
            let first = obstacles.iter().flatten().next().copied();
            let has_waiting = obstacles.contains(&None);
            let has_missing = !part.missing.is_empty();

            match part.held {
                Some(why) if has_waiting || has_missing => Some(why),
                Some(why) => first.or(Some(why)),
                // The record must go on showing a message that a consumer had, and nothing replaces.
                None if scope.request.include_consumed && (has_waiting || has_missing) => None,
                None => first,
            }
        });
    }

    /// Gives each message the expiry time that it would have had, and leaves the parts with one that
    /// has passed, or with a delay that its queue does not take.
    pub(super) fn leave_untimely(&mut self, scope: &Scope, now: Timestamp) {
        self.leave_where(|part| {
            let sent = part.missing.iter_mut();
            for missing in sent.filter(|missing| missing.twin.is_none()) {
                let queue = scope.catalog.queue(missing.queue())?;
                let wanted = &mut missing.wanted;
                if expiry_error(queue, Some(wanted.due.since(now))).is_some() {
                    return Some(Left::Fails);
                }

                let ttl_seconds = queue.settings.config.ttl_seconds;
                let by_queue = ttl_seconds.map(|seconds| wanted.due.plus_ms(seconds * 1_000));
                match wanted.delivery.marks.expires_at.or(by_queue) {
                    Some(expiry) if expiry > now => wanted.delivery.marks.expires_at = Some(expiry),
                    Some(_) if !scope.request.include_consumed => {
                        return Some(Left::Unknown(UnknownReason::Expired));
                    }
                    _ => {}
                }
            }
            None
        });
    }

    /// Leaves the parts that would give a queue more copies than it has had, and than a publish
    /// makes. Another subscription has then sent the event there.
    pub(super) fn leave_doubles(&mut self) {
        let difference = &self.examined.difference;
        let mut recorded = BTreeMap::<QueueId, i64>::new();
        for message in difference.entries.iter().flat_map(|entry| &entry.messages) {
            *recorded.entry(message.queue).or_default() += i64::from(message.is_current());
        }
        let spare = |queue: QueueId| {
            let wanted = difference.copies.get(&queue).copied().unwrap_or(0) as i64;
            (wanted - recorded.get(&queue).unwrap_or(&0)).max(0)
        };

        loop {
            let missing = self.parts.iter().flat_map(|part| &part.missing);
            let doubled = missing.map(Missing::queue).find(|queue| {
                let growth = self.parts.iter().map(|part| part.growth_of(*queue));
                growth.sum::<i64>() > spare(*queue)
            });
            let Some(queue) = doubled else { return };
            let why = Left::Unknown(UnknownReason::OtherRouting);
            self.leave_where(|part| (part.growth_of(queue) > 0).then_some(why));
        }
    }
}

/// Returns why a wrong message cannot be retracted, if it cannot.
fn obstacle(scope: &Scope, wrong: &Wrong) -> Option<Left> {
    let found = wrong.found.as_ref().expect("it was searched for");
    match found.waits_at {
        Some(_) => None,
        None if found.is_unknown() => Some(Left::Unknown(UnknownReason::SearchIncomplete)),
        None if scope.catalog.queue(wrong.message.queue).is_none() => {
            Some(Left::Unknown(UnknownReason::QueueDeleted))
        }
        None => Some(Left::Consumed),
    }
}
