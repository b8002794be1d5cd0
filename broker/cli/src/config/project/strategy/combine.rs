//! Combines the rollouts of the members of a change into one.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::{FAILURES_PERCENT, STEP_EVENTS, Strategy, TRIAL_OPTIONS, describe};
use crate::config::key::Key;

/// A default step is judged after this long at the latest, so that three fit the default wait.
const STEP_SECONDS_MAX: u32 = 150;

impl Strategy {
    /// Returns the options that a whole change takes.
    pub(in crate::config::project) fn trial_options(&self) -> Value {
        let mut options = self.options.clone().unwrap_or_default();
        options
            .retain(|name, _| name == "step_seconds_max" || TRIAL_OPTIONS.contains(&name.as_str()));
        options.into()
    }

    /// Returns a trial that is as cautious as each of those that the file asks for, if it has any.
    pub(in crate::config::project) fn most_cautious(requested: &[(Key, Self)]) -> Option<Self> {
        let trials = Vec::from_iter(requested.iter().filter(|(_, strategy)| strategy.is_trial()));
        let (key, first) = trials
            .iter()
            .min_by_key(|(_, strategy)| first_share(&strategy.trial_options()))?;
        let all = Vec::from_iter(trials.iter().map(|(_, strategy)| strategy.trial_options()));
        let mut options = first.trial_options();

        if all.len() > 1 {
            let share = first_share(&options);
            let guard = strictest_guard(&all);
            options = match share {
                0 => json!({"mode": "shadow"}),
                _ if guard["seconds"].is_null() => {
                    json!({"mode": "canary", "share_percent": share})
                }
                _ => json!({"steps": BTreeSet::from_iter(all.iter().flat_map(shares))}),
            };
            options["guard"] = guard;
        }
        // A stateful member has no fallback, but the others need theirs.
        let refuses_fallback = all.iter().all(|trial| trial["fallback"] == false);
        if first_share(&options) > 0 {
            options["fallback"] = json!(!refuses_fallback);
        }

        Some(Self {
            text: format!("{} (as {key} asks)", describe(&options)),
            options: options.as_object().cloned(),
        })
    }

    /// Returns the rollout of members whose file asks for no trial. One that needs a guarded switch
    /// rules out a canary, and so does state that a canary would split.
    pub(in crate::config::project) fn common_default(
        defaults: &[&Self],
        splits_state: bool,
    ) -> Self {
        let trials = defaults.iter().filter(|strategy| strategy.is_trial());
        let Some(trial) = trials.max_by_key(|strategy| first_share(&strategy.trial_options()))
        else {
            return Self::switch(defaults.first().map_or("switch", |switch| &switch.text));
        };

        let mut text = trial.text.clone();
        let mut options = trial
            .trial_options()
            .as_object()
            .cloned()
            .unwrap_or_default();
        if splits_state && options.remove("steps").is_some() {
            text = describe(&options.clone().into());
        }
        options.insert("fallback".to_owned(), true.into());
        options.insert("step_seconds_max".to_owned(), STEP_SECONDS_MAX.into());
        Self {
            text,
            options: Some(options),
        }
    }
}

/// Returns the shares of events through which a trial goes, in percent.
fn shares(options: &Value) -> Vec<u64> {
    match (options["steps"].as_array(), options["mode"].as_str()) {
        (Some(steps), _) => steps.iter().filter_map(Value::as_u64).collect(),
        (_, Some("shadow")) => vec![0],
        (_, Some("canary")) => vec![options["share_percent"].as_u64().unwrap_or(10)],
        _ => vec![100],
    }
}

fn first_share(options: &Value) -> u64 {
    shares(options).first().copied().unwrap_or(100)
}

/// Returns the lowest limits and the longest waits of all guards.
fn strictest_guard(trials: &[Value]) -> Value {
    let values = |name: &'static str| trials.iter().map(move |trial| &trial["guard"][name]);
    let mut guard = Map::new();

    for (name, default) in [
        ("failures_percent", Some(FAILURES_PERCENT)),
        ("drift_percent", None),
        ("fuel_p99_ratio", None),
    ] {
        let limits = values(name).filter_map(|limit| limit.as_f64().or(default));
        guard.extend(
            limits
                .reduce(f64::min)
                .map(|lowest| (name.to_owned(), json!(lowest))),
        );
    }

    let events = values("min_events").map(|events| events.as_u64().unwrap_or(STEP_EVENTS));
    guard.insert("min_events".to_owned(), json!(events.max()));

    // A shadow that promoted itself would skip the canaries of the others.
    let shadows = trials
        .iter()
        .filter(|trial| first_share(trial) == 0)
        .count();
    let seconds: Option<Vec<u64>> = values("seconds").map(Value::as_u64).collect();
    if let Some(seconds) = seconds.filter(|_| shadows == 0 || shadows == trials.len()) {
        guard.insert("seconds".to_owned(), json!(seconds.into_iter().max()));
    }
    guard.into()
}
