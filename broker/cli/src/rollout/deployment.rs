//! `plugin deploy`, `promote`, `rollback` and `progress`: start, end and follow deployments.

use std::collections::BTreeSet;
use std::str::FromStr;

use anyhow::Result;
use clap::{Args, ValueEnum};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Number, Value, json};

use super::backtest::{self, BacktestOptions};
use super::candidate::Candidate;
use super::capabilities;
use super::progress::{self, Status};
use super::whole_change;
use crate::client::response::{Binding, decode, numbered_name};
use crate::client::{Client, Endpoint};
use crate::failure;
use crate::input::destination;
use crate::input::stages::{pins, timers};
use crate::input::values::Subscription;
use crate::output::Output;
use crate::resource::Fields;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  millrace plugin deploy order-router@1.1.0 --on orders/route --reason 'orders of Chile'
  millrace plugin deploy order-router@1.1.0 --on orders/route --fail-if 'changed>1%'
  millrace plugin deploy order-router@1.1.0 --on orders/route --mode shadow
  millrace plugin deploy order-check@2.0.0 --on orders/@admission --guard failures=1%
  millrace plugin deploy order-counter@2.0.0 --on orders/count --state migrate --follow
  millrace plugin deploy order-router@1.1.0 --on orders/route --mode canary --share 5 \\
    --guard failures=1%,drift=2% --follow
  millrace plugin deploy --jq 'del(.card)' order-router@1.1.0 --on orders/route
  millrace plugin deploy order-router@1.2.0 --on orders/route --mode canary \\
    --destination eu=orders-eu --destination us=orders-us
  millrace plugin deploy --jq-file route.jq --on orders/route --steps 10,50,100 --fallback
  millrace plugin deploy --match '{\"type\": [\"order.paid\"]}' --on orders/route --mode shadow
  millrace plugin deploy --lookup customers@2027-01 --on orders/route
  millrace plugin deploy --no-plugin --on orders/route --guard drift=0%

With --fail-if, the version is first backtested against the current one, and is deployed only if no
condition is met.

A guard rolls the version back automatically. Its fields are failures (allowed share of events that
newly fail), drift (allowed share of events handled differently), fuel (allowed ratio of
instructions), events (number of events to compare before deciding; default 20), and seconds (time
until automatic promotion, or until the next step; default 600 for steps).")]
pub(crate) struct DeployArgs {
    #[command(flatten)]
    candidate: Candidate,
    /// Deployment strategy [default: switch]
    #[arg(long, value_enum)]
    mode: Option<Mode>,
    /// Percentage of events that a canary handles, 1 to 100 [default: 10]
    #[arg(long, value_name = "PERCENT")]
    share: Option<u8>,
    /// Start a canary, raise its share whenever the guard has held, and promote it, such as
    /// 10,50,100
    #[arg(
        long,
        value_name = "PERCENT,…",
        value_delimiter = ',',
        conflicts_with = "share"
    )]
    steps: Vec<u8>,
    /// Let the version in force handle the events on which a canary or guarded switch fails
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    fallback: Option<bool>,
    /// Let the version fire all pending timers, although they may then miss a redaction that has
    /// moved
    #[arg(long, group = "named")]
    adopt_timers: bool,
    /// Limits for automatic rollback, such as
    /// `failures=1%,drift=2%,fuel=1.5,events=100,seconds=600`
    #[arg(long, value_name = "GUARD")]
    guard: Option<Guard>,
    /// Follow the deployment until it ends; the exit code is 3 if it is rolled back
    #[arg(long, short)]
    follow: bool,
    /// Reason to record in the deployment history
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// Initial state of the new version of a stateful plugin [default: keep]
    #[arg(long, value_enum)]
    state: Option<OldState>,
    /// Accept a permission that the new version adds, or let the guard pass an `outage` or failures
    /// on all events of a type (`guard_exceeded`); repeatable
    #[arg(long, value_name = "PERMISSION")]
    accept: Vec<String>,
    #[command(flatten)]
    backtest_options: BacktestOptions,
}

