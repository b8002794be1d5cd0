//! The delivery record of an event, as one list of decisions with their messages.

use std::collections::BTreeSet;

use millrace_model::log::delivered::RecordedDelivery;
use millrace_model::messaging::decision::{Decided, Provenance, Verdict};
use millrace_model::{Catalog, Decision, Decisions, Feature, Revision, SubscriptionId};

/// What one subscription did with an event.
#[derive(Clone)]
pub(super) struct Entry {
    pub(super) decision: Decision,
    pub(super) messages: Vec<RecordedDelivery>,
    /// The sequence in its parked list; 0 if that is in another group.
    pub(super) parked: Option<u64>,
    pub(super) provenance: Provenance,
    /// The index of the stored part that it was read from, and its own index there.
    pub(super) stored_at: (usize, usize),
}

impl Entry {
    /// A decision without messages.
    pub(super) fn new(decision: Decision) -> Self {
        Self {
            decision,
            messages: Vec::new(),
            parked: None,
            provenance: Provenance::default(),
            stored_at: (0, 0),
        }
    }

    pub(super) fn author(&self) -> SubscriptionId {
        self.decision.subscription
    }
}

/// The decision of a subscription that no longer takes the event.
pub(super) fn withdrawal(subscription: SubscriptionId) -> Decision {
    Decision {
        subscription,
        outcome: Verdict::Dropped,
        deliveries: 0,
        topics: Vec::new(),
        fuel: 0,
        edited: None,
        reason: Some("a redo has withdrawn its delivery".to_owned()),
    }
}

/// Lists the decisions that still hold; `None` if the record is incomplete.
pub(super) fn read(parts: &[Decisions]) -> Option<Vec<Entry>> {
    let mut entries: Vec<Entry> = Vec::new();
    for (index, part) in parts.iter().enumerate() {
        if part.may_be_cut() {
            return None;
        }

        // A later part replaces its author's decision. Of several, it does not say which.
        let author = part.decisions.first().map(|decision| decision.subscription);
        if entries
            .extract_if(.., |entry| Some(entry.author()) == author)
            .count()
            > 1
        {
            return None;
        }

        let mut of_part = Provenance::default();
        if index > 0 {
            of_part.decided = Decided::Later(part.revision);
        }
        for (position, (decision, places, parked)) in part.each().enumerate() {
            entries.push(Entry {
                decision: decision.clone(),
                messages: decision.messages(places.iter().copied()),
                parked,
                provenance: decision.provenance().unwrap_or(&of_part).clone(),
                stored_at: (index, position),
            });
        }
    }
    Some(entries)
}

/// Returns the revision of a redo at format 6, which did not record what it corrected.
pub(super) fn redone_at_format_6(parts: &[Decisions]) -> Option<Revision> {
    let first = parts.first()?;
    let mut decisions = first.decisions.iter();
    let has_provenance = decisions.any(|decision| decision.provenance().is_some());
    first.corrected_at().filter(|_| !has_provenance)
}

/// Builds the record that replaces `parts`, after a redo with the routing of `catalog`.
pub(super) fn write(entries: Vec<Entry>, parts: &[Decisions], catalog: &Catalog) -> Decisions {
    let mut record = Decisions::corrected(catalog.revision);
    record.times.extend(BTreeSet::from_iter(
        parts.iter().flat_map(|part| &part.times),
    ));

    for mut entry in entries {
        entry.decision.set_messages(&entry.messages);
        let is_stored = catalog.has(Feature::Repairs) && entry.provenance != Provenance::default();
        if let Some(edited) = &mut entry.decision.edited {
            edited.provenance = is_stored.then(|| Box::new(entry.provenance));
        }

        let messages = entry.messages.iter();
        let places = messages.map(|message| (message.queue, message.sequence));
        record.entries.extend(places);
        record.parked.extend(entry.parked);
        record.decisions.push(entry.decision);
    }
    record
}
