//! Which version of a subscription or admission runs, and which changes an open trial forbids.
//!
//! A version has up to three roles. The *baseline* is the version from before a trial, which a
//! rollback restores. The *trial* version is the new one. The *active* version is the one that
//! backtests compare with, and that a redo runs by default:
//!
//! | phase | events handled by the trial version | active version |
//! |---|---|---|
//! | no trial | | baseline |
//! | migration | none, until it has converted the state | baseline |
//! | shadow | none; its results are only compared | baseline |
//! | canary | 1 to 99 % | baseline |
//! | guarded switch | all | trial |
//!
//! A configuration shows the baseline as `plugin` even during a guarded switch. To learn which
//! version runs, ask [`Phase`], which reads the roles from [`Versions`].

use std::borrow::Cow;

use millrace_model::catalog::{Subscription, Topic};
use millrace_model::config::pipeline::label;
use millrace_model::config::routing::Routing;
use millrace_model::config::subscription::{Canary, PluginBinding};
use millrace_model::filter::FilterConfig;
use millrace_model::rollout::deployment::Candidates;
use millrace_model::rollout::version::Versions;
use millrace_model::{Catalog, SubscriptionConfig};

use crate::ServiceError;

/// The versions of a subscription or admission, by their roles.
#[derive(Debug)]
pub(crate) struct Phase<'c> {
    versions: Cow<'c, Versions>,
    /// The settings of the open trial or migration.
    canary: Option<&'c Canary>,
}

impl<'c> Phase<'c> {
    /// Returns the phase of a stored subscription.
    pub(crate) fn of(catalog: &Catalog, subscription: &'c Subscription) -> Self {
        Self {
            versions: catalog.versions_of(subscription),
            canary: subscription.settings.config.canary.as_ref(),
        }
    }

    /// Returns the phase of a stored topic's admission.
    pub(crate) fn of_admission(catalog: &Catalog, topic: &'c Topic) -> Self {
        Self {
            versions: catalog.versions_of_topic(topic),
            canary: topic.settings.config.admission_canary.as_ref(),
        }
    }

    /// Returns the phase that a subscription would be in if this configuration were stored.
    pub(crate) fn of_config(config: &'c SubscriptionConfig) -> Self {
        let canary = config.canary.as_ref();
        let mut versions = Versions::default();
        // Timers have no influence on the roles.
        versions.select(config.routing(), canary, &|_| false);
        Self {
            versions: Cow::Owned(versions),
            canary,
        }
    }

    /// Returns the version from before the open trial, or the only version if there is no trial.
    pub(crate) fn baseline(&self) -> &Routing {
        self.version(self.versions.baseline)
    }

    /// Returns the version on trial. A migration is not a trial, since nothing is compared.
    pub(crate) fn trial(&self) -> Option<&Routing> {
        self.trial_settings()?;
        Some(self.version(self.versions.trial?.version))
    }

    /// Returns the trial version during a guarded switch, and otherwise the baseline.
    pub(crate) fn active(&self) -> &Routing {
        let first_running = self.versions.active_versions().next();
        self.version(first_running.unwrap_or(self.versions.baseline))
    }

    fn version(&self, number: u64) -> &Routing {
        let version = self.versions.get(number);
        &version.expect("a version with a role is kept").routing
    }

    /// Returns the guard, steps and other settings of the open trial.
    pub(crate) fn trial_settings(&self) -> Option<&'c Canary> {
        self.canary.filter(|canary| !canary.migrates)
    }

    /// Returns the percentage of the events that the trial version handles.
    fn trial_share(&self) -> u8 {
        self.versions.trial.map_or(0, |trial| trial.share_percent)
    }

    /// Returns whether the trial version handles events, so that its guard can roll it back.
    pub(crate) fn is_guarded(&self) -> bool {
        self.trial_share() > 0
    }

    /// Returns whether two versions share the events.
    pub(crate) fn is_canary(&self) -> bool {
        self.versions.active_versions().count() > 1
    }

    /// Returns whether the trial version handles all events.
    pub(crate) fn is_guarded_switch(&self) -> bool {
        self.is_guarded() && !self.is_canary()
    }

    /// Returns the plugins of the one version that handles all events.
    ///
    /// # Errors
    /// `deployment_open` during a canary, where there is no such version.
    pub(crate) fn single_version(&self) -> Result<&[PluginBinding], ServiceError> {
        if self.is_canary() {
            return Err(deployment_open(format!(
                "a canary handles {} % of the events: name the version, or end the trial first",
                self.trial_share()
            )));
        }
        Ok(&self.active().stages)
    }

    /// Checks that a list of plugins is enough to identify a running version. It is not if a canary
    /// has the plugins of the baseline, but its own destinations.
    pub(crate) fn check_distinct(&self) -> Result<(), ServiceError> {
        let has_same_plugins = self
            .trial()
            .is_some_and(|trial| trial.stages == self.baseline().stages);
        let has_own_destinations = self.canary.is_some_and(|canary| canary.to.is_some());

        if self.is_canary() && has_same_plugins && has_own_destinations {
            let detail =
                "a canary has the same plugins with other destinations: end the trial first";
            return Err(deployment_open(detail.to_owned()));
        }
        Ok(())
    }

    /// A request can name plugins and omit their configurations. Returns the stages from which
    /// those are taken: the trial version's if only it has the requested plugins, and otherwise the
    /// active version's.
    pub(crate) fn config_source(&self, requested: &Candidates<'_>) -> &[PluginBinding] {
        let active = self.active();
        if let Some(trial) = self.trial()
            && has_plugins(&trial.stages, requested)
            && !has_plugins(&active.stages, requested)
        {
            return &trial.stages;
        }
        &active.stages
    }

    /// As [`Self::config_source`], for a redo, which must not guess between two running versions.
    ///
    /// # Errors
    /// `deployment_open` if the request omits a configuration, and both versions of a canary have
    /// the requested plugins.
    pub(crate) fn config_source_for_single_version(
        &self,
        requested: &Candidates<'_>,
    ) -> Result<&[PluginBinding], ServiceError> {
        let omits_config = requested
            .stages()
            .iter()
            .any(|stage| stage.config.is_none());
        let matches = |version: &Routing| has_plugins(&version.stages, requested);
        let matches_both = matches(self.baseline()) && self.trial().is_some_and(matches);

        if self.is_canary() && omits_config && matches_both {
            let detail = "a canary has the same plugin with another configuration: name the \
                          configuration, or end the trial first";
            return Err(deployment_open(detail.to_owned()));
        }
        Ok(self.config_source(requested))
    }

    /// Completes `stages` to a version. The filter and destinations are those of the baseline or
    /// the trial version if only that one has these stages, and otherwise those of the active one.
    pub(crate) fn routing_for(&self, stages: &[PluginBinding]) -> Routing {
        let matches_baseline = *self.baseline().stages == *stages;
        let matching_trial = self.trial().filter(|trial| *trial.stages == *stages);
        let source = match (matches_baseline, matching_trial) {
            (true, None) => self.baseline(),
            (false, Some(trial)) => trial,
            (true, Some(_)) | (false, None) => self.active(),
        };

        Routing {
            filter: source.filter.clone(),
            stages: stages.into(),
            to: source.to.clone(),
        }
    }
}

