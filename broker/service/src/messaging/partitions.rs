//! Chooses among the partitions of a queue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use millrace_model::catalog::Queue;
use millrace_model::{Catalog, GroupId, Plan, QueueId, QueueKind};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Messaging;
use crate::ServiceError;

/// How long a group that has failed a request is tried last.
const AVOID_FOR: Duration = Duration::from_secs(30);

/// The right to watch the partitions of a queue for this node.
type Turn = tokio::sync::Mutex<()>;

#[derive(Default)]
pub(super) struct Partitions {
    failed: Mutex<BTreeMap<GroupId, Instant>>,
    turns: Mutex<BTreeMap<(QueueId, u32), Weak<Turn>>>,
}

impl Partitions {
    pub(super) fn note_failure(&self, group: GroupId) {
        self.failed.lock().insert(group, Instant::now());
    }

    pub(super) fn note_success(&self, group: GroupId) {
        self.failed.lock().remove(&group);
    }

    pub(super) fn has_failed(&self, group: GroupId) -> bool {
        self.failed
            .lock()
            .get(&group)
            .is_some_and(|failed_at| failed_at.elapsed() < AVOID_FOR)
    }

    /// Returns the lock that this node's receivers of `queue` share. It lives while one holds it.
    pub(super) fn turn(&self, queue: &Queue) -> Arc<Turn> {
        let mut turns = self.turns.lock();
        let key = (queue.id, queue.partition_count());
        if let Some(turn) = turns.get(&key).and_then(Weak::upgrade) {
            return turn;
        }

        // Drop the unused entries before the map grows.
        if !turns.contains_key(&key) {
            turns.retain(|_, turn| turn.strong_count() > 0);
        }
        let turn = Arc::default();
        turns.insert(key, Arc::downgrade(&turn));
        turn
    }
}

impl Messaging<'_> {
    /// Returns the number of partitions, including a raise that this node has not applied yet.
    pub(super) async fn partition_count(self, queue: &str) -> Result<u32, ServiceError> {
        self.context.fresh().await?;
        Ok(self.context.queue(queue).await?.partition_count())
    }

    /// Picks a random partition whose index is not `excluded`. Prefers groups without recent
    /// failures.
    pub(super) fn any_partition<'q>(
        self,
        queue: &'q Queue,
        excluded: &BTreeSet<u32>,
    ) -> Option<&'q Queue> {
        let count = queue.partition_count();
        let first = self.context.entropy().number() as u32 % count;
        (first..count)
            .chain(0..first)
            .filter(|index| !excluded.contains(index))
            .map(|index| queue.partition(index))
            .min_by_key(|partition| self.state.partitions.has_failed(partition.group))
    }

    /// Assigns a partition to each delivery. Without a FIFO key, a partition in the group `home` is
    /// preferred, because the delivery then bypasses the outbox.
    pub(super) fn assign_partitions(self, catalog: &Catalog, home: GroupId, plans: &mut [Plan]) {
        // A queue may belong to another account.
        let catalog = catalog
            .whole
            .as_ref()
            .map_or(catalog, |whole| &whole.catalog);

        for delivery in plans.iter_mut().flat_map(|plan| &mut plan.deliveries) {
            if !catalog.placement.partitions.contains_key(&delivery.queue) {
                continue;
            }
            let Some(queue) = catalog.queue(delivery.queue) else {
                continue;
            };

            let partition = if queue.settings.config.kind == QueueKind::Fifo {
                Some(queue.partition_for(delivery.marks.lane.unwrap_or_default().0))
            } else {
                let remote = queue
                    .partitions()
                    .filter(|partition| partition.delivered_to() != home)
                    .map(|partition| partition.partitioning.index);
                self.any_partition(queue, &remote.collect())
                    .or_else(|| self.any_partition(queue, &BTreeSet::new()))
            };
            delivery.partition = partition.map(|partition| partition.id);
        }
    }
}
