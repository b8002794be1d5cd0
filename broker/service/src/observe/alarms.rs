//! Alarms: their configuration, and test runs against the history.
//!
//! `evaluate` runs at the end of each period. `view` selects an alarm's objects and reads their
//! series, within the limits of `shares`. `rule` decides whether it fires, and `changes` finds the
//! transitions to record. `states` reads the results, and `notifiers` serves the notifications.

mod changes;
mod evaluate;
mod notifiers;
mod rule;
mod shares;
mod states;
mod targets;
mod view;

use millrace_model::catalog::{Alarm, Silence};
use millrace_model::observe::alarm::{AlarmConfig, SilenceConfig};
use millrace_model::observe::metric::Object;
use millrace_model::{Account, Feature, Refusal, limit};

use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::catalog::resource::{AuthorizedPut, NamedResource};
use crate::{Auth, Observe, Principal, ServiceError};
use targets::Targets;
use view::View;

pub use rule::Episode;
pub(crate) use shares::Shares;
pub use states::{AlarmState, AlarmStates, AlarmStatesQuery, AlarmView};

/// The series that older nodes do not know, each with the feature that has added it.
const LATER_SERIES: [(&str, Feature); 7] = [
    ("node.sick", Feature::Health),
    ("topic.dropped_early", Feature::Health),
    ("node.clean_as_of_seconds", Feature::Scrubs),
    ("node.scrub_overdue", Feature::Scrubs),
    ("topic.arrived", Feature::FieldChanges),
    ("topic.changed_fields", Feature::FieldChanges),
    ("topic.forwarded", Feature::FieldChanges),
];

/// When an alarm would have fired.
#[derive(Debug)]
pub struct AlarmTrial {
    /// How many objects it watches.
    pub objects: usize,
    /// Each time, with the object; the first [`limit::ALARM_OBJECTS_MAX`].
    pub episodes: Vec<(String, Episode)>,
    /// Whether there may be others: there were more times, or more than
    /// [`limit::ALARM_CHECK_OBJECTS_MAX`] objects.
    pub is_partial: bool,
    /// How far apart the values of the past were, in seconds.
    pub step_seconds: u64,
}

impl NamedResource for Alarm {
    async fn validate(
        change: AuthorizedPut<'_>,
        config: &mut AlarmConfig,
    ) -> Result<(), ServiceError> {
        validate(change.api.auth(), change.principal, config).await?;
        config.note.normalize();
        for notifier in &config.notify {
            let notifier = Resource::Notifier(notifier.as_str());
            change.authorize(Action::Use, notifier).await?;
        }
        Ok(())
    }
}

impl NamedResource for Silence {
    async fn validate(
        change: AuthorizedPut<'_>,
        config: &mut SilenceConfig,
    ) -> Result<(), ServiceError> {
        ServiceError::check(config.problems())?;
        let account = change.api.context.account();
        shorten(account, &mut config.alarm)?;
        Ok(shorten(account, &mut config.object)?)
    }
}

impl Observe<'_> {
    /// Computes when an alarm would have fired in the last hours, and stores nothing.
    ///
    /// # Errors
    /// What is wrong with the configuration, `other_account`, `default_account_only`, `forbidden`,
    /// or `overloaded`.
    pub async fn try_alarm(
        self,
        principal: Principal,
        mut config: AlarmConfig,
        hours: u64,
    ) -> Result<AlarmTrial, ServiceError> {
        validate(self.auth(), principal, &mut config).await?;
        // Two weeks of many queues take a moment: one at a time.
        let _turn = self.state.alarm_checks.acquire().await;
        let owned = self.scoped_for(principal);
        let tried = tokio::task::spawn_blocking(move || owned.part().try_now(&config, hours));
        tried
            .await
            .map_err(|_| ServiceError::bug("an alarm test panicked"))
    }

    fn try_now(self, config: &AlarmConfig, hours: u64) -> AlarmTrial {
        let now = self.context.clock().now().0 / 1_000;
        let view = View::new(self, config, now.saturating_sub(hours * 3_600), now);
        let catalog = self.context.log().catalog();
        let targets = Targets::seen(&catalog, self.context.account());

        let episodes_max = limit::ALARM_OBJECTS_MAX;
        let mut objects = 0;
        let mut episodes = Vec::new();
        let mut is_partial = false;
        for object in view::watched(self, config, usize::MAX, &targets) {
            objects += 1;

            // Objects beyond the limits are only counted.
            if objects > limit::ALARM_CHECK_OBJECTS_MAX || episodes.len() >= episodes_max {
                is_partial = true;
                continue;
            }

            if let Some(line) = view.line(&object) {
                for episode in rule::episodes(config, &line, now) {
                    episodes.push((object.name.clone(), episode));
                }
            }
        }

        is_partial |= episodes.len() > episodes_max;
        episodes.truncate(episodes_max);
        AlarmTrial {
            objects,
            episodes,
            is_partial,
            step_seconds: view.step(),
        }
    }
}

/// Validates an alarm, shortens its names, and authorizes reading the resources that it watches.
/// Only an alarm of the default account can watch the broker itself or other accounts.
async fn validate(
    auth: Auth<'_>,
    principal: Principal,
    config: &mut AlarmConfig,
) -> Result<(), ServiceError> {
    ServiceError::check(config.problems())?;

    if config.object() == Some(Object::Link) {
        check_feature(
            &auth.context.full_catalog(),
            Feature::Links,
            "an alarm on links",
        )?;
    }
    let mut later_series = LATER_SERIES.iter();
    let feature = match later_series.find(|(series, _)| *series == config.metric) {
        Some((_, feature)) => Some(*feature),
        None => (config.object() == Some(Object::User)).then_some(Feature::Health),
    };
    if let Some(feature) = feature {
        let catalog = auth.context.full_catalog();
        check_feature(&catalog, feature, "an alarm on this series")?;
    }

    let account = auth.context.account();
    if let Some(object) = config.object()
        && config.is_on_broker()
        && !account.is_default()
    {
        return Err(Refusal::DefaultAccountOnly(object.name().to_owned()).into());
    }

    shorten(account, &mut config.matches)?;
    if let Some(except) = &mut config.except {
        shorten(account, except)?;
    }

    auth.authorize(principal, Action::Get, view::of(config))
        .await
}

/// Strips the account's own number from a name pattern. Only the default account may name others.
fn shorten(account: Account, names: &mut String) -> Result<(), Refusal> {
    *names = account.short(&account.full(names)).into_owned();
    if Account::split(names).0.is_some() && !account.is_default() {
        return Err(Refusal::OtherAccount(format!(
            "{names:?} belongs to another account: an alarm can only watch resources of \
                     its own account"
        )));
    }
    Ok(())
}
