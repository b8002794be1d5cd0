//! Moves topics and queues to other data groups.

use std::sync::Arc;

use millrace_model::catalog::{Movable, MoveCause, MoveRequest, Moving, Queue};
use millrace_model::config::queue::QueueCounters;
use millrace_model::log::command::CatalogCommand;
use millrace_model::{Catalog, Feature, GroupId, Name, Query};

use super::ties::with_ties;
use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::base::lookup;
use crate::messaging::transactions::transaction_queue;
use crate::{CatalogApi, Principal, Put, ServiceError};

/// The location of a resource, or the progress of its move.
#[derive(Debug)]
pub struct MoveStatus {
    /// The resource, by its full name.
    pub resource: Movable,
    /// The move, while it is in progress.
    pub moving: Option<Moving>,
    /// The group that the resource is in, or is moving to.
    pub group: GroupId,
    /// The queues that move together, including this one. Empty without a move.
    pub together: Vec<Arc<Queue>>,
    /// The number of their entries that have not arrived yet, if it is known.
    pub entries_left: Option<u64>,
}

impl CatalogApi<'_> {
    /// Moves a resource to a data group. Repeating the request returns the progress.
    ///
    /// # Errors
    /// `queue_not_found`, `topic_not_found`, `single_group`, `unknown_group`, `move_in_progress`,
    /// `cluster_conflict` if the target lacks the disk space, `groups_differ` if an open
    /// transaction needs the current group, or an availability error.
    pub async fn move_resource(
        self,
        principal: Principal,
        resource: Movable,
        to: GroupId,
    ) -> Result<MoveStatus, ServiceError> {
        self.auth()
            .authorize(principal, Action::MoveQueue, Resource::Cluster)
            .await?;

        // Groups are shared by all accounts, so the move uses full names.
        let resource = resource.full(self.context.account());
        let context = self.context.unscoped();
        let api = self.with(&context);
        let mut catalog = context.fresh().await?;

        let (group, moving) = resource.place(&catalog)?;
        if moving.map_or(group, |moving| moving.to) != to {
            api.check_target(to)?;
            api.start_move(principal, &catalog, &resource, to).await?;
            catalog = context.fresh().await?;
        }
        api.move_status(&catalog, resource).await
    }

    /// Checks and commits the move of a resource, with those that must accompany it.
    async fn start_move(
        self,
        principal: Principal,
        catalog: &Catalog,
        resource: &Movable,
        to: GroupId,
    ) -> Result<(), ServiceError> {
        if let Movable::Queue(name) = resource
            && let Some(link) = catalog.owner(Resource::Queue(name.as_str()))
        {
            return Err(link.reserved().into());
        }

        let request = |resources| MoveRequest {
            resources,
            to: Some(to),
            cause: MoveCause::Operator,
        };
        if catalog.layout.balancing.is_some() {
            return self
                .commit_move(principal, request(with_ties(catalog, resource)?))
                .await;
        }

        if let Movable::Queue(name) = resource {
            let family = Vec::from_iter(catalog.family(resource.clone()));
            self.state.cluster.admit_move(request(family)).await?;
            return match transaction_queue(catalog, lookup::queue(catalog, name.as_str())?) {
                Some(open) => self.move_with(principal, name, to, open).await,
                None => self.begin_move(principal, name, to).await,
            };
        }

        check_feature(catalog, Feature::TopicMoves, "moving a topic")?;
        let (group, _) = resource.place(catalog)?;
        if matches!(resource, Movable::Topic(_)) && group != to {
            let queues: Vec<_> = catalog
                .transaction_queues(resource.name())
                .filter(|queue| queue.group == group)
                .collect();
            for queue in queues {
                self.messaging().check_may_leave(queue, group).await?;
            }
        }

        // Only in its topic's group does a link's buffer keep its limits.
        let resources = [resource.clone()]
            .into_iter()
            .chain(buffers_of(catalog, resource))
            .collect();
        self.commit_move(principal, request(resources)).await
    }

    async fn move_status(
        self,
        catalog: &Catalog,
        resource: Movable,
    ) -> Result<MoveStatus, ServiceError> {
        let (group, moving) = resource.place(catalog)?;
        // The move of a topic is over when the buffers of its links have followed.
        let moving = moving.or_else(|| {
            buffers_of(catalog, &resource).find_map(|buffer| buffer.place(catalog).ok()?.1)
        });

        let ids = moving
            .iter()
            .flat_map(|moving| catalog.placement.moving(moving.revision));
        let mut together: Vec<_> = ids.filter_map(|id| catalog.queue(id).cloned()).collect();
        together.sort_by(|left, right| left.name.cmp(&right.name));

        // The number is unknown for a move without queues, and if any queue cannot be counted.
        let mut entries_left = (moving.is_none() || !together.is_empty()).then_some(0_u64);
        for queue in &together {
            let more = self.entries_left(queue).await;
            entries_left = entries_left.zip(more).map(|(left, more)| left + more);
        }

        Ok(MoveStatus {
            resource,
            moving,
            group: moving.map_or(group, |moving| moving.to),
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

    /// Begins a move that includes a queue of `transactions`, unless an open transaction could then
    /// no longer be committed.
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
        // A transaction may have been prepared between the check and the move. It is visible once
        // all entries have arrived, and later prepares see the move. A move that takes longer than
        // the wait continues without this check.
        if self.await_together(&[Movable::Queue(name.clone())]).await
            && let Err(error) = self.messaging().check_may_leave(transactions, from).await
            && error.code() == "groups_differ"
        {
            self.begin_move(principal, name, from).await?;
            return Err(error);
        }
        Ok(())
    }

    /// Refuses a target that is not a data group, and any move in a cluster with only one.
    fn check_target(self, to: GroupId) -> Result<(), ServiceError> {
        let groups = self.context.log().data_groups();
        if groups.len() < 2 {
            let detail = "nothing can move in a cluster with one data group: add groups with \
                          `millrace cluster balance --groups N`";
            return Err(ServiceError::problem("", "single_group", detail));
        }
        if !groups.contains(&to) {
            let list = if groups.last() == Some(&GroupId(groups.len() as u32)) {
                format!("1 to {}", groups.len())
            } else {
                Vec::from_iter(groups.iter().map(ToString::to_string)).join(", ")
            };
            let detail = format!("data group {to} does not exist: the data groups are {list}");
            return Err(ServiceError::problem("/group", "unknown_group", detail));
        }
        Ok(())
    }

    /// Counts the entries of a moving queue that have not arrived yet; `None` if that is unknown.
    pub(crate) async fn entries_left(self, queue: &Queue) -> Option<u64> {
        if queue.moving.is_some_and(|moving| !moving.handover_started) {
            let counters = self.context.read(queue.group, Query::Counters(queue.id));
            let counters: QueueCounters = counters.await.ok()?.ok()?;
            return Some(counters.ready + counters.leased + counters.delayed);
        }
        // Until the new group has adopted the move, only the old one can count the entries.
        for group in [queue.group, queue.delivered_to()] {
            if let Ok(Ok(left)) = self.context.read(group, Query::Moving(queue.id)).await {
                return Some(left);
            }
        }
        None
    }
}

/// Returns the buffers of the links that read `resource`, if it is a topic.
fn buffers_of(catalog: &Catalog, resource: &Movable) -> impl Iterator<Item = Movable> {
    catalog
        .links
        .values()
        .filter_map(|link| link.parts())
        .filter(move |parts| matches!(resource, Movable::Topic(name) if *name == parts.topic))
        .map(|parts| Movable::Queue(parts.buffer))
}
