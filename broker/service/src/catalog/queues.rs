//! Queues: list, show, put, delete.

use std::sync::Arc;

use millrace_model::catalog::Queue;
use millrace_model::command::CatalogCommand;
use millrace_model::query::States;
use millrace_model::queue::QueueCounters;
use millrace_model::{Answer, Catalog, Feature, GroupId, Name, Push, Query, QueueConfig, Revision};

use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::context::commit::GroupResult;
use crate::{CatalogApi, Precondition, Principal, Put, ServiceError, Span};

/// A queue with what is in it.
#[derive(Debug)]
pub struct CountedQueue {
    /// The queue.
    pub queue: Arc<Queue>,
    /// How many entries it has, by state.
    pub counters: QueueCounters,
    /// Entries that are still to be handed over to the new group of the queue; `None` if that is
    /// not known, or the queue does not move.
    pub entries_left: Option<u64>,
}

impl CatalogApi<'_> {
    /// Lists queues by name, one more than [`Span::limit`] if there is one.
    ///
    /// # Errors
    /// What keeps the node from telling.
    pub async fn queues(
        self,
        principal: Principal,
        span: Span<'_>,
    ) -> Result<Vec<Arc<Queue>>, ServiceError> {
        self.auth()
            .authorize(principal, Action::List, Resource::Queue(span.prefix))
            .await?;
        Ok(span.of(&self.context.fresh().await?.queues))
    }

    /// Shows a queue without its counters.
    ///
    /// # Errors
    /// `queue_not_found`, `invalid_name`, or what keeps the node from telling.
    pub async fn queue(self, principal: Principal, name: &str) -> Result<Arc<Queue>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Queue(name))
            .await?;
        Ok(Arc::clone(lookup::queue(
            &*self.context.fresh().await?,
            name,
        )?))
    }

    /// Shows a queue with its counters.
    ///
    /// # Errors
    /// As [`Self::queue`]; `queue_moving`, or what keeps the queue's group from answering.
    pub async fn counted_queue(
        self,
        principal: Principal,
        name: &str,
    ) -> Result<CountedQueue, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Queue(name))
            .await?;
        let counted = self.context.locate(name, |_, queue| async move {
            let counters = self.count(&queue).await?;
            Ok(counters.map(|counters| (queue, counters)))
        });
        let (queue, counters) = counted.await?;
        Ok(CountedQueue {
            entries_left: match queue.moving {
                Some(_) => self.entries_left(&queue).await,
                None => None,
            },
            queue,
            counters,
        })
    }

    /// Counts the entries of a queue. Its group knows how old the oldest one was at the last batch,
    /// which may be long ago: the age is told by the clock of this node.
    pub(crate) async fn count(self, queue: &Queue) -> GroupResult<QueueCounters> {
        let question = Query::Counters(queue.id);
        let mut counted = match self.context.query(queue.group, question, counters).await? {
            Ok(counted) if counted.oldest_ready_age_seconds.is_some() => counted,
            other => return Ok(other),
        };
        let question = Query::Peek {
            queue: queue.id,
            states: States {
                ready: true,
                delayed: false,
                leased: false,
            },
            after: None,
            limit: 1,
        };
        let oldest = self
            .context
            .query(queue.group, question, |answer| match answer {
                Answer::Peeked(entries) => Some(entries.first().map(|entry| entry.enqueued_at)),
                _ => None,
            });
        if let Ok(Some(enqueued_at)) = oldest.await? {
            let age = self.context.clock().now().since(enqueued_at) / 1_000;
            counted.oldest_ready_age_seconds = Some(age);
        }
        Ok(Ok(counted))
    }

    /// Creates, changes or confirms a queue.
    ///
    /// # Errors
    /// What is wrong with the configuration, what its names do not find, `precondition_failed`,
    /// `limit_reached`, or what keeps the catalog from being changed.
    pub async fn put_queue(
        self,
        principal: Principal,
        name: Name,
        mut config: QueueConfig,
        precondition: &Precondition,
    ) -> Result<Put<Queue>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Put, Resource::Queue(name.as_str()))
            .await?;
        if let Some(dead_letter) = &config.dead_letter {
            let queue = Resource::Queue(dead_letter.queue.as_str());
            self.auth()
                .authorize(principal, Action::Send, queue)
                .await?;
        }
        if config.push.is_some() {
            // Whoever chooses where messages are pushed to can read them there.
            let queue = Resource::Queue(name.as_str());
            self.auth()
                .authorize(principal, Action::Receive, queue)
                .await?;
        }
        ServiceError::check(config.problems())?;
        let catalog = self.context.fresh().await?;
        self.authorize_queue_effects(principal, &catalog, &name, &config)
            .await?;
        let expect = precondition.expect(version(&catalog, &name))?;
        if let Some(push) = &mut config.push {
            check_push(&catalog, &name, push)?;
        }
        let command = CatalogCommand::PutQueue {
            group: GroupId::DATA,
            among: self.context.placement_groups(),
            name,
            config,
            expect,
        };
        self.auth().put(principal, command).await
    }

    /// Deletes a queue with everything in it; with `if_empty` only when it has no message.
    ///
    /// # Errors
    /// `queue_not_found`, `queue_not_empty`, `in_use`, `precondition_failed`, or what keeps the
    /// catalog from being changed.
    pub async fn delete_queue(
        self,
        principal: Principal,
        name: Name,
        if_empty: bool,
        precondition: &Precondition,
    ) -> Result<(), ServiceError> {
        self.auth()
            .authorize(principal, Action::Delete, Resource::Queue(name.as_str()))
            .await?;
        let expect = precondition.expect(version(&*self.context.fresh().await?, &name))?;
        if if_empty {
            return self.delete_empty_queue(principal, name, expect).await;
        }
        self.auth()
            .delete(principal, CatalogCommand::DeleteQueue { name, expect })
            .await
    }
}

/// Refuses a push whose headers would lack a value, or that the cluster's format cannot store.
fn check_push(catalog: &Catalog, name: &Name, push: &mut Push) -> Result<(), ServiceError> {
    if !catalog.has(Feature::PushCredentials) {
        // There are none to remove, and older nodes do not know the field.
        push.headers.take_if(|headers| headers.is_empty());
        if push.headers.is_some() || push.ca.is_some() {
            let detail = format!(
                "`headers` and `ca` of a push require format {}, but the cluster is at format {}: \
                 finish its upgrade",
                Feature::PushCredentials.since(),
                catalog.version
            );
            return Err(ServiceError::problem("/push", "upgrade_first", detail));
        }
    }
    let before = catalog.queues.get(name);
    let before = before.and_then(|queue| queue.settings.config.push.as_deref());
    ServiceError::check(push.missing_header_values(before))
}

/// How many entries a queue has.
pub(crate) fn counters(answer: Answer) -> Option<QueueCounters> {
    match answer {
        Answer::Counters(counters) => Some(counters),
        _ => None,
    }
}

fn version(catalog: &Catalog, name: &Name) -> Option<Revision> {
    Some(catalog.queues.get(name)?.settings.version)
}
