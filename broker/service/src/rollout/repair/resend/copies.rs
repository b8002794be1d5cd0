//! Puts the new copies of an event's messages on its record.

use millrace_model::log::delivered::RecordedDelivery;
use millrace_model::messaging::decision::{RecordedStatus, Resent};
use millrace_model::{Decisions, Revision, limit};

use super::pairing::{Likeness, Replacement};
use crate::rollout::repair::record::Entry;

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
            let mut new = wanted.message;
            if copy.likeness == Likeness::Equal {
                new.content_hash = message.content_hash;
            }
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
    if are_all_new && copies.iter().any(Replacement::differs) {
        let corrected = &mut provenance.corrected;
        corrected.retain(|(queue, _)| *queue != resent.queue);
        corrected.push((resent.queue, revision));
    }
}
