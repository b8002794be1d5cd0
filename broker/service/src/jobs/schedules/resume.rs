//! Finds where a schedule resumes, from the idempotency keys that its destination has stored.

use millrace_model::catalog::Schedule;
use millrace_model::config::subscription::Destination;
use millrace_model::{DeduplicationKey, KeyScope, Name, Timestamp};

use crate::Jobs;
use crate::catalog::schedules::times::Times;
use crate::messaging::event::key_of;

/// The key under which an event is accepted once.
pub(super) fn key(name: &Name, at: Timestamp) -> DeduplicationKey {
    key_of("schedule", format!("{name}\n{}", at.0).as_bytes())
}

impl Jobs<'_> {
    /// The last event of a run of accepted ones, from `first` up to `until`; `None` if `first` is
    /// not known to be accepted. Events are published in order, so none before the result is owed.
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
        let (mut last, mut until) = (first, until);
        while times.after(last).is_some_and(|next| next <= until) {
            let middle = last.plus_ms(until.since(last) / 2);
            match times.after(middle).filter(|at| *at <= until) {
                Some(at) if self.is_accepted(schedule, at).await => last = at,
                _ => until = middle,
            }
        }
        Some(last)
    }

    /// False if the group cannot say: the event is then published again, under its key.
    async fn is_accepted(self, schedule: &Schedule, at: Timestamp) -> bool {
        let places: Vec<_> = {
            let catalog = self.context.log().catalog();
            match &schedule.settings.config.to {
                Destination::Topic(name) => catalog
                    .topics
                    .get(name)
                    .map(|it| (it.topic.group, KeyScope::Topic(it.topic.id)))
                    .into_iter()
                    .collect(),
                Destination::Queue(name) => catalog
                    .queues
                    .get(name)
                    .iter()
                    .flat_map(|it| it.partitions())
                    .map(|it| (it.group, KeyScope::Queue(it.id)))
                    .collect(),
            }
        };
        for (group, scope) in places {
            let results =
                self.messaging()
                    .earlier_results(group, scope, key(&schedule.name, at), false);
            if matches!(results.await, Ok(Ok(Some(_)))) {
                return true;
            }
        }
        false
    }
}
