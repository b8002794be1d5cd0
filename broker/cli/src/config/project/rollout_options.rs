//! The options of a deployment or change, from a project file or from the broker's verdict.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Number, Value};

/// The value of one option. An invalid value must not stop an apply that does not use it, so it is
/// kept as it was written, and the broker refuses it once a rollout sends it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Setting<T> {
    Typed(T),
    /// `null`, or a value that is not a `T`.
    Verbatim(Value),
    #[default]
    #[serde(skip)]
    Absent,
}

impl<T> Setting<T> {
    /// Returns the value, if it has the option's type.
    pub(super) fn get(&self) -> Option<&T> {
        match self {
            Self::Typed(value) => Some(value),
            Self::Verbatim(_) | Self::Absent => None,
        }
    }

    pub(super) fn is_absent(&self) -> bool {
        matches!(self, Self::Absent)
    }

    /// Returns whether the option is written, with any value.
    pub(super) fn is_present(&self) -> bool {
        !self.is_absent()
    }

    /// Returns whether the option is written, and is not `null`.
    pub(super) fn has_value(&self) -> bool {
        !matches!(self, Self::Absent | Self::Verbatim(Value::Null))
    }

    /// Sets an absent option.
    pub(super) fn default_to(&mut self, value: T) {
        if self.is_absent() {
            *self = Self::Typed(value);
        }
    }
}

impl<T: PartialEq> Setting<T> {
    pub(super) fn is(&self, value: &T) -> bool {
        self.get() == Some(value)
    }

    /// Returns whether the option is written with anything but `value`.
    pub(super) fn differs_from(&self, value: &T) -> bool {
        self.is_present() && !self.is(value)
    }
}

/// Which events the new version gets.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Mode {
    Switch,
    Canary,
    Shadow,
}

/// What becomes of the plugin's state.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum OldState {
    Keep,
    Reset,
    Migrate,
}

/// The conditions under which the broker rolls a trial back, or promotes it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Guard {
    #[serde(skip_serializing_if = "Setting::is_absent")]
    pub(super) failures_percent: Setting<Number>,
    #[serde(skip_serializing_if = "Setting::is_absent")]
    pub(super) drift_percent: Setting<Number>,
    #[serde(skip_serializing_if = "Setting::is_absent")]
    pub(super) min_events: Setting<u64>,
    /// The length of a step. Without it, the trial stays open until it is promoted by hand.
    #[serde(skip_serializing_if = "Setting::is_absent")]
    pub(super) seconds: Setting<u32>,
    /// The limits that only the broker reads. They are sent as they are.
    #[serde(flatten)]
    others: Map<String, Value>,
}

impl Guard {
    /// Returns the percentage of the events that may fail.
    pub(super) fn failures_limit(&self) -> Option<f64> {
        self.failures_percent.get()?.as_f64()
    }

    /// Returns the percentage of the events that may get another result.
    pub(super) fn drift_limit(&self) -> Option<f64> {
        self.drift_percent.get()?.as_f64()
    }
}

/// The options of a deployment or change. The default is a plain switch.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct RolloutOptions {
    #[serde(skip_serializing_if = "Setting::is_absent")]
    pub(super) mode: Setting<Mode>,
    #[serde(skip_serializing_if = "Setting::is_absent")]
    pub(super) share_percent: Setting<u64>,
    /// The rising shares of a canary, in percent.
    #[serde(skip_serializing_if = "Setting::is_absent")]
    pub(super) steps: Setting<Vec<Number>>,
    #[serde(skip_serializing_if = "Setting::is_absent")]
    pub(super) guard: Setting<Guard>,
    /// Whether an event on which the new version fails gets the old result.
    #[serde(skip_serializing_if = "Setting::is_absent")]
    pub(super) fallback: Setting<bool>,
    /// The accepted permissions and objections.
    #[serde(skip_serializing_if = "Setting::is_absent")]
    accept: Setting<Vec<Setting<String>>>,
    #[serde(skip_serializing_if = "Setting::is_absent")]
    state: Setting<OldState>,
    #[serde(skip_serializing_if = "Setting::is_absent")]
    adopt_timers: Setting<bool>,
    /// The options that only a verdict has, also that of a newer broker. They are sent back as
    /// they are.
    #[serde(flatten)]
    others: Map<String, Value>,
}

impl RolloutOptions {
    /// Returns whether they say which events the new version gets.
    pub(super) fn has_mode(&self) -> bool {
        self.mode.is_present() || self.steps.is_present() || self.share_percent.is_present()
    }

    /// Returns whether any of them describes a trial.
    pub(super) fn describe_trial(&self) -> bool {
        self.has_mode() || self.guard.is_present() || self.fallback.is_present()
    }

    /// Removes those that describe a trial.
    pub(super) fn remove_trial(&mut self) {
        self.mode = Setting::Absent;
        self.steps = Setting::Absent;
        self.share_percent = Setting::Absent;
        self.guard = Setting::Absent;
        self.fallback = Setting::Absent;
    }

    /// Returns whether the version can be rolled back, or needs time, before it is in force.
    pub(super) fn is_trial(&self) -> bool {
        self.mode.differs_from(&Mode::Switch)
            || self.guard.is_present()
            || self.state.is(&OldState::Migrate)
    }

    pub(super) fn resets_state(&self) -> bool {
        self.state.is(&OldState::Reset)
    }

    /// Returns whether they do anything to the plugin's state other than keep it.
    pub(super) fn changes_state(&self) -> bool {
        self.state.differs_from(&OldState::Keep)
    }

    /// Returns whether they reset or migrate the state, or adopt the timers.
    pub(super) fn takes_over_state(&self) -> bool {
        self.changes_state() || self.adopt_timers.is(&true)
    }

    /// Returns the permissions and objections in `accept`.
    pub(super) fn accepted(&self) -> impl Iterator<Item = &str> {
        let names = self.accept.get().into_iter().flatten();
        names.filter_map(Setting::get).map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse(options: &Value) -> RolloutOptions {
        RolloutOptions::deserialize(options).expect("an object")
    }

    #[test]
    fn rollout_options_are_sent_as_they_were_written() {
        for options in [
            json!({}),
            json!({"steps": [10, 100], "guard": {"failures_percent": 5, "drift_percent": 0.5}}),
            json!({"mode": "canary", "share_percent": null, "guard": {"seconds": null}}),
            json!({"mode": "slow", "guard": [1], "accept": ["mixed", 5], "state": true}),
            json!({"step_seconds_max": 30, "guard": {"fuel_p99_ratio": 2, "second": 5}}),
        ] {
            assert_eq!(json!(parse(&options)), options);
        }
    }

    #[test]
    fn removing_the_trial_keeps_the_other_rollout_options() {
        let mut options = parse(&json!({
            "mode": "canary", "share_percent": 5, "steps": [5], "guard": {}, "fallback": true,
            "accept": ["mixed"], "state": "reset", "adopt_timers": true,
        }));
        assert!(options.is_trial() && options.resets_state());

        options.remove_trial();
        assert!(!options.is_trial());
        let remaining = json!({"accept": ["mixed"], "state": "reset", "adopt_timers": true});
        assert_eq!(json!(options), remaining);
    }
}
