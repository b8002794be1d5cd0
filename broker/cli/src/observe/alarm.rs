//! `millrace alarm`: manages alarms, and shows their states and log.

use anyhow::Result;
use clap::{Args, Subcommand, ValueEnum};
use serde::{Deserialize, Serialize};
use serde_json::{Number, Value};

use crate::client::response::{Named, decode};
use crate::client::{Client, Endpoint};
use crate::failure::{self, Usage};
use crate::output::Output;
use crate::resource::{ArgHelp, Collection, Fields, Kind, ReadOnly, Resource, Verbs};

const EXAMPLES: &str = "\
Examples:
  millrace alarm create backlog --metric queue.ready --match \"orders-*\" --above 10000 --notify ops
  millrace alarm create quiet --metric topic.published --match shop --below 1 --period-seconds 600";

#[derive(Debug, Subcommand)]
pub(crate) enum AlarmVerb {
    /// Show when an alarm would have fired, without creating it
    Check {
        /// Existing alarm to check; options override its settings
        name: Option<String>,
        #[command(flatten)]
        config: AlarmConfig,
        /// Hours to look back, up to 336 [default: 24]
        #[arg(long, value_name = "N")]
        hours: Option<u64>,
    },
    /// List firing and pending alarms, one row per watched object
    States {
        /// Name of the alarm [default: all]
        name: Option<String>,
        /// Filter by state [default: all except ok]
        #[arg(long, value_enum)]
        state: Option<State>,
        #[command(flatten)]
        page: PageArgs,
    },
    /// List alarm state changes and their notifications, newest first
    Log {
        /// Name of the alarm [default: all]
        name: Option<String>,
        #[command(flatten)]
        page: PageArgs,
    },
}

#[derive(Debug, Args)]
pub(crate) struct PageArgs {
    /// Maximum number of rows
    #[arg(long, value_name = "N")]
    limit: Option<u32>,
    /// Start after this row, as printed at the end of the previous page
    #[arg(long, value_name = "ROW")]
    after: Option<String>,
}

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum State {
    /// The threshold is not crossed
    Ok,
    /// The threshold is crossed, but not yet for long enough
    Pending,
    /// The alarm is firing
    Firing,
    /// The alarm is firing, but notifications are suppressed
    Silenced,
}

impl std::fmt::Display for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(f)
    }
}

#[derive(Debug, Args, Serialize)]
pub(crate) struct AlarmConfig {
    /// Metric to watch, such as queue.ready or topic.published
    #[arg(long, value_name = "SERIES")]
    metric: Option<String>,
    /// Pattern for the names of the objects to watch; * is a wildcard [default: *]
    #[arg(long = "match", value_name = "NAMES")]
    #[serde(rename = "match")]
    matches: Option<String>,
    /// Pattern for names to exclude
    #[arg(long, value_name = "NAMES")]
    except: Option<String>,
    /// Whether to watch dead-letter queues too [default: true]
    #[arg(long, value_name = "BOOL")]
    dead_letter_queues: Option<bool>,
    /// Aggregation over each period [default: last for gauges, sum for counters]
    #[arg(long, value_enum)]
    statistic: Option<Statistic>,
    /// Fire when the value is above this threshold
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    #[serde(skip)]
    above: Option<Number>,
    /// Fire when the value is below this threshold
    #[arg(
        long,
        value_name = "N",
        allow_negative_numbers = true,
        conflicts_with = "above"
    )]
    #[serde(skip)]
    below: Option<Number>,
    /// Value at which the alarm clears [default: the threshold]
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    clear_threshold: Option<Number>,
    /// Length of a period, in seconds [default: 60]
    #[arg(long, value_name = "S")]
    period_seconds: Option<u64>,
    /// Number of consecutive periods that must cross the threshold [default: 1]
    #[arg(long, value_name = "N")]
    consecutive: Option<u64>,
    /// Alarm state while the object named by --match does not exist [default: clear]
    #[arg(long, value_enum)]
    missing: Option<Missing>,
    /// Interval between repeated notifications while the alarm is firing, in seconds
    #[arg(long, value_name = "S")]
    repeat_seconds: Option<u64>,
    /// Severity of the alarm [default: warning]
    #[arg(long, value_enum)]
    severity: Option<Severity>,
    /// Notifier to send notifications to; repeatable
    #[arg(long, value_name = "NOTIFIER")]
    #[serde(skip)]
    notify: Vec<String>,
    /// Instructions to include in notifications
    #[arg(long)]
    note: Option<String>,
    /// Whether the alarm is evaluated [default: true]
    #[arg(long, value_name = "BOOL")]
    enabled: Option<bool>,
}

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
enum Statistic {
    /// Last value
    Last,
    /// Average
    Avg,
    /// Minimum
    Min,
    /// Maximum
    Max,
    /// Increase of a counter
    Sum,
    /// Increase of a counter per second
    Rate,
}

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
enum Missing {
    /// Do not fire
    Clear,
    /// Fire
    Fire,
}

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
enum Severity {
    /// Informational
    Info,
    /// Needs attention today
    Warning,
    /// Needs attention immediately
    Critical,
}

