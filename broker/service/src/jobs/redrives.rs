//! Starts, cancels and lists redrive tasks. The state machine runs them, on the leader's ticks.

use millrace_model::jobs::redrive::RedriveTask;
use millrace_model::log::command::{StartRedrive, StopRedrive};
use millrace_model::{Name, Query, Refusal, limit};

use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::context::idempotency::{Execution, numbers};
use crate::messaging::dead_letters::check_same_kind;
use crate::{IdempotencyKey, Jobs, Principal, ServiceError};

/// The parameters of a redrive that runs in the background.
#[derive(Clone, Debug)]
pub struct BackgroundRedrive {
    /// The queue to move the dead letters to. By default each returns to its source queue.
    pub to: Option<Name>,
    /// The maximum number of messages per second.
    pub per_second: Option<u32>,
    /// The maximum number of messages in total.
    pub max: Option<u64>,
}

impl Jobs<'_> {
    /// Starts to redrive the dead letters of a queue. A retry with `key` gets the current state of
    /// the first redrive.
    ///
    /// # Errors
    /// `queue_not_found`, `invalid_name`, `out_of_range`, `cannot_redrive`, `kinds_differ`,
    /// `redrive_running`, `queue_moving`, or an availability error.
    pub async fn start_redrive(
        self,
        principal: Principal,
        queue: &str,
        request: &BackgroundRedrive,
        key: Option<IdempotencyKey>,
    ) -> Result<RedriveTask, ServiceError> {
        self.auth()
            .authorize(principal, Action::Redrive, Resource::Queue(queue))
            .await?;
        if let Some(to) = &request.to {
            self.messaging()
                .authorize_moving(principal, queue, to)
                .await?;
        }

        let rate_max = limit::REDRIVES_PER_SECOND_MAX.into();
        ServiceError::check_range(
            "/per_second",
            request.per_second.unwrap_or(1).into(),
            1,
            rate_max,
        )?;
        ServiceError::check_range("/max", request.max.unwrap_or(1), 1, u64::MAX)?;

        self.auth()
            .audit(principal, Action::Redrive, Resource::Queue(queue))
            .await?;

        // A redrive needs both queues in one group.
        let catalog = self.context.fresh().await?;
        if let Some((from, to)) = catalog.queues.get(queue).zip(request.to.as_ref()) {
            // Check first, so that a request which will be refused moves no queue.
            check_same_kind(from, lookup::queue(&catalog, to.as_str())?)?;
            let tasks = self.redrives(Principal::BROKER, queue).await?;
            // The first call may only wait for a move that is under way.
            for _ in 0..2 {
                if !tasks.iter().any(RedriveTask::is_running) {
                    self.catalog().bring_together([&from.name, to]).await?;
                }
            }
        }

        if request.to.is_none() {
            self.messaging().check_paced_redrive(queue)?;
        }

        let started = self.context.locate(queue, |catalog, queue| async move {
            let to = request.to.as_ref();
            let to = to.map(|name| lookup::queue(&catalog, name.as_str()));
            let to = to.transpose()?;
            if let Some(to) = to {
                check_same_kind(&queue, to)?;
            }
            if let Some(remote) = to.filter(|to| to.group != queue.group) {
                let reason = format!(
                    "queue {:?} is in another data group: omit `per_second`, or move the queue \
                     with `millrace cluster move`",
                    remote.name
                );
                return Err(Refusal::CannotRedrive(reason).into());
            }

            let start = StartRedrive {
                queue: queue.id,
                to: to.map(|to| (to.id, to.name.clone())),
                per_second: request.per_second,
                max: request.max,
            };
            self.context.commit_once(&queue, key, start).await
        });

        match started.await? {
            Execution::First(task) => Ok(task),
            Execution::Repeat(record) => {
                let [id] = numbers(&record)?;
                self.redrive_task(Principal::BROKER, queue, id).await
            }
        }
    }

    /// Cancels a redrive. Messages that it has moved stay where they are.
    ///
    /// # Errors
    /// `queue_not_found`, `invalid_name`, `redrive_not_found`, `queue_moving`, or an availability
    /// error.
    pub async fn stop_redrive(
        self,
        principal: Principal,
        queue: &str,
        id: u64,
    ) -> Result<RedriveTask, ServiceError> {
        self.auth()
            .authorize_audited(principal, Action::Redrive, Resource::Queue(queue))
            .await?;
        let stopped = self.context.locate(queue, |_, queue| async move {
            let stop = StopRedrive {
                queue: queue.id,
                id,
            };
            self.context.commit_bare(queue.group, stop).await
        });
        stopped.await
    }

    /// Lists the recent redrives of a queue, oldest first.
    ///
    /// # Errors
    /// `queue_not_found`, `invalid_name`, `queue_moving`, or an availability error.
    pub async fn redrives(
        self,
        principal: Principal,
        queue: &str,
    ) -> Result<Vec<RedriveTask>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Queue(queue))
            .await?;
        let tasks = self.context.locate(queue, |_, queue| {
            self.context.read(queue.group, Query::Redrives(queue.id))
        });
        tasks.await
    }

    /// Returns the redrive with this id.
    ///
    /// # Errors
    /// As [`Self::redrives`], and `redrive_not_found`.
    pub async fn redrive_task(
        self,
        principal: Principal,
        queue: &str,
        id: u64,
    ) -> Result<RedriveTask, ServiceError> {
        let mut redrives = self.redrives(principal, queue).await?.into_iter();
        let task = redrives.find(|redrive| redrive.id == id);
        Ok(task.ok_or(Refusal::RedriveNotFound(id))?)
    }
}
