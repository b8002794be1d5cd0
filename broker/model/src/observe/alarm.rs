//! Alarms: rules on series, the notifiers that report them, and silences.

mod added;
mod email;
mod log;
mod note;
mod notifier;
mod shipped;
mod silence;

use serde::{Deserialize, Serialize};
use serde_json::Number;
use utoipa::ToSchema;

use crate::base::name::{Name, matches_pattern};
use crate::limit;
use crate::observe::metric::{Kind, Object, Stats};
use crate::problem::{Problem, out_of_range};
use crate::with_stats;

pub use email::{Email, MailAddress};
pub use log::{
    AlarmChanges, AlarmDelivery, AlarmEvaluation, AlarmLogEntry, AlarmStatus, Fired, Firing,
    Kind as NewsKind, ObjectValue,
};
pub use note::Note;
pub use notifier::{HiddenUrl, NotifierConfig, Slack, Target, Webhook};
pub use shipped::shipped;
pub use silence::SilenceConfig;

/// The sampling interval of the series, in seconds. Each period is a multiple of it.
pub const SAMPLE_SECONDS: u64 = 10;

/// The configuration of an alarm (`docs/operate/alarms.md`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AlarmConfig {
    /// The series, such as `queue.ready` or `node.up`; `GET /v1/series` lists them.
    pub metric: String,
    /// Name pattern of the queues, topics, subscriptions (`TOPIC/NAME`), plugins (`NAME@VERSION`),
    /// groups or nodes (by number) to watch; `*` matches any text.
    #[serde(default = "all", rename = "match")]
    #[schema(required = false)]
    pub matches: String,
    /// Names to exclude even if they match.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub except: Option<String>,
    /// Whether to include dead-letter queues, whose messages usually wait for an operator.
    #[serde(default = "yes")]
    #[schema(required = false)]
    pub dead_letter_queues: bool,
    /// How a period is aggregated. Default: `last` for a gauge, `sum` for a counter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statistic: Option<Statistic>,
    /// How the value is compared with the threshold.
    #[serde(default)]
    #[schema(required = false)]
    pub comparison: Comparison,
    /// The value is compared with this number.
    #[schema(value_type = f64)]
    pub threshold: Number,
    /// The value at which the alarm clears, if different from the threshold. Prevents flapping.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<f64>)]
    pub clear_threshold: Option<Number>,
    /// The length of a period, in seconds: a multiple of 10.
    #[serde(default = "minute", deserialize_with = "crate::whole::number")]
    #[schema(required = false, minimum = 10, maximum = 86_400)]
    pub period_seconds: u64,
    /// Number of consecutive periods in which the comparison must hold.
    #[serde(default = "one", deserialize_with = "crate::whole::number")]
    #[schema(required = false, minimum = 1, maximum = 60)]
    pub consecutive: u64,
    /// The state of the alarm while `match` has no `*` and names an object that does not exist.
    #[serde(default)]
    #[schema(required = false)]
    pub missing: Missing,
    /// Interval between repeated notifications while the alarm fires, in seconds. Default: notify
    /// once.
    #[serde(
        default,
        deserialize_with = "crate::whole::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(minimum = 60, maximum = 604_800)]
    pub repeat_seconds: Option<u64>,
    /// The severity of the alarm.
    #[serde(default)]
    #[schema(required = false)]
    pub severity: Severity,
    /// The notifiers that receive its notifications.
    #[serde(default)]
    #[schema(required = false, max_items = 10)]
    pub notify: Vec<Name>,
    /// Instructions to include in notifications.
    #[serde(default, skip_serializing_if = "Note::is_empty")]
    #[schema(value_type = String, required = false)]
    pub note: Note,
    /// Whether the alarm is evaluated.
    #[serde(default = "yes")]
    #[schema(required = false)]
    pub enabled: bool,
}

/// How the values of a period are aggregated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Statistic {
    /// The last value of a gauge.
    Last,
    /// The mean of a gauge.
    Avg,
    /// The minimum of a gauge.
    Min,
    /// The maximum of a gauge.
    Max,
    /// The increase of a counter.
    Sum,
    /// The increase of a counter per second.
    Rate,
}

