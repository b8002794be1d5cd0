//! `plugin backtest`: compares a version with the deployed one on a topic's retained events.

mod report;

use std::str::FromStr;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use clap::Args;
use serde_json::{Value, json};
use tokio::time::sleep;

use report::Report;
pub(crate) use report::show;

use super::candidate::Candidate;
use crate::client::job::{Task, TaskState, Wait, wait_for_task};
use crate::client::response::decode;
use crate::client::{Client, Endpoint};
use crate::failure::{self, Verdict};
use crate::input::values::Subscription;
use crate::output::{self, Output};

/// How often `--follow` checks for new events.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(1);

/// The error code for a range without retained events.
const NO_EVENTS: &str = "event_not_kept";

/// The explanation of `--fail-if` in the help.
const CONDITIONS: &str = "\
A condition is a metric, then > or <, then a number or percentage. The metrics are events,
rerouted, edited, newly_failing, newly_passing, changed (any of those four), fuel, and fuel_p99
(per event). Percentages are relative to the events that pass the filter of either version, or to
the fuel that the current version uses. With windows, they count windows instead of their events.
Exit code 3: a condition was met. Exit code 4: the backtest was cancelled, or some of the events
are no longer retained.";

#[derive(Debug, Args)]
#[command(after_help = format!("\
Examples:
  millrace plugin backtest order-router@1.1.0 --on orders/route
  millrace plugin backtest order-router@1.1.0 --on orders/route --last 100000 \\
    --fail-if 'changed>0.1%' --fail-if 'newly_failing>0'
  millrace plugin backtest order-router@1.1.0 --on orders/route --follow 600
  millrace plugin backtest --jq '{{id, total}}' --on orders/slim
  millrace plugin backtest --match '{{\"type\": [\"order.paid\"]}}' --on orders/slim

{CONDITIONS}"))]
pub(crate) struct BacktestArgs {
    #[command(flatten)]
    candidate: Candidate,
    /// Keep comparing new events for this many seconds, or until a condition is met
    #[arg(long, value_name = "SECONDS", conflicts_with = "to_sequence")]
    follow: Option<u64>,
    /// Cancel the running backtest with this ID
    #[arg(long, value_name = "ID", conflicts_with = "follow")]
    cancel: Option<u64>,
    /// Start at this sequence number
    #[arg(long, value_name = "SEQUENCE")]
    from_sequence: Option<u64>,
    /// End at this sequence number, inclusive
    #[arg(long, value_name = "SEQUENCE")]
    to_sequence: Option<u64>,
    #[command(flatten)]
    backtest_options: BacktestOptions,
}

pub(crate) const LIST_EXAMPLE: &str = "\
Example:
  millrace plugin backtests orders/route

`millrace plugin backtest NAME@VERSION --on TOPIC/SUBSCRIPTION --cancel ID` cancels one.";

/// The events that a backtest compares, and the conditions under which it fails.
#[derive(Debug, Args)]
pub(crate) struct BacktestOptions {
    /// Number of recent events to compare [default: 10000]
    #[arg(long, value_name = "N")]
    last: Option<u64>,
    /// Percentage of the events to sample
    #[arg(long, value_name = "PERCENT")]
    sample: Option<f64>,
    /// Fail if this condition is met; repeatable
    #[arg(long, value_name = "CONDITION")]
    fail_if: Vec<Condition>,
}

/// A condition of `--fail-if`, such as `changed>0.1%`.
#[derive(Debug, Clone)]
pub(crate) struct Condition {
    text: String,
    metric: String,
    is_above: bool,
    limit: f64,
    is_percentage: bool,
}

/// The metrics that a condition may name.
const METRICS: [&str; 8] = [
    "events",
    "changed",
    "rerouted",
    "edited",
    "newly_failing",
    "newly_passing",
    "fuel",
    "fuel_p99",
];

impl FromStr for Condition {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || {
            format!(
                "expected a condition such as 'changed>0.1%', with one of {}",
                METRICS.join(", ")
            )
        };

        let at = text.find(['>', '<']).ok_or_else(invalid)?;
        let metric = text[..at].trim();
        let limit = text[at + 1..].trim();
        let number = limit.strip_suffix('%');
        let value = number.unwrap_or(limit).trim().parse::<f64>();

        match value {
            Ok(value) if value >= 0.0 && METRICS.contains(&metric) => Ok(Self {
                text: text.to_owned(),
                metric: metric.to_owned(),
                is_above: text[at..].starts_with('>'),
                limit: value,
                is_percentage: number.is_some(),
            }),
            _ => Err(invalid()),
        }
    }
}