impl Resource for AlarmConfig {
    const KIND: Kind = Kind {
        fields: &[
            "metric",
            "match",
            "except",
            "dead_letter_queues",
            "statistic",
            "comparison",
            "threshold",
            "clear_threshold",
            "period_seconds",
            "consecutive",
            "missing",
            "repeat_seconds",
            "severity",
            "notify",
            "note",
            "enabled",
        ],
        columns: &[
            "name",
            "metric",
            "match",
            "comparison",
            "threshold",
            "severity",
            "notify",
            "enabled",
        ],
        empty: Some("there are no alarms"),
        examples: Some(EXAMPLES),
        unset: Some(ArgHelp::new(
            "FIELD",
            "Reset a setting to its default, such as clear_threshold",
        )),
        delete_advice: Some(("already_exists", BUILT_IN_ADVICE)),
        ..Kind::new("alarm", "alarms")
    };

    fn fields(&self, _: &Value) -> Result<Fields, Usage> {
        let comparison = match (&self.above, &self.below) {
            (Some(_), _) => Some(">"),
            (_, Some(_)) => Some("<"),
            _ => None,
        };
        let notify = Some(&self.notify).filter(|notify| !notify.is_empty());
        Ok(Fields::non_null(self)
            .with("comparison", comparison)
            .with("threshold", self.above.as_ref().or(self.below.as_ref()))
            .with("notify", notify))
    }

    async fn create(&self, alarms: &mut Collection, name: &str) -> Result<()> {
        alarms.create(name, self.new_fields()?).await?;
        if let Some(sentence) = unmatched_note(&mut alarms.client, self).await {
            failure::note(&sentence);
        }
        Ok(())
    }
}

impl AlarmConfig {
    /// Returns the fields of a new alarm.
    ///
    /// # Errors
    /// [`Usage`] without a metric or a threshold.
    fn new_fields(&self) -> Result<Fields, Usage> {
        if self.metric.is_none() || (self.above.is_none() && self.below.is_none()) {
            let why =
                "a metric and a threshold are required, such as --metric queue.ready --above 10000";
            return Err(Usage::new(why));
        }
        self.fields(&Value::Null)
    }
}

impl Verbs for AlarmVerb {
    async fn run(self, alarms: &mut Collection) -> Result<()> {
        let client = &mut alarms.client;
        let out = alarms.out;

        match self {
            Self::Check {
                name,
                config,
                hours,
            } => {
                let current = match &name {
                    Some(name) => {
                        let alarm = alarms.get(name).await?;
                        let read_only = ReadOnly::fetch(&mut alarms.client).await;
                        read_only.settings(AlarmConfig::KIND.path, &alarm).into()
                    }
                    None => Value::Object(config.new_fields()?.0),
                };
                check(&mut alarms.client, out, &current, &config, hours).await
            }
            Self::States { name, state, page } => {
                let endpoint = Endpoint::of(["v1", "alarm-states"])
                    .query("alarm", name)
                    .query("state", state);
                let response = client.get(page.add_to(endpoint)).await?;
                out.items(&response, &STATE_COLUMNS, "no alarms are firing")
            }
            Self::Log { name, page } => {
                let endpoint = Endpoint::of(["v1", "alarm-log"]).query("alarm", name);
                print_log(out, client.get(page.add_to(endpoint)).await?)
            }
        }
    }
}

impl PageArgs {
    fn add_to(&self, endpoint: Endpoint) -> Endpoint {
        let endpoint = endpoint.query("limit", self.limit);
        endpoint.query("after", self.after.as_ref())
    }
}

#[derive(Deserialize)]
struct Check {
    objects: u64,
    would_fire: Vec<Value>,
    partial: bool,
}

#[derive(Deserialize)]
struct Record {
    objects: Vec<Named>,
    more: u64,
    notified: Vec<Notification>,
    silenced: bool,
}

