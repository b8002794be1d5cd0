//! Formats the lines of a plugin's log.

use serde::Deserialize;

use crate::output;

#[derive(Deserialize)]
pub(crate) struct LogLine {
    at: String,
    level: String,
    text: String,
    version: Option<String>,
    topic: Option<String>,
    subscription: Option<String>,
    event: Option<String>,
    events: u64,
}

/// Formats a line, as in `2026-01-31T12:00:00.000Z warn orders/route order-17: no tenant`.
pub(crate) fn format(line: &LogLine) -> String {
    format_with(line, "")
}

/// Like [`format`], with the plugin's version after the level.
pub(crate) fn format_with_version(line: &LogLine) -> String {
    let version = line.version.as_deref().unwrap_or_default();
    format_with(line, &format!(" @{version}"))
}

fn format_with(line: &LogLine, version: &str) -> String {
    let subscription = line.subscription.as_deref().unwrap_or_default();
    let topic = line.topic.as_ref();
    let source = topic.map_or_else(String::new, |topic| format!(" {topic}/{subscription}"));
    let events_part = match (&line.event, line.events) {
        (Some(event), _) => format!(" {event}"),
        (None, 0) => String::new(),
        (None, events) => format!(" ({})", output::count(events, "event")),
    };
    let LogLine {
        at, level, text, ..
    } = line;
    output::one_line(&format!(
        "{at} {level}{version}{source}{events_part}: {text}"
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_line_names_its_subscription_and_event() {
        let formatted = |line: &Value| format(&LogLine::deserialize(line).expect("a line"));
        let mut line = json!({
            "at": "2026-01-31T12:00:00.000Z", "level": "warn", "text": "no tenant", "node": 1,
            "topic": "orders", "subscription": "route", "event": "order-17", "events": 1,
        });
        let head = "2026-01-31T12:00:00.000Z warn";
        assert_eq!(
            formatted(&line),
            format!("{head} orders/route order-17: no tenant")
        );
        line["event"] = Value::Null;
        line["events"] = 64.into();
        assert_eq!(
            formatted(&line),
            format!("{head} orders/route (64 events): no tenant")
        );
        line["topic"] = Value::Null;
        line["events"] = 0.into();
        assert_eq!(formatted(&line), format!("{head}: no tenant"));
        line["text"] = "x\nFORGED".into();
        assert_eq!(formatted(&line), format!("{head}: x\\nFORGED"));
    }
}
