//! Finds where a schedule resumes, from the idempotency keys that its destination has stored.

use millrace_model::catalog::Schedule;
use millrace_model::config::subscription::Destination;
use millrace_model::{DeduplicationKey, GroupId, KeyScope, Name, Timestamp};

use crate::Jobs;
use crate::catalog::schedules::times::Times;
use crate::messaging::event::key_of;

/// Derives the idempotency key of a schedule's event at one time.
pub(super) fn key(name: &Name, at: Timestamp) -> DeduplicationKey {
    key_of("schedule", format!("{name}\n{}", at.0).as_bytes())
}

impl Jobs<'_> {
    /// Finds the last of the consecutive accepted events from `first` up to `until`, by binary
    /// search. Returns `None` if `first` is not known to be accepted. Events are published in
    /// order, so none before the result is still due.
    pub(super) async fn last_accepted(
        self,
        schedule: &Schedule,
        times: &Times,
        first: Timestamp,
        until: Timestamp,
    ) -> Option<Timestamp> {
        if first > until || !self.is_accepted(schedule, first).await {
            return None;
        }

        let mut last = first;
        let mut until = until;
        while times.after(last).is_some_and(|next| next <= until) {
            let middle = last.plus_ms(until.since(last) / 2);
            match times.after(middle).filter(|at| *at <= until) {
                Some(at) if self.is_accepted(schedule, at).await => last = at,
                _ => until = middle,
            }
        }
        Some(last)
    }

    /// Returns false if the group is unavailable. The event is then published again, under its key.
    async fn is_accepted(self, schedule: &Schedule, at: Timestamp) -> bool {
        for (group, scope) in self.key_scopes(&schedule.settings.config.to) {
            let results =
                self.messaging()
                    .find_earlier_results(group, scope, key(&schedule.name, at), false);
            if matches!(results.await, Ok(Ok(Some(_)))) {
                return true;
            }
        }
        false
    }

    /// Returns where a destination stores idempotency keys: in a topic, or in any partition of a
    /// queue.
    fn key_scopes(self, to: &Destination) -> Vec<(GroupId, KeyScope)> {
        let catalog = self.context.log().catalog();
        match to {
            Destination::Topic(name) => catalog
                .topics
                .get(name)
                .map(|route| (route.topic.group, KeyScope::Topic(route.topic.id)))
                .into_iter()
                .collect(),
            Destination::Queue(name) => catalog
                .queues
                .get(name)
                .iter()
                .flat_map(|queue| queue.partitions())
                .map(|partition| (partition.group, KeyScope::Queue(partition.id)))
                .collect(),
        }
    }
}
