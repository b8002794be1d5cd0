//! Sorts the decisions of a record by their subscriptions, and by the routing that has made them.

use std::collections::BTreeMap;

use millrace_model::messaging::decision::Decided;
use millrace_model::{Decision, Decisions, QueueId, Revision, SubscriptionId};

/// A decision of a subscription, and where it sent the event.
pub(super) struct RecordedDecision {
    pub(super) decision: Decision,
    /// The queue and sequence of each delivery.
    pub(super) entries: Vec<(QueueId, u64)>,
    /// The sequence in the parked list, if the event was parked.
    pub(super) parked: Option<u64>,
}

/// When a decision was made.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment {
    pub(super) revision: Revision,
    pub(super) is_redo: bool,
}

/// The decisions of one record. The event may have reached a subscription several times.
pub(super) type ByMoment = BTreeMap<(SubscriptionId, Moment), Vec<RecordedDecision>>;

impl Moment {
    /// Returns when a record was written.
    pub(super) fn of(record: &Decisions) -> Self {
        Self {
            revision: record.corrected_at().unwrap_or(record.revision),
            is_redo: record.corrected_at().is_some(),
        }
    }
}

/// Groups the decisions of a record. `published` is the revision at which the event was accepted.
pub(super) fn by_subscription(record: &Decisions, published: Option<Revision>) -> ByMoment {
    // A redo rewrites the whole record. From format 7 on, it notes which decisions it has made.
    let of_record = Moment::of(record);
    let mut decisions = record.decisions.iter();
    let is_mixed = of_record.is_redo && decisions.any(|decision| decision.provenance().is_some());

    let mut grouped = ByMoment::new();
    for (decision, entries, parked) in record.each() {
        let decided = decision.provenance().map(|provenance| provenance.decided);
        let (revision, is_redo) = match (decided.unwrap_or_default(), published) {
            (Decided::AtPublish, Some(revision)) | (Decided::Later(revision), _) if is_mixed => {
                (revision, false)
            }
            (Decided::InRedo(revision), _) => (revision, true),
            _ => (of_record.revision, of_record.is_redo),
        };

        let key = (decision.subscription, Moment { revision, is_redo });
        grouped.entry(key).or_default().push(RecordedDecision {
            decision: decision.clone(),
            entries: entries.to_vec(),
            parked,
        });
    }
    grouped
}
