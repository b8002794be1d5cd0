//! Alarms: list, show, put, delete, and try on the past. [`crate::Observe::follow_alarms`] looks at them.

mod changes;
mod evaluate;
mod notifiers;
mod rule;
mod shares;
mod silences;
mod states;
mod targets;
mod view;

use std::sync::Arc;

use millrace_model::alarm::AlarmConfig;
use millrace_model::catalog::{Alarm, Named, SharedMap};
use millrace_model::command::CatalogCommand;
use millrace_model::{Account, Name, Refusal, Revision, limit};

use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::{Observe, Precondition, Principal, Put, ServiceError, Span};
use targets::Targets;
use view::View;

pub use rule::Episode;
pub(crate) use shares::Shares;
pub use states::{AlarmState, AlarmStates, AlarmStatesQuery, AlarmView};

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

impl Observe<'_> {
    /// Lists alarms by name, one more than [`Span::limit`] if there is one.
    ///
    /// # Errors
    /// `forbidden`, or what keeps the node from telling.
    pub async fn alarms(
        self,
        principal: Principal,
        span: Span<'_>,
    ) -> Result<Vec<Arc<Alarm>>, ServiceError> {
        self.auth()
            .authorize(principal, Action::List, Resource::Alarm(span.prefix))
            .await?;
        Ok(span.of(&self.context.fresh().await?.alarms))
    }

    /// Shows an alarm.
    ///
    /// # Errors
    /// `forbidden`, `alarm_not_found`, `invalid_name`, or what keeps the node from telling.
    pub async fn alarm(self, principal: Principal, name: &str) -> Result<Arc<Alarm>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Alarm(name))
            .await?;
        let found = self.context.fresh().await?.alarms.get(name).cloned();
        found.ok_or_else(|| lookup::missing("alarm", name, Refusal::AlarmNotFound))
    }

    /// Creates, changes or confirms an alarm.
    ///
    /// # Errors
    /// `forbidden`, what is wrong with the configuration, `other_account`, `default_account_only`,
    /// `notifier_not_found`, `precondition_failed`, `limit_reached`, or what keeps the catalog from
    /// being changed.
    pub async fn put_alarm(
        self,
        principal: Principal,
        name: Name,
        config: AlarmConfig,
        precondition: &Precondition,
    ) -> Result<Put<Alarm>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Put, Resource::Alarm(name.as_str()))
            .await?;
        ServiceError::check(config.problems())?;
        let config = self.own_alarm(config)?;
        self.auth()
            .authorize(principal, Action::Get, view::of(&config))
            .await?;
        for notifier in &config.notify {
            self.auth()
                .authorize(
                    principal,
                    Action::Use,
                    Resource::Notifier(notifier.as_str()),
                )
                .await?;
        }
        let command = CatalogCommand::PutAlarm {
            expect: precondition.expect(version(&self.context.fresh().await?.alarms, &name))?,
            name,
            config,
        };
        self.auth().put(principal, command).await
    }

    /// The alarm with the names that this account gives to things. An alarm can watch only its
    /// account's things; an alarm of the default account can watch everything.
    fn own_alarm(self, mut config: AlarmConfig) -> Result<AlarmConfig, Refusal> {
        if let Some(object) = config.object().filter(|_| config.is_on_broker())
            && !self.context.account().is_default()
        {
            return Err(Refusal::DefaultAccountOnly(object.word().to_owned()));
        }
        self.own_names(&mut config.matches)?;
        config
            .except
            .as_mut()
            .map_or(Ok(()), |it| self.own_names(it))?;
        Ok(config)
    }

    /// Strips this account's number from a name pattern. Names of other accounts are refused,
    /// except in the default account.
    fn own_names(self, names: &mut String) -> Result<(), Refusal> {
        *names = self
            .context
            .account()
            .short(&self.context.account().full(names))
            .into_owned();
        match Account::split(names) {
            (Some(_), _) if !self.context.account().is_default() => {
                Err(Refusal::OtherAccount(format!(
                    "{names:?} belongs to another account: an alarm can only watch resources of \
                     its own account"
                )))
            }
            _ => Ok(()),
        }
    }

    /// Deletes an alarm. Whoever was told that it fires is told that it does no more.
    ///
    /// # Errors
    /// `forbidden`, `alarm_not_found`, `already_exists` for one that every account has,
    /// `precondition_failed`, or what keeps the catalog from being changed.
    pub async fn delete_alarm(
        self,
        principal: Principal,
        name: Name,
        precondition: &Precondition,
    ) -> Result<(), ServiceError> {
        self.auth()
            .authorize(principal, Action::Delete, Resource::Alarm(name.as_str()))
            .await?;
        let expect = precondition.expect(version(&self.context.fresh().await?.alarms, &name))?;
        self.auth()
            .delete(principal, CatalogCommand::DeleteAlarm { name, expect })
            .await
    }

    /// Tells when an alarm would have fired in the last hours, and stores nothing.
    ///
    /// # Errors
    /// What is wrong with the configuration, `other_account`, `default_account_only`, `forbidden`,
    /// or `overloaded`.
    pub async fn try_alarm(
        self,
        principal: Principal,
        config: AlarmConfig,
        hours: u64,
    ) -> Result<AlarmTrial, ServiceError> {
        ServiceError::check(config.problems())?;
        let config = self.own_alarm(config)?;
        self.auth()
            .authorize(principal, Action::Get, view::of(&config))
            .await?;
        // Two weeks of many queues take a moment: one at a time.
        let _turn = self.state.alarm_checks.acquire().await;
        let owned = self.overseen_by(principal);
        let tried = tokio::task::spawn_blocking(move || owned.part().try_now(&config, hours));
        tried
            .await
            .map_err(|_| ServiceError::bug("an alarm test panicked"))
    }

    fn try_now(self, config: &AlarmConfig, hours: u64) -> AlarmTrial {
        let now = self.context.clock().now().0 / 1_000;
        let view = View::new(self, config, (now.saturating_sub(hours * 3_600), now));
        let catalog = self.context.log().catalog();
        let things = Targets::seen(&catalog, self.context.account());
        let (mut objects, mut episodes, most) = (0, Vec::new(), limit::ALARM_OBJECTS_MAX);
        let mut is_partial = false;
        for object in view::watched(self, (config, usize::MAX), &things) {
            objects += 1;
            if objects > limit::ALARM_CHECK_OBJECTS_MAX || episodes.len() >= most {
                // The others are counted.
                is_partial = true;
                continue;
            }
            let line = view.line(&object);
            let found = line.map(|line| rule::episodes(config, &line, now));
            let found = found.into_iter().flatten();
            episodes.extend(found.map(|episode| (object.name.clone(), episode)));
        }
        is_partial |= episodes.len() > most;
        episodes.truncate(most);
        AlarmTrial {
            objects,
            episodes,
            is_partial,
            step_seconds: view.step(),
        }
    }
}

fn version<C>(all: &SharedMap<Name, Arc<Named<C>>>, name: &Name) -> Option<Revision> {
    Some(all.get(name)?.settings.version)
}
