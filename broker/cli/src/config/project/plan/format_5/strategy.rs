//! Chooses how a changed version replaces the one in force. A *switch* does so at once, and a
//! *canary* for a growing share of the events. A *guard* rolls the version back if too many fail.

use serde_json::{Map, Value, json};

use crate::config::key::Key;
use crate::config::project::file::Rollout;
use crate::config::project::impact::{Counts, VersionFacts};
use crate::config::project::strategy::{Strategy, accepted, asks_for_trial, takes_over_state};
use crate::output::count;

/// With fewer matching events in the last hour, a guard would wait for days.
const TRIAL_EVENTS_MIN: u64 = 200;

/// The percentages of events in the steps of the default canary.
const STEPS: [u8; 3] = [10, 50, 100];
const STEP_SECONDS: u32 = 60;

/// The defaults of the guard's `failures_percent` and `min_events` in the broker.
const FAILURES_PERCENT: f64 = 1.0;
const STEP_EVENTS: u64 = 20;

/// The inputs of [`Strategy::choose`], apart from the file's `rollout`.
pub(super) struct Situation<'s> {
    pub(super) facts: &'s VersionFacts,
    pub(super) counts: Option<&'s Counts>,
    pub(super) is_paused: bool,
    /// Whether the version is the one that the project last replaced.
    pub(super) is_revert: bool,
    /// A simultaneous change that rules out a trial: a setting of `COUPLED`, or new
    /// subscriptions or links that rely on the new version.
    pub(super) coupled: Option<&'s str>,
    /// Another routing change of the plan that the same events can meet.
    pub(super) related: Option<&'s Key>,
}

impl Situation<'_> {
    /// Estimates from the backtest how many events of the last hour pass either filter.
    fn matching_events(&self) -> u64 {
        let recent = self.facts.events_last_hour;
        self.counts
            .map_or(recent, |it| recent * (it.events - it.filtered) / it.events)
    }

    /// Returns why the version should switch at once, without the default trial.
    fn reason_to_switch(&self, options: &Map<String, Value>) -> Option<String> {
        let events = self.matching_events();
        if takes_over_state(options) {
            Some("the version takes over the state or the timers".to_owned())
        } else if self.is_revert {
            Some("it restores the previous version".to_owned())
        } else if self.is_paused {
            Some("a guard gets no events during the pause".to_owned())
        } else if let Some(related) = self.related {
            Some(format!("the same events can meet the change of {related}"))
        } else if events < TRIAL_EVENTS_MIN {
            let events = count(events, "event");
            Some(format!(
                "only {events} matched in the last hour; a canary needs {TRIAL_EVENTS_MIN}"
            ))
        } else {
            None
        }
    }
}

impl Strategy {
    pub(super) fn choose(rollout: &Rollout, situation: &Situation<'_>) -> Self {
        let switch = |text: String, options| Self { text, options };
        let mut options = match (rollout, situation.coupled) {
            (_, Some(field)) => return switch(format!("switch, together with {field}"), None),
            (Rollout::Switch, _) => return switch("switch".to_owned(), Some(Map::new())),
            (Rollout::Options(options), _) => options.clone(),
        };
        let has_any = |names: &[&str]| names.iter().any(|it| options.contains_key(*it));
        let file_sets_mode = has_any(&["mode", "steps", "share_percent"]);
        if !asks_for_trial(rollout)
            && let Some(why) = situation.reason_to_switch(&options)
        {
            return switch(format!("switch, because {why}"), Some(options));
        }
        let is_stateful = situation.facts.stateful;
        let mut remark = String::new();
        if !file_sets_mode {
            // The default is a guarded canary, or a guarded switch where a canary cannot work.
            options.entry("guard").or_insert_with(|| json!({}));
            if !is_stateful && let Some(keys) = situation.facts.few_keys {
                let keys = count(keys as u64, "partition key");
                remark = format!("; a canary could miss all {keys} of the latest events");
            } else if !is_stateful {
                options.insert("steps".to_owned(), json!(STEPS));
            }
        } else if options.contains_key("share_percent") {
            options.entry("mode").or_insert_with(|| json!("canary"));
        }
        let is_canary = options.get("mode").is_some_and(|it| it == "canary");
        let is_switch = options.get("mode").is_none_or(|it| it == "switch");
        let has_steps = options.contains_key("steps");
        let has_guard = has_steps || options.contains_key("guard");
        let is_guarded_switch = is_switch && has_guard;
        // A guard with `seconds` promotes the version by itself.
        if (has_steps || is_guarded_switch)
            && let Value::Object(guard) = options.entry("guard").or_insert_with(|| json!({}))
        {
            guard.entry("seconds").or_insert(STEP_SECONDS.into());
        }
        if is_stateful {
            // The broker refuses `fallback` for a stateful plugin, but a file may set it for all.
            options.remove("fallback");
        } else if is_canary || is_guarded_switch {
            options.entry("fallback").or_insert(true.into());
        }
        Self {
            text: describe(&Value::Object(options.clone())) + &remark,
            options: Some(options),
        }
    }

