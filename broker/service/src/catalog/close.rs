//! Deletes a queue on a condition that only its data group can check.

use millrace_model::catalog::Queue;
use millrace_model::log::command::{CatalogCommand, Close, CloseIf, Expect};
use millrace_model::{Catalog, Feature, Name, Timestamp};

use crate::auth::access::Action;
use crate::catalog::detach::{exclusive_subscriptions, sources};
use crate::catalog::resource;
use crate::context::commit::GroupResult;
use crate::context::locate::moving;
use crate::{CatalogApi, Precondition, Principal, ServiceError};

/// The result of a successful [`Close`], which permits the deletion until a deadline.
#[derive(Clone, Copy)]
pub(crate) struct Closed {
    /// `None` at format 1, where the deletion rests on the caller's read.
    deadline: Option<Timestamp>,
}

impl Closed {
    /// Wraps the deletion, so that the catalog refuses it once the queue may be open again.
    pub(crate) fn guard(self, deletion: CatalogCommand) -> CatalogCommand {
        match self.deadline {
            Some(deadline) => CatalogCommand::Before {
                deadline,
                command: Box::new(deletion),
            },
            None => deletion,
        }
    }
}

impl CatalogApi<'_> {
    /// Closes a queue; `None` if `condition` does not hold.
    pub(crate) async fn close(
        self,
        catalog: &Catalog,
        queue: &Queue,
        condition: CloseIf,
    ) -> GroupResult<Option<Closed>> {
        if !catalog.has(Feature::ClosedDeletes) {
            return Ok(Ok(Some(Closed { deadline: None })));
        }
        if queue
            .partitions()
            .any(|partition| partition.moving.is_some())
        {
            return Ok(Err(moving(queue.name.as_str())));
        }

        // The deletion must be committed before the first partition opens again.
        let mut deadline = Timestamp::MAX;
        for index in 0..queue.partition_count() {
            let partition = queue.partition(index);
            let close = Close {
                queue: partition.id,
                condition,
            };
            match self.context.commit_bare(partition.group, close).await? {
                Ok(Some(partition_deadline)) => deadline = deadline.min(partition_deadline),
                other => return Ok(other.map(|_| None)),
            }
        }
        Ok(Ok(Some(Closed {
            deadline: Some(deadline),
        })))
    }

    /// Deletes a queue unless it has messages.
    ///
    /// # Errors
    /// `queue_not_empty`, and those of `CatalogApi::delete`.
    pub async fn delete_empty_queue(
        self,
        principal: Principal,
        name: Name,
        precondition: &Precondition,
    ) -> Result<(), ServiceError> {
        let name = self
            .may_change::<Queue>(principal, Action::Delete, name)
            .await?;
        let expect = resource::expect::<Queue>(&*self.context.fresh().await?, &name, precondition)?;

        let not_empty = |messages: &str| {
            let detail = format!("queue {name} has messages{messages}");
            ServiceError::problem("if_empty", "queue_not_empty", detail)
        };
        let left = self.counted_queue(principal, name.as_str()).await?;
        let left = left.counters.entries() + left.entries_left.unwrap_or(0);
        if left > 0 {
            return Err(not_empty(&format!(": {left}")));
        }

        let closed = self
            .context
            .locate(name.as_str(), |catalog, queue| async move {
                if catalog.has(Feature::ClosedDeletes) && is_used(&catalog, &queue.name) {
                    // Leave the queue open for its publishers. The catalog refuses the deletion,
                    // and names the resources that use the queue.
                    let deadline = Some(Timestamp(0));
                    return Ok(Ok((Some(Closed { deadline }), queue)));
                }
                let closed = self.close(&catalog, &queue, CloseIf::Empty).await?;
                Ok(closed.map(|closed| (closed, queue)))
            });
        let (closed, queue) = closed.await?;
        let closed = closed.ok_or_else(|| not_empty(""))?;

        // The version keeps a new queue of the same name from being deleted.
        let expect = match expect {
            Expect::Version(_) => expect,
            _ => Expect::Version(queue.settings.version),
        };
        let deletion = CatalogCommand::DeleteQueue { name, expect };
        self.auth().delete(principal, closed.guard(deletion)).await
    }
}

fn is_used(catalog: &Catalog, queue: &Name) -> bool {
    let subscriptions = exclusive_subscriptions(catalog, queue);
    subscriptions.is_none_or(|subscriptions| !subscriptions.is_empty())
        || !sources(catalog, queue).is_empty()
}
