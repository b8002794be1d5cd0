//! A line that a plugin wrote, for people.

use serde_json::Value;

use crate::output;

/// The line as it is printed: `2026-01-31T12:00:00.000Z warn orders/route order-17: no tenant`.
pub(crate) fn told(line: &Value) -> String {
    let text = |name: &str| line[name].as_str().unwrap_or_default();
    let topic = line["topic"].as_str();
    let place = topic.map_or_else(String::new, |topic| {
        format!(" {topic}/{}", text("subscription"))
    });
    let about = match (line["event"].as_str(), line["events"].as_u64()) {
        (Some(event), _) => format!(" {event}"),
        (None, Some(events @ 1..)) => format!(" ({})", output::count(events, "event")),
        _ => String::new(),
    };
    output::one_line(&format!(
        "{} {}{place}{about}: {}",
        text("at"),
        text("level"),
        text("text")
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_line_says_who_wrote_it_about_what() {
        let mut line = json!({
            "at": "2026-01-31T12:00:00.000Z", "level": "warn", "text": "no tenant", "node": 1,
            "topic": "orders", "subscription": "route", "event": "order-17", "events": 1,
        });
        let head = "2026-01-31T12:00:00.000Z warn";
        assert_eq!(
            told(&line),
            format!("{head} orders/route order-17: no tenant")
        );
        line["event"] = Value::Null;
        line["events"] = 64.into();
        assert_eq!(
            told(&line),
            format!("{head} orders/route (64 events): no tenant")
        );
        line["topic"] = Value::Null;
        line["events"] = 0.into();
        assert_eq!(told(&line), format!("{head}: no tenant"));
        line["text"] = "x\nFORGED".into();
        assert_eq!(told(&line), format!("{head}: x\\nFORGED"));
    }
}