/// How a new version replaces the one in force.
#[derive(Debug, Clone, Copy, Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
enum Mode {
    /// Switch all events at once
    Switch,
    /// Run alongside the current version and ignore its decisions
    Shadow,
    /// Handle a percentage of the events
    Canary,
}

#[derive(Debug, Clone, Copy, Default, Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
enum OldState {
    /// Keep the current state
    #[default]
    Keep,
    /// Start with an empty state
    Reset,
    /// Have the new version migrate the current state before it takes over
    Migrate,
}

/// A guard, written `PART=NUMBER,…`.
#[derive(Debug, Clone)]
struct Guard(Value);

/// The names of a guard's parts in `--guard` and in the API.
const GUARD_PARTS: [(&str, &str); 5] = [
    ("failures", "failures_percent"),
    ("drift", "drift_percent"),
    ("fuel", "fuel_p99_ratio"),
    ("events", "min_events"),
    ("seconds", "seconds"),
];

impl FromStr for Guard {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut guard = Map::new();
        for part in text.split(',') {
            let (name, number) = part.split_once('=').unwrap_or((part, ""));
            let known = GUARD_PARTS.iter().find(|(known, _)| *known == name.trim());
            let is_percentage = number.trim().ends_with('%');
            let number = number.trim().trim_end_matches('%').parse::<Number>();
            let (Some((_, member)), Ok(number)) = (known, number) else {
                let names = GUARD_PARTS.map(|(name, _)| name).join(", ");
                return Err(format!(
                    "expected a guard such as failures=1%,drift=2%, with any of {names}"
                ));
            };
            if is_percentage && !member.ends_with("_percent") {
                return Err(format!("{name} is not a percentage: omit the %"));
            }
            if guard.insert((*member).to_owned(), number.into()).is_some() {
                return Err(format!("{name} is given twice"));
            }
        }
        Ok(Self(Value::Object(guard)))
    }
}

