//! Finds the types of events that a queue has stopped getting, while others still arrive.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::catalog::Topic;
use millrace_model::log::query::EventsWanted;
use millrace_model::observe::finding::{Cause, Evidence, Finding, Severity};
use millrace_model::problem::excerpt;
use millrace_model::{Event, QueueId};

use super::{MISSED_EVENTS_MIN, SAMPLE_EVENTS};
use crate::observe::diagnosis::findings::finding;
use crate::{Observe, ServiceError};

/// The queues that each event went to, by its sequence.
type Reached = BTreeMap<u64, BTreeSet<QueueId>>;

/// The events of one type, and how many of them went to each queue.
#[derive(Default)]
struct TypeShares {
    events: u64,
    queues: BTreeMap<QueueId, u64>,
    /// How many events there were up to each queue's last.
    latest: BTreeMap<QueueId, u64>,
}

/// The types that one queue no longer gets.
pub(super) struct StoppedTypes {
    pub(super) queue: QueueId,
    /// Each with the number of its events since the change.
    types: Vec<(String, u64)>,
}

impl StoppedTypes {
    pub(super) fn to_finding(&self, change: u64, topic: &Topic) -> Finding {
        let named = self.types.iter().take(5);
        let named = named.map(|(kind, events)| format!("{events} of type {kind:?}"));
        let text = format!(
            "Since change {change}, it got none of these events of topic {}, as it did before: {}.",
            topic.name,
            Vec::from_iter(named).join(", ")
        );
        let evidence = Evidence {
            messages: Some(self.types.iter().map(|(_, events)| events).sum()),
            cause: Some(text.clone()),
            names: vec![topic.name.to_string()],
            ..Evidence::default()
        };
        finding(Cause::TypeStopped, Severity::Warn, text, evidence)
    }
}

impl Observe<'_> {
    /// Compares events before a change with those after it. A type that goes to a new queue instead
    /// has moved, and is not lost.
    pub(super) async fn stopped_types(
        self,
        topic: &Topic,
        [before, after]: [&Reached; 2],
        watched: &BTreeSet<QueueId>,
    ) -> Result<Vec<StoppedTypes>, ServiceError> {
        if watched.is_empty() {
            return Ok(Vec::new());
        }
        let earlier_types = self.type_shares(topic, before).await?;
        let later_types = self.type_shares(topic, after).await?;

        let mut by_queue = BTreeMap::<QueueId, Vec<_>>::new();
        for (kind, later) in &later_types {
            let Some(earlier) = earlier_types.get(kind) else {
                continue;
            };
            let mut later_queues = later.queues.keys();
            if later_queues.any(|queue| !earlier.queues.contains_key(queue)) {
                continue;
            }

            for (queue, count) in &earlier.queues {
                let expected = count * later.events / earlier.events;
                // Skip a type that had already stopped: an earlier change caused that.
                let latest = earlier.latest[queue];
                let had_stopped = count * (earlier.events - latest) >= MISSED_EVENTS_MIN * latest;
                if (*count).min(expected) >= MISSED_EVENTS_MIN
                    && !had_stopped
                    && !later.queues.contains_key(queue)
                    && watched.contains(queue)
                {
                    let stopped = (excerpt(kind.as_str()), later.events);
                    by_queue.entry(*queue).or_default().push(stopped);
                }
            }
        }

        let stopped = by_queue.into_iter();
        Ok(stopped
            .map(|(queue, types)| StoppedTypes { queue, types })
            .collect())
    }

    /// Reads as many of the events as fit into one page.
    async fn type_shares(
        self,
        topic: &Topic,
        reached: &Reached,
    ) -> Result<BTreeMap<String, TypeShares>, ServiceError> {
        let mut by_type = BTreeMap::<String, TypeShares>::new();
        let Some(first) = reached.keys().next() else {
            return Ok(by_type);
        };
        let messaging = self.messaging();
        let page = messaging.read_retained(topic, EventsWanted::From(*first), SAMPLE_EVENTS as u32);

        for (kept, stored) in page.await?.items {
            if let Some(queues) = reached.get(&kept.sequence)
                && let Ok(event) = Event::from_stored(stored)
            {
                let shares = by_type.entry(event.kind).or_default();
                shares.events += 1;
                for queue in queues {
                    *shares.queues.entry(*queue).or_default() += 1;
                    shares.latest.insert(*queue, shares.events);
                }
            }
        }
        Ok(by_type)
    }
}