#[derive(Deserialize)]
struct Notification {
    notifier: String,
    state: String,
}

/// Returns a note if an alarm watches no object, which suggests a mistyped name.
async fn unmatched_note(client: &mut Client, config: &AlarmConfig) -> Option<String> {
    let endpoint = Endpoint::of(["v1", "alarms", "check"]).query("hours", Some(1));
    let rule = config.new_fields().ok()?;
    let check: Check = decode(&client.post(endpoint, &rule).await.ok()?).ok()?;
    let (kind, _) = config.metric.as_ref()?.split_once('.')?;
    let names = config.matches.as_deref().unwrap_or("*");
    (check.objects == 0).then(|| format!("no {kind} matches {names} yet"))
}

async fn check(
    client: &mut Client,
    out: Output,
    current: &Value,
    config: &AlarmConfig,
    hours: Option<u64>,
) -> Result<()> {
    let Fields(mut rule) = Fields::from_stored(current);
    rule.extend(config.fields(current)?.0);
    let endpoint = Endpoint::of(["v1", "alarms", "check"]).query("hours", hours);
    let response = client.post(endpoint, &Value::Object(rule)).await?;
    let check: Check = decode(&response)?;
    let times = match check.would_fire.len() {
        1 => "once".to_owned(),
        count => format!("{count} times"),
    };
    let more = if check.partial { ", or more" } else { "" };
    let objects = check.objects;
    let sentence = format!("{objects} watched; the alarm would have fired {times}{more}");
    out.headed_rows(&sentence, &check.would_fire, &CHECK_COLUMNS, &response)
}

/// Prints the alarm log. A table has the objects and the notifiers of a record in one cell each.
fn print_log(out: Output, mut response: Value) -> Result<()> {
    if out.is_json() {
        return out.object(&response);
    }

    for row in response["items"].as_array_mut().into_iter().flatten() {
        let record: Record = decode(row)?;
        let mut objects =
            Vec::from_iter(record.objects.into_iter().map(|object| object.name)).join(", ");
        if record.more > 0 {
            objects += &format!(" and {} more", record.more);
        }
        let notified = record.notified.iter();
        let notified = Vec::from_iter(
            notified
                .map(|notification| format!("{} {}", notification.notifier, notification.state)),
        );

        row["objects"] = objects.into();
        row["notified"] = if record.silenced {
            "(silenced)".into()
        } else {
            notified.join(", ").into()
        };
    }
    out.items(&response, &LOG_COLUMNS, "no alarm has fired yet")
}

/// The advice for an attempt to delete a built-in alarm.
const BUILT_IN_ADVICE: &str = "`millrace alarm update NAME --enabled false` disables it.";

const CHECK_COLUMNS: [&str; 4] = ["object", "from", "to", "peak"];

const STATE_COLUMNS: [&str; 6] = ["alarm", "object", "state", "severity", "value", "since"];

const LOG_COLUMNS: [&str; 6] = ["sequence", "at", "alarm", "kind", "objects", "notified"];

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::client::scripted::{Scripted, reply};
    use crate::testing::parse;

    #[tokio::test]
    async fn only_an_alarm_without_objects_gets_a_note() {
        let words = "--metric queue.ready --above -1 --match order-*";
        let config: AlarmConfig = parse(&Vec::from_iter(words.split(' ')));
        let check = |count| json!({"objects": count, "would_fire": [], "partial": false});
        let responses = [0, 2].map(|count| reply(200, &check(count).to_string()));
        let server = Scripted::start(responses.into()).await;
        let mut client = Client::new(&server.url).expect("an address");
        let note = unmatched_note(&mut client, &config).await;
        assert_eq!(note.as_deref(), Some("no queue matches order-* yet"));
        assert_eq!(unmatched_note(&mut client, &config).await, None);
        assert_eq!(server.requests()[0].json()["threshold"], -1);
    }

    #[test]
    fn a_new_alarm_needs_a_metric_and_a_threshold() {
        let line = |line: &[&str]| parse::<AlarmConfig>(line).new_fields();
        let new_fields = ["--metric", "queue.ready", "--above", "5", "--notify", "ops"];
        let Fields(fields) = line(&new_fields).expect("all required options are given");
        let expected = json!({
            "metric": "queue.ready", "comparison": ">", "threshold": 5, "notify": ["ops"],
        });
        assert_eq!(Value::Object(fields), expected);
        for (from, to) in [(0, 2), (2, 6)] {
            assert!(line(&new_fields[from..to]).is_err());
        }
    }
}
