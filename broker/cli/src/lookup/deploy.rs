//! `lookup push --deploy`: the options with which all pins of a lookup move to a new version.

use anyhow::Result;
use clap::Args;
use serde_json::{Value, json};

use crate::client::Client;
use crate::config::{Push, PushOptions};
use crate::output::Output;
use crate::rollout::backtest::{BacktestOptions, Condition};

/// The part of the help of `push` that explains `--deploy`.
pub(crate) const HELP: &str = "\
--deploy moves all pins of the lookup in one change, with the plan, objections and rollout of
`millrace apply`. A condition of --fail-if is events, changed, rerouted, edited, newly_failing or
newly_passing, then > or <, then a number or percentage. It applies to each rule that pins it.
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
    fail_if: Vec<Condition>,
    #[command(flatten)]
    options: PushOptions,
}

impl DeployArgs {
    pub(crate) fn is_dry_run(&self) -> bool {
        self.options.dry_run
    }
}

/// Parses a condition as `plugin backtest` does.
fn condition(text: &str) -> Result<Condition, String> {
    if text.trim_start().starts_with("fuel") {
        return Err("a plan measures no fuel: use `millrace plugin backtest` for that".to_owned());
    }
    text.parse()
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

    let guard = BacktestOptions::failing_if(args.fail_if.clone());
    let check = |report: &Value| {
        // A backtest reads the examples verbatim, and a review does not. Only the counts matter.
        let mut counts = report.clone();
        counts["edited"]["examples"] = json!([]);
        guard.check_report(&counts)
    };
    let push = Push {
        name,
        version,
        guard: (!args.fail_if.is_empty()).then_some(&check),
        options: &args.options,
    };
    push.deploy(client, out).await
}
