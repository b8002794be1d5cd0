//! Retracts wrong messages from queues in other data groups.

use std::collections::BTreeMap;

use futures::future::join_all;
use millrace_model::QueueId;
use millrace_model::catalog::Catalog;
use millrace_model::rollout::redo::Corrected;
use tokio::sync::Mutex;

use crate::rollout::wrong_messages::Search;
use crate::{Rollout, ServiceError};

/// The messages that a redo has retracted in other groups, until the topic's group has recorded
/// them. That group may refuse a step, and a second search could then remove another message with
/// the same content.
#[derive(Debug, Default)]
pub(super) struct Retractions {
    /// For each event's sequence, the queue and sequence of its wrong messages as the topic records
    /// them.
    events: BTreeMap<u64, Vec<(QueueId, u64)>>,
    /// The counts that the topic's group has not recorded yet.
    counts: Vec<(QueueId, Corrected)>,
    /// The progress of the search for wrong messages.
    pub(super) search: Mutex<Search>,
}

impl Retractions {
    /// Returns whether these wrong messages of an event were retracted.
    pub(super) fn has(&self, event: u64, wrong: &[(QueueId, u64)]) -> bool {
        self.events
            .get(&event)
            .is_some_and(|retracted| retracted == wrong)
    }

    /// Returns the unrecorded counts, followed by `more`.
    pub(super) fn with(&self, more: Vec<(QueueId, Corrected)>) -> Vec<(QueueId, Corrected)> {
        self.counts.iter().copied().chain(more).collect()
    }

    /// Notes the events and counts of a step that was committed or refused.
    pub(super) fn note(
        &mut self,
        settled: Vec<(u64, Vec<(QueueId, u64)>)>,
        counts: Vec<(QueueId, Corrected)>,
        is_refused: bool,
    ) {
        self.events.extend(settled);
        self.counts = if is_refused { counts } else { Vec::new() };
    }

    /// Returns whether any counts are unrecorded.
    pub(super) fn is_pending(&self) -> bool {
        !self.counts.is_empty()
    }

    /// Drops the events before `next`, which are done.
    pub(super) fn forget(&mut self, next: u64) {
        self.events = self.events.split_off(&next);
    }
}

impl Rollout<'_> {
    /// Retracts messages, or only counts them in a dry run. Each has its queue, and its sequence if
    /// it was found waiting. The others count as consumed, although they may still be in transit.
    pub(super) async fn retract_remote(
        self,
        catalog: &Catalog,
        wrong: &[(QueueId, Option<u64>)],
        is_dry: bool,
    ) -> Result<Vec<(QueueId, Corrected)>, ServiceError> {
        let recalled = wrong.iter().map(|(id, sequence)| async move {
            match catalog.queue(*id).zip(*sequence) {
                Some((queue, sequence)) if !is_dry => {
                    self.retract_message(queue.name.as_str(), sequence).await
                }
                waiting => Ok(u64::from(waiting.is_some())),
            }
        });

        let mut counts = BTreeMap::<QueueId, Corrected>::new();
        for ((queue, _), recalled) in wrong.iter().zip(join_all(recalled).await) {
            let recalled = recalled?;
            let counts = counts.entry(*queue).or_default();
            counts.recalled += recalled;
            counts.consumed += 1 - recalled;
        }
        Ok(counts.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retraction_is_kept_until_its_event_is_done_and_counts_once() {
        let one = Corrected {
            recalled: 1,
            ..Corrected::default()
        };
        let (two, three) = ((QueueId(2), 0), (QueueId(3), 0));
        let mut recalled = Retractions::default();
        let settled = vec![(4, vec![two]), (7, vec![two, three])];
        recalled.note(settled, vec![(QueueId(2), one)], true);
        assert!(recalled.has(4, &[two]) && !recalled.has(4, &[three]));
        let all = recalled.with(vec![(QueueId(3), one)]);
        assert_eq!(all, [(QueueId(2), one), (QueueId(3), one)]);
        recalled.note(vec![], all, false);
        assert_eq!(recalled.with(vec![]), []);
        recalled.forget(5);
        assert!(!recalled.has(4, &[two]) && recalled.has(7, &[two, three]));
    }
}
