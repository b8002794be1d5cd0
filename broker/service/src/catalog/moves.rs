//! Moves a queue to another data group, together with the queues that dead-letter rules link to it.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::Queue;
use millrace_model::command::CatalogCommand;
use millrace_model::queue::QueueCounters;
use millrace_model::{GroupId, Name, Query};
use tokio::time::Instant;

use crate::auth::access::{Action, Resource};
use crate::base::backoff::wait;
use crate::base::lookup;
use crate::messaging::transactions::transaction_queue;
use crate::{CatalogApi, Principal, Put, ServiceError};

/// How long the request that begins to move a queue of transactions waits for its arrival.
const ARRIVAL_MAX: Duration = Duration::from_secs(20);

/// Where a queue is, or how its move stands.
#[derive(Debug)]
pub struct QueuePlacement {
    /// The queue.
    pub queue: Arc<Queue>,
    /// The queues that move together, this one included; none when the queue does not move.
    pub together: Vec<Arc<Queue>>,
    /// How many of their entries are not there yet, if that can be told.
    pub entries_left: Option<u64>,
}

impl CatalogApi<'_> {
    /// Moves a queue to a data group. The same request again asks how the move stands.
    ///
    /// # Errors
    /// `queue_not_found`, `single_group`, `unknown_group`, `move_in_progress`, `groups_differ` if
    /// an open transaction needs the present group, or an availability error.
    pub async fn move_queue(
        self,
        principal: Principal,
        name: Name,
        to: GroupId,
    ) -> Result<QueuePlacement, ServiceError> {
        self.auth()
            .authorize(principal, Action::MoveQueue, Resource::Cluster)
            .await?;
        // The cluster is that of all accounts.
        let name = name.full(self.context.account());
        let context = self.context.unscoped();
        self.with(&context).move_named(principal, name, to).await
    }

    async fn move_named(
        self,
        principal: Principal,
        name: Name,
        to: GroupId,
    ) -> Result<QueuePlacement, ServiceError> {
        let mut catalog = self.context.fresh().await?;
        let before = lookup::queue(&catalog, name.as_str())?;
        if before.target() != to {
            self.check_target(to)?;
            match transaction_queue(&catalog, before) {
                Some(open) => self.move_with(principal, &name, to, open).await?,
                None => self.begin_move(principal, &name, to).await?,
            }
            catalog = self.context.fresh().await?;
        }
        let queue = Arc::clone(lookup::queue(&catalog, name.as_str())?);
        let moves_along = |it: &&Arc<Queue>| it.moving.is_some() && it.moving == queue.moving;
        let together = catalog.queues.values().filter(moves_along);
        let together: Vec<_> = together.cloned().collect();
        let mut entries_left = Some(0_u64);
        for queue in &together {
            let more = self.entries_left(queue).await;
            entries_left = entries_left.zip(more).map(|(left, more)| left + more);
        }
        Ok(QueuePlacement {
            queue,
            together,
            entries_left,
        })
    }

    async fn begin_move(
        self,
        principal: Principal,
        name: &Name,
        to: GroupId,
    ) -> Result<(), ServiceError> {
        let name = name.clone();
        let command = CatalogCommand::MoveQueue { name, to };
        let _: Put<Queue> = self.auth().put(principal, command).await?;
        Ok(())
    }

    /// Begins a move that includes a queue of `transactions`, unless it would strand one.
    async fn move_with(
        self,
        principal: Principal,
        name: &Name,
        to: GroupId,
        transactions: &Queue,
    ) -> Result<(), ServiceError> {
        let from = transactions.target();
        if self.context.full_catalog().topics.is_empty() {
            return self.begin_move(principal, name, to).await;
        }
        self.messaging().check_may_leave(transactions, from).await?;
        self.begin_move(principal, name, to).await?;
        // A prepare may have come between the check and the move. It shows once all entries have
        // arrived, and later prepares see the move. A longer move goes on without this check.
        if self.has_arrived(name).await
            && let Err(error) = self.messaging().check_may_leave(transactions, from).await
            && error.code() == "groups_differ"
        {
            self.begin_move(principal, name, from).await?;
            return Err(error);
        }
        Ok(())
    }

    /// Waits for the end of a move, up to [`ARRIVAL_MAX`].
    async fn has_arrived(self, name: &Name) -> bool {
        let until = Instant::now() + ARRIVAL_MAX;
        let mut attempt = 0;
        while Instant::now() < until {
            if let Ok(catalog) = self.context.fresh().await {
                let queue = catalog.queues.get(name);
                if queue.is_none_or(|queue| queue.moving.is_none()) {
                    return true;
                }
            }
            attempt += 1;
            wait(attempt).await;
        }
        false
    }

    /// Whether queues can move here, and to that group.
    fn check_target(self, to: GroupId) -> Result<(), ServiceError> {
        let groups = self.context.log().data_groups();
        if groups.len() < 2 {
            let detail = "queues cannot move in a cluster with one data group: create the cluster \
                          with --groups 2 or more";
            return Err(ServiceError::problem("", "single_group", detail));
        }
        if !groups.contains(&to) {
            let last = groups.len();
            let detail = format!("data group {to} does not exist: the data groups are 1 to {last}");
            return Err(ServiceError::problem("/group", "unknown_group", detail));
        }
        Ok(())
    }

    /// How many entries of a queue are not where it moves to, if that can be told.
    pub(crate) async fn entries_left(self, queue: &Queue) -> Option<u64> {
        if queue.moving.is_some_and(|moving| !moving.leaves) {
            let counters = self.context.read(queue.group, Query::Counters(queue.id));
            let counters: QueueCounters = counters.await.ok()?.ok()?;
            return Some(counters.ready + counters.leased + counters.delayed);
        }
        // Before the new group has begun with it, all are where they were.
        for group in [queue.group, queue.delivered_to()] {
            if let Ok(Ok(left)) = self.context.read(group, Query::Moving(queue.id)).await {
                return Some(left);
            }
        }
        None
    }
}
