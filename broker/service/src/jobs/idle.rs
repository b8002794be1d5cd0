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
        let is_wanted = |it: &Leadership| it.leads_data() && !it.is_held();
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
        let known = catalog.queues.get(&queue.name);
        let expect =
            unchanged(queue.settings.version).expect(known.map(|it| it.settings.version))?;
        let sources = sources(&catalog, &queue.name);
        let subscriptions = exclusive_subscriptions(&catalog, &queue.name);
        let Some(subscriptions) = subscriptions.filter(|_| sources.is_empty()) else {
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
    let (jobs, mut timers, mut seen) = (jobs.part(), Timers::new(), None);
    while task.pause(POLL_INTERVAL).await {
        let (leadership, now) = (jobs.context.leadership(), jobs.context.clock().now());
        if leadership.has_changed(&mut seen) {
            timers = carried_over(&timers, &leadership, now);
        }
        for (queue, until) in timers.values_mut().filter(|(_, until)| *until <= now) {
            *until = jobs.end_if_idle(queue, now).await.unwrap_or_else(|error| {
                let (queue, code) = (&queue.name, error.code());
                tracing::debug!(%queue, code, "cannot delete idle queue");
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
    let timer = |queue: Arc<Queue>| {
        let running = timers.get(&queue.id);
        let running = running.filter(|(known, _)| Arc::ptr_eq(known, &queue));
        let until = running.map_or(now.plus_ms(idle_ms(&queue)), |(_, until)| *until);
        (queue.id, (queue, until))
    };
    let queues = leadership.tended_queues();
    let queues = queues.filter(|queue| can_be_idle(&queue.settings.config));
    queues.cloned().map(timer).collect()
}

fn idle_ms(queue: &Queue) -> u64 {
    queue.settings.config.idle_seconds.unwrap_or(0) * 1_000
}
