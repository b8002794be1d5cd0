//! Moves resources that a request needs in one group, so that clients need not know where the
//! controller has placed them.

use std::time::Duration;

use millrace_model::catalog::{Movable, MoveCause, MoveRequest, Moving, Queue};
use millrace_model::config::queue::QueueCounters;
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
    let mut all = Vec::from_iter(catalog.tied(resource.clone()));
    if all.len() > limit::MOVE_TIED_MAX {
        return Err(Refusal::LimitReached(
            "topics and queues that must move together".to_owned(),
            limit::MOVE_TIED_MAX as u64,
        ));
    }
    all.sort_by_key(|it| it != resource);
    Ok(all)
}

fn are_together(catalog: &Catalog, resources: &[Movable]) -> bool {
    let mut home = None;
    resources
        .iter()
        .filter_map(|it| it.place(catalog).ok())
        .all(|(group, moving)| moving.is_none() && *home.get_or_insert(group) == group)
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
        let (until, mut attempt) = (Instant::now() + ARRIVAL_MAX, 0);
        while Instant::now() < until && !self.is_dry_run() {
            if self
                .context
                .unscoped()
                .fresh()
                .await
                .is_ok_and(|it| are_together(&it, resources))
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
        let (catalog, resource) = (
            self.context.full_catalog(),
            resource.full(self.context.account()),
        );
        if !is_spread(&catalog) {
            return;
        }
        let mut tied = catalog.ties(&resource);
        tied.push(resource);
        if tied.len() > 1 && !are_together(&catalog, &tied) {
            self.await_together(&tied).await;
        }
    }

    /// Moves an empty queue to the group of its only topic, where a published event is visible at
    /// once. A queue that has moved before stays, and so does one that cannot move now.
    pub(crate) async fn join_topic(self, topic: &Name, queue: &Name) {
        let (catalog, context) = (self.context.full_catalog(), self.context.unscoped());
        let topic = Movable::Topic(topic.full(self.context.account()));
        let queue = Movable::Queue(queue.full(self.context.account()));
        let both = [topic, queue.clone()];
        let Ok((to, None)) = both[0].place(&catalog) else {
            return;
        };
        if !is_spread(&catalog) || self.is_dry_run() || are_together(&catalog, &both) {
            return;
        }
        let resources = Vec::from_iter(catalog.tied(queue));
        // Move at most the queue and its dead-letter queue.
        if resources.len() > 2 {
            return;
        }
        for resource in &resources {
            let is_free =
                |it: &&Queue| it.left.is_empty() && it.moving.is_none() && !it.is_partitioned();
            let Some(queue) = resource.queue(&catalog).filter(is_free) else {
                return;
            };
            let has_others = catalog.feeders(resource).iter().any(|it| *it != both[0]);
            let is_empty =
                |it: QueueCounters| it.ready + it.leased + it.delayed + it.rewindable == 0;
            if has_others
                || !self
                    .with(&context)
                    .count(queue)
                    .await
                    .is_ok_and(|it| it.is_ok_and(is_empty))
            {
                return;
            }
        }
        let request = MoveRequest {
            resources,
            to: Some(to),
            cause: MoveCause::Request,
        };
        if self
            .with(&context)
            .commit_move(Principal::BROKER, request)
            .await
            .is_ok()
        {
            self.await_together(&both).await;
        }
    }

    /// Brings two queues into one group, if the controller may have separated them. Call it only
    /// for a request that is otherwise valid. Returns whether anything has changed.
    pub(crate) async fn bring_together(self, queues: [&Name; 2]) -> Result<bool, ServiceError> {
        let context = self.context.unscoped();
        let catalog = context.fresh().await?;
        let both = queues.map(|it| Movable::Queue(it.full(self.context.account())));
        if !is_spread(&catalog)
            || are_together(&catalog, &both)
            || both[0].name().account() != both[1].name().account()
        {
            return Ok(false);
        }
        let mut has_waited = false;
        for queue in both.chunks(1).filter(|it| !are_together(&catalog, it)) {
            has_waited = self.await_together(queue).await;
            if !has_waited {
                return Ok(false);
            }
        }
        // The request could not be checked while a queue was moving.
        if has_waited {
            return Ok(true);
        }
        let mut resources = Vec::from_iter(catalog.tied(both[0].clone()));
        resources.extend(&catalog.tied(both[1].clone()) - &resources.iter().cloned().collect());
        let request = MoveRequest {
            resources,
            to: None,
            cause: MoveCause::Request,
        };
        self.with(&context)
            .commit_move(Principal::BROKER, request)
            .await?;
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
        self.await_together(&both).await;
        Ok(true)
    }

    /// A dry run has no groups, so nothing moves by itself.
    fn is_dry_run(self) -> bool {
        self.context.log().status().groups.is_empty()
    }
}
