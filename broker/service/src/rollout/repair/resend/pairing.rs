//! Finds the message of the routing in force that stands for each one that a queue got.
//!
//! Names and positions can change, so they do not identify a message. Only its content does, or its
//! being the single message of one subscription.

use std::collections::BTreeMap;

use millrace_model::{Event, QueueId};

use super::source::messages_in;
use crate::ServiceError;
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
    pub(super) likeness: Likeness,
}

/// What shows that the new messages stand for the old ones.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Likeness {
    /// The content is the same.
    Equal,
    /// One subscription has made exactly one message, then and now.
    Edited,
    /// Nothing does, so they can only be sent with all other messages of the event.
    Unknown,
}

/// The recorded and the planned messages of one subscription.
#[derive(Default)]
struct Share {
    old: Vec<Place>,
    new: Vec<(usize, Wanted)>,
    /// Whether each side had one message, before any was paired.
    is_single: bool,
}

/// Finds what takes the place of each current message in `queue`. A message that the routing in
/// force no longer sends is in a replacement without new ones.
pub(super) fn pair(
    history: &History,
    (entries, stored): (&[Entry], &Input),
    planned: Planned,
    queue: QueueId,
) -> Vec<Replacement> {
    let mut shares = by_subscription(history, entries, planned, queue);
    let content_of = |(entry, index): Place| {
        let recorded = entries[entry].messages[index].content_hash;
        stored.resolve(recorded)
    };

    // An equal message of the same subscription goes before one of another.
    let mut replacements = Vec::new();
    for offset in 0..shares.len() {
        for own in 0..shares.len() {
            let other = (own + offset) % shares.len();
            let mut old = std::mem::take(&mut shares[own].old);
            replacements.extend(take_equal(&mut old, &mut shares[other].new, content_of));
            shares[own].old = old;
        }
    }

    // What one subscription no longer sends, another can have taken over.
    let mut moved = Share::default();
    for share in shares {
        if share.old.is_empty() || share.new.is_empty() {
            moved.old.extend(share.old);
            moved.new.extend(share.new);
        } else {
            replacements.push(share.into());
        }
    }
    if !moved.old.is_empty() {
        replacements.push(moved.into());
    }

    // The record has the messages in the order in which they were sent.
    replacements.sort_by_key(|replacement| replacement.old[0]);
    replacements
}

fn by_subscription(
    history: &History,
    entries: &[Entry],
    planned: Planned,
    queue: QueueId,
) -> Vec<Share> {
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

    for share in shares.values_mut() {
        share.is_single = share.old.len() == 1 && share.new.len() == 1;
    }
    shares.into_values().collect()
}

/// Removes and pairs the messages whose content is on both sides.
fn take_equal(
    old: &mut Vec<Place>,
    new: &mut Vec<(usize, Wanted)>,
    content_of: impl Fn(Place) -> u64,
) -> Vec<Replacement> {
    let mut replacements = Vec::new();
    old.retain(|place| {
        let mut contents = new.iter().map(|(_, wanted)| wanted.message.content_hash);
        let index = contents.position(|content| content == content_of(*place));
        replacements.extend(index.map(|index| Replacement {
            old: vec![*place],
            new: vec![new.remove(index)],
            likeness: Likeness::Equal,
        }));
        index.is_none()
    });
    replacements
}

impl From<Share> for Replacement {
    fn from(share: Share) -> Self {
        let likeness = if share.is_single {
            Likeness::Edited
        } else {
            Likeness::Unknown
        };
        Self {
            old: share.old,
            new: share.new,
            likeness,
        }
    }
}

impl Replacement {
    /// Returns whether the contents are not those of the first time.
    pub(super) fn differs(&self) -> bool {
        self.likeness != Likeness::Equal
    }

    /// Gives an equal message the piece number of its first id. Its new one can be that of a
    /// message that still waits.
    pub(super) fn keep_id(
        &mut self,
        history: &History,
        (entries, stored): (&[Entry], &Input),
    ) -> Result<(), ServiceError> {
        let (&[(entry, index)], [(author, wanted)]) = (&self.old[..], &mut self.new[..]) else {
            return Ok(());
        };
        let first_author = history.index_of(entries[entry].author()).unwrap_or(*author);
        let first_piece = entries[entry].messages[index].detail.piece;
        let piece = wanted.message.detail.piece;
        if piece == first_piece && (piece == 0 || *author == first_author) {
            return Ok(());
        }

        let mut event = wanted.event(&stored.event)?;
        if let Some(suffix_start) = event.id.rfind('#').filter(|_| piece > 0) {
            event.id.truncate(suffix_start);
        }
        if first_piece > 0 {
            let name = history.timelines[first_author].name.short();
            event.id = format!("{}#{}/{first_piece}", event.id, name.path());
        }

        event.text = None;
        wanted.body = Some(event.stored());
        wanted.message.detail.piece = first_piece;
        Ok(())
    }
}

impl Wanted {
    /// Returns the event of the message. `retained` is the one that the topic has.
    pub(super) fn event(&self, retained: &Event) -> Result<Event, ServiceError> {
        match &self.body {
            Some(body) => Event::from_stored(body.clone())
                .map_err(|_| ServiceError::bug("a planned event cannot be read")),
            None => Ok(retained.clone()),
        }
    }
}