impl Condition {
    fn holds(&self, report: &Report) -> bool {
        // Percentages refer to the events that pass a filter, and that no window stands for.
        let passed = report.events.saturating_sub(report.filtered);
        let compared = passed.saturating_sub(report.windowed_events());
        let (value, total) = match self.metric.as_str() {
            "events" => (passed, report.events),
            "rerouted" => (report.rerouted.count, compared),
            "edited" => (report.edited.count, compared),
            "newly_failing" => (report.newly_failing.count, compared),
            "newly_passing" => (report.newly_passing.count, compared),
            "fuel" => (report.fuel.to, report.fuel.from),
            "fuel_p99" => (report.costs.fuel_p99.to, report.costs.fuel_p99.from),
            _ => (report.changed, compared),
        };

        let value = if !self.is_percentage {
            value as f64
        } else if total == 0 {
            0.0
        } else {
            100.0 * value as f64 / total as f64
        };
        if self.is_above {
            value > self.limit
        } else {
            value < self.limit
        }
    }
}

impl Candidate {
    /// Runs a backtest of this version on a range of events, and returns its report.
    async fn compare(&self, client: &mut Client, mut range: Value) -> Result<Value> {
        self.add_to(&mut range)?;
        let endpoint = self.on.endpoint("backtests");
        let mut request = range.clone();
        request["fire_pending"] = json!(true);
        let mut started = client.post_json(endpoint.clone(), &request).await;
        // An older broker does not know `fire_pending`.
        if let Err(error) = &started
            && failure::is_unknown_field(error, "/fire_pending")
        {
            started = client.post_json(endpoint, &range).await;
        }

        let started = started?.verbatim()?.view();
        let Task { id, .. } = decode(&started)?;
        let hint = format!(
            "backtest {id} continues if you interrupt this command; add `--cancel {id}` to stop it"
        );
        let wait = Wait {
            label: Some("comparing"),
            deadline: None,
            hint: Some(hint),
        };
        let endpoint = self.backtest_endpoint(&id.to_string());
        into_report(wait_for_task(client, endpoint, started, wait).await?)
    }

    fn backtest_endpoint(&self, id: &str) -> Endpoint {
        self.on.endpoint("backtests").then(id)
    }
}

/// Extracts the report of a backtest that has ended. Fails unless it is complete.
fn into_report(mut json: Value) -> Result<Value> {
    let task: Task = decode(&json)?;
    match task.state {
        TaskState::Done => Ok(json["report"].take()),
        TaskState::Cancelled => {
            let Task {
                processed, total, ..
            } = task;
            let sentence =
                format!("the backtest was cancelled after {processed} of {total} events");
            Err(Verdict::new(4, sentence).into())
        }
        _ => Err(anyhow!("the backtest failed: {}", task.failure())),
    }
}

impl BacktestArgs {
    /// Runs the backtest, prints its report, and checks the conditions.
    pub(crate) async fn run(mut self, client: &mut Client, out: Output) -> Result<()> {
        if let Some(id) = self.cancel {
            let endpoint = self.candidate.backtest_endpoint(&id.to_string());
            let task = client.delete(endpoint).await?.verbatim()?;
            let Task {
                processed, total, ..
            } = decode(&task.view())?;
            let sentence = format!("backtest {id} compared {processed} of {total} events");
            return out.headed_rows(&sentence, &[], &[], &task);
        }

        self.candidate.resolve(client).await?;
        let until = self
            .follow
            .map(|seconds| Instant::now() + Duration::from_secs(seconds));
        let range = json!({"from_sequence": self.from_sequence, "to_sequence": self.to_sequence});
        let options = &self.backtest_options;
        let mut report = match options.compare(client, &self.candidate, range).await {
            // With `--follow`, events may still arrive.
            Err(error) if until.is_some() && failure::has_code(&error, NO_EVENTS) => Value::Null,
            result => result?,
        };

        while let Some(until) = until
            && Instant::now() < until
        {
            let report_so_far: Option<Report> = decode(&report)?;
            let next_sequence = report_so_far.as_ref().map(|report| report.to_sequence + 1);
            let report_so_far = report_so_far.unwrap_or_default();
            if options.first_met(&report_so_far).is_some() {
                break;
            }
            if report_so_far.state.is_some() {
                show(out, &self.candidate.on, &report)?;
                // Each further backtest would start with an empty state.
                let why = "--follow does not work with a stateful plugin: compare on new events \
                           with `millrace plugin deploy --mode shadow --follow`";
                return Err(failure::Usage::new(why).into());
            }

            sleep(FOLLOW_INTERVAL).await;
            let from = next_sequence.or(self.from_sequence);
            let range = json!({"from_sequence": from, "sample": options.sample});
            match self.candidate.compare(client, range).await {
                Err(error) if failure::has_code(&error, NO_EVENTS) => {}
                next_report => report::add(&mut report, next_report?),
            }
        }

        if report.is_null() {
            return out.done("there were no events", &report);
        }
        show(out, &self.candidate.on, &report)?;
        options.check_report(&report)
    }
}

