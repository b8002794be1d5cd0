//! `lookup push --deploy`: the options with which all pins of a lookup move to a new version.

use std::error::Error as _;
use std::sync::Arc;

use anyhow::Result;
use clap::{Args, Command, FromArgMatches as _};
use serde_json::Value;

use crate::client::Client;
use crate::config::{Push, PushOptions};
use crate::output::Output;
use crate::rollout::backtest::BacktestOptions;

/// The part of the help of `push` that explains `--deploy`.
pub(crate) const HELP: &str = "\
--deploy moves all pins of the lookup in one change, with the plan, objections and rollout of
`millrace apply`. A condition of --fail-if is events, changed, rerouted, edited, newly_failing or
newly_passing, then > or <, then a number or percentage. It applies to each user of the lookup.
Where it cannot be checked, as without events or at an admission, add --accept unchecked:NAME.

Exit codes: 0 done, 1 an error or a refusal, 3 a condition, an objection or a rollback, 4 a rollout
is still running.";

#[derive(Debug, Args)]
pub(crate) struct DeployArgs {
    /// Move all pins of the lookup to this version, in one change
    #[arg(long)]
    pub(crate) deploy: bool,
    /// Deploy nothing if this condition is met, such as 'changed>5%'; repeatable
    #[arg(long, value_name = "CONDITION", value_parser = condition, requires = "deploy")]
    fail_if: Vec<Arc<BacktestOptions>>,
    #[command(flatten)]
    options: PushOptions,
}

/// Parses a condition as `plugin backtest` does.
fn condition(text: &str) -> Result<Arc<BacktestOptions>, String> {
    if text.trim_start().starts_with("fuel") {
        return Err("a plan measures no fuel: use `millrace plugin backtest` for that".to_owned());
    }

    let parsed = BacktestOptions::augment_args(Command::new("push"))
        .try_get_matches_from(["push", &format!("--fail-if={text}")])
        .and_then(|matches| BacktestOptions::from_arg_matches(&matches));
    parsed.map(Arc::new).map_err(|error| match error.source() {
        Some(cause) => cause.to_string(),
        None => "expected a condition such as 'changed>5%'".to_owned(),
    })
}

/// Moves the pins to an uploaded version, and prints the plan and its progress. Does nothing
/// without `--deploy`. JSON output is one object, which includes the name and the version.
pub(crate) async fn run(
    client: &mut Client,
    out: Output,
    name: &str,
    version: &str,
    args: &DeployArgs,
) -> Result<()> {
    if !args.deploy {
        return Ok(());
    }

    let check = |report: &Value| {
        let mut conditions = args.fail_if.iter();
        conditions.try_for_each(|condition| condition.check_report(report))
    };
    let push = Push {
        name,
        version,
        guard: (!args.fail_if.is_empty()).then_some(&check),
        options: &args.options,
    };
    push.deploy(client, out).await
}
