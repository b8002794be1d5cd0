//! Carries out a plan: writes the settings, starts and follows the rollouts, and deletes once
//! all of them are promoted.
//!
//! Each write is conditional on the entity tag that the plan has seen, and also stores the
//! project's record of what was applied. An apply can stop anywhere, and a repeat completes it.

mod feeds;
mod opening;
mod units;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal as _, stderr, stdin};
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use serde_json::{Value, json};

use super::follow::{self, State, TrackedRollout};
use super::item::{Action, Exit, Item, Phase, Plan, Prerequisite, Write, sequence};
use super::loss;
use super::report::abridged;
use super::trial_wait::Outdated;
use super::unit::Role;
use crate::client::Client;
use crate::config::change::{Condition, PlannedRequest, Verb};
use crate::config::fields::VERSION;
use crate::config::key::{Key, in_account};
use crate::failure;
use crate::input::stages::timers;
use crate::output::{self, Output};

/// Gets consent for each data loss, from `--destroy` or at the terminal. Returns the ids of the
/// confirmed resources, or fails if any consent is missing.
pub(super) fn confirm(plan: &Plan, destroy_ids: &BTreeSet<String>) -> Result<BTreeSet<String>> {
    let mut confirmed = destroy_ids.clone();
    let mut missing_flags = Vec::new();
    for item in &plan.items {
        let Some(loss) = &item.loss else { continue };
        let id = item.key.id();
        if confirmed.contains(&id) {
            continue;
        }

        // After the first missing consent nothing is applied, so no more questions are asked.
        let mut reply = String::new();
        if stdin().is_terminal() && stderr().is_terminal() && missing_flags.is_empty() {
            output::eprint_line(&format!(
                "{id}: {} can destroy {}. Go on? [y/N]",
                loss.cause, loss.holds
            ));
            stdin().read_line(&mut reply)?;
        }
        match reply.trim().to_lowercase().as_str() {
            "y" | "yes" => drop(confirmed.insert(id)),
            _ => missing_flags.push(format!("--destroy {id}")),
        }
    }

    if missing_flags.is_empty() {
        return Ok(confirmed);
    }
    let sentence = format!(
        "nothing was changed: to destroy data, repeat the command with {}",
        missing_flags.join(" ")
    );
    Err(Exit::Unsafe.error(sentence))
}

/// The progress of one apply.
pub(super) struct Run<'r> {
    plan: &'r Plan,
    out: Output,
    /// The steps that are done, such as "created queue orders".
    pub(super) done: Vec<String>,
    /// The resources that still need a write.
    remaining: BTreeSet<String>,
    /// The entity tags that this apply's writes have returned, which a deployment must match.
    tags: BTreeMap<&'r Key, String>,
    rollouts: Vec<TrackedRollout<'r>>,
    /// The units whose change could not be opened in time.
    unopened: BTreeSet<usize>,
    /// The accounts and numbers of the changes whose cursors may need what the file deletes.
    closing: BTreeSet<(Option<String>, u64)>,
    /// The part of `--wait` that is used up.
    waited: Duration,
    /// The reasons why the broker does not match the file at the end.
    unfinished_reasons: Vec<String>,
    /// The most severe exit code among those reasons.
    exit: Option<Exit>,
}

/// The options of an apply.
pub(super) struct ApplyOptions {
    /// `None` for the push of a lookup.
    pub(super) project: Option<String>,
    /// Whether an open trial of the file is promoted at once.
    pub(super) switches_now: bool,
    /// The reason to record in the deployment history.
    pub(super) reason: Option<String>,
    /// How long to follow the rollouts.
    pub(super) wait: Duration,
    /// The resources whose data may be destroyed.
    pub(super) confirmed: BTreeSet<String>,
}

impl ApplyOptions {
    fn reason(&self) -> String {
        let project = self.project.as_ref().map(|name| format!("project {name}"));
        self.reason.clone().or(project).unwrap_or_default()
    }
}

impl<'r> Run<'r> {
    pub(super) fn new(plan: &'r Plan, out: Output) -> Self {
        let changed = plan.items.iter().filter(|item| item.action != Action::Keep);
        let on_trial = plan
            .items
            .iter()
            .filter(|item| item.merge.is_on_trial() && item.role.is_none());
        Self {
            plan,
            out,
            done: Vec::new(),
            remaining: changed.map(|item| item.key.id()).collect(),
            tags: BTreeMap::new(),
            rollouts: on_trial.filter_map(TrackedRollout::new).collect(),
            unopened: BTreeSet::new(),
            closing: plan.closing.clone(),
            waited: Duration::ZERO,
            unfinished_reasons: Vec::new(),
            exit: None,
        }
    }

