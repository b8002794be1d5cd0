//! The state of a deployment: which version handles the events of a subscription or admission.
//!
//! A configuration stores the version from before a trial as `plugin`, and the new one as `canary`,
//! even if the new one handles all events. Use [`Phase`] instead of reading those fields.

use millrace_model::SubscriptionConfig;
use millrace_model::config::pipeline::label;
use millrace_model::config::routing::Routing;
use millrace_model::config::subscription::{Canary, PluginBinding};
use millrace_model::filter::FilterConfig;
use millrace_model::rollout::deployment::Candidates;

use crate::ServiceError;

/// The state of a deployment, with the version on trial.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Phase<'c> {
    /// No trial is open.
    Settled,
    /// The new version is compared, and handles no events.
    Shadow(&'c Canary),
    /// Each version handles a share of the events.
    Canary(&'c Canary),
    /// The new version handles all events. The previous one is kept for a rollback.
    GuardedSwitch(&'c Canary),
    /// The new version converts the state, and then takes over.
    Migration,
}

/// The fields `plugin` and `canary` of a configuration.
#[derive(Clone, Copy)]
pub(super) struct Plugins<'c> {
    pub(super) stages: &'c [PluginBinding],
    pub(super) canary: Option<&'c Canary>,
}

impl<'c> Phase<'c> {
    pub(crate) fn of(canary: Option<&'c Canary>) -> Self {
        match canary {
            None => Self::Settled,
            Some(it) if it.migrates => Self::Migration,
            Some(it) if it.share_percent == 0 => Self::Shadow(it),
            Some(it) if it.share_percent < 100 => Self::Canary(it),
            Some(it) => Self::GuardedSwitch(it),
        }
    }

    /// Returns the version in force, given the `stored` one. It is the baseline of a backtest.
    pub(crate) fn in_force(self, stored: &'c [PluginBinding]) -> &'c [PluginBinding] {
        match self {
            Self::GuardedSwitch(it) => it.stages(),
            Self::Settled | Self::Shadow(_) | Self::Canary(_) | Self::Migration => stored,
        }
    }

    /// As [`Self::in_force`], for work that gives all events to one version.
    ///
    /// # Errors
    /// `deployment_open` while two versions share the events.
    pub(crate) fn sole(
        self,
        stored: &'c [PluginBinding],
    ) -> Result<&'c [PluginBinding], ServiceError> {
        let Self::Canary(canary) = self else {
            return Ok(self.in_force(stored));
        };
        Err(open(format!(
            "a canary handles {} % of the events: name the version, or end the trial first",
            canary.share_percent
        )))
    }

    /// Refuses work that names a version by its plugins, while two with the same plugins share the
    /// events.
    pub(crate) fn check_distinct(self, stored: &[PluginBinding]) -> Result<(), ServiceError> {
        match self {
            Self::Canary(it) if it.stages() == stored && it.to.is_some() => Err(open(
                "a canary has the same plugins with other destinations: end the trial first"
                    .to_owned(),
            )),
            _ => Ok(()),
        }
    }

    /// Returns the version whose configurations a backtest or redo of `wanted` inherits. That is
    /// the trial version if it alone has the requested plugin versions, and otherwise the one in
    /// force.
    pub(crate) fn inherited(
        self,
        stored: &'c [PluginBinding],
        wanted: &Candidates<'_>,
    ) -> &'c [PluginBinding] {
        let in_force = self.in_force(stored);
        let tried = self.trial().map(Canary::stages);
        let tried = tried.filter(|it| names(wanted, it) && !names(wanted, in_force));
        tried.unwrap_or(in_force)
    }

    /// As [`Self::inherited`], for work that gives all events to one version.
    ///
    /// # Errors
    /// `deployment_open` if `wanted` could mean either of two versions that share the events.
    pub(crate) fn inherited_by_sole(
        self,
        stored: &'c [PluginBinding],
        wanted: &Candidates<'_>,
    ) -> Result<&'c [PluginBinding], ServiceError> {
        let lacks_config = wanted.stages().iter().any(|it| it.config.is_none());
        match self {
            Self::Canary(it)
                if lacks_config && names(wanted, it.stages()) && names(wanted, stored) =>
            {
                let detail = "a canary has the same plugin with another configuration: name the \
                              configuration, or end the trial first";
                Err(open(detail.to_owned()))
            }
            _ => Ok(self.inherited(stored, wanted)),
        }
    }

    /// Returns the version that is being compared.
    pub(crate) fn trial(self) -> Option<&'c Canary> {
        match self {
            Self::Shadow(it) | Self::Canary(it) | Self::GuardedSwitch(it) => Some(it),
            Self::Settled | Self::Migration => None,
        }
    }

    /// Returns whether a version handles events that its guard can still roll back.
    pub(crate) fn is_guarded(self) -> bool {
        matches!(self, Self::Canary(_) | Self::GuardedSwitch(_))
    }
}

