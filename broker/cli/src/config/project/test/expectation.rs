//! Compares the messages of a queue with those that a test expects.

use std::collections::BTreeSet;

use serde::Serialize;
use serde_json::Value;

use crate::config::project::file::{Input, Message};
use crate::output::one_line;

/// A queue with other messages than a test expects.
#[derive(Debug, Serialize)]
pub(super) struct Mismatch {
    queue: String,
    expected: Vec<Message>,
    /// The messages with their data, and only the attributes that the test names.
    actual: Vec<Message>,
}

impl Mismatch {
    /// Compares the messages. Their order counts only in a FIFO queue, since no other guarantees
    /// it.
    pub(super) fn find(
        queue: &str,
        expected: &[Message],
        actual: &[Message],
        is_fifo: bool,
    ) -> Option<Self> {
        let has_same_messages = || {
            if is_fifo {
                expected
                    .iter()
                    .zip(actual)
                    .all(|(wanted, message)| matches(wanted, message))
            } else {
                can_pair(expected, actual)
            }
        };
        if expected.len() == actual.len() && has_same_messages() {
            return None;
        }

        // The report shows the data, and only the attributes that an expectation names.
        let mut actual = actual.to_vec();
        for message in &mut actual {
            message.retain(|name, _| {
                let is_data = name.starts_with("data") && name != "datacontenttype";
                is_data || expected.iter().any(|wanted| wanted.contains_key(name))
            });
        }
        Some(Self {
            queue: queue.to_owned(),
            expected: expected.to_vec(),
            actual,
        })
    }

    pub(super) fn lines(&self) -> Vec<String> {
        let mut lines = vec![format!("queue {}", self.queue)];
        for (title, messages) in [("expected", &self.expected), ("actual", &self.actual)] {
            if messages.is_empty() {
                lines.push(format!("  {title}: no messages"));
            } else {
                lines.push(format!("  {title}:"));
            }
            for message in messages {
                let json = Value::from(message.clone()).to_string();
                lines.push(format!("    {}", one_line(&json)));
            }
        }
        lines
    }
}

/// Finds a name as in `{card: null}`, with `data` forgotten. Since no event ever had such an
/// attribute, the expectation would hold although the data still has the field.
pub(super) fn misplaced_field<'e>(
    inputs: &[Input],
    expected: &'e [Message],
    actual: &[Message],
) -> Option<&'e str> {
    let without_data = expected
        .iter()
        .filter(|message| !message.contains_key("data"));
    let absent = without_data.flatten().filter(|(_, value)| value.is_null());

    absent.map(|(name, _)| name.as_str()).find(|name| {
        let is_attribute = inputs.iter().any(|input| input.event.contains_key(*name));
        let mut delivered = actual.iter().filter_map(|message| message.get("data"));
        !is_attribute && delivered.any(|data| has_field(data, name))
    })
}

fn has_field(data: &Value, name: &str) -> bool {
    match data {
        Value::Object(members) => {
            !data[name].is_null() || members.values().any(|member| has_field(member, name))
        }
        Value::Array(items) => items.iter().any(|item| has_field(item, name)),
        _ => false,
    }
}

/// Returns whether each expected message can be paired with a distinct actual one. This is a
/// bipartite matching with augmenting paths, because a vague expectation fits several messages.
fn can_pair(expected: &[Message], actual: &[Message]) -> bool {
    /// Finds a message for `expectation`, and reassigns other expectations if needed. `fits[e]` has
    /// the messages that expectation `e` matches; `owners[m]` is the expectation of message `m`.
    fn assign(
        expectation: usize,
        fits: &[Vec<usize>],
        owners: &mut [Option<usize>],
        visited: &mut BTreeSet<usize>,
    ) -> bool {
        let is_free = |message: &&usize| owners[**message].is_none();
        if let Some(&free) = fits[expectation].iter().find(is_free) {
            owners[free] = Some(expectation);
            return true;
        }
        for &message in &fits[expectation] {
            if visited.insert(message)
                && owners[message].is_some_and(|other| assign(other, fits, owners, visited))
            {
                owners[message] = Some(expectation);
                return true;
            }
        }
        false
    }

    let fitting = |wanted| {
        (0..actual.len())
            .filter(|message| matches(wanted, &actual[*message]))
            .collect()
    };
    let fits: Vec<Vec<usize>> = expected.iter().map(fitting).collect();
    let mut owners = vec![None; actual.len()];
    (0..expected.len())
        .all(|expectation| assign(expectation, &fits, &mut owners, &mut BTreeSet::new()))
}

fn matches(expected: &Message, actual: &Message) -> bool {
    expected.iter().all(
        |(name, wanted)| match (wanted, actual.get(name).unwrap_or(&Value::Null)) {
            // An attribute's type is not kept in every protocol, so plugins set them as text.
            (Value::Number(_) | Value::Bool(_), Value::String(text)) if name != "data" => text
                .parse::<Value>()
                .is_ok_and(|parsed| is_equal(wanted, &parsed)),
            (_, value) => is_equal(wanted, value),
        },
    )
}

/// Compares JSON values, and treats `1.0` and `1` as equal.
fn is_equal(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(a), Value::Number(b)) if a.is_f64() || b.is_f64() => {
            a.as_f64() == b.as_f64()
        }
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_equal(a, b))
        }
        (Value::Object(a), Value::Object(b)) => {
            a.len() == b.len()
                && a.iter()
                    .all(|(name, a)| b.get(name).is_some_and(|b| is_equal(a, b)))
        }
        _ => one == other,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn is_met(expected: &Value, is_fifo: bool) -> bool {
        let actual =
            json!([{"data": {"a": 1.0}, "type": "x", "n": "2"}, {"data": {"a": 1}, "type": "y"}]);
        let [expected, actual] = [expected.clone(), actual]
            .map(|it| serde_json::from_value::<Vec<Message>>(it).expect("messages"));
        Mismatch::find("q", &expected, &actual, is_fifo).is_none()
    }

    #[test]
    fn data_must_be_equal_and_attributes_count_if_they_are_named() {
        let (any, x) = (json!({"data": {"a": 1}}), json!({"type": "x", "n": 2}));
        assert!(is_met(&json!([any, x]), false));
        assert!(!is_met(&json!([any, x]), true));
        assert!(is_met(&json!([x, any]), true));
        for wrong in [
            json!([any]),
            json!([x, x]),
            json!([any, {"data": {}}]),
            json!([any, any, any]),
        ] {
            assert!(!is_met(&wrong, false), "{wrong}");
        }
    }
}
