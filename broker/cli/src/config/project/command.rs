//! The arguments and entry points of `millrace plan`, `apply` and `test`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::Result;
use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use millrace_trust::text;

use super::apply::{self, ApplyOptions, Run};
use super::file::{DEFAULT_FILE, FILE_BYTES_MAX, Project};
use super::item::{Action, Exit, Item, Plan, RESHAPED, SHRUNK};
use super::pins::{self, LOOKUPS};
use super::plan::{self, Options};
use super::report::Report;
use super::test;
use super::trial_wait::TrialWait;
use super::upload::{self, Upload};
use crate::client::{Client, ClientArgs, lookups};
use crate::config::key::{Key, in_account};
use crate::failure::{self, Usage};
use crate::output::{self, Output, OutputForm};

/// A project file in one of its environments.
#[derive(Debug, Args)]
struct FileArgs {
    /// Project file, or the directory that has it
    #[arg(default_value = DEFAULT_FILE)]
    file: PathBuf,
    /// Environment of the file whose values `$var` takes
    #[arg(long, value_name = "NAME")]
    env: Option<String>,
}

impl FileArgs {
    /// Returns the path and the text of the file.
    fn text(&self) -> Result<(PathBuf, String)> {
        let file = if self.file.is_dir() {
            self.file.join(DEFAULT_FILE)
        } else {
            self.file.clone()
        };
        let text = text::read_at_most(&file, FILE_BYTES_MAX);
        let to_usage_error = |error: text::ReadError| {
            let advice =
                "; `millrace config export --project NAME` writes one for a running broker";
            let advice = if error.is_not_found() { advice } else { "" };
            Usage::new(format!("{error}{advice}"))
        };
        Ok((file, text.map_err(to_usage_error)?))
    }

    fn read(&self) -> Result<Project> {
        let (file, text) = self.text()?;
        let project = Project::parse(&file, &text, self.env.as_deref())?;
        Project::warn([&project]);
        Ok(project)
    }
}

/// The options that decide how a plan is rolled out.
#[derive(Debug, Args)]
struct RolloutArgs {
    /// Number of recent events to backtest [default: 10000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    last: Option<u64>,
    /// Switch the routing at once, whatever rollout the file asks for
    #[arg(long)]
    now: bool,
    /// Go on despite guard_exceeded, outage, mixed, stranded, exposed, shrunk or reshaped,
    /// optionally with :NAME, or allow a plugin's new permission; repeatable
    #[arg(long, value_name = "OBJECTION", value_parser = objection)]
    accept: Vec<String>,
}

impl RolloutArgs {
    fn into_options(self) -> Options {
        Options {
            backtest_events: self.last,
            switches_now: self.now,
            accepted: self.accept,
            ..Options::default()
        }
    }
}

pub(super) fn objection(text: &str) -> Result<String, &'static str> {
    match text.split_once(':').map_or(text, |(code, _)| code) {
        "guard_exceeded" | "outage" | "mixed" | "stranded" | "exposed" | SHRUNK | RESHAPED => {
            Ok(text.to_owned())
        }
        "world" | "import" | "destination" | "attribute" | "data" => Ok(text.to_owned()),
        _ => Err(
            "the objections are guard_exceeded, outage, mixed, stranded, exposed, shrunk and \
             reshaped, or a plugin's new permission, such as import:wasi",
        ),
    }
}

/// Parses `--output` of `plan`, which also accepts `markdown`.
fn plan_forms() -> impl TypedValueParser<Value = OutputForm> {
    let text = PossibleValue::new("table").alias("text");
    PossibleValuesParser::new([text, "json".into(), "markdown".into()]).map(|form| {
        match form.as_str() {
            "json" => OutputForm::Json,
            "markdown" => OutputForm::Markdown,
            _ => OutputForm::Table,
        }
    })
}

#[derive(Debug, Args)]
#[command(mut_arg("output", |option| {
    let help = "Output format: table (text), json or markdown [default: table]";
    option.value_parser(plan_forms()).help(help)
}))]
#[command(after_help = "\
Shows what the new routing would have done to recent events, by queue, and the fields that `apply`
would change. It shows no secret and no value of an event. The policy `viewer` suffices for the
fields; the impact also needs `topic:peek`, `plugin:use` and `lookup:use`.

Exit codes: 0 with or without edits, 1 the broker refuses an edit, 2 the file is invalid, 3 a
conflict, an objection or a version that was rolled back, 5 --check has found something.

Examples:
  millrace plan
  millrace plan --env prod --output markdown > comment.md")]
pub(crate) struct PlanArgs {
    #[command(flatten)]
    project: FileArgs,
    /// Store new components and tables in the broker, so that they can be backtested
    #[arg(long)]
    upload: bool,
    /// Exit with 5 if there are unapplied edits or drift
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    rollout: RolloutArgs,
    #[command(flatten)]
    client: ClientArgs,
}