/// Returns whether a request names the plugin versions of `stages`, whatever their configurations.
pub(super) fn names(wanted: &Candidates<'_>, stages: &[PluginBinding]) -> bool {
    let named = wanted.stages().iter().map(|it| (&it.name, &it.version));
    stages.iter().map(|it| (&it.name, &it.version)).eq(named)
}

/// Refuses a change of plugins that the open trial would overwrite, or that would skip a migration.
pub(super) fn check_change(before: Plugins<'_>, after: Plugins<'_>) -> Result<(), ServiceError> {
    let Some(canary) = before.canary else {
        return Ok(());
    };
    let (version, is_changed) = (label(canary.stages()), before.stages != after.stages);
    let kept = after.canary.filter(|it| it.stages() == canary.stages());
    let skips_migration = match after.canary {
        Some(_) => kept.is_some_and(|it| !it.migrates),
        None => is_changed && after.stages == canary.stages(),
    };
    match kept {
        Some(_) if is_changed => Err(open(format!(
            "the open trial (new version: {version}) would overwrite this change of plugins: \
             promote it or roll it back first"
        ))),
        _ if canary.migrates && skips_migration => Err(open(format!(
            "{version} is migrating the state: wait until it has taken over"
        ))),
        _ => Ok(()),
    }
}

/// Refuses a change of the filter or destinations that a promotion would overwrite.
pub(super) fn check_own_parts(
    before: &SubscriptionConfig,
    after: &SubscriptionConfig,
) -> Result<(), ServiceError> {
    let Some(canary) = before.canary.as_ref().filter(|_| after.canary.is_some()) else {
        return Ok(());
    };
    let filter = FilterConfig::following(after.filter.as_ref(), before.filter.as_ref());
    let part = if before.canary_to() != &before.to && before.to != after.to {
        "destinations"
    } else if canary.filter.is_some() && before.filter != filter {
        "filter"
    } else {
        return Ok(());
    };
    Err(open(format!(
        "the open trial has its own {part}, which would overwrite this change: promote it or roll \
         it back first"
    )))
}

/// Returns the version with these plugins, for a request that names no filter and no destinations.
/// Those come from the trial version if it alone has these plugins, and otherwise from the one in
/// force.
pub(crate) fn routing_of(config: &SubscriptionConfig, stages: &[PluginBinding]) -> Routing {
    let phase = Phase::of(config.canary.as_ref());
    let is_tried = phase.trial().is_some_and(|it| it.stages() == stages);
    let is_stored = config.stages() == stages;
    let has_new = match phase {
        Phase::GuardedSwitch(_) => is_tried || !is_stored,
        _ => is_tried && !is_stored,
    };
    let (stored, trial) = (config.routing(), phase.trial().filter(|_| has_new));
    Routing {
        stages: stages.into(),
        ..trial.map(|it| it.routing(&stored)).unwrap_or(stored)
    }
}

pub(crate) fn open(detail: String) -> ServiceError {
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
