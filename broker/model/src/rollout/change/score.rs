//! What the guard of a change knows: the traces of events, and their sums.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::base::id::{Revision, SubscriptionId, TopicId};
use crate::messaging::decision::Verdict;
use crate::rollout::hazard::{Failures, Hazards};
use crate::rollout::score::Score;

/// The path of one event through one side.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trace {
    /// The topics that it reached.
    pub topics: Vec<TracedTopic>,
    /// The decisions of the subscriptions whose filters took it.
    pub decisions: Vec<TracedDecision>,
    /// The subscriptions that failed on it, whatever their `on_failure`, with the error codes.
    pub failed: Vec<(SubscriptionId, String)>,
    /// How many `unmatched` subscriptions took it.
    pub unmatched: usize,
    /// Its share of all plugin calls, including waits. Only an isolated router measures it.
    pub plugin_time: Duration,
}

/// An event at a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TracedTopic {
    /// The topic.
    pub id: TopicId,
    /// Whether no subscription took the event.
    pub is_unmatched: bool,
}

/// An event at a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TracedDecision {
    /// The topic of the subscription.
    pub topic: TopicId,
    /// The subscription.
    pub subscription: SubscriptionId,
    /// Its decision.
    pub outcome: Verdict,
    /// The instructions that its plugins used.
    pub fuel: u64,
}

/// The counters of one step of a trial, on one node or summed over all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeScore {
    /// The published events that reached a member on either side, by their whole outcome.
    pub published: Score,
    /// The number of those on which only the new side failed, which [`Score`] does not serialize.
    pub newly_failed: u64,
    /// For each cursor, the events of the new side that only it could run through a member.
    pub cursors: BTreeMap<SubscriptionId, Failures>,
    /// The events at each subscription, changed or not. A topic has its admission id.
    pub subscriptions: BTreeMap<SubscriptionId, Failures>,
    /// For each cursor, the fired timers that its version on the new side has set.
    pub timers: BTreeMap<SubscriptionId, Failures>,
    /// The total losses among the published events.
    pub hazards: Hazards,
    /// For each member, the events that it took on either side, with its own drift and
    /// instructions. Peers send them beside the score, whose wire form is that of format 6.
    #[serde(skip)]
    pub members: BTreeMap<SubscriptionId, Score>,
}

impl ChangeScore {
    /// The score of a deployment, as that of a change with one member.
    #[must_use]
    pub fn of_deployment(id: SubscriptionId, mut score: Score) -> Self {
        let member = Score {
            events: score.events,
            ..Score::default()
        };
        Self {
            newly_failed: score.newly_failed,
            hazards: std::mem::take(&mut score.hazards),
            members: [(id, member)].into(),
            published: score,
            ..Self::default()
        }
    }

    /// The events that the new side has run at one subscription or admission.
    #[must_use]
    pub fn events_at(&self, id: SubscriptionId) -> u64 {
        let taken = self.subscriptions.get(&id).map(|failures| failures.events);
        let compared = self.members.get(&id).map(|score| score.events);
        taken.max(compared).unwrap_or(0)
    }

    /// Adds the counters of other events.
    pub fn add(&mut self, other: &Self) {
        self.published.add(&other.published);
        self.hazards.add(&other.hazards);
        self.newly_failed += other.newly_failed;
        for (id, score) in &other.members {
            self.members.entry(*id).or_default().add(score);
        }

        for (sums, others) in [
            (&mut self.cursors, &other.cursors),
            (&mut self.subscriptions, &other.subscriptions),
            (&mut self.timers, &other.timers),
        ] {
            for (id, failures) in others {
                sums.entry(*id).or_default().add(*failures);
            }
        }
    }

    /// The score of the whole change. Publishes and cursors can see the same events, so each figure
    /// is the largest of theirs.
    #[must_use]
    pub fn overall(&self) -> Score {
        let mut score = self.published.clone();
        score.newly_failed = self.newly_failed;

        for cursor in self.cursors.values() {
            score.events = score.events.max(cursor.events);
            score.newly_failed = score.newly_failed.max(cursor.newly_failed);
        }
        score.to.failed = score.to.failed.max(score.newly_failed);
        score
    }
}

/// The scores on one node, by the revision that began their step.
#[derive(Debug, Default)]
pub struct ChangeScores(Mutex<BTreeMap<Revision, ChangeScore>>);

impl ChangeScores {
    /// Adds to the score of a step.
    pub fn add(&self, step: Revision, score: &ChangeScore) {
        self.0.lock().entry(step).or_default().add(score);
    }

    /// The score of a step; an empty one if nothing was compared here.
    #[must_use]
    pub fn get(&self, step: Revision) -> ChangeScore {
        self.0.lock().get(&step).cloned().unwrap_or_default()
    }

    /// Drops the scores of the steps that have ended.
    pub fn retain(&self, is_running: impl Fn(Revision) -> bool) {
        self.0.lock().retain(|step, _| is_running(*step));
    }
}
