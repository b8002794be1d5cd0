//! Deployments: the history of a subscription's plugin versions, with the reason for each change.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::auth::audit::Actor;
use crate::base::id::{Revision, SubscriptionId};
use crate::config::canary::steps_problem;
use crate::config::guard::Guard;
pub use crate::config::permissions::Permissions;
use crate::config::pipeline::{Pipeline, PluginBinding};
use crate::config::routing::OwnFilter;
use crate::config::subscription::{Canary, Destinations};
use crate::filter::FilterConfig;
use crate::problem::Problem;
pub use crate::rollout::candidate::{Candidate, Candidates, VersionRequest};
use crate::rollout::score::{DeploymentId, Figures};
use crate::time::Timestamp;

/// A change of the plugin or canary of a subscription, or of a topic's admission. It holds for
/// every event that the topic's group accepts after it adopted the change, and for none before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployment {
    /// Its number: the first of a subscription is 1.
    pub number: u64,
    /// The revision of the catalog that made it.
    pub revision: Revision,
    /// When it was made.
    pub at: Timestamp,
    /// Who made it; `None` if a guard made the broker do it.
    pub by: Option<Actor>,
    /// The version that the change set.
    #[serde(default, rename = "plugin")]
    pub pipeline: Pipeline,
    /// The canary that the change set; `None` if the subscription has none since.
    pub canary: Option<Canary>,
    /// The reason that was given for the change.
    pub reason: Option<String>,
    /// The canary's score when it ended.
    pub score: Option<Figures>,
    /// The handling of the previous plugin's state.
    pub old_state: OldState,
    /// Whether it is the first one of a subscription that ran without a plugin until then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows_no_plugin: bool,
    /// The destinations that it set, if it changed them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<Destinations>,
    /// The destinations before it, if it changed them or an update has changed their names since.
    /// A rollback restores them. An update that only replaces a queue outlasts a rollback.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_to: Option<Destinations>,
    /// The number of the version that it deployed or tried. Stored from format 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// The number of the version that was in force before it, or beside its trial.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_version: Option<u64>,
}

/// The recorded details of a change of plugins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeploymentDetails {
    /// The reason.
    pub reason: Option<String>,
    /// The score of the canary that ends with this deployment.
    pub score: Option<Figures>,
    /// The handling of the previous plugin's state.
    pub old_state: OldState,
    /// Whether a change of the destinations or the filter is a deployment even with the same
    /// plugins.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(rename = "deploys_destinations")]
    pub deploys_routing: bool,
    /// Whether all timers are assigned to the new version.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adopts_timers: bool,
}

impl DeploymentDetails {
    pub(crate) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// The state of a deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = DeploymentState)]
pub enum State {
    /// The version is being tested, as a canary or a shadow.
    Running,
    /// The version handles all events, or did until a later deployment.
    Promoted,
    /// The previous version was restored.
    RolledBack,
    /// Another deployment replaced it.
    Replaced,
}

impl Deployment {
    /// The deployment of a history whose two versions are being compared.
    #[must_use]
    pub fn on_trial(subscription: SubscriptionId, all: &[Self]) -> Option<DeploymentId> {
        let last = all.last()?;
        let canary = last.canary.as_ref().filter(|canary| !canary.migrates);
        canary.map(|_| DeploymentId {
            subscription,
            number: last.number,
        })
    }

    /// The version from before the deployment at `index` of a history; for a canary, the one that
    /// kept running beside it. `None` if there was none, or it is no longer in the history.
    #[must_use]
    pub fn previous(history: &[Self], index: usize) -> Option<&[PluginBinding]> {
        let deployment = &history[index];
        match index.checked_sub(1) {
            _ if deployment.canary.is_some() => Some(&deployment.pipeline),
            Some(before) => Some(&history[before].pipeline),
            None => deployment.follows_no_plugin.then_some(&[]),
        }
    }

    /// The destinations of [`Self::previous`], unless they are the current ones.
    #[must_use]
    pub fn previous_destinations(history: &[Self], index: usize) -> Option<&Destinations> {
        // The previous version runs on during a trial, and its destinations can change.
        let since = if history[index].canary.is_some() {
            index + 1
        } else {
            index
        };
        history[since..]
            .iter()
            .find_map(|deployment| deployment.previous_to.as_ref())
    }

    /// The destinations of [`Self::deployed`], if they differ from the previous ones.
    #[must_use]
    pub fn deployed_destinations(&self) -> Option<&Destinations> {
        self.canary
            .as_ref()
            .map_or(&self.to, |canary| &canary.to)
            .as_ref()
    }

    /// The version that is deployed: the canary, if there is one.
    #[must_use]
    pub fn deployed(&self) -> &[PluginBinding] {
        self.canary.as_ref().map_or(&self.pipeline, Canary::stages)
    }

    /// Whether it is known to have put another version in force.
    #[must_use]
    pub fn changes_version(&self) -> bool {
        self.canary.is_none() && self.version != self.previous_version
    }

