//! Silences: periods in which alarms are recorded, but send no notifications.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::name::matches_pattern;
use crate::limit;
use crate::problem::Problem;
use crate::time::Timestamp;

/// The configuration of a silence (`docs/operate/alarms.md`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SilenceConfig {
    /// Name pattern of the alarms; `*` matches any text.
    #[serde(default = "all")]
    #[schema(required = false)]
    pub alarm: String,
    /// Name pattern of the objects; `*` matches any text.
    #[serde(default = "all")]
    #[schema(required = false)]
    pub object: String,
    /// When the silence begins. Default: immediately.
    #[serde(
        default,
        with = "crate::time::text::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(value_type = Option<String>, format = DateTime)]
    pub from: Option<Timestamp>,
    /// When the silence ends. Suppressed notifications of alarms that are still firing are sent
    /// then.
    #[serde(with = "crate::time::text")]
    #[schema(value_type = String, format = DateTime)]
    pub to: Timestamp,
    /// The reason for the silence.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(required = false)]
    pub reason: String,
}

fn all() -> String {
    "*".to_owned()
}

impl SilenceConfig {
    /// Whether the silence suppresses an alarm's notifications for an object at the time `at`.
    #[must_use]
    pub fn covers(&self, alarm: &str, object: &str, at: Timestamp) -> bool {
        let is_on = self.from.is_none_or(|from| from <= at) && at < self.to;
        // A lone `*` matches the objects of all accounts.
        let is_meant = self.object == "*" || matches_pattern(&self.object, object);
        is_on && is_meant && matches_pattern(&self.alarm, alarm)
    }

    /// Validates the configuration.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let name_bytes_max = limit::NAME_BYTES_MAX as u64;
        let mut problems = Vec::new();
        for (pointer, length, min, max) in [
            ("/alarm", self.alarm.len(), 1, name_bytes_max),
            ("/object", self.object.len(), 1, name_bytes_max),
            ("/reason", self.reason.len(), 0, limit::ALARM_NOTE_BYTES_MAX),
        ] {
            if !(min..=max).contains(&(length as u64)) {
                let detail = format!("must be {min} to {max} bytes long, got {length}");
                problems.push(Problem::new(pointer, "out_of_range", detail));
            }
        }

        if self.from.is_some_and(|from| from >= self.to) {
            let detail = "must be later than `from`";
            problems.push(Problem::new("/to", "out_of_range", detail));
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;

    fn read(config: Value) -> SilenceConfig {
        serde_json::from_value(config).unwrap()
    }

    #[test]
    fn a_silence_covers_what_it_names_while_it_lasts() {
        let config = json!({"alarm": "b*", "from": "1970-01-01T00:00:01.000Z", "object": "*",
            "to": "1970-01-01T00:00:02.000Z"});
        let silence = read(config.clone());
        assert_eq!(serde_json::to_value(&silence).unwrap(), config);
        assert_eq!(silence.problems(), []);
        for (alarm, at, expected) in [
            ("backlog", 1_000, true),
            ("backlog", 1_999, true),
            ("backlog", 999, false),
            ("backlog", 2_000, false),
            ("other", 1_500, false),
        ] {
            assert_eq!(silence.covers(alarm, "q", Timestamp(at)), expected, "{at}");
        }
    }

    #[test]
    fn a_silence_has_an_end_behind_its_beginning() {
        assert!(serde_json::from_value::<SilenceConfig>(json!({})).is_err());
        assert!(serde_json::from_value::<SilenceConfig>(json!({"to": "soon"})).is_err());
        let (from, to) = ("2026-01-02T00:00:00Z", "2026-01-01T00:00:00Z");
        assert_eq!(read(json!({"from": from, "to": to})).problems().len(), 1);
    }
}
