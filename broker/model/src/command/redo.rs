//! Commands about redos.

use serde::{Deserialize, Serialize};

use super::{Delivery, Elsewhere, Replanned};
use crate::cursor::Obstacle;
use crate::decision::{Decision, Made};
use crate::encoding::{self, json_text};
use crate::id::{QueueId, Revision, SubscriptionId, TopicId};
use crate::limit;
use crate::pipeline::Pipeline;
use crate::redo::Corrected;

/// Begins a redo. One of a subscription runs at a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartRedo {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// Its topic.
    pub topic: TopicId,
    /// The plugins that are to decide, under their full names.
    #[serde(with = "json_text")]
    pub pipeline: Pipeline,
    /// Whether nothing is to be changed.
    pub is_dry: bool,
    /// The first event.
    pub from: u64,
    /// The last event.
    pub to: u64,
}

/// Ends a redo. One that has ended stays as it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopRedo {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// Only the redo with this number.
    pub id: Option<u64>,
    /// Why it cannot go on; `None` when somebody cancels it.
    pub failure: Option<Obstacle>,
}

/// Advances a redo: the new deliveries of the next events replace the old ones, atomically with the
/// new position of the redo. The changed forms are the proposal's payloads, those of one event
/// after those of the one before; a dry redo has none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redo {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// The number of the redo.
    pub id: u64,
    /// Its next event when the plans were made.
    pub next: u64,
    /// The last event that is done then.
    pub upto: u64,
    /// The revision of the catalog that the plans were made against.
    pub revision: Revision,
    /// The last revision that changed what the plans follow.
    pub since: Revision,
    /// What the plans name of other groups.
    pub elsewhere: Elsewhere,
    /// The events that may be wrong, by their sequence in the topic. One that the subscription
    /// would park is one that the plugin fails on.
    #[serde(with = "encoding::list")]
    pub events: Vec<Replanned>,
    /// Those of them whose wrong messages in other groups were taken back, by their sequence. The
    /// redo comes back to all others that have such messages: the topic has to know first that
    /// these are wrong.
    pub settled: Vec<u64>,
    /// The results of these messages.
    pub away: Vec<(QueueId, Corrected)>,
    /// Why the event behind them is not done yet, if it was tried.
    pub obstacle: Option<Obstacle>,
}

/// How the deliveries that a plugin wants for an event differ from those that were made of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Difference {
    /// Places of the deliveries that were made and are wrong.
    pub wrong: Vec<usize>,
    /// Places of the wanted deliveries that are missing.
    pub missing: Vec<usize>,
}

impl Difference {
    /// Compares what was made of an event with what is wanted now. `None` when nobody can tell:
    /// see [`crate::redo::Found::passed_over`].
    #[must_use]
    pub fn of(made: &Made, wanted: (&Decision, &[Delivery])) -> Option<Self> {
        let (decision, deliveries) = wanted;
        let goes_on = !made.decision.topics.is_empty() || !decision.topics.is_empty();
        let is_whole = made.entries.len() == made.decision.deliveries as usize
            && deliveries.len() <= limit::DECISIONS_KEPT_MAX;
        if goes_on || !is_whole {
            return None;
        }
        let mut difference = Self {
            wrong: Vec::new(),
            missing: (0..deliveries.len()).collect(),
        };
        for (place, (queue, _)) in made.entries.iter().enumerate() {
            let is_same = |at: &usize| {
                deliveries[*at].queue == *queue && decision.form(*at) == made.decision.form(place)
            };
            match difference.missing.iter().position(is_same) {
                Some(at) => {
                    difference.missing.remove(at);
                }
                None => difference.wrong.push(place),
            }
        }
        Some(difference)
    }

    /// Whether everything is as it should be.
    #[must_use]
    pub fn is_none(&self) -> bool {
        self.wrong.is_empty() && self.missing.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decision::{Edited, Verdict};
    use crate::id::SubscriptionId;
    use crate::kind::Marks;

    /// A decision that leads to deliveries of these forms, into these queues.
    fn decision(deliveries: &[(u32, u64)], topics: Vec<TopicId>) -> Decision {
        let forms = deliveries.iter().map(|(_, form)| *form).collect();
        Decision {
            subscription: SubscriptionId(1),
            outcome: Verdict::Delivered,
            deliveries: deliveries.len() as u32,
            topics,
            fuel: 0,
            edited: Some(Edited { bytes: 0, forms }),
            reason: None,
        }
    }

    fn made(deliveries: &[(u32, u64)]) -> Made {
        let entries = (1..).zip(deliveries);
        let entries = entries.map(|(sequence, (queue, _))| (QueueId(*queue), sequence));
        Made {
            decision: decision(deliveries, vec![]),
            entries: entries.collect(),
            parked: None,
            redone_by: None,
            times: vec![],
        }
    }

    fn wanted(queues: &[(u32, u64)]) -> Vec<Delivery> {
        let delivery = |(queue, _): &(u32, u64)| Delivery {
            queue: QueueId(*queue),
            payload: 0,
            delay_ms: None,
            marks: Marks::default(),
        };
        queues.iter().map(delivery).collect()
    }

    #[test]
    fn only_what_is_wrong_or_missing_differs_in_whatever_order() {
        for (before, now, wrong, missing) in [
            (
                &[(1, 0), (2, 0)][..],
                &[(2, 0), (1, 0)][..],
                &[][..],
                &[][..],
            ),
            (&[(1, 0)], &[(2, 0)], &[0], &[0]),
            (&[(1, 5), (1, 6)], &[(1, 6), (1, 7)], &[0], &[1]),
            (&[(1, 0), (1, 0)], &[(1, 0)], &[1], &[]),
            (&[], &[(3, 0)], &[], &[0]),
        ] {
            let decision = decision(now, vec![]);
            let found = Difference::of(&made(before), (&decision, &wanted(now)));
            let found = found.expect("everything is known");
            assert_eq!((&found.wrong[..], &found.missing[..]), (wrong, missing));
            assert_eq!(found.is_none(), wrong.is_empty() && missing.is_empty());
        }
    }

    #[test]
    fn what_is_not_known_as_a_whole_is_not_compared() {
        let now = &[(1, 0)][..];
        let onward = decision(now, vec![TopicId(1)]);
        assert_eq!(Difference::of(&made(now), (&onward, &wanted(now))), None);
        let mut cut = made(&[(1, 0), (2, 0)]);
        cut.entries.pop();
        let decision = decision(now, vec![]);
        assert_eq!(Difference::of(&cut, (&decision, &wanted(now))), None);
    }
}
