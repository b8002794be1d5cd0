//! The delivery record of an event, as one list of decisions with their messages.

use std::collections::BTreeSet;

use millrace_model::log::delivered::RecordedDelivery;
use millrace_model::messaging::decision::Verdict;
use millrace_model::{Decision, Decisions, Revision, SubscriptionId};

/// What one subscription did with an event.
#[derive(Clone)]
pub(super) struct Entry {
    pub(super) decision: Decision,
    pub(super) messages: Vec<RecordedDelivery>,
    /// The sequence in its parked list; 0 if that is in another group.
    pub(super) parked: Option<u64>,
}

impl Entry {
    /// Holds the remaining wrong messages of a subscription that no longer takes the event.
    pub(super) fn withdrawn(subscription: SubscriptionId) -> Self {
        let decision = Decision {
            subscription,
            outcome: Verdict::Dropped,
            deliveries: 0,
            topics: Vec::new(),
            fuel: 0,
            edited: None,
            reason: Some("a redo has withdrawn its delivery".to_owned()),
        };
        Self {
            decision,
            messages: Vec::new(),
            parked: None,
        }
    }

    pub(super) fn author(&self) -> SubscriptionId {
        self.decision.subscription
    }
}

/// Lists the decisions that still hold; `None` if the record is incomplete.
pub(super) fn read(parts: &[Decisions]) -> Option<Vec<Entry>> {
    let mut entries: Vec<Entry> = Vec::new();
    for part in parts {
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

        entries.extend(part.each().map(|(decision, places, parked)| Entry {
            decision: decision.clone(),
            messages: decision.messages(places.iter().copied()),
            parked,
        }));
    }
    Some(entries)
}

/// Builds the record that replaces `parts`, after a redo with the routing of `revision`.
pub(super) fn write(entries: Vec<Entry>, parts: &[Decisions], revision: Revision) -> Decisions {
    let mut record = Decisions::corrected(revision);
    record.times.extend(BTreeSet::from_iter(
        parts.iter().flat_map(|part| &part.times),
    ));

    for Entry {
        mut decision,
        messages,
        parked,
    } in entries
    {
        decision.set_messages(&messages);
        record.decisions.push(decision);
        record.entries.extend(
            messages
                .iter()
                .map(|message| (message.queue, message.sequence)),
        );
        record.parked.extend(parked);
    }
    record
}