    /// The state of the deployment at `index` of a history, and the deployment that ended it.
    #[must_use]
    pub fn state_at(history: &[Self], index: usize) -> (State, Option<&Self>) {
        let deployment = &history[index];
        let later = &history[index + 1..];

        // A trial runs until the next deployment, whatever that changes.
        if let Some(canary) = &deployment.canary {
            return match later.first() {
                Some(end) => (deployment.state_after_trial(canary, end), Some(end)),
                None => (State::Running, None),
            };
        }

        // Any other deployment stays until one puts another version in force.
        let end = later.iter().find(|next| {
            next.pipeline != deployment.pipeline || next.to.is_some() || next.changes_version()
        });
        let previous_pipeline = Self::previous(history, index);
        let state = match end {
            None => State::Promoted,
            Some(end) if deployment.is_undone_by(end, previous_pipeline) => State::RolledBack,
            Some(_) => State::Replaced,
        };
        (state, end)
    }

    /// Whether `end` restores the version that was in force before this deployment, whose plugins
    /// were `previous_pipeline`.
    fn is_undone_by(&self, end: &Self, previous_pipeline: Option<&[PluginBinding]>) -> bool {
        if Some(&end.pipeline[..]) != previous_pipeline {
            return false;
        }

        match &end.to {
            Some(_) => end.to == self.previous_to,
            // Only the filter has changed.
            None if end.pipeline == self.pipeline => end.version == self.previous_version,
            None => true,
        }
    }

    /// The state of this deployment's trial of `canary`, given the deployment that ended it.
    fn state_after_trial(&self, canary: &Canary, end: &Self) -> State {
        if end.canary.is_some() {
            return State::Replaced;
        }
        if canary.filter.is_some() && !end.changes_version() {
            return State::RolledBack;
        }

        // A version that migrates its own state stays deployed if the migration fails.
        let keeps_pipeline = end.pipeline == self.pipeline;
        if canary.migrates && keeps_pipeline && end.old_state.is_kept() {
            return State::RolledBack;
        }

        let has_canary_stages = end.pipeline[..] == *canary.stages();
        let has_canary_destinations = canary.to.is_none() || end.to == canary.to;
        if has_canary_stages && has_canary_destinations {
            State::Promoted
        } else if keeps_pipeline {
            State::RolledBack
        } else {
            State::Replaced
        }
    }
}

/// How a version replaces the current one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// Handles all events immediately. With a guard, it is compared with the current version for a
    /// while, and rolled back if it violates the guard.
    #[default]
    Switch,
    /// Runs on every event in the background; its decisions are ignored.
    Shadow,
    /// Handles a share of the events.
    Canary,
}

impl Mode {
    /// The mode of a canary.
    #[must_use]
    pub fn of(canary: Option<&Canary>) -> Self {
        match canary {
            Some(canary) if canary.is_shadow() => Self::Shadow,
            Some(canary) if (1..=99).contains(&canary.share_percent) => Self::Canary,
            _ => Self::Switch,
        }
    }
}

/// What happens to the state of a plugin when another version takes over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum OldState {
    /// The new version keeps the state.
    #[default]
    Keep,
    /// The new version starts with an empty state.
    Reset,
    /// The new version migrates the state, and takes over when it has finished. If the migration
    /// fails, the current version continues.
    Migrate,
}

impl OldState {
    /// Whether the next version keeps the state.
    #[must_use]
    pub fn is_kept(&self) -> bool {
        *self == Self::Keep
    }
}

/// A new plugin, version or configuration for a subscription.
#[derive(Clone, Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Deploy {
    /// The plugin to deploy.
    #[serde(default)]
    #[schema(nullable = false)]
    pub plugin: Option<Candidate>,
    /// Instead of `plugin`, a pipeline; empty for no plugin.
    #[serde(default)]
    #[schema(nullable = false, max_items = 8)]
    pub plugins: Option<Vec<Candidate>>,
    /// The destinations of the version, as in a subscription. Default: those that it has on trial,
    /// or else the current ones.
    #[serde(default)]
    #[schema(nullable = false)]
    pub to: Option<Destinations>,
    /// The filter of the version; `null` for none. Default: as for `to`.
    #[serde(default, deserialize_with = "OwnFilter::read")]
    #[schema(value_type = Option<FilterConfig>)]
    pub filter: Option<OwnFilter>,
    /// Instead of the fields above, the number of a kept version.
    #[serde(default, deserialize_with = "crate::whole::optional")]
    #[schema(minimum = 1)]
    pub use_version: Option<u64>,
    /// How it replaces the current version. Default: immediately.
    #[serde(default)]
    pub mode: Mode,
    /// The share of the events that a canary handles, 1 to 100 percent; 10 when absent.
    #[serde(default, deserialize_with = "crate::whole::optional")]
    #[schema(minimum = 1, maximum = 100)]
    pub share_percent: Option<u8>,
    /// Conditions for an automatic rollback. The default for a canary or a shadow is `{}`.
    #[serde(default)]
    pub guard: Option<Guard>,
    /// Whether the version in force handles the events on which a canary or guarded switch fails.
    /// Default: as in the open trial, or else no.
    #[serde(default)]
    pub fallback: Option<bool>,
    /// Starts a canary at the first of these shares, raises it whenever the guard has held for its
    /// `seconds` (600 by default), and promotes it after the last. Default: those of the open
    /// trial.
    #[serde(default)]
    #[schema(value_type = Option<Vec<u32>>, max_items = 10)]
    pub steps: Option<Vec<u8>>,
    /// After this many seconds, a step is judged even without the guard's `min_events`.
    #[serde(default, deserialize_with = "crate::whole::optional")]
    #[schema(maximum = 4_294_967_295_u32)]
    pub step_seconds_max: Option<u32>,
    /// Assigns all pending timers to the version, also those that it does not fit. Their outputs
    /// can then miss a redaction that has moved.
    #[serde(default)]
    pub adopt_timers: bool,
    /// The reason, recorded in the history. At most 1,024 bytes.
    #[serde(default)]
    pub reason: Option<String>,
    /// What happens to the state of the plugin.
    #[serde(default)]
    pub state: OldState,
    /// The additional permissions of the new version ([`Permissions::added`]) that the caller
    /// accepts, and what the guard lets pass, as in a canary.
    #[serde(default)]
    pub accept: Vec<String>,
}