#[derive(Debug, Args)]
pub(crate) struct EndArgs {
    #[command(flatten)]
    selected: DeploymentArgs,
    /// Reason to record in the deployment history
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// Let the version fire all pending timers, although they may then miss a redaction that has
    /// moved
    #[arg(long)]
    adopt_timers: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RollbackArgs {
    #[command(flatten)]
    end: EndArgs,
    /// Restore exactly this version from `plugin versions`
    #[arg(long, value_name = "N", conflicts_with = "deployment")]
    use_version: Option<u64>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Prints each step of its progress. The exit code is 3 if the deployment is rolled back.")]
pub(crate) struct ProgressArgs {
    #[command(flatten)]
    selected: DeploymentArgs,
    /// Print the current state and exit
    #[arg(long)]
    once: bool,
}

/// The arguments that select a deployment.
#[derive(Debug, Args)]
struct DeploymentArgs {
    /// Subscription, such as orders/route, or a topic's admission plugin: orders/@admission
    #[arg(value_name = "TOPIC/SUBSCRIPTION", value_parser = Subscription::or_admission)]
    on: Subscription,
    /// Deployment ID, from `plugin history` [default: the latest]
    #[arg(long, value_name = "ID")]
    deployment: Option<u64>,
}

impl DeploymentArgs {
    /// Returns the endpoint of the selected deployment, by default the latest.
    fn endpoint(&self) -> Endpoint {
        let id = self.deployment.map(|id| id.to_string());
        self.endpoint_by_id(id.as_deref().unwrap_or("latest"))
    }

    fn endpoint_by_id(&self, id: &str) -> Endpoint {
        self.on.endpoint("deployments").then(id)
    }
}

impl DeployArgs {
    /// Runs the backtest if one is requested, and deploys. JSON output is one object: the
    /// deployment, or the report that prevented it.
    pub(crate) async fn run(mut self, client: &mut Client, out: Output) -> Result<()> {
        self.candidate.resolve(client).await?;
        if self.backtest_options.is_requested() {
            let options = &self.backtest_options;
            let report = options.compare(client, &self.candidate, json!({})).await?;
            let verdict = options.check_report(&report);
            if verdict.is_err() || !out.is_json() {
                backtest::show(out, &self.candidate.on, &report)?;
            }
            verdict?;
        }

        let fields = Fields::default()
            .with("mode", Some(self.mode.unwrap_or(Mode::Switch)))
            .with("share_percent", self.share)
            .with("steps", (!self.steps.is_empty()).then_some(&self.steps))
            .with("fallback", self.fallback)
            .with("adopt_timers", self.adopt_timers.then_some(true))
            .with("guard", self.guard.map(|Guard(guard)| guard))
            .with("reason", self.reason)
            .with("state", Some(self.state.unwrap_or_default()))
            .with("accept", Some(self.accept));
        let mut request = Value::Object(fields.0);
        self.candidate.add_to(&mut request)?;
        let endpoint = self.candidate.on.endpoint("deployments");
        let deployment = client.post(endpoint, &request).await?;

        let Status { id, state, .. } = decode(&deployment)?;
        let follows = self.follow && state == "running";
        if !follows || !out.is_json() {
            print_deployment(out, &deployment)?;
        }
        timers::warn(client, &self.candidate.on).await;
        if !follows {
            return Ok(());
        }
        progress::follow(client, out, &self.candidate.on, id).await
    }
}

impl ProgressArgs {
    pub(crate) async fn run(self, client: &mut Client, out: Output) -> Result<()> {
        let mut json = client.get(self.selected.endpoint()).await?;
        let mut status: Status = decode(&json)?;
        // The broker ends a trial with a deployment of its own. The outcome is in the one before.
        let ends_trial = status.by.as_deref() == Some("broker") && status.state != "running";
        if self.selected.deployment.is_none() && ends_trial && status.id > 1 {
            let trial = self.selected.endpoint_by_id(&(status.id - 1).to_string());
            json = client.get(trial).await?;
            status = decode(&json)?;
        }
        if self.once {
            return out.line(&json, || status.line());
        }
        // Follow it by id, because another deployment may become the latest.
        progress::follow(client, out, &self.selected.on, status.id).await
    }
}

impl EndArgs {
    pub(crate) async fn promote(self, client: &mut Client, out: Output) -> Result<()> {
        self.end(client, out, "promote", Fields::default()).await?;
        Ok(())
    }

    /// Promotes or rolls back, and returns the resulting deployment.
    async fn end(
        &self,
        client: &mut Client,
        out: Output,
        verb: &str,
        fields: Fields,
    ) -> Result<Value> {
        let request = fields.with("reason", self.reason.as_ref());
        let request = request.with("adopt_timers", self.adopt_timers.then_some(true));
        let endpoint = self.selected.endpoint().then(verb);
        let deployment = client.post(endpoint, &request).await?;
        print_deployment(out, &deployment)?;
        timers::warn(client, &self.selected.on).await;
        Ok(deployment)
    }
}

impl RollbackArgs {
    pub(crate) async fn run(self, client: &mut Client, out: Output) -> Result<()> {
        if self.use_version.is_none() {
            let selected = &self.end.selected;
            whole_change::check_rollback(client, &selected.on, selected.endpoint()).await?;
        }

        let fields = Fields::default().with("use_version", self.use_version);
        // After the rollback of a trial, `from` is not the version that was on trial.
        let latest = self.end.selected.endpoint_by_id("latest");
        let undone = client.get(latest).await.unwrap_or_default();
        let restored = self.end.end(client, out, "rollback", fields).await?;
        note_restored_lookups(&undone, &restored);
        crate::messaging::parked::note_remaining(client, &self.end.selected.on).await;
        Ok(())
    }
}

/// Notes the lookups that a rollback has moved, since their rows may be older than expected.
fn note_restored_lookups(undone: &Value, restored: &Value) {
    let undone_pins = deployed_pins(undone);
    let restored_pins = deployed_pins(restored);
    for (name, version) in restored_pins.difference(&undone_pins) {
        if undone_pins
            .iter()
            .any(|(undone_name, _)| undone_name == name)
        {
            failure::note(&format!(
                "the lookup {name} goes back too, to version {version}"
            ));
        }
    }
}

fn deployed_pins(deployment: &Value) -> BTreeSet<(&str, &str)> {
    let pipeline = deployment["plugins"].as_array().into_iter().flatten();
    pipeline
        .chain([&deployment["to"]])
        .flat_map(pins::of)
        .collect()
}

#[derive(Deserialize)]
struct Deployment {
    id: u64,
    version: Option<u64>,
    #[serde(default)]
    steps: Vec<u8>,
    state: String,
    mode: String,
    share_percent: u8,
    old_state: Option<String>,
    to: Option<Binding>,
    #[serde(default)]
    plugins: Vec<Binding>,
    #[serde(default)]
    unchanged: bool,
    destinations: Option<Value>,
    /// The replaced plugin, or with `from_plugins` the replaced pipeline.
    from: Option<IgnoredAny>,
    from_plugins: Option<IgnoredAny>,
    permissions: Option<Permissions>,
}

#[derive(Deserialize)]
struct Permissions {
    added: Vec<String>,
}

fn print_deployment(out: Output, json: &Value) -> Result<()> {
    let deployment: Deployment = decode(json)?;
    let stages = deployment.to.iter().chain(&deployment.plugins);
    let stages = Vec::from_iter(stages.map(Binding::label));
    let had_plugins = deployment.from.is_some() || deployment.from_plugins.is_some();
    let name = |label: &str| numbered_name(label, deployment.version);

    let mut sentence = match &stages[..] {
        [] if let Some(number) = deployment.version
            && had_plugins
            && deployment.state != "running" =>
        {
            format!("the plugin is removed: version {number} is deployed")
        }
        [] if deployment.version.is_some() => format!("{} is deployed", name("none")),
        [] if deployment.state == "running" => "removing the plugin is tried".to_owned(),
        [] => "the plugin is removed".to_owned(),
        stages => format!("{} is deployed", name(&stages.join(" | "))),
    };

    if deployment.old_state.as_deref() == Some("migrate") && deployment.state == "running" {
        sentence += " once it has migrated the state";
    } else if deployment.mode == "shadow" {
        sentence += " as a shadow";
    } else if deployment.share_percent != 100 {
        sentence += &format!(" for {} % of the events", deployment.share_percent);
    } else if deployment.state == "running" {
        sentence += " on trial";
    }
    for share in &deployment.steps {
        if *share > deployment.share_percent {
            sentence += &format!(", then {share} %");
        }
    }

    if !deployment.unchanged
        && let Some(to) = &deployment.destinations
    {
        let is_shadow = deployment.mode == "shadow" && deployment.state == "running";
        let verb = if is_shadow { "would send" } else { "sends" };
        sentence += &format!(", and {verb} to {}", destination::text(to));
    }
    sentence += &format!(" (deployment {})", deployment.id);
    if deployment.unchanged {
        sentence += "; nothing changed";
    }

    let adds_nothing = deployment
        .permissions
        .is_none_or(|permissions| permissions.added.is_empty());
    if had_plugins && adds_nothing {
        out.done(&sentence, json)
    } else {
        capabilities::show(out, &sentence, json)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guard_is_written_in_parts() {
        let guard = |text: &str| text.parse::<Guard>().map(|Guard(guard)| guard);
        let all = guard("failures=1%, drift=0.5%,fuel=1.5,events=100,seconds=60");
        let expected = json!({
            "failures_percent": 1, "drift_percent": 0.5, "fuel_p99_ratio": 1.5,
            "min_events": 100, "seconds": 60,
        });
        assert_eq!(all, Ok(expected));
        for invalid in ["", "drift", "drift=", "drift=x", "colour=1", "drift=1,"] {
            assert!(guard(invalid).is_err(), "{invalid}");
        }
        for ambiguous in ["fuel=150%", "events=5%", "drift=1,drift=2"] {
            assert!(guard(ambiguous).is_err(), "{ambiguous}");
        }
    }
}
