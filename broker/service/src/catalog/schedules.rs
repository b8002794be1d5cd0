//! Schedules as named resources. [`crate::Jobs`] publishes their events.

pub(crate) mod event;
pub(crate) mod times;

use millrace_model::catalog::Schedule;
use millrace_model::config::schedule::ScheduleConfig;
use millrace_model::{Catalog, Feature, Timestamp};

use crate::catalog::resource::{AuthorizedPut, NamedResource};
use crate::messaging::transactions::check_for_destination;
use crate::{CatalogApi, Incoming, ServiceError};
use times::Times;

impl NamedResource for Schedule {
    async fn validate(
        change: AuthorizedPut<'_>,
        config: &mut ScheduleConfig,
    ) -> Result<(), ServiceError> {
        let auth = change.api.auth();
        auth.authorize_for(change.principal, config.to.as_ref())
            .await?;
        ServiceError::check(config.problems())
    }

    async fn check(
        change: AuthorizedPut<'_>,
        catalog: &Catalog,
        config: &ScheduleConfig,
    ) -> Result<(), ServiceError> {
        let context = change.api.context;
        let name = change.name;

        // A schedule may keep a stored expression that exceeds the limits for new ones.
        let stored = catalog.schedules.get(name);
        if stored.is_none_or(|stored| stored.settings.config.cron != config.cron) {
            let problem = config.cron.as_deref().and_then(times::length_problem);
            ServiceError::check(problem.into_iter().collect())?;
        }

        let times = Times::read(context.account(), config).await;
        let times = times.map_err(|problem| ServiceError::Problems(vec![problem]))?;
        let has_open_step = config.cron.as_deref().is_some_and(times::has_open_step);
        if has_open_step && !context.full_catalog().has(Feature::CronSteps) {
            let detail = format!(
                "a step without a range requires format {}: write `0-59/5` instead of `0/5`, or \
                 finish the cluster's upgrade",
                Feature::CronSteps.since()
            );
            return Err(ServiceError::problem("/cron", "invalid_schedule", detail));
        }

        let now = context.clock().now();
        if times.after(now).is_none() {
            let detail = "no date matches this expression: the schedule would never publish";
            return Err(ServiceError::problem("/cron", "invalid_schedule", detail));
        }

        let event = event::at(name, &config.event, now);
        let event = event
            .and_then(|event| check_for_destination(catalog, &config.to, Incoming::new(event)));
        event.map_err(|error| error.below("/event"))?;
        Ok(())
    }
}

impl CatalogApi<'_> {
    /// Returns when a schedule publishes its next event, if ever.
    pub async fn next_run(self, config: &ScheduleConfig) -> Option<Timestamp> {
        let times = Times::read(self.context.account(), config).await.ok()?;
        if !config.enabled {
            return None;
        }
        times.after(self.context.clock().now())
    }
}