/// Lists the backtests of a subscription, oldest first.
pub(crate) async fn list(client: &mut Client, out: Output, on: &Subscription) -> Result<()> {
    let backtests = client.get_events(on.endpoint("backtests")).await?;
    let columns = [
        "id",
        "report/to",
        "state",
        "processed",
        "total",
        "report/changed",
        "started_at",
    ];
    let empty = "there are no recent backtests";
    out.event_rows(&backtests, "items", &columns, empty)
}

impl BacktestOptions {
    /// Returns whether any of the options is given.
    pub(crate) fn is_requested(&self) -> bool {
        !self.fail_if.is_empty() || self.last.is_some() || self.sample.is_some()
    }

    /// Runs a backtest of `candidate` on the newest events of `range`.
    pub(crate) async fn compare(
        &self,
        client: &mut Client,
        candidate: &Candidate,
        mut range: Value,
    ) -> Result<Value> {
        range["last"] = json!(self.last);
        range["sample"] = json!(self.sample);
        candidate.compare(client, range).await
    }

    /// Returns options that only judge a report.
    pub(crate) fn failing_if(fail_if: Vec<Condition>) -> Self {
        Self {
            last: None,
            sample: None,
            fail_if,
        }
    }

    /// Returns the first condition that is met.
    fn first_met(&self, report: &Report) -> Option<&Condition> {
        self.fail_if
            .iter()
            .find(|condition| condition.holds(report))
    }

    /// Fails if a condition is met, or if some events of the range are no longer retained.
    pub(crate) fn check_report(&self, report: &Value) -> Result<()> {
        let report = decode(report)?;
        if let Some(met) = self.first_met(&report) {
            return Err(Verdict::new(3, format!("condition {} is met", met.text)).into());
        }

        let is_ratio = |condition: &&Condition| {
            condition.is_percentage && condition.metric.starts_with("fuel")
        };
        if report.from.is_none()
            && let Some(ratio) = self.fail_if.iter().find(is_ratio)
        {
            let sentence = format!(
                "condition {} cannot be evaluated, because there is no current plugin to compare \
                 with: give a number of instructions",
                ratio.text
            );
            return Err(failure::Usage::new(sentence).into());
        }

        if report.gone > 0 {
            let events = output::count(report.gone, "event");
            let sentence = format!("the topic no longer retains {events} of the range");
            return Err(Verdict::new(4, sentence).into());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::client::scripted::{Scripted, reply};
    use crate::output::OutputForm;
    use crate::testing::parse;

    fn report() -> Value {
        let none = json!({"count": 0, "reasons": []});
        let both = json!({"from": 100, "to": 150});
        json!({
            "to": "p@2", "from_sequence": 41, "to_sequence": 150, "events": 110, "filtered": 10,
            "same": 98, "changed": 2, "gone": 0, "rerouted": {"count": 2, "routes": []},
            "edited": {"count": 0, "examples": []}, "newly_failing": none, "newly_passing": none,
            "fuel": both, "costs": {"fuel_p99": both, "time_ns_p99": both},
        })
    }

    #[tokio::test]
    async fn a_backtest_that_waits_for_events_keeps_its_first_sequence() {
        let none = reply(400, r#"{"code": "event_not_kept"}"#);
        let done =
            json!({"id": 1, "state": "done", "processed": 1, "total": 1, "report": report()});
        let done = reply(200, &done.to_string());
        let broker = Scripted::start(vec![none, done]).await;
        let mut client = Client::new(&broker.url).expect("a client");
        let line = "p@2 --on t/s --from-sequence 41 --follow 600 --fail-if changed>0";
        let args: BacktestArgs = parse(&Vec::from_iter(line.split(' ')));
        let out = Output::new(OutputForm::Json);
        let result = args.run(&mut client, out).await;
        assert!(result.expect_err("the condition holds").is::<Verdict>());
        assert_eq!(broker.requests()[1].json()["from_sequence"], 41);
    }

    #[test]
    fn conditions_name_a_metric_and_a_limit() {
        let report = decode(&report()).expect("a report");
        let holds = |text: &str| text.parse::<Condition>().unwrap().holds(&report);
        for held in [
            "changed>1.9%",
            "changed > 1",
            "rerouted<3",
            "events<101",
            "fuel>149%",
        ] {
            assert!(holds(held), "{held}");
        }
        for broken in [
            "changed>2%",
            "newly_failing>0",
            "edited>0",
            "fuel>150%",
            "events<100",
        ] {
            assert!(!holds(broken), "{broken}");
        }
        for invalid in [
            "changed",
            "changed>",
            "colour>1",
            "changed>-1",
            "changed=1",
            "fuel>1x",
        ] {
            invalid.parse::<Condition>().unwrap_err();
        }
    }
}
