//! Schedules: list, show, put, delete. [`crate::Jobs::follow_schedules`] publishes their events.

pub(crate) mod event;
pub(crate) mod times;

use std::sync::Arc;

use millrace_model::catalog::Schedule;
use millrace_model::command::CatalogCommand;
use millrace_model::schedule::ScheduleConfig;
use millrace_model::{Catalog, Feature, Name, Refusal, Revision, Timestamp};

use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::messaging::transactions::checked;
use crate::{CatalogApi, Incoming, Precondition, Principal, Put, ServiceError, Span};
use times::Times;

/// A schedule, and when its next event is published: never if there is no time.
pub type Scheduled = (Arc<Schedule>, Option<Timestamp>);

impl CatalogApi<'_> {
    /// Lists schedules by name, one more than [`Span::limit`] if there is one.
    ///
    /// # Errors
    /// What keeps the node from telling.
    pub async fn schedules(
        self,
        principal: Principal,
        span: Span<'_>,
    ) -> Result<Vec<Scheduled>, ServiceError> {
        self.auth()
            .authorize(principal, Action::List, Resource::Schedule(span.prefix))
            .await?;
        let found = span.of(&self.context.fresh().await?.schedules);
        let mut all = Vec::with_capacity(found.len());
        for schedule in found {
            all.push(self.scheduled(schedule).await);
        }
        Ok(all)
    }

    /// Shows a schedule.
    ///
    /// # Errors
    /// `schedule_not_found`, `invalid_name`, or what keeps the node from telling.
    pub async fn schedule(
        self,
        principal: Principal,
        name: &str,
    ) -> Result<Scheduled, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Schedule(name))
            .await?;
        let catalog = self.context.fresh().await?;
        let found = catalog.schedules.get(name).cloned();
        let missing = || lookup::missing("schedule", name, Refusal::ScheduleNotFound);
        Ok(self.scheduled(found.ok_or_else(missing)?).await)
    }

    /// Creates, changes or confirms a schedule.
    ///
    /// # Errors
    /// What is wrong with the configuration or the event, `queue_not_found`, `topic_not_found`,
    /// `precondition_failed`, `limit_reached`, or what keeps the catalog from being changed.
    pub async fn put_schedule(
        self,
        principal: Principal,
        name: Name,
        config: ScheduleConfig,
        precondition: &Precondition,
    ) -> Result<Put<Schedule>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Put, Resource::Schedule(name.as_str()))
            .await?;
        self.auth()
            .authorize_for(principal, config.to.as_ref())
            .await?;
        ServiceError::check(config.problems())?;
        let catalog = self.context.fresh().await?;
        // A schedule may keep a stored expression that exceeds the limits for new ones.
        let stored = catalog.schedules.get(&name);
        if stored.is_none_or(|stored| stored.settings.config.cron != config.cron) {
            let problem = config.cron.as_deref().and_then(times::length_problem);
            ServiceError::check(problem.into_iter().collect())?;
        }
        let times = Times::read(self.context.account(), &config).await;
        let times = times.map_err(|problem| ServiceError::Problems(vec![problem]))?;
        let has_open_step = config.cron.as_deref().is_some_and(times::has_open_step);
        if has_open_step && !self.context.full_catalog().has(Feature::CronSteps) {
            let detail = format!(
                "a step without a range requires format {}: write `0-59/5` instead of `0/5`, or \
                 finish the cluster's upgrade",
                Feature::CronSteps.since()
            );
            return Err(ServiceError::problem("/cron", "invalid_schedule", detail));
        }
        let now = self.context.clock().now();
        if times.after(now).is_none() {
            let detail = "no date matches this expression: the schedule would never publish";
            return Err(ServiceError::problem("/cron", "invalid_schedule", detail));
        }
        let event = event::at(&name, &config.event, now);
        let event = event.and_then(|event| checked(&catalog, &config.to, Incoming::new(event)));
        event.map_err(|denied| denied.below("/event"))?;
        let command = CatalogCommand::PutSchedule {
            expect: precondition.expect(version(&catalog, &name))?,
            name,
            config,
        };
        self.auth().put(principal, command).await
    }

    /// Deletes a schedule.
    ///
    /// # Errors
    /// `schedule_not_found`, `precondition_failed`, or what keeps the catalog from being changed.
    pub async fn delete_schedule(
        self,
        principal: Principal,
        name: Name,
        precondition: &Precondition,
    ) -> Result<(), ServiceError> {
        self.auth()
            .authorize(principal, Action::Delete, Resource::Schedule(name.as_str()))
            .await?;
        let expect = precondition.expect(version(&*self.context.fresh().await?, &name))?;
        self.auth()
            .delete(principal, CatalogCommand::DeleteSchedule { name, expect })
            .await
    }

    /// The schedule with the time of its next event.
    pub async fn scheduled(self, schedule: Arc<Schedule>) -> Scheduled {
        let config = &schedule.settings.config;
        let times = Times::read(self.context.account(), config).await;
        let times = times.ok().filter(|_| config.enabled);
        let next = times.and_then(|times| times.after(self.context.clock().now()));
        (schedule, next)
    }
}

fn version(catalog: &Catalog, name: &Name) -> Option<Revision> {
    Some(catalog.schedules.get(name)?.settings.version)
}
