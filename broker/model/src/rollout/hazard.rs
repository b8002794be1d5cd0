//! The counts behind the objections that both a plan and a guard make.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::base::id::{QueueId, SubscriptionId, TopicId};
use crate::messaging::output::byte_hash;

/// With fewer events, losing all of them is no evidence of an outage.
pub const OUTAGE_EVENTS_MIN: u64 = 20;
/// With fewer events of a type, failing on all of them is no evidence against a change.
const TYPE_EVENTS_MIN: u64 = 3;
/// The most pairs of subscription and type that are counted.
const TYPES_MAX: usize = 20_000;

/// How the new side has done at one subscription or admission.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failures {
    /// The events that reached it.
    pub events: u64,
    /// Those on which only the new side failed.
    pub newly_failed: u64,
}

impl Failures {
    /// Adds the counts of other events.
    pub fn add(&mut self, other: Self) {
        self.events += other.events;
        self.newly_failed += other.newly_failed;
    }

    /// Counts one event.
    pub fn count(&mut self, has_newly_failed: bool) {
        self.events += 1;
        if has_newly_failed {
            self.newly_failed += 1;
        }
    }
}

/// Counts that reveal a complete outage of one path, even if it has a small share of the events.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hazards {
    /// By topic, the events that either side accepts, and those that only the new one refuses.
    pub refusals: BTreeMap<TopicId, Failures>,
    /// By entry topic and queue, the events that either side delivers, and those that the queue
    /// loses to nothing or to an `unmatched` subscription.
    pub losses: BTreeMap<(TopicId, QueueId), Failures>,
    /// By subscription and hash of the published event's type.
    types: BTreeMap<(SubscriptionId, u64), Failures>,
}

impl Hazards {
    /// Counts an event of the type `kind` at subscriptions, each with whether it newly fails.
    pub fn count_type(&mut self, kind: &str, path: impl Iterator<Item = (SubscriptionId, bool)>) {
        let hash = byte_hash(kind.as_bytes());
        for (id, has_newly_failed) in path {
            if let Some(failures) = self.type_counts((id, hash)) {
                failures.count(has_newly_failed);
            }
        }
    }

    fn type_counts(&mut self, key: (SubscriptionId, u64)) -> Option<&mut Failures> {
        let fits = self.types.len() < TYPES_MAX || self.types.contains_key(&key);
        fits.then(|| self.types.entry(key).or_default())
    }

    /// Adds the counts of other events.
    pub fn add(&mut self, other: &Self) {
        for (topic, failures) in &other.refusals {
            self.refusals.entry(*topic).or_default().add(*failures);
        }
        for (path, failures) in &other.losses {
            self.losses.entry(*path).or_default().add(*failures);
        }
        for (key, failures) in &other.types {
            if let Some(sum) = self.type_counts(*key) {
                sum.add(*failures);
            }
        }
    }

    /// The topics that refuse all events, with their number.
    pub fn closed_topics(&self) -> impl Iterator<Item = (TopicId, u64)> {
        totals(&self.refusals, OUTAGE_EVENTS_MIN)
    }

    /// The queues that lose all events of a topic, with their number.
    pub fn starved_queues(&self) -> impl Iterator<Item = ((TopicId, QueueId), u64)> {
        // Several small topics together can be evidence enough.
        let mut sums = BTreeMap::<QueueId, u64>::new();
        for ((_, queue), events) in totals(&self.losses, 1) {
            *sums.entry(queue).or_default() += events;
        }
        totals(&self.losses, 1).filter(move |((_, queue), _)| sums[queue] >= OUTAGE_EVENTS_MIN)
    }

    /// As [`Self::starved_queues`], however few the events are.
    pub fn draining_queues(&self) -> impl Iterator<Item = ((TopicId, QueueId), u64)> {
        totals(&self.losses, 1)
    }

    /// The subscriptions that newly fail on all events of a type, with their number.
    pub fn failing_types(&self) -> impl Iterator<Item = (SubscriptionId, u64)> {
        totals(&self.types, TYPE_EVENTS_MIN).map(|((id, _), events)| (id, events))
    }
}

fn totals<K: Copy>(counts: &BTreeMap<K, Failures>, least: u64) -> impl Iterator<Item = (K, u64)> {
    counts.iter().filter_map(move |(key, failures)| {
        let is_total = failures.events >= least && failures.newly_failed == failures.events;
        is_total.then_some((*key, failures.events))
    })
}

/// Whether one of the `accepted` words covers a consent such as `outage:ledger`.
#[must_use]
pub fn is_accepted(accepted: &[String], consent: &str) -> bool {
    let code = consent.split_once(':').map_or(consent, |(code, _)| code);
    accepted.iter().any(|word| word == code || word == consent)
}

/// Whether an accepted word names an objection that a guard makes too.
#[must_use]
pub fn concerns_guard(word: &str) -> bool {
    let code = word.split_once(':').map_or(word, |(code, _)| code);
    ["guard_exceeded", "outage"].contains(&code)
}
