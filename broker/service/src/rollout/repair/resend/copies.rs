//! Pairs the messages that a queue got with those of the routing in force, and puts the new copies
//! on the event's record.

use std::collections::BTreeMap;

use millrace_model::log::delivered::RecordedDelivery;
use millrace_model::messaging::decision::{RecordedStatus, Resent};
use millrace_model::{Decisions, QueueId, Revision, limit};

use super::source::messages_in;
use crate::rollout::repair::history::History;
use crate::rollout::repair::outputs::Input;
use crate::rollout::repair::parts::Place;
use crate::rollout::repair::record::Entry;
use crate::rollout::repair::today::{Planned, Wanted};

/// Recorded messages, and what is sent for them. Usually each side has one.
pub(super) struct Replacement {
    pub(super) old: Vec<Place>,
    /// Each with the subscription that makes it today.
    pub(super) new: Vec<(usize, Wanted)>,
    /// Whether the contents are not those of the first time.
    pub(super) differs: bool,
}

/// The recorded and the planned messages of one subscription.
#[derive(Default)]
struct Share {
    old: Vec<Place>,
    new: Vec<(usize, Wanted)>,
}

impl Share {
    /// Returns whether both sides are equally long, and no content has changed its position.
    fn keeps_positions(&self, content_of: impl Fn(Place) -> u64) -> bool {
        let old = Vec::from_iter(self.old.iter().copied().map(content_of));
        let new = self.new.iter().map(|(_, new)| new.message.content_hash);

        let stays = |(recorded, new): (&u64, u64)| *recorded == new || !old.contains(&new);
        old.len() == self.new.len() && old.iter().zip(new).all(stays)
    }

    fn pair_by_position(self, content_of: impl Fn(Place) -> u64) -> Vec<Replacement> {
        let pairs = self.old.into_iter().zip(self.new);
        let replacements = pairs.map(|(place, new)| Replacement {
            old: vec![place],
            differs: content_of(place) != new.1.message.content_hash,
            new: vec![new],
        });
        replacements.collect()
    }

    /// Removes the messages whose content is on both sides. It takes none if that would leave new
    /// messages that replace nothing.
    fn take_equal(&mut self, content_of: impl Fn(Place) -> u64) -> Vec<Replacement> {
        if self.new.len() > self.old.len() {
            return Vec::new();
        }

        let mut replacements = Vec::new();
        self.old.retain(|place| {
            let mut contents = self.new.iter().map(|(_, new)| new.message.content_hash);
            let index = contents.position(|content| content == content_of(*place));
            replacements.extend(index.map(|index| Replacement {
                old: vec![*place],
                new: vec![self.new.remove(index)],
                differs: false,
            }));
            index.is_none()
        });
        replacements
    }

    /// Replaces all messages together, since nothing says which new one stands for which old one.
    fn into_replacement(self) -> Option<Replacement> {
        let Self { old, new } = self;
        let differs = true;
        (!old.is_empty()).then_some(Replacement { old, new, differs })
    }
}

/// Finds what takes the place of each current message in `queue`. A message that the routing in
/// force no longer sends is in a replacement without new ones.
pub(super) fn pair(
    history: &History,
    (entries, stored): (&[Entry], &Input),
    planned: Planned,
    queue: QueueId,
) -> Vec<Replacement> {
    let mut shares = BTreeMap::<Option<usize>, Share>::new();
    for (place, _) in messages_in(entries, queue).filter(|(_, message)| message.is_current()) {
        let subscription = history.index_of(entries[place.0].author());
        shares.entry(subscription).or_default().old.push(place);
    }
    for (decision, messages) in planned.decisions {
        let Some(subscription) = history.index_of(decision.subscription) else {
            continue;
        };
        for wanted in messages {
            if wanted.message.queue == queue {
                let share = shares.entry(Some(subscription)).or_default();
                share.new.push((subscription, wanted));
            }
        }
    }

    // What one subscription no longer sends, another can have taken over.
    let mut moved = Share::default();
    for (_, share) in shares.extract_if(.., |_, share| share.old.is_empty() || share.new.is_empty())
    {
        moved.old.extend(share.old);
        moved.new.extend(share.new);
    }

    let content_of = |(entry, index): Place| {
        let recorded = entries[entry].messages[index].content_hash;
        stored.resolve(recorded)
    };
    let mut copies = Vec::new();
    for mut share in shares.into_values() {
        if share.keeps_positions(content_of) {
            copies.extend(share.pair_by_position(content_of));
        } else {
            copies.extend(share.take_equal(content_of));
            copies.extend(share.into_replacement());
        }
    }
    copies.extend(moved.take_equal(content_of));
    copies.extend(moved.into_replacement());

    // The record has the messages in the order in which they were sent.
    copies.sort_by_key(|copy| copy.old[0]);
    copies
}

