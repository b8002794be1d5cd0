//! How a changed routing replaces the one in force, and what the file's `rollout` says about that.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::file::Rollout;

/// The settings that are only correct together with a version. A trial would run one of the two
/// versions under the other's setting.
pub(super) const COUPLED: [&str; 3] = ["run", "unmatched", "schema"];

/// The options of `rollout` that describe a trial.
const TRIAL_OPTIONS: [&str; 5] = ["mode", "steps", "share_percent", "guard", "fallback"];

/// How a version is rolled out.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Strategy {
    /// A description for the plan.
    pub(super) text: String,
    /// The options of the deployment; `None` if one `PUT` writes the version with the settings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) options: Option<Map<String, Value>>,
}

impl Strategy {
    pub(super) fn switch(text: &str) -> Self {
        Self {
            text: text.to_owned(),
            options: Some(Map::new()),
        }
    }

    /// Drops the trial, and keeps the other options.
    pub(super) fn make_immediate(&mut self) {
        if let Some(options) = &mut self.options {
            options.retain(|name, _| !TRIAL_OPTIONS.contains(&name.as_str()));
            "switch".clone_into(&mut self.text);
        }
    }

    /// Returns whether the version can be rolled back, or needs time, before it is in force.
    pub(super) fn is_trial(&self) -> bool {
        let mut options = self.options.iter().flatten();
        options.any(|(name, value)| match name.as_str() {
            "mode" => value != "switch",
            "state" => value == "migrate",
            other => other == "guard",
        })
    }

    pub(super) fn is_shadow(&self) -> bool {
        let mode = self
            .options
            .as_ref()
            .and_then(|options| options.get("mode"));
        mode.is_some_and(|mode| mode == "shadow")
    }

    pub(super) fn resets_state(&self) -> bool {
        let state = self.options.as_ref().and_then(|it| it.get("state"));
        state.is_some_and(|it| it == "reset")
    }
}

/// Returns whether a deployment does anything to the plugin's state other than keep it.
pub(super) fn changes_state(options: &Map<String, Value>) -> bool {
    options.get("state").is_some_and(|it| it != "keep")
}

/// Returns whether a deployment resets or migrates the state, or adopts the timers.
pub(super) fn takes_over_state(options: &Map<String, Value>) -> bool {
    changes_state(options)
        || options
            .get("adopt_timers")
            .is_some_and(|adopts| adopts == true)
}

/// Returns whether the file has an option that describes a trial.
pub(super) fn asks_for_trial(rollout: &Rollout) -> bool {
    let Rollout::Options(options) = rollout else {
        return false;
    };
    TRIAL_OPTIONS.iter().any(|name| options.contains_key(*name))
}

/// Returns the permissions and objections in `rollout.accept`.
pub(super) fn accepted(rollout: &Rollout) -> impl Iterator<Item = &str> {
    let names = match rollout {
        Rollout::Options(options) => options.get("accept").and_then(Value::as_array),
        Rollout::Switch => None,
    };
    names.into_iter().flatten().filter_map(Value::as_str)
}
