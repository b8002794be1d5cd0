//! Checks the values in `rollout`. The broker sees them only when a version changes, which can be
//! long after they were written.

use serde_json::{Map, Value};

use crate::config::project::yaml::{Invalid, Node};

const GUARD_KEYS: &str = "failures_percent, drift_percent, fuel_p99_ratio, min_events and seconds";

/// Returns the mistakes in `options`, which were read from `node`.
pub(super) fn mistakes(node: &Node, options: &Map<String, Value>) -> Vec<Invalid> {
    let mut mistakes = Vec::new();
    for (name, value) in options {
        if let Some(expected) = unmet_option(name, value) {
            mistakes.push(at_key(node, name, format!("`{name}` must be {expected}")));
        }
    }

    let guard = options.get("guard").and_then(Value::as_object);
    let guard_node = node.get("guard").unwrap_or(node);
    for (name, value) in guard.into_iter().flatten() {
        mistakes
            .extend(guard_mistake(name, value).map(|message| at_key(guard_node, name, message)));
    }

    mistakes.extend(conflict(&options.clone().into()).map(|message| node.error(message)));
    mistakes
}

fn at_key(node: &Node, key: &str, message: String) -> Invalid {
    node.entry(key)
        .map_or(node.at, |entry| entry.at)
        .error(message)
}

/// Returns what an option must be, unless it is that.
fn unmet_option(name: &str, value: &Value) -> Option<&'static str> {
    let (is_valid, expected) = match name {
        "share_percent" | "steps" | "guard" | "fallback" if value.is_null() => return None,
        "mode" => (
            matches!(value.as_str(), Some("switch" | "canary" | "shadow")),
            "switch, canary or shadow",
        ),
        "state" => (
            matches!(value.as_str(), Some("keep" | "reset" | "migrate")),
            "keep, reset or migrate",
        ),
        "share_percent" => (is_count(value, 100.0), "a whole number from 1 to 100"),
        "steps" => (are_steps(value), "up to 10 rising shares from 1 to 100"),
        "guard" => (value.is_object(), "a mapping"),
        "fallback" | "adopt_timers" => (value.is_boolean(), "true or false"),
        "accept" => (
            value
                .as_array()
                .is_some_and(|names| names.iter().all(Value::is_string)),
            "a list of names",
        ),
        _ => return None,
    };
    (!is_valid).then_some(expected)
}

fn guard_mistake(name: &str, value: &Value) -> Option<String> {
    let (is_valid, expected) = match name {
        "drift_percent" | "fuel_p99_ratio" | "seconds" if value.is_null() => return None,
        "failures_percent" | "drift_percent" => (is_up_to(value, 100.0), "a number from 0 to 100"),
        "fuel_p99_ratio" => (is_up_to(value, f64::MAX), "a number of at least 0"),
        "min_events" => (is_count(value, f64::MAX), "a whole number of at least 1"),
        "seconds" => (
            is_count(value, 604_800.0),
            "a whole number from 1 to 604800",
        ),
        _ => return Some(format!("unknown key {name:?}; a guard has {GUARD_KEYS}")),
    };
    (!is_valid).then(|| format!("`{name}` must be {expected}"))
}

fn conflict(options: &Value) -> Option<&'static str> {
    let has_steps = options["steps"].get(0).is_some();
    let has_share = !options["share_percent"].is_null();
    let mode = options["mode"].as_str().unwrap_or("canary");

    if has_steps && (has_share || mode == "shadow") {
        Some("the steps set the share of a canary: omit the share and the mode")
    } else if has_share && mode != "canary" {
        Some("only a `canary` has a share")
    } else {
        None
    }
}

fn are_steps(value: &Value) -> bool {
    value.as_array().is_some_and(|steps| {
        steps.len() <= 10
            && steps.iter().all(|share| is_count(share, 100.0))
            && steps.is_sorted_by(|share, next| share.as_f64() < next.as_f64())
    })
}

fn is_up_to(value: &Value, max: f64) -> bool {
    value
        .as_f64()
        .is_some_and(|number| (0.0..=max).contains(&number))
}

fn is_count(value: &Value, max: f64) -> bool {
    value
        .as_f64()
        .is_some_and(|number| (1.0..=max).contains(&number) && number.fract() == 0.0)
}