    /// Runs until it is done, fails, or the user presses Ctrl-C.
    pub(super) async fn run(&mut self, client: &mut Client, options: &ApplyOptions) -> Result<()> {
        let result = tokio::select! {
            result = self.all_steps(client, options) => result,
            _ = tokio::signal::ctrl_c() => Err(anyhow!("interrupted")),
        };
        if let Err(error) = result {
            if error.is::<Outdated>() {
                return Err(error);
            }
            if !self.remaining.is_empty() {
                failure::note(&format!("not applied yet: {}", abridged(&self.remaining)));
            }
            failure::note(
                "nothing is undone, and rollouts continue in the broker: repeat the command to \
                 finish",
            );
            let advice = "The resource changed after the plan was made.";
            return Err(if failure::has_code(&error, "precondition_failed") {
                anyhow!("{error:#}\n  {advice}")
            } else {
                error
            });
        }
        match self.exit {
            Some(exit) => Err(exit.error(self.unfinished_reasons.join("\n  "))),
            None => Ok(()),
        }
    }

    async fn all_steps(&mut self, client: &mut Client, options: &ApplyOptions) -> Result<()> {
        self.end_replaced_trials(client).await?;
        self.write_all(client, options).await?;
        if options.switches_now {
            for rollout in &self.rollouts {
                rollout
                    .promote_deployment(client, &options.reason())
                    .await?;
            }
        }

        self.start_changes(client, options).await?;
        self.start_feeds(client).await?;
        self.write_dependents(client, options).await?;
        self.start_feeds(client).await?;
        self.follow(client, 0..self.rollouts.len(), options).await?;
        self.start_feeds(client).await?;
        self.check_rollouts(client).await;

        // Until the file's versions are in force, events may still need what the file removes.
        let may_delete = self.exit.is_none();
        if may_delete && self.plan.count(Action::Delete) > 0 {
            self.await_cursors(client, options).await?;
        }
        let items = self.plan.items.iter();
        for item in items.filter(|item| item.action == Action::Delete) {
            if may_delete {
                self.delete(client, item, options).await?;
            } else {
                let why = "an apply deletes it once all rollouts are promoted";
                self.note_unfinished(
                    Exit::Running,
                    format!("{} is not deleted yet: {why}", item.key),
                );
            }
        }
        self.finish_feeds(client).await
    }

    /// Writes the settings and starts the rollouts, except where a prerequisite does not hold.
    async fn write_all(&mut self, client: &mut Client, options: &ApplyOptions) -> Result<()> {
        let mut postponed = BTreeSet::new();
        for (index, phase) in sequence(&self.plan.items) {
            let item = &self.plan.items[index];
            if item.is_in_new_change()
                || item.follows.is_some()
                || matches!(item.role, Some(Role::Dependent(_) | Role::Policy(_)))
            {
                continue;
            }
            match phase {
                Phase::Put => match self.await_prerequisites(client, item, options).await? {
                    None => self.put(client, item).await?,
                    Some(awaited) => {
                        let why = format!("it needs the file's version of {awaited} in force");
                        let reason = format!("{} is not applied yet: {why}", item.key);
                        self.note_unfinished(Exit::Running, reason);
                        postponed.insert(index);
                    }
                },
                Phase::Deployment if !postponed.contains(&index) => {
                    self.deploy(client, item, options).await?;
                }
                Phase::Deployment | Phase::Deletion => {}
            }
        }
        Ok(())
    }

    /// Writes what has waited for the opening or the promotion of a change.
    async fn write_dependents(
        &mut self,
        client: &mut Client,
        options: &ApplyOptions,
    ) -> Result<()> {
        for item in &self.plan.items {
            if matches!(item.role, Some(Role::Policy(unit)) if !self.unopened.contains(&unit)) {
                self.put(client, item).await?;
            }
        }

        for item in &self.plan.items {
            let Some(Role::Dependent(unit)) = item.role else {
                continue;
            };
            let mut started = self.rollouts.iter();
            if let Some(index) = started.position(|rollout| rollout.item.member_of() == Some(unit))
            {
                self.follow(client, index..index + 1, options).await?;
            }

            if self.is_promoted(unit) {
                self.put(client, item).await?;
                self.deploy(client, item, options).await?;
            } else {
                let why = match options.project {
                    Some(_) => "an apply writes it once the change of its topic is promoted",
                    None => "a repeat of the command writes it once the change is promoted",
                };
                self.note_unfinished(
                    Exit::Running,
                    format!("{} is not applied yet: {why}", item.key),
                );
            }
        }
        Ok(())
    }

    /// Follows the trials that an item depends on. Returns a resource for which it still waits.
    async fn await_prerequisites(
        &mut self,
        client: &mut Client,
        item: &'r Item,
        options: &ApplyOptions,
    ) -> Result<Option<&'r Key>> {
        let mut earlier_keys = item.prerequisites.iter().map(Prerequisite::key);
        if let Some(unwritten) = earlier_keys.find(|key| self.remaining.contains(&key.id())) {
            return Ok(Some(unwritten));
        }