    /// Returns a warning if the file asks for a guard that gets too few events.
    pub(super) fn long_wait(&self, situation: &Situation<'_>) -> Option<String> {
        if !situation.facts.is_known {
            return None;
        }
        let options = self.options.as_ref()?;
        let guard = options.get("guard").filter(|it| !it["seconds"].is_null())?;
        let needed = guard["min_events"].as_u64().unwrap_or(STEP_EVENTS);
        if options.contains_key("steps")
            && let Some(keys) = situation.facts.few_keys
        {
            let keys = count(keys as u64, "partition key");
            return Some(format!(
                "a step can miss all {keys} of the latest events, and never end"
            ));
        }
        let events = situation.matching_events();
        // Scale the hourly minimum for the default guard to this guard's `min_events`.
        let hourly_minimum = needed.saturating_mul(TRIAL_EVENTS_MIN / STEP_EVENTS);
        (events < hourly_minimum).then(|| {
            let needed = count(needed, "event");
            format!("each step waits for {needed}, and the last hour had {events} in all")
        })
    }
}

fn describe(options: &Value) -> String {
    let guard = &options["guard"];
    let mut text = match (options["steps"].as_array(), options["mode"].as_str()) {
        (Some(steps), _) => format!(
            "canary {}",
            Vec::from_iter(steps.iter().map(|it| format!("{it} %"))).join(", ")
        ),
        (_, Some("canary")) => format!(
            "canary {} %",
            options["share_percent"].as_u64().unwrap_or(10)
        ),
        (_, Some("shadow")) => "shadow".to_owned(),
        _ if guard.is_object() => "guarded switch".to_owned(),
        _ => return "switch".to_owned(),
    };
    if guard["seconds"].is_null() {
        text += ", until it is promoted by hand";
    }
    let failures = guard["failures_percent"]
        .as_f64()
        .unwrap_or(FAILURES_PERCENT);
    text += &format!("; rolls back if over {failures} % fail");
    if let Some(drift) = guard["drift_percent"].as_f64() {
        text += &format!(" or over {drift} % change");
    }
    text
}

/// Returns the reason if the guard would roll the version back on the events of the backtest. A
/// version with little traffic switches without a guard, so this is its only protection.
pub(super) fn exceeded_guard(rollout: &Rollout, counts: &Counts) -> Option<String> {
    let Rollout::Options(options) = rollout else {
        return None;
    };
    let events = counts.events - counts.filtered;
    let check = |verb: &str, number: u64, name: &str, default_percent: Option<f64>| {
        let file_percent = options.get("guard").and_then(|it| it[name].as_f64());
        let limit = file_percent.or(default_percent)?;
        (number as f64 * 100.0 > limit * events as f64).then(|| {
            format!(
                "{number} of {events} events would {verb}, and the guard allows {limit} %: fix \
                 the version, set `rollout: {{guard: {{{name}: N}}}}` or `rollout: switch`, or add \
                 `--accept guard_exceeded`"
            )
        })
    };
    let failures = counts.newly_failing;
    check("fail", failures, "failures_percent", Some(FAILURES_PERCENT))
        .or_else(|| check("change", counts.changed, "drift_percent", None))
}

/// Returns the added permissions that `rollout.accept` lacks.
pub(super) fn unaccepted<'f>(rollout: &Rollout, facts: &'f VersionFacts) -> Vec<&'f String> {
    let is_accepted = |permission: &str| accepted(rollout).any(|name| name == permission);
    let permissions = facts.added_permissions.iter();
    permissions.filter(|it| !is_accepted(it)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(options: &Value, events_last_hour: u64, stateful: bool) -> Value {
        let mut facts = VersionFacts::default();
        (facts.events_last_hour, facts.stateful) = (events_last_hour, stateful);
        let situation = Situation {
            facts: &facts,
            counts: None,
            is_paused: false,
            is_revert: false,
            coupled: None,
            related: None,
        };
        let rollout = Rollout::Options(options.as_object().cloned().unwrap_or_default());
        json!(Strategy::choose(&rollout, &situation).options)
    }

    #[test]
    fn the_default_depends_on_traffic_and_state_and_options_override_it() {
        let canary = json!({"steps": [10, 50, 100], "guard": {"seconds": 60}, "fallback": true});
        assert_eq!(chosen(&json!({}), 200, false), canary);
        assert_eq!(chosen(&json!({}), 199, false), json!({}));
        assert_eq!(chosen(&json!({"guard": {}}), 0, false), canary);
        assert_eq!(
            chosen(&json!({}), 200, true),
            json!({"guard": {"seconds": 60}})
        );
        for plain in [
            json!({"mode": "shadow"}),
            json!({"mode": "switch"}),
            json!({"state": "reset"}),
        ] {
            assert_eq!(chosen(&plain, 200, false), plain);
        }
        let manual = json!({"mode": "canary", "share_percent": 5, "fallback": true});
        assert_eq!(chosen(&json!({"share_percent": 5}), 0, false), manual);
    }
}
