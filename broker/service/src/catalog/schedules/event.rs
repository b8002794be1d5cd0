//! Builds the event that a schedule publishes at one time.

use millrace_model::depth;
use millrace_model::document::JsonDocument;
use millrace_model::{Event, Name, Timestamp, limit};
use serde_json::Value;

use crate::ServiceError;

/// Builds the event of the schedule `name` that is due at `at`. The same time gives the same event.
///
/// # Errors
/// The template is not a valid event.
pub(crate) fn at(name: &Name, event: &JsonDocument, at: Timestamp) -> Result<Event, ServiceError> {
    let Value::Object(mut event) = event.0.clone() else {
        let detail = "must be an event, as in {\"type\": \"report.due\"}";
        return Err(ServiceError::problem("", "invalid_event", detail));
    };

    let time = at.to_string();
    event.insert("id".to_owned(), format!("{name}/{time}").into());
    event.insert("time".to_owned(), time.into());
    let mut add = |attribute: &str, value: String| {
        let entry = event.entry(attribute);
        entry.or_insert(value.into());
    };
    add("specversion", "1.0".to_owned());
    add("source", format!("/schedules/{name}"));

    let text = Value::Object(event).to_string();
    if depth::is_deeper(text.as_bytes(), 1 + limit::DATA_LEVELS_MAX) {
        let detail = format!(
            "must be nested at most {} levels deep",
            limit::DATA_LEVELS_MAX
        );
        return Err(ServiceError::problem("/data", "invalid_data", detail));
    }
    Event::from_json(text.into()).map_err(ServiceError::Problems)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    #[test]
    fn an_event_names_its_schedule_and_time() {
        let name = Name::new("nightly").unwrap();
        let event = json!({"type": "report.due", "data": {"n": 1}, "region": "eu"});
        let event = at(&name, &JsonDocument(event), Timestamp(1_763_000_000_000)).unwrap();
        assert_eq!(event.id, "nightly/2025-11-13T02:13:20.000Z");
        assert_eq!(event.source, "/schedules/nightly");
        assert_eq!(event.time.as_deref(), Some("2025-11-13T02:13:20.000Z"));
        assert_eq!(event.attribute("region").unwrap(), "eu");
        for wrong in [json!(1), json!({}), json!({"type": 1})] {
            assert!(at(&name, &JsonDocument(wrong), Timestamp(0)).is_err());
        }
    }
}