/// How two numbers are compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum Comparison {
    /// More than the threshold.
    #[default]
    #[serde(rename = ">")]
    More,
    /// The threshold or more.
    #[serde(rename = ">=")]
    Least,
    /// Less than the threshold.
    #[serde(rename = "<")]
    Less,
    /// The threshold or less.
    #[serde(rename = "<=")]
    Most,
}

/// The state of an alarm on an object that does not exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = MissingObject)]
pub enum Missing {
    /// The alarm is clear.
    #[default]
    Clear,
    /// The alarm fires.
    Fire,
}

/// The severity of an alarm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = AlarmSeverity)]
pub enum Severity {
    /// Informational.
    Info,
    /// Needs attention today.
    #[default]
    Warning,
    /// Needs immediate attention.
    Critical,
}

impl Severity {
    /// All values with their names.
    pub const ALL: [(Self, &str); 3] = [
        (Self::Info, "info"),
        (Self::Warning, "warning"),
        (Self::Critical, "critical"),
    ];

    /// Its name.
    #[must_use]
    pub fn word(self) -> &'static str {
        Self::ALL[self as usize].1
    }
}

impl Comparison {
    /// Whether the comparison holds between `value` and `threshold`.
    #[must_use]
    pub fn holds(self, value: f64, threshold: f64) -> bool {
        match self {
            Self::More => value > threshold,
            Self::Least => value >= threshold,
            Self::Less => value < threshold,
            Self::Most => value <= threshold,
        }
    }

    /// The operator.
    #[must_use]
    pub fn sign(self) -> &'static str {
        match self {
            Self::More => ">",
            Self::Least => ">=",
            Self::Less => "<",
            Self::Most => "<=",
        }
    }
}

fn all() -> String {
    "*".to_owned()
}

fn minute() -> u64 {
    60
}

fn one() -> u64 {
    1
}

fn yes() -> bool {
    true
}

impl AlarmConfig {
    /// The kind of resource and the name of the series.
    #[must_use]
    pub fn series(&self) -> (&str, &str) {
        self.metric.split_once('.').unwrap_or((&self.metric, ""))
    }

    /// The type of the series; `None` if there is no such series.
    #[must_use]
    pub fn kind(&self) -> Option<Kind> {
        let (_, name) = self.series();
        with_stats!(self.object()?, S => S::series(name).map(|series| series.kind))
    }

    /// The kind of objects that the alarm watches.
    #[must_use]
    pub fn object(&self) -> Option<Object> {
        Object::from_name(self.series().0)
    }

    /// Whether the alarm watches the broker itself. Only the default account may have such alarms.
    #[must_use]
    pub fn is_on_broker(&self) -> bool {
        matches!(self.object(), Some(Object::Group | Object::Node))
    }

    /// The aggregation of a period, or the default for the series.
    #[must_use]
    pub fn statistic(&self) -> Statistic {
        let usual = match self.kind() {
            Some(Kind::Total) => Statistic::Sum,
            _ => Statistic::Last,
        };
        self.statistic.unwrap_or(usual)
    }

    /// Whether the alarm watches the object of this name.
    #[must_use]
    pub fn watches(&self, name: &str) -> bool {
        let except = self.except.as_ref();
        matches_pattern(&self.matches, name)
            && !except.is_some_and(|except| matches_pattern(except, name))
    }

    /// The one object that the alarm watches, if `match` has no wildcard.
    #[must_use]
    pub fn only(&self) -> Option<&str> {
        (!self.matches.contains('*')).then_some(&*self.matches)
    }

    /// Validates the configuration.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = self.out_of_range();
        let mut add = |pointer, code, detail| {
            problems.push(Problem::new(pointer, code, detail));
        };

        let is_for_counters = matches!(self.statistic(), Statistic::Sum | Statistic::Rate);
        match self.kind() {
            None => {
                let detail = "must be a series like `queue.ready`; `GET /v1/series` lists them";
                add("/metric", "unknown_metric", detail);
            }
            Some(Kind::Total) if !is_for_counters => {
                let detail = "this series is a counter: use `sum` for its increase per period, \
                     or `rate` for its increase per second";
                add("/statistic", "conflicting_settings", detail);
            }
            Some(Kind::State) if is_for_counters => {
                let detail = "this series is a gauge: use `last`, `avg`, `min` or `max`";
                add("/statistic", "conflicting_settings", detail);
            }
            Some(_) => {}
        }

