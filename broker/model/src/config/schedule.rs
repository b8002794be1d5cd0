//! Schedules: events that the broker publishes periodically.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::config::subscription::Destination;
use crate::document::JsonDocument;
use crate::limit;
use crate::problem::Problem;

/// The configuration of a schedule (`docs/reference/api.md`, Schedules).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ScheduleConfig {
    /// A cron expression: minute, hour, day of the month, month and day of the week, such as `0 9 *
    /// * MON-FRI`. An optional leading sixth field is the second, and a trailing seventh the year.
    /// At most 1,024 bytes. Specify either this or `every_seconds`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cron: Option<String>,
    /// Interval between events, in seconds, aligned to the Unix epoch: 3600 publishes an event at
    /// each full hour.
    #[serde(
        default,
        deserialize_with = "crate::whole::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(minimum = 1, maximum = 3_162_240_000_u64)]
    pub every_seconds: Option<u64>,
    /// The time zone of `cron`, such as `Europe/Berlin`.
    #[serde(default = "utc")]
    #[schema(required = false)]
    pub time_zone: String,
    /// Where the events go.
    pub to: Destination,
    /// The event, as CloudEvents JSON. The broker sets `id` and `time`, and `source` if it is
    /// absent.
    #[schema(value_type = Object)]
    pub event: JsonDocument,
    /// Whether events are published.
    #[serde(default = "yes")]
    #[schema(required = false)]
    pub enabled: bool,
    /// What happens to events that were missed because no node was available.
    #[serde(default)]
    #[schema(required = false)]
    pub missed: Missed,
}

/// What happens to events that were missed because no node was available.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Missed {
    /// They are skipped, except for those of the last minute.
    Skip,
    /// The last of them is published, and those of the last minute.
    #[default]
    One,
    /// The missed events of the last day are published.
    All,
}

fn utc() -> String {
    "UTC".to_owned()
}

fn yes() -> bool {
    true
}

impl ScheduleConfig {
    /// Validates the configuration, except for the text of `cron`, the time zone and the event
    /// itself, which the service parses.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let longest = limit::DURATION_SECONDS_MAX;
        match (&self.cron, self.every_seconds) {
            (Some(_), None) => {}
            (None, Some(_)) if self.time_zone != utc() => {
                let detail = "only `cron` has a time zone: `every_seconds` counts from 1970 in UTC";
                problems.push(Problem::new("/time_zone", "conflicting_settings", detail));
            }
            (None, Some(seconds)) if (1..=longest).contains(&seconds) => {}
            (None, Some(seconds)) => {
                let detail = format!("must be 1 to {longest}, got {seconds}");
                problems.push(Problem::new("/every_seconds", "out_of_range", detail));
            }
            (Some(_), Some(_)) => {
                let detail = "specify either `cron` or `every_seconds`, not both";
                problems.push(Problem::new("/cron", "conflicting_settings", detail));
            }
            (None, None) => {
                let detail = "specify `cron`, such as \"0 9 * * *\", or `every_seconds`";
                problems.push(Problem::new("/cron", "missing_field", detail));
            }
        }

        for name in ["id", "time", "deduplicationid", "deliverat", "expirytime"] {
            if self.event.0.get(name).is_some() {
                let detail = "must be omitted: the broker sets it for each event";
                problems.push(Problem::new(
                    format!("/event/{name}"),
                    "conflicting_settings",
                    detail,
                ));
            }
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;

    fn problems(more: &Value) -> Vec<(String, String)> {
        let mut config = json!({"to": {"topic": "t"}, "event": {"type": "tick"}});
        let more = more.as_object().unwrap().clone();
        config.as_object_mut().unwrap().extend(more);
        let config: ScheduleConfig = serde_json::from_value(config).unwrap();
        let problems = config.problems().into_iter();
        problems.map(|it| (it.pointer, it.code)).collect()
    }

    #[test]
    fn a_schedule_has_exactly_one_timing() {
        let wrong = |pointer: &str, code: &str| vec![(pointer.to_owned(), code.to_owned())];
        assert_eq!(problems(&json!({"cron": "* * * * *"})), []);
        assert_eq!(problems(&json!({"every_seconds": 1})), []);
        assert_eq!(problems(&json!({})), wrong("/cron", "missing_field"));
        assert_eq!(
            problems(&json!({"every_seconds": 0})),
            wrong("/every_seconds", "out_of_range")
        );
        assert_eq!(
            problems(&json!({"every_seconds": 1, "cron": "@daily"})),
            wrong("/cron", "conflicting_settings")
        );
        assert_eq!(
            problems(&json!({"every_seconds": 1, "event": {"type": "a", "id": "1"}})),
            wrong("/event/id", "conflicting_settings")
        );
    }
}
