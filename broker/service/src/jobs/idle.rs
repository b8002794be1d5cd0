//! Deletes queues that have had no receive for their `idle_seconds`.
//!
//! This runs on the leader of the queue's group. A new leader restarts each queue's timer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::Queue;
use millrace_model::log::command::{CatalogCommand, CloseIf, Expect};
use millrace_model::{Query, QueueConfig, QueueId, Timestamp};

use crate::base::lookup::VersionedSubscription;
use crate::catalog::detach::{exclusive_subscriptions, sources, unchanged};
use crate::context::part::OwnedPart;
use crate::jobs::JobsState;
use crate::{Jobs, Leadership, Principal, ServiceError, Supervisor, Task};

/// How often the node checks for expired timers.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The pause before another attempt to delete a queue, in milliseconds.
const RETRY_MS: u64 = 60_000;

/// Each queue that can become idle, with the earliest time at which it may expire.
type Timers = BTreeMap<QueueId, (Arc<Queue>, Timestamp)>;

impl Jobs<'_> {
    /// Deletes the idle queues of the groups that this node leads.
    pub fn run_idle_deletion(self, supervisor: &Supervisor) {
        let is_wanted = |leadership: &Leadership| leadership.leads_data() && !leadership.is_held();
        supervisor.spawn_while("idle_queues", is_wanted, self.owned(), run);
    }

    /// Deletes a queue if it is idle. Returns the time at which to check it again.
    async fn end_if_idle(self, queue: &Queue, now: Timestamp) -> Result<Timestamp, ServiceError> {
        let query = Query::LastUse(queue.id);
        let used_at = self.context.read::<Timestamp>(queue.group, query);
        let until = used_at.await??.plus_ms(idle_ms(queue));
        if until > now {
            return Ok(until);
        }

        // A consumer that is busy with its messages does not receive.
        if self.catalog().count(queue).await??.leased > 0 {
            return Ok(now.plus_ms(idle_ms(queue)));
        }

        // Checked before any subscription is deleted: a queue that stays must keep getting events.
        let catalog = self.context.fresh().await?;
        let current = catalog.queues.get(&queue.name);
        let current_version = current.map(|queue| queue.settings.version);
        let expect = unchanged(queue.settings.version).expect(current_version)?;

        // A queue stays while it is a dead-letter queue, or shares a subscription with others.
        if !sources(&catalog, &queue.name).is_empty() {
            return Ok(now.plus_ms(RETRY_MS));
        }
        let Some(subscriptions) = exclusive_subscriptions(&catalog, &queue.name) else {
            return Ok(now.plus_ms(RETRY_MS));
        };

        let idle = CloseIf::IdleFor(idle_ms(queue));
        let Some(closed) = self.catalog().close(&catalog, queue, idle).await?? else {
            // A consumer has received meanwhile. The next round reads the time of that receive.
            return Ok(now);
        };

        for VersionedSubscription {
            topic,
            name,
            version,
        } in subscriptions
        {
            let deletion = CatalogCommand::DeleteSubscription {
                topic,
                name,
                expect: Expect::Version(version),
            };
            self.auth()
                .delete(Principal::BROKER, closed.guard(deletion))
                .await?;
        }

        let name = queue.name.clone();
        let deletion = CatalogCommand::DeleteQueue { name, expect };
        self.auth()
            .delete(Principal::BROKER, closed.guard(deletion))
            .await?;

        let seconds = queue.settings.config.idle_seconds;
        tracing::info!(queue = %queue.name, seconds, "deleted idle queue");
        Ok(now.plus_ms(RETRY_MS))
    }
}

async fn run(jobs: OwnedPart<JobsState>, task: Task) {
    let jobs = jobs.part();
    let mut timers = Timers::new();
    let mut last_leadership = None;
    while task.pause(POLL_INTERVAL).await {
        let leadership = jobs.context.leadership();
        let now = jobs.context.clock().now();
        if leadership.has_changed(&mut last_leadership) {
            timers = carried_over(&timers, &leadership, now);
        }

        for (queue, until) in timers.values_mut().filter(|(_, until)| *until <= now) {
            *until = jobs.end_if_idle(queue, now).await.unwrap_or_else(|error| {
                let code = error.code();
                tracing::debug!(queue = %queue.name, code, "cannot delete idle queue");
                now.plus_ms(RETRY_MS)
            });
        }
    }
}

/// Returns whether a queue can expire. A push queue cannot: nothing is received while its endpoint
/// is busy, down or paused, but the messages are still needed. The same holds for a paused queue.
fn can_be_idle(config: &QueueConfig) -> bool {
    config.idle_seconds.is_some() && config.push.is_none() && !config.paused
}

/// Returns the timers of the queues that this node leads. A timer restarts whenever the catalog has
/// rewritten its queue. That includes a move there and back, since a move does not transfer the
/// time of the last receive.
fn carried_over(timers: &Timers, leadership: &Leadership, now: Timestamp) -> Timers {
    let mut new_timers = Timers::new();
    for queue in leadership.tended_queues() {
        if !can_be_idle(&queue.settings.config) {
            continue;
        }

        let until = match timers.get(&queue.id) {
            Some((previous, until)) if Arc::ptr_eq(previous, queue) => *until,
            _ => now.plus_ms(idle_ms(queue)),
        };
        new_timers.insert(queue.id, (Arc::clone(queue), until));
    }
    new_timers
}

fn idle_ms(queue: &Queue) -> u64 {
    queue.settings.config.idle_seconds.unwrap_or(0) * 1_000
}