/// A message of the new record, with the index of its delivery if it is about to be sent.
type Line = (RecordedDelivery, Option<usize>);

/// Builds the record that an event has once `copies` are sent, in the parts that it has now.
/// Returns them, and the index of each new message among all of their messages. Returns `None` if
/// a part would be too long.
pub(super) fn record(
    (parts, entries): (&[Decisions], &[Entry]),
    copies: &[Replacement],
    resent: Resent,
    revision: Revision,
) -> Option<(Vec<Decisions>, Vec<usize>)> {
    let mut indexes = vec![0; copies.iter().map(|copy| copy.new.len()).sum()];
    let mut offset = 0;
    let mut new_parts = Vec::new();

    for (part_index, part) in parts.iter().enumerate() {
        let mut new_part = part.clone();
        new_part.entries.clear();
        let old_count: usize = copies.iter().map(|copy| copy.old.len()).sum();
        // A long record forgets the earlier copies instead.
        let keeps_old =
            part.entries.len() + old_count.max(indexes.len()) < limit::DECISIONS_KEPT_MAX;

        for (position, (_, places, _)) in part.each().enumerate() {
            let entry_index = entries
                .iter()
                .position(|entry| entry.stored_at == (part_index, position));
            let is_resent = |index: &usize| {
                let mut old = copies.iter().flat_map(|copy| &copy.old);
                old.any(|place| place.0 == *index)
            };
            let Some(entry_index) = entry_index.filter(is_resent) else {
                new_part.entries.extend(places);
                continue;
            };

            let lines = lines_of(entries, entry_index, copies, keeps_old);
            for (message, delivery) in &lines {
                if let Some(delivery) = delivery {
                    indexes[*delivery] = offset + new_part.entries.len();
                }
                new_part.entries.push((message.queue, message.sequence));
            }

            let mut entry = entries[entry_index].clone();
            note_resend(&mut entry, &lines, copies, (resent, revision));
            let decision = &mut new_part.decisions[position];
            decision.set_messages(&Vec::from_iter(lines.iter().map(|(message, _)| *message)));
            if let Some(edited) = &mut decision.edited {
                edited.provenance = Some(Box::new(entry.provenance));
            }
        }

        if new_part.may_be_cut() {
            return None;
        }
        offset += new_part.entries.len();
        new_parts.push(new_part);
    }
    Some((new_parts, indexes))
}

/// Lists the messages of one entry: the new ones in the places of the old, which follow them all.
fn lines_of(
    entries: &[Entry],
    entry_index: usize,
    copies: &[Replacement],
    keeps_old: bool,
) -> Vec<Line> {
    let mut lines = Vec::new();
    let mut earlier = Vec::new();
    for (index, message) in entries[entry_index].messages.iter().enumerate() {
        let place = (entry_index, index);
        let Some(copy_index) = copies.iter().position(|copy| copy.old.contains(&place)) else {
            lines.push((*message, None));
            continue;
        };
        if keeps_old {
            earlier.push((message.with_status(RecordedStatus::Replayed), None));
        }

        let copy = &copies[copy_index];
        if copy.old[0] != place {
            continue;
        }
        let first_delivery: usize = copies[..copy_index].iter().map(|copy| copy.new.len()).sum();
        for (delivery, (_, wanted)) in (first_delivery..).zip(&copy.new) {
            // An equal message keeps the form in which its content is on record.
            let new = if copy.differs {
                wanted.message
            } else {
                *message
            };
            lines.push((new, Some(delivery)));
        }
    }

    let current_count = lines.partition_point(|(message, _)| message.is_current());
    lines.splice(current_count..current_count, earlier);
    lines
}

/// Notes the run, and that the routing in force has made the entry's messages for the queue.
fn note_resend(
    entry: &mut Entry,
    lines: &[Line],
    copies: &[Replacement],
    (resent, revision): (Resent, Revision),
) {
    let provenance = &mut entry.provenance;
    provenance.resends.push(resent);
    let excess = provenance.resends.len();
    let excess = excess.saturating_sub(limit::RESENDS_KEPT_MAX);
    provenance.resends.drain(..excess);

    // A later redo must judge a message by the routing that has made it.
    let mut current = lines
        .iter()
        .filter(|(message, _)| message.queue == resent.queue && message.is_current());
    let are_all_new = current.all(|(_, delivery)| delivery.is_some());
    if are_all_new && copies.iter().any(|copy| copy.differs) {
        let corrected = &mut provenance.corrected;
        corrected.retain(|(queue, _)| *queue != resent.queue);
        corrected.push((resent.queue, revision));
    }
}
