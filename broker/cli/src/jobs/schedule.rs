//! `millrace schedule`: manages schedules, which publish events at set times.

use anyhow::Result;
use clap::{Args, ValueEnum};
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::catalog::subscription::Destination;
use crate::failure::Usage;
use crate::input::values::Pair;
use crate::output;
use crate::resource::{Collection, Fields, Kind, Resource};

const EXAMPLES: &str = "\
Examples:
  millrace schedule create nightly --cron \"0 3 * * *\" --to reports --type report.due
  millrace schedule create pulse --every-seconds 30 --to topic:health --type pulse";

#[derive(Debug, Args)]
pub(crate) struct ScheduleConfig {
    /// Cron expression (minute, hour, day of month, month, day of week), such as "0 9 * * MON-FRI"
    #[arg(long, value_name = "CRON", conflicts_with = "every_seconds")]
    cron: Option<String>,
    /// Interval between events, in seconds
    #[arg(long, value_name = "S")]
    every_seconds: Option<u64>,
    /// Time zone of the cron expression, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// Destination of the events: QUEUE or topic:TOPIC
    #[arg(long, value_name = "DESTINATION")]
    to: Option<Destination>,
    /// Event type
    #[arg(long = "type", value_name = "TYPE")]
    kind: Option<String>,
    /// Event data, as JSON or text
    #[arg(long, value_parser = exact_data)]
    data: Option<String>,
    /// Additional attribute, such as partitionkey=reports
    #[arg(long, value_name = "NAME=VALUE")]
    attribute: Vec<Pair>,
    /// Which missed events to publish after downtime [default: one]
    #[arg(long, value_enum, value_name = "WHICH")]
    missed: Option<Missed>,
    /// Whether the schedule publishes events [default: true]
    #[arg(long, value_name = "BOOL")]
    enabled: Option<bool>,
}

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
enum Missed {
    /// None
    Skip,
    /// Only the most recent
    One,
    /// All from the last 24 hours
    All,
}

/// Rejects data with a number that would be rounded. A schedule stores its event as configuration,
/// which holds numbers in 64 bits.
fn exact_data(text: &str) -> Result<String, String> {
    let is_json = serde_json::from_str::<&RawValue>(text).is_ok();
    match output::inexact_number(text) {
        Some(number) if is_json => Err(format!(
            "a schedule cannot store the number {number} exactly; write it as a string"
        )),
        _ => Ok(text.to_owned()),
    }
}

impl Resource for ScheduleConfig {
    const KIND: Kind = Kind {
        fields: &[
            "cron",
            "every_seconds",
            "time_zone",
            "to",
            "event",
            "enabled",
            "missed",
        ],
        columns: &[
            "name",
            "cron",
            "every_seconds",
            "event/type",
            "enabled",
            "next_at",
        ],
        examples: Some(EXAMPLES),
        help: &[("show", "Show a schedule and the time of its next event")],
        ..Kind::new("schedule", "schedules")
    };

    fn fields(&self, current: &Value) -> Result<Fields, Usage> {
        Ok(Fields::default()
            .with("cron", self.cron.as_ref())
            .with("every_seconds", self.every_seconds)
            .with("time_zone", self.time_zone.as_ref())
            .with("to", self.to.as_ref())
            .with("event", self.event(&current["event"]))
            .with("missed", self.missed)
            .with("enabled", self.enabled))
    }

    /// Returns the fields of the other kind of timing, since `cron` and `every_seconds` exclude
    /// each other.
    fn replaced(&self) -> Vec<&str> {
        match (&self.cron, self.every_seconds) {
            (Some(_), _) => vec!["every_seconds"],
            (_, Some(_)) => vec!["cron", "time_zone"],
            _ => Vec::new(),
        }
    }

    async fn create(&self, schedules: &mut Collection, name: &str) -> Result<()> {
        schedules.create(name, self.new_fields()?).await
    }
}

impl ScheduleConfig {
    /// Builds the event. Parts that are not given are kept from `current`.
    fn event(&self, current: &Value) -> Option<Map<String, Value>> {
        let data = self.data.as_deref();
        let data = data.map(|data| serde_json::from_str(data).unwrap_or_else(|_| data.into()));
        let Fields(mut given) = Fields::default()
            .with("type", self.kind.as_ref())
            .with("data", data as Option<Value>);
        let attributes = self.attribute.iter();
        given.extend(attributes.map(|pair| (pair.name.clone(), Value::from(pair.value.as_str()))));
        if given.is_empty() {
            return None;
        }

        let mut event = current.as_object().cloned().unwrap_or_default();
        event.extend(given);
        Some(event)
    }

    /// Returns the fields of a new schedule.
    ///
    /// # Errors
    /// [`Usage`] without a time, a destination or an event type.
    fn new_fields(&self) -> Result<Fields, Usage> {
        if self.cron.is_none() && self.every_seconds.is_none() {
            let why = "a time is required, such as --cron \"0 9 * * *\" (daily at 09:00) or \
                 --every-seconds 60";
            return Err(Usage::new(why));
        }
        if self.to.is_none() {
            let why = "a destination is required, such as --to reports";
            return Err(Usage::new(why));
        }
        if self.kind.is_none() {
            let why = "an event type is required, such as --type report.due";
            return Err(Usage::new(why));
        }
        self.fields(&Value::Null)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::parse;

    fn line(words: &[&str]) -> ScheduleConfig {
        parse(words)
    }

    #[test]
    fn a_new_schedule_needs_a_time_a_type_and_a_destination() {
        let new_fields = ["--every-seconds", "5", "--to", "q", "--type", "tick"];
        let Fields(fields) = line(&new_fields)
            .new_fields()
            .expect("all required options are given");
        let expected = json!({"every_seconds": 5, "to": {"queue": "q"}, "event": {"type": "tick"}});
        assert_eq!(Value::Object(fields), expected);
        for (from, to) in [(0, 4), (2, 6)] {
            assert!(line(&new_fields[from..to]).new_fields().is_err());
        }
    }

    #[test]
    fn a_change_of_the_event_keeps_the_rest_of_it() {
        let current = json!({"event": {"type": "tick", "region": "eu"}});
        let Fields(fields) = line(&["--type", "tock"]).fields(&current).expect("valid");
        let expected = json!({"event": {"type": "tock", "region": "eu"}});
        assert_eq!(Value::Object(fields), expected);
    }
}
