//! Keeps commands within the limits of queues in other groups.
//!
//! A delivery that has entered an outbox can no longer be refused. So the command carries the free
//! capacity (vacancy) of such queues, and its response waits for its deliveries, so that the next
//! command counts them. Repairs through one node run one at a time; other concurrent commands see
//! the same vacancy.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::try_join_all;
use millrace_model::catalog::Queue;
use millrace_model::log::command::WithRemoteQueues;
use millrace_model::messaging::intake::FreeCapacity;
use millrace_model::{Catalog, Command, Feature, GroupId, Query, QueueId, Refusal};
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::fifo_order::Addressed;
use super::locate::{MOVE_MAX, moving};
use crate::base::backoff::wait;
use crate::{Context, ServiceError};

const LOCKS: usize = 32;

/// Each lock covers the queues whose ids have the same remainder.
#[derive(Default)]
pub(super) struct RepairLocks([Mutex<()>; LOCKS]);

impl Context {
    /// Waits until no other repair through this node can fill these queues.
    pub(super) async fn lock_for_repair(&self, queues: &[Arc<Queue>]) -> Vec<MutexGuard<'_, ()>> {
        // Locking in a fixed order prevents deadlocks.
        let ordered: BTreeSet<_> = queues
            .iter()
            .map(|queue| queue.id.0 as usize % LOCKS)
            .collect();
        let mut guards = Vec::new();
        for index in ordered {
            guards.push(self.budgets.node.repair_locks.0[index].lock().await);
        }
        guards
    }

    /// Returns the addressed queues whose limits group `home` may not know. For new events these
    /// are only the queues that balancing keeps with their topics, and that a move has temporarily
    /// separated.
    pub(super) fn bounded_elsewhere(
        &self,
        home: GroupId,
        addressed: &Addressed,
        is_repair: bool,
    ) -> Vec<Arc<Queue>> {
        if addressed.is_empty() {
            return Vec::new();
        }
        let catalog = self.full_catalog();
        if !catalog.has(Feature::SafeRepairs) {
            return Vec::new();
        }

        let queues = addressed
            .iter()
            .filter_map(|address| catalog.queue(address.queue));
        queues
            .filter(|queue| queue.group != home || queue.moving.is_some())
            .filter(|queue| {
                if is_repair {
                    queue.is_bounded()
                } else {
                    is_kept_with_topics(&catalog, queue)
                }
            })
            .cloned()
            .collect()
    }

    /// Wraps a command, so that it carries the current free capacity of these queues.
    pub(super) async fn with_vacancies(
        &self,
        queues: &[Arc<Queue>],
        command: Command,
    ) -> Result<Command, ServiceError> {
        let vacancies =
            try_join_all(queues.iter().map(|queue| self.vacancy(Arc::clone(queue)))).await?;
        Ok(Command::WithRemoteQueues(WithRemoteQueues {
            vacancies: vacancies.into_iter().flatten().collect(),
            command: Box::new(command),
        }))
    }

    /// Reads the vacancy of a queue, and returns it with the queue's id and name. `None` if the
    /// queue has been deleted.
    pub(crate) async fn vacancy(
        &self,
        mut queue: Arc<Queue>,
    ) -> Result<Option<(QueueId, String, FreeCapacity)>, ServiceError> {
        let until = Instant::now() + MOVE_MAX;
        let mut attempt = 0;
        loop {
            match self
                .read(queue.group, Query::FreeCapacity(queue.id))
                .await?
            {
                Ok(capacity) => return Ok(Some((queue.id, queue.name.to_string(), capacity))),
                Err(Refusal::QueueMoving(_) | Refusal::QueueNotFound(_)) => {}
                Err(refusal) => return Err(refusal.into()),
            }

            // The queue is moving, or has moved or been deleted: look it up again.
            if Instant::now() >= until {
                return Err(moving(queue.name.as_str()).into());
            }
            attempt += 1;
            wait(attempt).await;
            match self.unscoped().fresh().await?.queue(queue.id) {
                Some(current) => queue = Arc::clone(current),
                None => return Ok(None),
            }
        }
    }
}

/// Whether balancing keeps a queue in the group of its topics, so that they see its limits.
pub(crate) fn is_kept_with_topics(catalog: &Catalog, queue: &Queue) -> bool {
    let is_unpartitioned = catalog
        .whole_queue(queue.id)
        .is_some_and(|whole| !whole.is_partitioned());
    catalog.layout.balancing.is_some() && queue.rejects_when_full() && is_unpartitioned
}
