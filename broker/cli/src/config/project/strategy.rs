//! How a changed routing replaces the one in force.

use serde::{Deserialize, Serialize};

use super::rollout_options::{Mode, RolloutOptions};

/// The settings that are only correct together with a version. A trial would run one of the two
/// versions under the other's setting.
pub(super) const COUPLED: [&str; 3] = ["run", "unmatched", "schema"];

/// How a version is rolled out.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Strategy {
    /// A description for the plan.
    pub(super) text: String,
    /// The options of the deployment; `None` if one `PUT` writes the version with the settings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) options: Option<RolloutOptions>,
}

impl Strategy {
    pub(super) fn switch(text: &str) -> Self {
        Self {
            text: text.to_owned(),
            options: Some(RolloutOptions::default()),
        }
    }

    /// Drops the trial, and keeps the other options.
    pub(super) fn make_immediate(&mut self) {
        if let Some(options) = &mut self.options {
            options.remove_trial();
            "switch".clone_into(&mut self.text);
        }
    }

    /// Returns whether the version can be rolled back, or needs time, before it is in force.
    pub(super) fn is_trial(&self) -> bool {
        self.options.as_ref().is_some_and(RolloutOptions::is_trial)
    }

    pub(super) fn is_shadow(&self) -> bool {
        let options = self.options.as_ref();
        options.is_some_and(|options| options.mode.is(&Mode::Shadow))
    }

    pub(super) fn resets_state(&self) -> bool {
        self.options
            .as_ref()
            .is_some_and(RolloutOptions::resets_state)
    }
}
