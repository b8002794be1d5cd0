//! Run-length encodes the decisions about the events of one row. The decisions about an event
//! record what each subscription did with it, and its sequences in queues and parked lists.

use millrace_model::SubscriptionId;
use millrace_model::messaging::decision::{Decisions, EventOutputs};
use serde::{Deserialize, Serialize};

/// Consecutive events with equal decisions, whose sequences are also consecutive in every queue and
/// parked list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Run {
    pub(super) events: u32,
    /// The decisions about the first event.
    pub(super) first: Decisions,
}

impl Run {
    pub(super) fn new(first: Decisions) -> Self {
        Self { events: 1, first }
    }

    /// Whether an event with the decisions `next` continues the run.
    pub(super) fn is_followed_by(&self, next: &Decisions) -> bool {
        let first = &self.first;
        let advance = |sequence: &u64| offset_sequence(*sequence, self.events);
        let entries = first
            .entries
            .iter()
            .map(|(queue, sequence)| (*queue, advance(sequence)));
        let parked = first.parked.iter().map(advance);

        first.revision == next.revision
            && first.decisions == next.decisions
            && first.redone_by == next.redone_by
            && first.times == next.times
            && entries.eq(next.entries.iter().copied())
            && parked.eq(next.parked.iter().copied())
    }

    /// Returns the decisions about the event at `position` in the run.
    pub(super) fn at(&self, position: u32) -> Decisions {
        let mut decisions = self.first.clone();
        let entries = decisions.entries.iter_mut().map(|(_, entry)| entry);
        for sequence in entries.chain(&mut decisions.parked) {
            *sequence = offset_sequence(*sequence, position);
        }
        decisions
    }

    /// Returns a subscription's output for the event at `position` in the run, if it matched.
    pub(super) fn outputs_of(
        &self,
        position: u32,
        subscription: SubscriptionId,
    ) -> Option<EventOutputs> {
        let mut outputs = self.first.outputs_of(subscription)?;
        let entries = outputs.entries.iter_mut().map(|(_, entry)| entry);
        for sequence in entries.chain(&mut outputs.parked) {
            *sequence = offset_sequence(*sequence, position);
        }
        Some(outputs)
    }

    /// Counts the decisions, deliveries and parks, to estimate the size of a row.
    pub(super) fn items(&self) -> usize {
        1 + self.first.decisions.len() + self.first.entries.len() + self.first.parked.len()
    }
}

/// Adds `events` to a sequence. The sequence 0 stands for an entry in another group, and stays 0.
fn offset_sequence(sequence: u64, events: u32) -> u64 {
    match sequence {
        0 => 0,
        known => known + u64::from(events),
    }
}

#[cfg(test)]
mod tests {
    use millrace_model::QueueId;

    use super::*;

    fn decisions(entries: &[u64], parked: &[u64]) -> Decisions {
        let entries = entries.iter().map(|sequence| (QueueId(1), *sequence));
        Decisions {
            entries: entries.collect(),
            parked: parked.to_vec(),
            ..Decisions::default()
        }
    }

    #[test]
    fn a_run_continues_while_all_sequences_are_consecutive() {
        let mut run = Run::new(decisions(&[7, 0], &[3]));
        assert!(!run.is_followed_by(&decisions(&[7, 0], &[3])));
        assert!(!run.is_followed_by(&decisions(&[8, 0], &[])));
        assert!(run.is_followed_by(&decisions(&[8, 0], &[4])));
        run.events = 3;
        assert!(!run.is_followed_by(&decisions(&[8, 0], &[4])));
        assert!(run.is_followed_by(&decisions(&[10, 0], &[6])));
        assert_eq!(run.at(2), decisions(&[9, 0], &[5]));
    }
}