/// Returns whether `stages` are the requested plugin versions in order, whatever their
/// configurations.
pub(super) fn has_plugins(stages: &[PluginBinding], requested: &Candidates<'_>) -> bool {
    let requested = requested
        .stages()
        .iter()
        .map(|stage| (&stage.name, &stage.version));
    stages
        .iter()
        .map(|stage| (&stage.name, &stage.version))
        .eq(requested)
}

/// The fields `plugin` and `canary` of a configuration, before or after a write.
#[derive(Clone, Copy)]
pub(super) struct Plugins<'c> {
    pub(super) stages: &'c [PluginBinding],
    pub(super) canary: Option<&'c Canary>,
}

/// Refuses a change of plugins that the open trial would overwrite, or that would skip a migration.
pub(super) fn check_change(before: Plugins<'_>, after: Plugins<'_>) -> Result<(), ServiceError> {
    let Some(open_canary) = before.canary else {
        return Ok(());
    };
    let version = label(open_canary.stages());
    let changes_baseline = before.stages != after.stages;
    let continued_canary = after
        .canary
        .filter(|canary| canary.stages() == open_canary.stages());

    // A promotion replaces the baseline, and so would discard the change.
    if continued_canary.is_some() && changes_baseline {
        return Err(deployment_open(format!(
            "the open trial (new version: {version}) would overwrite this change of plugins: \
             promote it or roll it back first"
        )));
    }

    // A migrating version must not get events before it has converted the state.
    let becomes_trial = continued_canary.is_some_and(|canary| !canary.migrates);
    let becomes_baseline =
        after.canary.is_none() && changes_baseline && after.stages == open_canary.stages();
    if open_canary.migrates && (becomes_trial || becomes_baseline) {
        return Err(deployment_open(format!(
            "{version} is migrating the state: wait until it has taken over"
        )));
    }
    Ok(())
}

/// Refuses a change of the filter or destinations while a trial has its own, since a promotion
/// would overwrite the change.
pub(super) fn check_filter_and_destinations(
    before: &SubscriptionConfig,
    after: &SubscriptionConfig,
) -> Result<(), ServiceError> {
    let (Some(open_canary), Some(_)) = (&before.canary, &after.canary) else {
        return Ok(());
    };

    let has_own_destinations = before.canary_to() != &before.to;
    let has_own_filter = open_canary.filter.is_some();
    let new_filter = FilterConfig::following(after.filter.as_ref(), before.filter.as_ref());
    let part = if has_own_destinations && before.to != after.to {
        "destinations"
    } else if has_own_filter && before.filter != new_filter {
        "filter"
    } else {
        return Ok(());
    };

    Err(deployment_open(format!(
        "the open trial has its own {part}, which would overwrite this change: promote it or roll \
         it back first"
    )))
}

/// Returns the error for a request that has to wait until a trial or migration has ended.
pub(crate) fn deployment_open(detail: String) -> ServiceError {
    ServiceError::problem("", "deployment_open", detail)
}

#[cfg(test)]
mod tests {
    use millrace_model::Pipeline;
    use millrace_model::config::guard::Guard;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_migration_cannot_become_a_trial() {
        let stages = |version: &str| -> Vec<PluginBinding> {
            serde_json::from_value(json!([{"name": "p", "version": version}])).expect("stages")
        };
        let old = stages("1");
        let trial = Canary::new(Pipeline::from(&stages("2")[..]), 0, Guard::default());
        let migration = Canary {
            migrates: true,
            ..trial.clone()
        };
        let with = |canary| Plugins {
            stages: &old,
            canary,
        };
        let allows = |after| check_change(with(Some(&migration)), with(after)).is_ok();
        assert_eq!(
            [Some(&trial), Some(&migration), None].map(allows),
            [false, true, true]
        );
    }
}
