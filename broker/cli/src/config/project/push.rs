//! `lookup push --deploy`: plans the move of a lookup's pins, and carries it out like an apply.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::Result;
use clap::Args;
use serde_json::json;

use super::apply::{ApplyOptions, Run};
use super::changes::status::push_reason;
use super::command::{check_blockers, objection, report};
use super::in_force;
use super::item::{Exit, Plan};
use super::pins::LOOKUPS;
use super::plan::push::{Guard, UNCHECKED};
use super::plan::{self, Options};
use super::report::Report;
use super::trial_wait::TrialWait;
use crate::client::{Client, lookups};
use crate::config::key::Key;
use crate::failure;
use crate::output::{self, Output};

/// The options of a push that `apply` has too. The command must have the flag `--deploy`.
#[derive(Debug, Args)]
pub(crate) struct PushOptions {
    /// Store the version and show the plan, but move no pin
    #[arg(long, requires = "deploy")]
    pub(crate) dry_run: bool,
    /// Number of recent events to backtest [default: 10000]
    #[arg(long, value_name = "N", requires = "deploy")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    last: Option<u64>,
    /// Switch at once, without a canary
    #[arg(long, requires = "deploy")]
    now: bool,
    /// Go on despite shrunk, reshaped, unchecked, guard_exceeded, outage or mixed, optionally with
    /// :NAME; repeatable
    #[arg(long, value_name = "OBJECTION", value_parser = push_objection, requires = "deploy")]
    accept: Vec<String>,
    /// Reason to record with the change
    #[arg(long, value_name = "TEXT", value_parser = reason, requires = "deploy")]
    reason: Option<String>,
    /// How long to wait for other trials, and to follow the rollout [default: 600]
    #[arg(long, value_name = "SECONDS", requires = "deploy")]
    wait: Option<u64>,
}

fn push_objection(text: &str) -> Result<String, &'static str> {
    if text.split(':').next() == Some(UNCHECKED) {
        return Ok(text.to_owned());
    }
    objection(text).map_err(
        |_| "the objections are shrunk, reshaped, unchecked, guard_exceeded, outage and mixed",
    )
}

/// Leaves room for the lookup's name and version, with which the recorded reason begins.
fn reason(text: &str) -> Result<String, &'static str> {
    if text.len() > 600 {
        return Err("a reason has at most 600 bytes");
    }
    Ok(text.to_owned())
}

/// The move of all pins of a lookup to a stored version.
pub(crate) struct Push<'p> {
    pub(crate) name: &'p str,
    pub(crate) version: &'p str,
    pub(crate) guard: Option<Guard<'p>>,
    pub(crate) options: &'p PushOptions,
}

impl Push<'_> {
    /// Prints the plan, and makes its change. The exit codes are those of `apply`.
    pub(crate) async fn deploy(&self, client: &mut Client, out: Output) -> Result<()> {
        let is_dry_run = self.options.dry_run;
        let options = Options {
            is_for_apply: !is_dry_run,
            backtest_events: self.options.last,
            switches_now: self.options.now,
            accepted: self.options.accept.clone(),
            ..Options::default()
        };

        let mut wait = TrialWait::new(self.options.wait.unwrap_or(600));
        loop {
            let made = plan::push::make(client, self.name, self.version, self.guard, &options);
            let (project, plan) = made.await?;
            if !is_dry_run && wait.pause_for(&plan).await {
                continue;
            }

            let report = report(client, &project, &plan);
            self.print_plan(client, out, &report).await?;

            let started = Instant::now();
            let mut run = Run::new(&plan, out);
            let mut result = check_blockers(&plan, "the version is stored, but no pin was moved");
            if result.is_ok() && !is_dry_run && !plan.items.is_empty() {
                result = self.carry_out(client, out, &plan, &mut run, &wait).await;
            }
            if wait.plans_again(&result, started) {
                continue;
            }

            if out.is_json() {
                let mut json = report.json();
                json["name"] = json!(self.name);
                json["version"] = json!(self.version);
                run.add_to(&mut json);
                output::write_json(&json)?;
            }
            return result;
        }
    }

    async fn print_plan(
        &self,
        client: &mut Client,
        out: Output,
        report: &Report<'_>,
    ) -> Result<()> {
        let name = self.name;
        let is_empty = report.plan.items.is_empty();
        if is_empty && !self.is_used(client).await? {
            failure::warn(&format!(
                "nothing to deploy: no stage uses a lookup named {name}"
            ));
        } else if !out.is_json() && is_empty {
            let line = format!("nothing to deploy: no stage pins another version of {name}\n");
            output::write(output::sanitize_text(&line).as_bytes())?;
        } else if !out.is_json() {
            report.print(out)?;
        }
        Ok(())
    }

    /// A mistyped name creates another lookup, which nothing uses.
    async fn is_used(&self, client: &mut Client) -> Result<bool> {
        let lookup = lookups::show(client, self.name).await?;
        Ok(lookup.is_some_and(|lookup| !lookup.users.is_empty()))
    }

    async fn carry_out(
        &self,
        client: &mut Client,
        out: Output,
        plan: &Plan,
        run: &mut Run<'_>,
        wait: &TrialWait,
    ) -> Result<()> {
        let options = ApplyOptions {
            project: None,
            switches_now: self.options.now,
            reason: Some(push_reason(
                self.name,
                self.version,
                self.options.reason.as_deref(),
            )),
            wait: wait.remaining(),
            confirmed: BTreeSet::new(),
        };
        let result = run.run(client, &options).await;

        if !out.is_json()
            && let Some(number) = run.undoable_change()
        {
            let command = client.hints.command("rollback", &[&number.to_string()]);
            let mut hint = format!("  To go back to the earlier version:\n    {command}\n");
            if plan.items.iter().any(|item| item.key.kind == "links") {
                hint += "  That leaves the links: push the earlier version to move them too.\n";
            }
            output::write(output::sanitize_text(&hint).as_bytes())?;
        }
        result?;

        // A stage that was added meanwhile has the earlier version.
        match in_force::check(client, &Key::new(None, LOOKUPS, self.name)).await? {
            Some(sentence) => Err(Exit::Running.error(format!("{sentence}: repeat the command"))),
            None => Ok(()),
        }
    }
}