        let threshold = self.threshold.as_f64();
        let clear = self.clear_threshold.as_ref().and_then(Number::as_f64);
        if let (Some(threshold), Some(clear)) = (threshold, clear)
            && clear.total_cmp(&threshold).is_ne()
            && self.comparison.holds(clear, threshold)
        {
            let detail = "must be on the non-firing side of the threshold";
            add("/clear_threshold", "conflicting_settings", detail);
        }
        problems
    }

    fn out_of_range(&self) -> Vec<Problem> {
        let match_bytes = self.matches.len() as u64;
        let except_bytes = self.except.as_ref().map_or(1, String::len) as u64;
        let note_bytes = self.note.text().len() as u64;
        let notifier_count = self.notify.len() as u64;
        let name_bytes_max = limit::NAME_BYTES_MAX as u64;
        let period = self.period_seconds;
        let checks = [
            ("/match", match_bytes, 1, name_bytes_max),
            ("/except", except_bytes, 1, name_bytes_max),
            ("/period_seconds", period, SAMPLE_SECONDS, 86_400),
            ("/consecutive", self.consecutive, 1, 60),
            (
                "/repeat_seconds",
                self.repeat_seconds.unwrap_or(60),
                60,
                604_800,
            ),
            ("/notify", notifier_count, 0, limit::ALARM_NOTIFIERS_MAX),
            ("/note", note_bytes, 0, limit::ALARM_NOTE_BYTES_MAX),
        ];

        let mut problems: Vec<_> = out_of_range(checks).collect();
        if !period.is_multiple_of(SAMPLE_SECONDS) {
            let detail = "must be a multiple of 10, the sampling interval";
            problems.push(Problem::new("/period_seconds", "out_of_range", detail));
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
        let mut config = json!({"metric": "queue.ready", "threshold": 5});
        let more = more.as_object().unwrap().clone();
        config.as_object_mut().unwrap().extend(more);
        let config: AlarmConfig = serde_json::from_value(config).unwrap();
        let problems = config.problems().into_iter();
        problems.map(|it| (it.pointer, it.code)).collect()
    }

    #[test]
    fn an_alarm_names_a_series_and_what_can_be_made_of_it() {
        for right in [
            json!({}),
            json!({"metric": "topic.published"}),
            json!({"metric": "topic.published", "statistic": "rate"}),
            json!({"statistic": "max", "clear_threshold": 5}),
            json!({"comparison": "<", "clear_threshold": 6}),
        ] {
            assert_eq!(problems(&right), [], "{right}");
        }
        for (wrong, pointer, code) in [
            (json!({"metric": "queue.speed"}), "metric", "unknown_metric"),
            (json!({"metric": "ready"}), "metric", "unknown_metric"),
            (
                json!({"statistic": "sum"}),
                "statistic",
                "conflicting_settings",
            ),
            (
                json!({"metric": "queue.in", "statistic": "last"}),
                "statistic",
                "conflicting_settings",
            ),
            (
                json!({"clear_threshold": 6}),
                "clear_threshold",
                "conflicting_settings",
            ),
            (
                json!({"period_seconds": 15}),
                "period_seconds",
                "out_of_range",
            ),
            (json!({"consecutive": 0}), "consecutive", "out_of_range"),
            (
                json!({"repeat_seconds": 5}),
                "repeat_seconds",
                "out_of_range",
            ),
            (json!({"match": "x".repeat(257)}), "match", "out_of_range"),
            (json!({"notify": vec!["x"; 11]}), "notify", "out_of_range"),
        ] {
            assert_eq!(problems(&wrong), [(format!("/{pointer}"), code.to_owned())]);
        }
    }

    #[test]
    fn severities_have_their_words() {
        for (severity, word) in Severity::ALL {
            assert_eq!((severity.word(), json!(severity)), (word, json!(word)));
        }
    }
}