        for awaited in item.prerequisites.iter().filter_map(Prerequisite::awaited) {
            let mut items = self.plan.items.iter();
            if items.any(|other| other.merge.is_rolled_back() && other.key == *awaited) {
                return Ok(Some(awaited));
            }

            let mut started = self.rollouts.iter().map(|rollout| rollout.item);
            if let Some(index) =
                started.position(|other| other.key == *awaited && other.has_trial())
            {
                self.follow(client, index..index + 1, options).await?;
                if self.rollouts[index].state != State::Promoted {
                    return Ok(Some(awaited));
                }
            }
        }
        Ok(None)
    }

    /// Follows some of the rollouts, for what is left of the wait.
    async fn follow(
        &mut self,
        client: &mut Client,
        indexes: Range<usize>,
        options: &ApplyOptions,
    ) -> Result<()> {
        let out = self.out;
        let show = |rollout: &TrackedRollout<'_>| print_progress(out, &rollout.line());
        let began = Instant::now();
        let wait = options.wait.saturating_sub(self.waited);
        follow::follow(client, &mut self.rollouts[indexes], wait, show).await?;
        self.waited += began.elapsed();
        Ok(())
    }

    async fn put(&mut self, client: &mut Client, item: &'r Item) -> Result<()> {
        // Once a feed has started, this write would remove its push again.
        if item.feed.is_some() && !self.remaining.contains(&item.key.id()) {
            return Ok(());
        }
        let Some(write) = item.first_put() else {
            return Ok(());
        };
        self.send_put(client, item, &write).await?;

        match item.action {
            _ if item.feed.is_some() => Ok(()),
            Action::Create => self.note_done(item, "created"),
            Action::Change if item.deployment.is_none() => self.note_done(item, "changed"),
            _ => Ok(()),
        }
    }

    async fn send_put(&mut self, client: &mut Client, item: &'r Item, write: &Write) -> Result<()> {
        let mut change = item.put_change(write);
        let condition = match &item.current {
            Some(current) => {
                Condition::Version(self.tags.get(&item.key).unwrap_or(&current.tag).clone())
            }
            None if item.feed.is_some()
                && let Some(tag) = self.tags.get(&item.key) =>
            {
                Condition::Version(tag.clone())
            }
            // Every account has built-in alarms, which the plan does not list.
            None if item.key.kind == "alarms" => Condition::Any,
            None => Condition::Absent,
        };

        if write.record.has_project() {
            change = change.recording(write.record.header());
        }
        let response = change.send(client, &condition).await;
        if let Some(tag) = response.map_err(|error| change.failed(error))?.etag {
            self.tags.insert(&item.key, tag);
        }
        Ok(())
    }

    /// Starts the rollout of a changed version, unless its `PUT` has switched it, and tracks it.
    async fn deploy(
        &mut self,
        client: &mut Client,
        item: &'r Item,
        options: &ApplyOptions,
    ) -> Result<()> {
        if let (Some(write), Some(current)) = (&item.deployment, &item.current) {
            let mut body = write.body.clone();
            body["reason"] = json!(options.reason());
            let tag = self.tags.get(&item.key).unwrap_or(&current.tag).clone();
            let change =
                PlannedRequest::new(&item.key, Verb::Deploy(body)).recording(write.record.header());
            let response = change.send(client, &Condition::Version(tag)).await;
            response.map_err(|error| change.failed(error))?;
            self.note_done(item, "deployed")?;
        }

        if item.strategy.is_some() {
            self.rollouts.extend(TrackedRollout::new(item));
        }
        self.write_queues_of(client, &[item]).await
    }

    /// Records the rollouts that were not promoted, and warns of timers after those that were.
    async fn check_rollouts(&mut self, client: &mut Client) {
        let mut unfinished = BTreeSet::new();
        for item in self
            .plan
            .items
            .iter()
            .filter(|item| item.merge.is_rolled_back())
        {
            let change = item
                .unpromoted_change()
                .map(|number| format!("change {number}"));
            let title = change.unwrap_or_else(|| item.key.to_string());
            unfinished.insert((
                Exit::Unsafe,
                format!("{title}: the file's version was rolled back"),
            ));
        }

        for rollout in &self.rollouts {
            let rolled_back = format!("{} was rolled back", rollout.item.version_name());
            let (exit, outcome) = match rollout.state {
                State::Promoted => {
                    for item in &rollout.members {
                        warn_of_timers(client, item).await;
                    }
                    continue;
                }
                State::RolledBack => (Exit::Unsafe, rolled_back.as_str()),
                State::Replaced => (
                    Exit::Unsafe,
                    "another apply has replaced the file's version",
                ),
                State::Running => (
                    Exit::Running,
                    "the rollout continues in the broker; repeat the command to follow it",
                ),
                State::AwaitsPromotion => {
                    (Exit::Running, "the trial stays open until it is promoted")
                }
            };
            let mut reason = format!("{}: {outcome}", rollout.title());
            if rollout.state == State::Running {
                reason += &rollout.progress(client).await.unwrap_or_default();
            }
            unfinished.insert((exit, reason));
        }

        for (exit, reason) in unfinished {
            self.note_unfinished(exit, reason);
        }
    }

    async fn delete(
        &mut self,
        client: &mut Client,
        item: &Item,
        options: &ApplyOptions,
    ) -> Result<()> {
        let key = &item.key;
        let Some(current) = &item.current else {
            return Ok(());
        };
        let mut tag = current.tag.clone();
        if item.is_retired_first() {
            match self.tag_if_retired(client, key).await {
                Ok(Some(retired)) => tag = retired,
                Ok(None) => return Ok(()),
                Err(error) if failure::code(&error).ends_with("_not_found") => {
                    return self.note_done(item, "deleted");
                }
                Err(error) => return Err(error),
            }
        }

        let is_confirmed = options.confirmed.contains(&key.id());
        // The resource may have received data since the plan, such as during a rollout.
        if !is_confirmed
            && let Some(loss) =
                loss::find(client, key, &current.fields, loss::DELETION, item.backlog()).await?
        {
            if loss.awaits_timers {
                let why = "repeat the command once its timers have fired";
                self.note_unfinished(Exit::Running, format!("{key} is not deleted yet: {why}"));
                return Ok(());
            }
            let reason = format!(
                "{key} is not deleted: it holds {} now; add --destroy {}",
                loss.holds,
                key.id()
            );
            self.note_unfinished(Exit::Unsafe, reason);
            return Ok(());
        }

        let verb = if is_confirmed || key.kind != "queues" {
            Verb::Delete
        } else {
            Verb::DeleteIfEmpty
        };
        let change = PlannedRequest::new(key, verb);
        let condition = Condition::Version(tag);
        match change.send(client, &condition).await {
            Err(error) if failure::has_code(&error, "in_use") => {
                self.note_unfinished(Exit::Running, format!("{key} is not deleted yet: {error}"));
                Ok(())
            }
            // A policy is deleted with its queue or topic, and another apply may have been faster.
            Err(error) if !failure::code(&error).ends_with("_not_found") => {
                Err(change.failed(error))
            }
            _ => self.note_done(item, "deleted"),
        }
    }

    fn note_unfinished(&mut self, exit: Exit, reason: String) {
        self.exit = Some(self.exit.map_or(exit, |earlier| earlier.min(exit)));
        self.unfinished_reasons.push(reason);
    }

    fn note_done(&mut self, item: &Item, verb: &str) -> Result<()> {
        let step = format!("{verb} {}", item.key);
        self.remaining.remove(&item.key.id());
        // A deployment needs no line, because the status of its rollout is printed next.
        if item.deployment.is_none() {
            print_progress(self.out, &step)?;
        }
        self.done.push(step);
        Ok(())
    }

    /// Returns the number of a change that is in force or on trial.
    pub(super) fn undoable_change(&self) -> Option<u64> {
        let mut undoable = self
            .rollouts
            .iter()
            .filter(|rollout| rollout.state != State::RolledBack);
        undoable.find_map(|rollout| rollout.change)
    }

    /// Adds the results to the JSON form of the plan.
    pub(super) fn add_to(&self, report: &mut Value) {
        let mut rollouts = Vec::new();
        for TrackedRollout {
            members,
            change,
            state,
            status,
            ..
        } in &self.rollouts
        {
            for member in members {
                let mut entry =
                    json!({"resource": member.key.id(), "state": state, "status": status});
                if let Some(number) = change {
                    entry["change"] = json!(number);
                }
                rollouts.push(entry);
            }
        }
        report["done"] = json!(self.done);
        report["remaining"] = json!(self.remaining);
        report["rollouts"] = rollouts.into();
    }
}

/// Warns of the timers that remain in earlier versions of a subscription.
async fn warn_of_timers(client: &mut Client, item: &Item) {
    let has_timers = item.merge.writes(VERSION) && item.result.get("run") == "from_events";
    if has_timers && let Some(subscription) = item.key.deployable() {
        let warn = async |client: &mut Client| timers::warn(client, &subscription).await;
        in_account(client, item.key.account.as_ref(), warn).await;
    }
}

/// Prints a line of progress, except in JSON output, which is one object at the end.
fn print_progress(out: Output, line: &str) -> Result<()> {
    if out.is_json() {
        return Ok(());
    }
    output::write((output::sanitize_text(line) + "\n").as_bytes())
}
