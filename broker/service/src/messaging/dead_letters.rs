//! Redrives dead letters, purges queues and deletes single messages.

use millrace_model::catalog::Queue;
use millrace_model::jobs::redrive::{RedriveCursor, RedriveProgress};
use millrace_model::log::command::{EraseMessages, Purge, Redrive, RedriveStep};
use millrace_model::log::query::{HeldPage, MessageHolder};
use millrace_model::{Catalog, Feature, Name, Query, Refusal, limit};

use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::base::lookup;
use crate::context::idempotency::{Execution, numbers};
use crate::{IdempotencyKey, Messaging, Principal, ServiceError};

/// The destination and size of a redrive.
#[derive(Clone, Debug)]
pub struct RedriveRequest {
    /// The queue to move the dead letters to. By default each returns to its source queue.
    pub to: Option<Name>,
    /// The maximum number of messages to move.
    pub max: u32,
}

impl Messaging<'_> {
    /// Moves dead letters out of a queue, and returns their number.
    ///
    /// # Errors
    /// `queue_not_found`, `invalid_name`, `out_of_range`, `cannot_redrive`, `kinds_differ`,
    /// `queue_moving`, or an availability error.
    pub async fn redrive(
        self,
        principal: Principal,
        queue: &str,
        request: &RedriveRequest,
        key: Option<IdempotencyKey>,
    ) -> Result<u64, ServiceError> {
        self.auth()
            .authorize(principal, Action::Redrive, Resource::Queue(queue))
            .await?;
        if let Some(to) = &request.to {
            self.authorize_moving(principal, queue, to).await?;
        }
        self.auth()
            .audit(principal, Action::Redrive, Resource::Queue(queue))
            .await?;

        let max = limit::REDRIVE_MESSAGES_MAX;
        ServiceError::check_range("/max", request.max.into(), 1, max.into())?;
        self.context.await_arrival(queue).await?;

        // Each step is bounded, and may find only entries that have to stay.
        let mut moved = 0;
        let mut cursor = None;
        let mut is_repeat = false;
        for number in 0.. {
            let left = u64::from(request.max) - moved;
            let key = key.map(|key| key.step(number));
            let step = self.redrive_step(queue, request, left, cursor.as_ref(), key);
            let has_more = match step.await? {
                Execution::First(step) => {
                    moved += step.moved;
                    cursor = step.next;
                    cursor.is_some()
                }
                // The record of a step has no cursor, so the next new step starts at the front.
                Execution::Repeat(record) => {
                    let [count, has_more] = numbers(&record)?;
                    moved += count;
                    cursor = None;
                    is_repeat = true;
                    has_more == 1
                }
            };
            if !has_more || moved >= u64::from(request.max) {
                break;
            }
        }

        // The steps leave out those dead letters of links that the state machine cannot move.
        let left = u64::from(request.max).saturating_sub(moved);
        if request.to.is_none() && !is_repeat && left > 0 {
            moved += Box::pin(self.redrive_to_links(principal, queue, None, left)).await?;
        }
        Ok(moved)
    }

    /// Moves at most `left` dead letters from `cursor` on. At format 1 the first step is the last.
    async fn redrive_step(
        self,
        queue: &str,
        request: &RedriveRequest,
        left: u64,
        cursor: Option<&RedriveCursor>,
        key: Option<IdempotencyKey>,
    ) -> Result<Execution<RedriveProgress>, ServiceError> {
        let step = self.context.locate(queue, |catalog, queue| async move {
            let mut redrive = command(&catalog, &queue, request)?;
            redrive.max = u32::try_from(left).unwrap_or(request.max);
            if !catalog.has(Feature::RedriveCursor) {
                let moved = self.context.commit_bare(queue.group, redrive).await?;
                let step = moved.map(|moved| RedriveProgress { moved, next: None });
                return Ok(step.map(Execution::First));
            }
            let cursor = cursor.cloned();
            let step = RedriveStep { redrive, cursor };
            self.context.commit_once(&queue, key, step).await
        });
        step.await
    }

    /// Authorizes moving a queue's messages to `to`. The caller could read them there, so it needs
    /// the right to receive from the source.
    pub(crate) async fn authorize_moving(
        self,
        principal: Principal,
        queue: &str,
        to: &Name,
    ) -> Result<(), ServiceError> {
        self.auth()
            .authorize(principal, Action::Receive, Resource::Queue(queue))
            .await?;
        self.auth()
            .authorize(principal, Action::Send, Resource::Queue(to.as_str()))
            .await
    }

    /// Deletes all entries of a queue, and returns their number. A retry with `key` deletes
    /// nothing, and gets the first count.
    ///
    /// # Errors
    /// `queue_not_found`, `invalid_name`, `queue_moving`, or an availability error.
    pub async fn purge(
        self,
        principal: Principal,
        queue: &str,
        key: Option<IdempotencyKey>,
    ) -> Result<u64, ServiceError> {
        self.auth()
            .authorize_audited(principal, Action::Purge, Resource::Queue(queue))
            .await?;

        let mut total = 0;
        for index in 0..self.partition_count(queue).await? {
            let purged = self.context.locate(queue, |_, queue| async move {
                let queue = queue.partition(index);
                let purge = Purge {
                    queue: queue.id,
                    sequence: None,
                };
                self.context.commit_once(queue, key, purge).await
            });
            total += purged.await?.count()?;
        }
        Ok(total)
    }

    /// Deletes one message that is not leased.
    ///
    /// # Errors
    /// `queue_not_found`, `invalid_name`, `message_not_found`, `message_leased`, `queue_moving`, or
    /// an availability error.
    pub async fn cancel(
        self,
        principal: Principal,
        queue: &str,
        sequence: u64,
    ) -> Result<(), ServiceError> {
        self.auth()
            .authorize(principal, Action::Purge, Resource::Queue(queue))
            .await?;
        self.context.learn_partition(queue, sequence).await?;
        let purged = self.context.locate(queue, |_, queue| async move {
            let queue = queue.partition_with(sequence);
            let purge = Purge {
                queue: queue.id,
                sequence: Some(sequence),
            };
            self.context.commit_bare(queue.group, purge).await
        });
        match purged.await? {
            0 => Err(Refusal::MessageNotFound(sequence).into()),
            _ => Ok(()),
        }
    }

    /// Deletes one acked message that its queue keeps for a rewind.
    ///
    /// # Errors
    /// As [`Self::cancel`], and `upgrade_first`.
    pub async fn purge_rewindable(
        self,
        principal: Principal,
        queue: &str,
        sequence: u64,
    ) -> Result<(), ServiceError> {
        self.auth()
            .authorize_audited(principal, Action::Purge, Resource::Queue(queue))
            .await?;
        let catalog = self.context.fresh().await?;
        check_feature(&catalog, Feature::Erasure, "deleting a rewindable message")?;

        let purged = self.context.locate(queue, |_, queue| async move {
            let queue = queue.partition_with(sequence);
            let holder = MessageHolder::Rewindable(queue.id);
            let query = Query::Held {
                holder,
                from: sequence,
                limit: 1,
            };
            let page: HeldPage = match self.context.read(queue.group, query).await? {
                Ok(page) => page,
                Err(refusal) => return Ok(Err(refusal)),
            };

            let found = page
                .messages
                .iter()
                .filter(|message| message.sequence == sequence);
            let messages = found.map(|message| (sequence, message.payload)).collect();
            let erase = EraseMessages { holder, messages };
            self.context.commit_bare(queue.group, erase).await
        });
        match purged.await? {
            0 => Err(Refusal::MessageNotFound(sequence).into()),
            _ => Ok(()),
        }
    }
}

