//! Compares a JSON value with an expected one.

use serde_json::Value;

/// Stands for any value.
const ANY: &str = "?";

/// Fields that follow the clock, and so are never recorded.
const VOLATILE: [&str; 1] = ["oldest_ready_age_seconds"];

/// Where `actual` differs from `expected`. Objects may have more fields; arrays may not have more
/// items.
#[must_use]
pub fn differences(expected: &Value, actual: &Value) -> Vec<String> {
    let mut found = Vec::new();
    compare("", expected, actual, &mut found);
    found
}

fn compare(at: &str, expected: &Value, actual: &Value, found: &mut Vec<String>) {
    match (expected, actual) {
        (Value::Object(expected), Value::Object(actual)) => {
            for (name, value) in expected {
                match actual.get(name) {
                    Some(actual) => compare(&format!("{at}/{name}"), value, actual, found),
                    None => found.push(format!("{at}/{name} is missing")),
                }
            }
        }
        // A later release may ship more plugins, and must keep those of this one.
        (Value::Array(expected), Value::Array(actual)) if at == "/shipped" => {
            for (index, expected) in expected.iter().enumerate() {
                let is_same = |it: &&Value| {
                    ["name", "version"]
                        .iter()
                        .all(|key| it[key] == expected[key])
                };
                let actual = actual.iter().find(is_same).unwrap_or(&Value::Null);
                compare(&format!("{at}/{index}"), expected, actual, found);
            }
        }
        (Value::Array(expected), Value::Array(actual)) if expected.len() == actual.len() => {
            for (index, (expected, actual)) in expected.iter().zip(actual).enumerate() {
                compare(&format!("{at}/{index}"), expected, actual, found);
            }
        }
        (Value::Array(expected), Value::Array(actual)) => {
            let (expected, actual) = (expected.len(), actual.len());
            found.push(format!("{at} has {actual} items, not {expected}"));
        }
        _ if expected == ANY || expected == actual => {}
        _ => found.push(format!("{at} is {actual}, not {expected}")),
    }
}

/// `expected` with the values of `actual` in place of each [`ANY`].
pub(super) fn fill(expected: &Value, actual: &Value) -> Value {
    match expected {
        Value::Object(fields) => {
            let filled = |(name, value): (&String, _)| (name.clone(), fill(value, &actual[name]));
            fields.iter().map(filled).collect()
        }
        Value::Array(items) => {
            let filled = |(index, item): (usize, _)| fill(item, &actual[index]);
            items.iter().enumerate().map(filled).collect()
        }
        _ if expected == ANY => stable(actual),
        _ => expected.clone(),
    }
}

fn stable(value: &Value) -> Value {
    match value {
        Value::Object(fields) => fields
            .iter()
            .filter(|(name, _)| !VOLATILE.contains(&name.as_str()))
            .map(|(name, value)| (name.clone(), stable(value)))
            .collect(),
        Value::Array(items) => items.iter().map(stable).collect(),
        _ => value.clone(),
    }
}