impl PlanArgs {
    pub(crate) async fn run(self) -> Result<()> {
        let project = self.project.read()?;
        let (mut client, out) = self.client.open()?;
        let options = self.rollout.into_options();
        let plan = make_plan(&mut client, &project, &options, self.upload).await?;
        report(&client, &project, &plan).print(out)?;

        check_blockers(&plan, "`apply` would refuse this plan")?;
        if let Some(item) = plan.items.iter().find(|item| item.merge.is_rolled_back()) {
            let sentence = format!("{}: the file's version was rolled back", item.key);
            return Err(Exit::Unsafe.error(sentence));
        }
        let differs = |item: &Item| item.action != Action::Keep || item.has_drift();
        if self.check && plan.items.iter().any(differs) {
            return Err(Exit::Changes.error("the broker differs from the file".to_owned()));
        }
        Ok(())
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
Applies the edits that `plan` lists. The routing of connected topics changes as one unit: each event
gets the old or the new. With enough traffic that is a guarded canary, and a revert switches at
once. Pauses, trials and other edits by hand are kept and reported. Only the project's own
resources are deleted, once all rollouts are promoted.
The command can be interrupted, and a repeat finishes it.

Exit codes: 0 done, 1 an error or a refusal, 2 the file is invalid, 3 a conflict, an objection,
an unconfirmed deletion or a rollback, 4 a change is still open, or a write is postponed.

Examples:
  millrace apply
  millrace apply --env prod --reason \"$(git log -1 --format=%s)\"
  millrace apply --destroy queue/old-orders")]
pub(crate) struct ApplyArgs {
    #[command(flatten)]
    project: FileArgs,
    /// Let the file win over edits by hand, or a rollback, in this resource, such as
    /// queue/orders; repeatable
    #[arg(long, value_name = "KIND/NAME")]
    overwrite: Vec<String>,
    /// Allow destroying the data of this resource without a question; repeatable
    #[arg(long, value_name = "KIND/NAME")]
    destroy: Vec<String>,
    /// Reason to record with the change
    #[arg(long, value_name = "TEXT", value_parser = reason)]
    reason: Option<String>,
    /// How long to follow rollouts, which go on in the broker afterwards
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    wait: u64,
    #[command(flatten)]
    rollout: RolloutArgs,
    #[command(flatten)]
    client: ClientArgs,
}

/// Checks the length of `--reason` early, because the broker would refuse it halfway through.
fn reason(text: &str) -> Result<String, &'static str> {
    if text.len() > 1_024 {
        return Err("a reason has at most 1,024 bytes");
    }
    Ok(text.to_owned())
}

impl ApplyArgs {
    pub(crate) async fn run(self) -> Result<()> {
        let mut project = self.project.read()?;
        project.read_secrets()?;
        let (mut client, out) = self.client.open()?;
        let options = Options {
            is_for_apply: true,
            overwritten: expand_lookups(&project, self.overwrite),
            ..self.rollout.into_options()
        };

        let mut wait = TrialWait::new(self.wait);
        let mut confirmed = BTreeSet::from_iter(self.destroy);
        let mut done = Vec::new();
        loop {
            let plan = make_plan(&mut client, &project, &options, true).await?;
            if wait.pause_for(&plan).await {
                continue;
            }
            check_overwritten(&project, &plan, &options)?;

            let report = report(&client, &project, &plan);
            if !out.is_json() {
                report.print(out)?;
            }

            let started = Instant::now();
            let mut run = Run::new(&plan, out);
            run.done = done;
            let outcome = async {
                let more = if run.done.is_empty() { "" } else { " more" };
                check_blockers(&plan, &format!("nothing{more} was changed"))?;
                confirmed = apply::confirm(&plan, &confirmed)?;
                let apply_options = ApplyOptions {
                    project: Some(project.name.clone()),
                    switches_now: options.switches_now,
                    reason: self.reason.clone(),
                    wait: wait.remaining(),
                    confirmed: confirmed.clone(),
                };
                upload::store(&mut client, &plan.stored_secrets).await?;
                run.run(&mut client, &apply_options).await?;
                prune_tables(&mut client, &project, &plan).await;
                Ok(())
            };

            let result = outcome.await;
            if wait.plans_again(&result, started) {
                done = run.done;
                continue;
            }

            // The JSON report is printed even if the apply fails.
            if out.is_json() {
                let mut json = report.json();
                run.add_to(&mut json);
                output::write_json(&json)?;
            }
            return result;
        }
    }
}

/// Replaces each `lookup/NAME` among the ids with the resources that use that lookup.
fn expand_lookups(project: &Project, ids: Vec<String>) -> BTreeSet<String> {
    let given = BTreeSet::from_iter(ids);
    let mut expanded = given.clone();
    for (user, body) in project.bodies() {
        for (name, _) in pins::of(body) {
            let lookup = Key::new(user.account.as_deref(), LOOKUPS, name).id();
            if given.contains(&lookup) {
                expanded.remove(&lookup);
                expanded.insert(user.id());
            }
        }
    }
    expanded
}

/// Deletes the old versions of the tables that an apply has replaced. A failure is only a note.
async fn prune_tables(client: &mut Client, project: &Project, plan: &Plan) {
    let mut tables = BTreeSet::new();
    for item in plan.items.iter().filter(|item| item.action != Action::Keep) {
        for (name, _) in pins::of_fields(&item.result) {
            if project
                .lookups
                .get(name)
                .is_some_and(|defined| !defined.is_secret)
            {
                tables.insert(Key::new(item.key.account.as_deref(), LOOKUPS, name));
            }
        }
    }

    for table in tables {
        let prune = async |client: &mut Client| lookups::prune(client, &table.name).await;
        if let Err(error) = in_account(client, table.account.as_ref(), prune).await {
            failure::note(&format!(
                "the old versions of {table} were not deleted: {error}"
            ));
        }
    }
}

/// Refuses an `--overwrite` that names neither a resource of the file nor a deletion.
fn check_overwritten(project: &Project, plan: &Plan, options: &Options) -> Result<()> {
    let keys = project
        .resources
        .keys()
        .chain(plan.items.iter().map(|item| &item.key));
    for id in &options.overwritten {
        if !keys.clone().any(|key| key.id() == *id) {
            let why = "the file has no such resource; write it as in queue/orders or \
                       subscription/orders/route";
            return Err(Usage::new(format!("--overwrite {id}: {why}")).into());
        }
    }
    Ok(())
}

/// Makes a plan. With `may_upload`, it stores the new components and lookups and plans again, so
/// that they are backtested too. Nothing is uploaded for a plan that is blocked anyway.
async fn make_plan(
    client: &mut Client,
    project: &Project,
    options: &Options,
    may_upload: bool,
) -> Result<Plan> {
    let plan = plan::make(client, project, options).await?;

    // Whoever has to judge a shrunk table needs its impact.
    let mut blockers = plan.items.iter().flat_map(|item| &item.blockers);
    let is_blocked = blockers.any(|blocker| blocker.code != SHRUNK);
    if !may_upload || is_blocked || !plan.uploads.iter().any(Upload::has_content) {
        return Ok(plan);
    }
    upload::store(client, &plan.uploads).await?;
    plan::make(client, project, options).await
}

pub(super) fn report<'r>(client: &Client, project: &'r Project, plan: &'r Plan) -> Report<'r> {
    Report {
        project,
        plan,
        server: client.url(),
    }
}

/// Fails with the blockers of a plan. They are repeated here, because the report may have been
/// redirected to a file.
pub(super) fn check_blockers(plan: &Plan, consequence: &str) -> Result<()> {
    let Some(exit) = plan.blocked() else {
        return Ok(());
    };
    let mut sentence = consequence.to_owned();
    for item in &plan.items {
        for blocker in &item.blockers {
            // An invalid resource makes its dependents fail too, so those are not listed.
            if exit != Exit::InvalidFile || blocker.exit == exit {
                sentence += &format!("\n  {}: {blocker}", item.key);
            }
        }
    }
    Err(exit.error(sentence))
}

#[derive(Debug, Args)]
#[command(after_help = "\
Runs the events under `tests` through the file's filters, plugins and windows in a temporary broker.
No running broker and no secret is needed. Without --env, the tests run in every environment.

  tests:
    - name: a large order
      publish: [{topic: orders, data: {total: 250}}]
      expect: {orders-large: [{data: {total: 250}}]}")]
pub(crate) struct TestArgs {
    #[command(flatten)]
    project: FileArgs,
    /// Output format: table or json [default: table]
    #[arg(
        long,
        value_name = "FORM",
        env = "MILLRACE_OUTPUT",
        hide_env = true,
        value_enum
    )]
    #[arg(
        default_value = "table",
        hide_default_value = true,
        hide_possible_values = true
    )]
    output: OutputForm,
}

impl TestArgs {
    pub(crate) async fn run(self) -> Result<()> {
        let (file, text) = self.project.text()?;
        let mut names = Vec::from_iter(Project::environments(&text).into_iter().map(Some));
        if names.is_empty() || self.project.env.is_some() {
            names = vec![self.project.env];
        }
        let mut environments = Vec::new();
        for name in names {
            let project = Project::parse(&file, &text, name.as_deref())?;
            project.check_rollouts()?;
            for case in &project.tests {
                project.check_test_lookups(case).map_err(Usage::new)?;
            }
            environments.push(project);
        }
        Project::warn(&environments);
        test::run(environments, Output::new(self.output)).await
    }
}