impl Deploy {
    /// The version to deploy.
    #[must_use]
    pub fn wanted(&self) -> VersionRequest<'_> {
        VersionRequest {
            stages: Candidates::of(self.plugin.as_ref(), self.plugins.as_deref()),
            filter: self.filter.as_ref(),
            to: self.to.as_ref(),
            number: self.use_version,
            may_be_empty: self.adopt_timers,
        }
    }

    /// The share of the first step.
    #[must_use]
    pub fn first_step(&self) -> Option<u8> {
        self.steps.as_ref()?.first().copied()
    }

    /// The version's initial share of events; `None` if it replaces the current one outright.
    ///
    /// # Errors
    /// A [`Problem`] if `share_percent` is out of range or conflicts with the mode.
    pub fn share(&self) -> Result<Option<u8>, Problem> {
        let wrong = |code: &str, detail: &str| Problem::new("/share_percent", code, detail);
        let steps = self.steps.as_deref().unwrap_or_default();
        steps_problem("/steps", steps).map_or(Ok(()), Err)?;
        match (self.mode, self.share_percent) {
            (Mode::Switch | Mode::Canary, None) if !steps.is_empty() => Ok(self.first_step()),
            _ if !steps.is_empty() => {
                let detail = "the steps set the share of a canary: omit the share and the mode";
                Err(Problem::new("/steps", "conflicting_settings", detail))
            }
            (Mode::Canary, None) => Ok(Some(SHARE_PERCENT_DEFAULT)),
            (Mode::Canary, Some(share @ 1..=100)) => Ok(Some(share)),
            (Mode::Canary, Some(_)) => {
                let detail = "must be 1 to 100; use `shadow` for a version that handles no events";
                Err(wrong("out_of_range", detail))
            }
            (_, Some(_)) => Err(wrong("conflicting_settings", "only a `canary` has a share")),
            (Mode::Shadow, None) => Ok(Some(0)),
            (Mode::Switch, None) => Ok(self.guard.as_ref().map(|_| 100)),
        }
    }
}

/// [`Deploy::share_percent`] of a canary when it is absent.
const SHARE_PERCENT_DEFAULT: u8 = 10;

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::document::JsonDocument;

    /// A history of plugins, by version, and canaries.
    fn history(all: &[(&str, Option<&str>)]) -> Vec<Deployment> {
        let binding = |version: &str| PluginBinding {
            lookups: Default::default(),
            name: "router".parse().expect("a name"),
            version: version.to_owned(),
            config: JsonDocument(Value::Null),
        };
        let canary = |version: &str| Canary::new(binding(version).into(), 10, Guard::default());
        let numbered = (1..).zip(all);
        let deployment = |(number, (plugin, other)): (u64, &(&str, Option<&str>))| Deployment {
            number,
            revision: Revision(number),
            at: Timestamp(number),
            by: None,
            pipeline: binding(plugin).into(),
            canary: other.map(canary),
            reason: None,
            score: None,
            old_state: OldState::Keep,
            follows_no_plugin: false,
            to: None,
            previous_to: None,
            version: None,
            previous_version: None,
        };
        numbered.map(deployment).collect()
    }

    #[test]
    fn the_history_shows_how_each_deployment_ended() {
        let all = history(&[
            ("1", None),
            ("1", Some("2")),
            ("2", None),
            ("1", None),
            ("1", Some("3")),
            ("1", Some("4")),
            ("1", None),
            ("5", None),
            ("5", Some("6")),
        ]);
        let fates = (0..all.len()).map(|place| {
            let (state, end) = Deployment::state_at(&all, place);
            (state, end.map(|end| end.number))
        });
        let expected = [
            (State::Replaced, Some(3)),
            (State::Promoted, Some(3)),
            (State::RolledBack, Some(4)),
            (State::Replaced, Some(8)),
            (State::Replaced, Some(6)),
            (State::RolledBack, Some(7)),
            (State::Replaced, Some(8)),
            (State::Promoted, None),
            (State::Running, None),
        ];
        assert_eq!(fates.collect::<Vec<_>>(), expected);
    }
}
