//! Moves resources that a request needs in one group, so that clients need not know where the
//! controller has placed them.

use std::time::Duration;

use millrace_model::catalog::{Movable, MoveCause, MoveRequest, Moving};
use millrace_model::log::command::CatalogCommand;
use millrace_model::{Catalog, Command, GroupId, Name, Proposal, Refusal, limit};
use tokio::time::Instant;

use super::CatalogApi;
use crate::Principal;
use crate::base::backoff::wait;
use crate::base::error::ServiceError;

/// How long a request waits for moves.
const ARRIVAL_MAX: Duration = Duration::from_secs(20);

/// Returns the resource, followed by all resources that must move with it.
pub(super) fn with_ties(catalog: &Catalog, resource: &Movable) -> Result<Vec<Movable>, Refusal> {
    let mut resources = Vec::from_iter(catalog.colocation_set(resource.clone()));
    if resources.len() > limit::MOVE_TIED_MAX {
        return Err(Refusal::LimitReached(
            "topics and queues that must move together".to_owned(),
            limit::MOVE_TIED_MAX as u64,
        ));
    }

    resources.sort_by_key(|other| other != resource);
    Ok(resources)
}

/// Returns whether the resources that exist are all in one group, and none of them is moving.
fn are_together(catalog: &Catalog, resources: &[Movable]) -> bool {
    let mut first_group = None;
    resources
        .iter()
        .filter_map(|resource| resource.place(catalog).ok())
        .all(|(group, moving)| moving.is_none() && *first_group.get_or_insert(group) == group)
}

/// Returns whether balancing is on, and has placed resources in several groups.
fn is_spread(catalog: &Catalog) -> bool {
    catalog.layout.balancing.is_some() && catalog.placement.groups().nth(1).is_some()
}

impl CatalogApi<'_> {
    /// Starts a move, if the cluster admits it.
    pub(super) async fn commit_move(
        self,
        principal: Principal,
        request: MoveRequest,
    ) -> Result<(), ServiceError> {
        let (resources, to) = self.state.cluster.admit_move(request).await?;
        let command = self
            .auth()
            .by(principal, CatalogCommand::Move { resources, to });
        Ok(self
            .context
            .commit_any(GroupId::CATALOG, Proposal::bare(command), |_| Some(()))
            .await??)
    }

    /// Waits until resources, given by their full names, are in one group and not moving. Returns
    /// false after a timeout.
    pub(super) async fn await_together(self, resources: &[Movable]) -> bool {
        let until = Instant::now() + ARRIVAL_MAX;
        let mut attempt = 0;
        while Instant::now() < until && !self.is_dry_run() {
            if self
                .context
                .unscoped()
                .fresh()
                .await
                .is_ok_and(|catalog| are_together(&catalog, resources))
            {
                return true;
            }
            attempt += 1;
            wait(attempt).await;
        }
        false
    }

    /// After a change of `resource`, gives the controller time to gather what is now tied to it.
    pub(crate) async fn await_ties(self, resource: Movable) {
        let catalog = self.context.full_catalog();
        let resource = resource.full(self.context.account());
        if !is_spread(&catalog) {
            return;
        }

        let mut tied = catalog.colocation_constraints(&resource);
        tied.push(resource);
        if tied.len() > 1 && !are_together(&catalog, &tied) {
            self.await_together(&tied).await;
        }
    }

    /// Moves an empty queue to the group of its only topic, where a published event is visible at
    /// once. A queue that has moved before stays, and so does one that cannot move now.
    pub(crate) async fn join_topic(self, topic: &Name, queue: &Name) {
        let catalog = self.context.full_catalog();
        let topic = Movable::Topic(topic.full(self.context.account()));
        let queue = Movable::Queue(queue.full(self.context.account()));
        let Ok((topic_group, None)) = topic.place(&catalog) else {
            return;
        };
        let pair = [topic.clone(), queue.clone()];
        if !is_spread(&catalog) || self.is_dry_run() || are_together(&catalog, &pair) {
            return;
        }

        // Move at most the queue and its dead-letter queue.
        let resources = Vec::from_iter(catalog.colocation_set(queue));
        if resources.len() > 2 {
            return;
        }
        let context = self.context.unscoped();
        let unscoped = self.with(&context);
        for resource in &resources {
            if !unscoped.can_join(&catalog, resource, &topic).await {
                return;
            }
        }

        let request = MoveRequest {
            resources,
            to: Some(topic_group),
            cause: MoveCause::Request,
        };
        if unscoped
            .commit_move(Principal::BROKER, request)
            .await
            .is_ok()
        {
            self.await_together(&pair).await;
        }
    }

    /// Returns whether `resource` is an empty queue without partitions that has never moved, and
    /// that only `topic` feeds.
    async fn can_join(self, catalog: &Catalog, resource: &Movable, topic: &Movable) -> bool {
        let Some(queue) = resource.queue(catalog) else {
            return false;
        };
        if !queue.left.is_empty() || queue.moving.is_some() || queue.is_partitioned() {
            return false;
        }
        if catalog
            .feeders(resource)
            .iter()
            .any(|feeder| feeder != topic)
        {
            return false;
        }

        let Ok(Ok(counters)) = self.count(queue).await else {
            return false;
        };
        counters.ready + counters.leased + counters.delayed + counters.rewindable == 0
    }

    /// Brings two queues into one group, if the controller may have separated them. Call it only
    /// for a request that is otherwise valid. Returns whether anything has changed.
    pub(crate) async fn bring_together(self, queues: [&Name; 2]) -> Result<bool, ServiceError> {
        let context = self.context.unscoped();
        let catalog = context.fresh().await?;
        let pair = queues.map(|name| Movable::Queue(name.full(self.context.account())));
        let [first, second] = &pair;
        if !is_spread(&catalog)
            || are_together(&catalog, &pair)
            || first.name().account() != second.name().account()
        {
            return Ok(false);
        }

        // The request could not be checked while a queue was moving, so wait and let it be retried.
        let mut has_waited = false;
        for queue in &pair {
            let alone = std::slice::from_ref(queue);
            if are_together(&catalog, alone) {
                continue;
            }
            if !self.await_together(alone).await {
                return Ok(false);
            }
            has_waited = true;
        }
        if has_waited {
            return Ok(true);
        }

        let tied_to_first = catalog.colocation_set(first.clone());
        let only_tied_to_second = &catalog.colocation_set(second.clone()) - &tied_to_first;
        let resources = tied_to_first
            .into_iter()
            .chain(only_tied_to_second)
            .collect();
        let request = MoveRequest {
            resources,
            to: None,
            cause: MoveCause::Request,
        };
        self.with(&context)
            .commit_move(Principal::BROKER, request)
            .await?;

        // In a dry run, no group reports the steps of the move, so commit them here.
        if self.is_dry_run() {
            let catalog = context.full_catalog();
            for (_, Moving { revision, .. }) in catalog.moving().collect::<Vec<_>>() {
                for step in [
                    CatalogCommand::Leave { revision },
                    CatalogCommand::EndMove { revision },
                ] {
                    let step = Proposal::bare(Command::from(step));
                    context.log().commit(GroupId::CATALOG, step).await?;
                }
            }
        }
        self.await_together(&pair).await;
        Ok(true)
    }

    /// A dry run has no groups, so nothing moves by itself.
    fn is_dry_run(self) -> bool {
        self.context.log().status().groups.is_empty()
    }
}