pub(super) fn command(
    catalog: &Catalog,
    queue: &Queue,
    request: &RedriveRequest,
) -> Result<Redrive, ServiceError> {
    let to = request.to.as_ref();
    let to = to.map(|name| lookup::queue(catalog, name.as_str()));
    let to = to.transpose()?;
    if let Some(to) = to {
        check_same_kind(queue, to)?;
    }

    // Like deliveries, messages for a moving queue go to its old group, which forwards them. If the
    // old group is this one, they go to the new group.
    let remote = to.filter(|to| to.group != queue.group);
    let group = remote.map(|to| match to.delivered_to() {
        group if group != queue.group => group,
        _ => to.group,
    });

    Ok(Redrive {
        queue: queue.id,
        to: to.map(|to| to.id),
        group,
        revision: catalog.revision,
        max: request.max,
    })
}

/// Refuses a redrive between queues of different kinds, or out of a partitioned queue.
pub(crate) fn check_same_kind(from: &Queue, to: &Queue) -> Result<(), ServiceError> {
    if from.is_partitioned() {
        return Err(Refusal::CannotRedrive(format!(
            "queue {:?} has `partitions`, and cannot be redriven",
            from.name
        ))
        .into());
    }
    if from.settings.config.kind == to.settings.config.kind {
        return Ok(());
    }
    let reason = format!(
        "queues {:?} and {:?} must be of the same `kind`",
        from.name, to.name
    );
    Err(Refusal::KindsDiffer(reason).into())
}
