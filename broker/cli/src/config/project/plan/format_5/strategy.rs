//! Chooses how a changed version replaces the one in force. A *switch* does so at once, and a
//! *canary* for a growing share of the events. A *guard* rolls the version back if too many fail.

use crate::config::key::Key;
use crate::config::project::file::Rollout;
use crate::config::project::impact::{Counts, VersionFacts};
use crate::config::project::rollout_options::{Guard, Mode, RolloutOptions, Setting};
use crate::config::project::strategy::Strategy;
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
        self.counts.map_or(recent, |counts| {
            recent * (counts.events - counts.filtered) / counts.events
        })
    }

    /// Returns why the version should switch at once, without the default trial.
    fn reason_to_switch(&self, options: &RolloutOptions) -> Option<String> {
        let events = self.matching_events();
        if options.takes_over_state() {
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
    /// Completes the file's `rollout` to the options of a deployment.
    pub(super) fn choose(rollout: &Rollout, situation: &Situation<'_>) -> Self {
        if let Some(coupled) = situation.coupled {
            return Self {
                text: format!("switch, together with {coupled}"),
                options: None,
            };
        }
        let Some(mut options) = rollout.options().cloned() else {
            return Self::switch("switch");
        };
        if !options.describe_trial()
            && let Some(why) = situation.reason_to_switch(&options)
        {
            return Self {
                text: format!("switch, because {why}"),
                options: Some(options),
            };
        }

        let is_stateful = situation.facts.stateful;
        let mut remark = String::new();
        if !options.has_mode() {
            // The default is a guarded canary, or a guarded switch where a canary cannot work.
            options.guard.default_to(Guard::default());
            if !is_stateful && let Some(keys) = situation.facts.few_keys {
                let keys = count(keys as u64, "partition key");
                remark = format!("; a canary could miss all {keys} of the latest events");
            } else if !is_stateful {
                options.steps = Setting::Typed(STEPS.map(Into::into).into());
            }
        } else if options.share_percent.is_present() {
            options.mode.default_to(Mode::Canary);
        }
        add_trial_defaults(&mut options, is_stateful);

        Self {
            text: describe(&options) + &remark,
            options: Some(options),
        }
    }

    /// Returns a warning if the file asks for a guard that gets too few events.
    pub(super) fn long_wait(&self, situation: &Situation<'_>) -> Option<String> {
        let options = self.options.as_ref()?;
        let guard = options.guard.get()?;
        if !situation.facts.is_known || !guard.seconds.has_value() {
            return None;
        }

        if options.steps.is_present()
            && let Some(keys) = situation.facts.few_keys
        {
            let keys = count(keys as u64, "partition key");
            return Some(format!(
                "a step can miss all {keys} of the latest events, and never end"
            ));
        }

        // Scale the hourly minimum for the default guard to this guard's `min_events`.
        let needed = guard.min_events.get().copied().unwrap_or(STEP_EVENTS);
        let hourly_minimum = needed.saturating_mul(TRIAL_EVENTS_MIN / STEP_EVENTS);
        let events = situation.matching_events();
        (events < hourly_minimum).then(|| {
            let needed = count(needed, "event");
            format!("each step waits for {needed}, and the last hour had {events} in all")
        })
    }
}

/// Sets the length of a step and the fallback, where they apply and the file omits them.
fn add_trial_defaults(options: &mut RolloutOptions, is_stateful: bool) {
    let has_steps = options.steps.is_present();
    let has_guard = has_steps || options.guard.is_present();
    let is_guarded_switch = has_guard && !options.mode.differs_from(&Mode::Switch);

    // A guard with `seconds` promotes the version by itself.
    if has_steps || is_guarded_switch {
        options.guard.default_to(Guard::default());
        if let Setting::Typed(guard) = &mut options.guard {
            guard.seconds.default_to(STEP_SECONDS);
        }
    }

    if is_stateful {
        // The broker refuses `fallback` for a stateful plugin, but a file may set it for all.
        options.fallback = Setting::Absent;
    } else if options.mode.is(&Mode::Canary) || is_guarded_switch {
        options.fallback.default_to(true);
    }
}

/// Describes a rollout for the plan, with the conditions of its rollback.
fn describe(options: &RolloutOptions) -> String {
    let guard = options.guard.get();
    let mut text = match (options.steps.get(), options.mode.get()) {
        (Some(steps), _) => {
            let shares = Vec::from_iter(steps.iter().map(|share| format!("{share} %")));
            format!("canary {}", shares.join(", "))
        }
        (_, Some(Mode::Canary)) => {
            format!("canary {} %", options.share_percent.get().unwrap_or(&10))
        }
        (_, Some(Mode::Shadow)) => "shadow".to_owned(),
        _ if guard.is_some() => "guarded switch".to_owned(),
        _ => return "switch".to_owned(),
    };
    if !guard.is_some_and(|guard| guard.seconds.has_value()) {
        text += ", until it is promoted by hand";
    }

    let failures = guard
        .and_then(Guard::failures_limit)
        .unwrap_or(FAILURES_PERCENT);
    text += &format!("; rolls back if over {failures} % fail");
    if let Some(drift) = guard.and_then(Guard::drift_limit) {
        text += &format!(" or over {drift} % change");
    }
    text
}

/// Returns the reason if the guard would roll the version back on the events of the backtest. A
/// version with little traffic switches without a guard, so this is its only protection.
pub(super) fn exceeded_guard(rollout: &Rollout, counts: &Counts) -> Option<String> {
    let guard = rollout.options()?.guard.get();
    let failures_limit = guard
        .and_then(Guard::failures_limit)
        .unwrap_or(FAILURES_PERCENT);
    let drift_limit = guard.and_then(Guard::drift_limit);
    let events = counts.events - counts.filtered;

    let checks = [
        (
            "fail",
            counts.newly_failing,
            "failures_percent",
            Some(failures_limit),
        ),
        ("change", counts.changed, "drift_percent", drift_limit),
    ];
    for (verb, affected, option, limit) in checks {
        if let Some(limit) = limit
            && affected as f64 * 100.0 > limit * events as f64
        {
            return Some(format!(
                "{affected} of {events} events would {verb}, and the guard allows {limit} %: fix \
                 the version, set `rollout: {{guard: {{{option}: N}}}}` or `rollout: switch`, or \
                 add `--accept guard_exceeded`"
            ));
        }
    }
    None
}

/// Returns the added permissions that `rollout.accept` lacks.
pub(super) fn unaccepted<'f>(rollout: &Rollout, facts: &'f VersionFacts) -> Vec<&'f String> {
    let is_accepted = |permission: &str| rollout.accepted().any(|name| name == permission);
    let permissions = facts.added_permissions.iter();
    permissions
        .filter(|permission| !is_accepted(permission))
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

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
        let rollout = Rollout::Options(serde_json::from_value(options.clone()).expect("options"));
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
