//! Parses and formats the destinations of `--to` and `--destination`.

use std::str::FromStr;

use serde::Serialize;
use serde_json::{Map, Value, json};

use super::values::Pair;
use crate::failure::Usage;

/// Where events go: `QUEUE` or `queue:QUEUE`, or `topic:TOPIC`. Names have no colon.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Destination {
    Queue(String),
    Topic(String),
}

impl FromStr for Destination {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (kind, name) = text.split_once(':').unwrap_or(("queue", text));
        match kind {
            _ if name.is_empty() || name.contains('=') => Err(
                "expected QUEUE or topic:TOPIC; for named destinations use --destination \
                 NAME=QUEUE"
                    .to_owned(),
            ),
            "queue" => Ok(Self::Queue(name.to_owned())),
            // A queue of another account.
            _ if kind.len() == 12 && kind.bytes().all(|byte| byte.is_ascii_digit()) => {
                Ok(Self::Queue(text.to_owned()))
            }
            "topic" => Ok(Self::Topic(name.to_owned())),
            other => Err(format!("`{other}` is neither queue nor topic")),
        }
    }
}

/// Parses a named destination, `NAME=QUEUE` or `NAME=topic:TOPIC`.
pub(crate) fn destination(text: &str) -> Result<(String, Destination), String> {
    let pair: Pair = text.parse()?;
    Ok((pair.name, pair.value.parse()?))
}

/// Builds the field `to` of a request, if the command names destinations.
pub(crate) fn field(
    only: Option<&Destination>,
    named: &[(String, Destination)],
) -> Result<Option<Value>, Usage> {
    if named.is_empty() {
        return Ok(only.map(|destination| json!(destination)));
    }

    let mut destinations = Map::new();
    for (name, to) in named {
        if destinations.insert(name.clone(), json!(to)).is_some() {
            let sentence = format!("--destination {name}: the name is given twice");
            return Err(Usage::new(sentence));
        }
    }
    Ok(Some(json!({ "destinations": destinations })))
}

/// Formats the field `to` of a response.
pub(crate) fn text(to: &Value) -> String {
    let single = |to: &Value| match (to["queue"].as_str(), to["topic"].as_str()) {
        (Some(queue), _) => queue.to_owned(),
        (_, topic) => format!("topic:{}", topic.unwrap_or_default()),
    };
    let Some(destinations) = to["destinations"].as_object() else {
        return single(to);
    };
    let format = |(name, to): (&String, &Value)| format!("{name}={}", single(to));
    Vec::from_iter(destinations.iter().map(format)).join(", ")
}
