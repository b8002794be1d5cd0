//! Makes a plan, without writing to the broker.
//!
//! 1. [`state`] reads the broker, and [`jq_versions`] completes the file's stages from it.
//! 2. A dry run of the file fills in the defaults, which only the broker knows.
//! 3. [`compare`] decides what to write.
//! 4. [`units`] groups the routing differences into changes, and [`review`] gets the broker's
//!    verdict on each. Below format 6, [`format_5`] judges and sorts the single writes instead.
//! 5. [`effects`] finds the data that would be lost.
//! 6. A second dry run checks the actual writes, and postpones those that need another one.

mod compare;
mod earlier;
mod effects;
mod external;
mod feeds;
mod format_5;
mod jq_versions;
mod links;
mod lookups;
pub(super) mod push;
mod review;
mod rollbacks;
mod routing;
mod selection;
mod state;
mod together;
mod units;
mod upstream;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use serde_json::Value;

use super::file::{Project, Resource};
use super::item::{Action, Blocker, Exit, Item, Phase, Plan, sequence};
use super::pins;
use super::upload::Content;
use crate::client::Client;
use crate::config::change::{PlannedRequest, Verb};
use crate::config::dry_run::{self, Checked, DryRun, Rights, Rollbacks};
use crate::config::fields::{Fields, VERSION};
use crate::config::key::Key;
use crate::failure::{self, Problem};
use crate::input::stages;
use state::BrokerState;

/// The error message for an impure plugin. It omits the results, which may contain event data.
const IMPURE: &str = "the plugin keeps state between events, such as a counter or a generator of \
    ids: `millrace plugin try NAME@VERSION --topic TOPIC` shows the events and both results";

const NOT_ATOMIC: &str = "The writes are not atomic: an event that arrives between them can get \
                          a mixture of the old and the new routing. Upgrade the cluster to \
                          format 6 to change them as one unit.";

/// The rules of a plan.
#[derive(Clone, Debug, Default)]
pub(super) struct Options {
    /// Whether the writes are checked with the caller's own rights and with real secrets.
    pub(super) is_for_apply: bool,
    /// The rules of `config apply`: the file wins, and versions switch at once, without a review.
    pub(super) overwrites_all: bool,
    /// Whether to keep the project's resources that were removed from the file.
    pub(super) keeps_removed: bool,
    /// The resources in which the file wins, as in `queue/orders`.
    pub(super) overwritten: BTreeSet<String>,
    /// The number of events to backtest.
    pub(super) backtest_events: Option<u64>,
    /// Whether the routing switches at once, whatever the file asks for.
    pub(super) switches_now: bool,
    /// The accepted objections, as in `mixed` or `mixed:orders/route`.
    pub(super) accepted: Vec<String>,
}

struct Planner<'p> {
    project: &'p Project,
    options: &'p Options,
    state: BrokerState,
}

/// Compares a project with the broker, by the steps above.
pub(super) async fn make(
    client: &mut Client,
    project: &Project,
    options: &Options,
) -> Result<Plan> {
    let state = BrokerState::read(client, project, !options.overwrites_all).await?;
    let project = &state.choose_jq_versions(client, project).await?;
    let planner = Planner {
        project,
        options,
        state,
    };
    let mut plan = Plan {
        items: planner.compare_all(client).await?,
        closing: planner.own_closing_changes(),
        ..Plan::default()
    };
    for item in &mut plan.items {
        item.await_push();
        planner.state.await_running_lookup_pushes(project, item);
    }

    if planner.state.has_changes {
        planner.review_as_units(client, &mut plan).await?;
    } else if !options.overwrites_all {
        planner.review_as_single_writes(client, &mut plan).await?;
    }
    plan.notes.extend(planner.feed_notes(&plan));
    plan.notes.extend(planner.lookup_notes(&plan.items));
    plan.notes.extend(planner.short_window_notes(&plan.items));

    for item in &mut plan.items {
        planner.add_writes(item);
        // The item may only now have got a `PUT`, for its record or its secrets.
        item.await_push();
    }

    // An invalid or refused resource would only make the writes that depend on it fail too.
    let has_refusal = matches!(plan.blocked(), Some(Exit::InvalidFile | Exit::Refused));
    if !has_refusal || options.overwrites_all {
        planner.check_writes(client, &mut plan.items).await?;
    }
    for item in &mut plan.items {
        planner.check_environment(item);
    }

    let has_secrets = project
        .resources
        .values()
        .any(|resource| !resource.secrets.is_empty());
    if !options.is_for_apply && has_secrets {
        plan.notes
            .push("Secrets were not compared. An apply writes the values that differ.".to_owned());
    }
    plan.uploads = planner.state.missing;
    plan.stored_secrets = planner.state.stored_secrets;
    Ok(plan)
}

/// Returns whether a deletion only has to wait until a subscription's timers have fired.
fn waits_for_timers(error: &anyhow::Error) -> bool {
    let problem = error.downcast_ref::<Problem>();
    problem.is_some_and(|problem| problem.has_condition("earlier_versions"))
}

/// Does a dry run, and fails if the broker cannot check the changes.
async fn run_dry(
    client: &mut Client,
    rollbacks: &Rollbacks,
    changes: &[PlannedRequest],
    rights: Rights,
) -> Result<Checked> {
    match dry_run::run(client, rollbacks, changes, rights).await? {
        DryRun::Checked(checked) => Ok(checked),
        DryRun::Unchecked(why)
            if failure::has_code(&why, "limit_reached")
                || failure::has_code(&why, "body_too_large") =>
        {
            Err(why.context("the changes are too many for one plan: apply the file in parts"))
        }
        DryRun::Unchecked(_) => bail!("the broker is too old for project files: upgrade it"),
    }
}

impl Planner<'_> {
    /// Groups the routing differences into changes, and finds what these do to events and data.
    async fn review_as_units(&self, client: &mut Client, plan: &mut Plan) -> Result<()> {
        let items = &mut plan.items;
        plan.units = self.group(items);
        self.mark_lookup_units(items, &mut plan.units);
        together::note_renames(items);
        feeds::postpone(items, &plan.units);

        plan.notes = self.review(client, items, &mut plan.units).await?;
        plan.tables = self.compare_tables(client, items, &plan.units).await?;
        plan.new_tables = self.new_tables(items);
        effects::find_losses(client, items).await?;
        together::note_postponed_deletions(items);
        together::note_deleted_destinations(items);
        Ok(())
    }

    /// Below format 6, reviews each version alone, and sorts the writes instead of grouping them.
    async fn review_as_single_writes(&self, client: &mut Client, plan: &mut Plan) -> Result<()> {
        let items = &mut plan.items;
        together::block_on_upstream(items, self.project);
        together::note_renames(items);

        let routing = self.routing(items);
        self.review_each(client, items, &routing).await?;
        effects::find_losses(client, items).await?;
        if routing.can_mix() {
            plan.notes.push(NOT_ATOMIC.to_owned());
        }

        format_5::order::arrange(items, &routing);
        together::note_postponed_deletions(items);
        Ok(())
    }

    /// Returns whether `--accept` or the resource's `rollout.accept` names an objection.
    fn accepts(&self, key: &Key, objection: &str) -> bool {
        let resource = self.project.resources.get(key);
        let in_file = resource
            .into_iter()
            .flat_map(|resource| resource.rollout.accepted());
        let named = format!("{objection}:{}", key.full_name());

        let mut accepted = self
            .options
            .accepted
            .iter()
            .map(String::as_str)
            .chain(in_file);
        accepted.any(|word| word == objection || word == named)
    }

    /// Returns the account and number of each change of the project that only waits for cursors.
    fn own_closing_changes(&self) -> BTreeSet<(Option<String>, u64)> {
        let mut changes = BTreeSet::new();
        for (key, number) in self.state.closing_changes() {
            if self.state.resources[key]
                .record_of(&self.project.name)
                .is_some()
            {
                changes.insert((key.account.clone(), number));
            }
        }
        changes
    }

    /// Returns the project's trials that add a resource of the file. The broker shows the defaults
    /// of such a resource only once its trial has ended. `config apply` ends no such trial.
    fn own_trials_with_additions(&self) -> Rollbacks {
        if !self.state.has_changes {
            return Rollbacks::new();
        }

        let own = self.project.resources.keys().filter_map(|key| {
            let stored = self.state.resources.get(key)?;
            self.record(stored)?;
            Some((key, stored.membership.as_ref()?))
        });
        earlier::trials_with_additions(own)
    }

    /// Builds an item for each resource that is not in sync, with the deletions last.
    async fn compare_all(&self, client: &mut Client) -> Result<Vec<Item>> {
        // The dry run returns each resource with its defaults, or the reason to refuse it.
        let changes = self.declared_changes();
        let rollbacks = self.own_trials_with_additions();
        let Checked { accepted, refused } =
            run_dry(client, &rollbacks, &changes, Rights::Read).await?;
        let accepted = accepted
            .into_iter()
            .map(|result| (result.index, Ok(result.after)));
        let refused = refused
            .into_iter()
            .map(|(index, error)| (index, Err(error)));

        let mut items = Vec::new();
        for (index, result) in accepted.chain(refused) {
            let key = changes[index].key();
            items.push(match (self.project.resources.get(&key), result) {
                (Some(resource), Ok(after)) => {
                    let wanted = self.normalized(&key, resource, &after);
                    self.compare(&key, resource, Some(wanted))
                }
                // A manual change can make the file's old value invalid, as adding partitions does.
                (Some(resource), Err(_)) if self.is_unedited(&key, resource) => {
                    self.compare(&key, resource, None)
                }
                (resource, result) => self.without_comparison(&key, resource, result.err()),
            });
        }

        // Secrets have no digests, so only the broker can tell whether they have changed.
        for (key, resource) in &self.project.resources {
            let has_secrets = !resource.secrets.is_empty();
            if has_secrets && self.options.is_for_apply && self.is_in_sync(key, resource) {
                items.push(self.compare(key, resource, None));
            }
        }

        items.sort_by_key(|item| item.action == Action::Delete);
        Ok(items)
    }

    /// Lists a `PUT` for each resource that is not in sync, as the file declares it, and then a
    /// deletion for each one that has left the file.
    fn declared_changes(&self) -> Vec<PlannedRequest> {
        let mut out_of_sync = Vec::from_iter(&self.project.resources);
        out_of_sync.retain(|(key, resource)| !self.is_in_sync(key, resource));
        // A new subscription may rely on the change of an existing one.
        let is_new = |key: &Key| self.state.live(key).is_none();
        out_of_sync.sort_by_cached_key(|(key, _)| (key.rank(), is_new(key)));

        let mut removed = Vec::new();
        if !self.options.keeps_removed {
            removed.extend(self.state.removed(self.project));
        }
        removed.sort_by_cached_key(|key| std::cmp::Reverse(key.rank()));

        let puts = out_of_sync.iter().map(|(key, resource)| {
            PlannedRequest::new(key, Verb::Change(self.as_declared(key, resource)))
        });
        let deletions = removed
            .iter()
            .map(|key| PlannedRequest::new(key, Verb::Delete));
        puts.chain(deletions).collect()
    }

    /// Builds the plan item for a deleted or refused resource, which has no fields to compare.
    fn without_comparison(
        &self,
        key: &Key,
        resource: Option<&Resource>,
        refusal: Option<anyhow::Error>,
    ) -> Item {
        let current = self.state.resources.get(key).cloned();
        let action = match (resource, &current) {
            (None, _) => Action::Delete,
            (_, None) => Action::Create,
            _ => Action::Change,
        };

        let mut item = Item::new(key, action, current);
        if action == Action::Delete && !self.overwrites(key) {
            earlier::keep_removal(&mut item);
        }

        match refusal {
            Some(error) if waits_for_timers(&error) => {
                let note =
                    "it is deleted once the versions that use it have no timers or backlog left";
                item.notes.push(note.to_owned());
            }
            Some(error) => item.blockers.push(self.refusal(key, &error)),
            None if action == Action::Delete => self.note_side_effects(&mut item),
            None => {}
        }
        item
    }

    /// Returns a component or lookup of the resource that the broker lacks.
    fn missing_upload(&self, key: &Key, resource: &Resource) -> Option<&Content> {
        let pins = pins::of(&resource.body);
        let mut uploads = self
            .state
            .missing
            .iter()
            .filter(|upload| upload.account == key.account);
        let needed = uploads.find(|upload| match &upload.content {
            Content::Component(missing) => {
                let mut used = resource.components.iter();
                used.any(|used| used.name == missing.name && used.version == missing.version)
            }
            Content::Lookup(missing) => pins.contains(&(&upload.name, &missing.version)),
        });
        needed.map(|upload| &upload.content)
    }

    /// Returns whether the broker cannot check the resource's stages before an upload.
    fn lacks_component(&self, key: &Key, resource: &Resource) -> bool {
        self.missing_upload(key, resource).is_some()
    }

    /// Removes the plugins from `body` if the broker lacks one of their components, so that the
    /// broker can check the rest.
    fn checkable(&self, key: &Key, resource: &Resource, mut body: Value) -> Value {
        if self.lacks_component(key, resource)
            && let Some(fields) = body.as_object_mut()
        {
            fields.retain(|name, _| !["plugin", "plugins", "admission"].contains(&name.as_str()));
        }
        body
    }

    /// Builds the body of a resource's `PUT` as the file declares it.
    fn as_declared(&self, key: &Key, resource: &Resource) -> Value {
        let mut body = self.checkable(key, resource, resource.body.clone());
        let no_fields = Fields::default();
        let stored = self.state.resources.get(key);
        let current = stored.map_or(&no_fields, |stored| &stored.fields);
        let declared = resource.declared(&key.kind);

        resource.secrets.add_to(&mut body, current, &declared, &[]);
        self.state.fill_pins(key, &mut body);
        body
    }

    /// Returns the file's fields with their defaults. `after` is the result of the dry run of
    /// [`Self::as_declared`].
    fn normalized(&self, key: &Key, resource: &Resource, after: &Value) -> Fields {
        let fields_after = self.state.fields(&key.kind, after);
        let fields_after = pins::masked(&key.kind, fields_after, &pins::external(&resource.body));
        let mut fields = resource.secrets.outlined(fields_after);

        if self.lacks_component(key, resource) {
            // Restore the plugins that `checkable` has removed.
            let declared = Fields::from_config(&key.kind, &resource.body);
            let holder = declared.version().unwrap_or(&resource.body);
            let stages = Value::from(stages::listed_in(holder));
            match fields.values.get_mut(VERSION) {
                Some(version) => version["plugins"] = stages,
                None => fields.set("plugins", Some(&stages)),
            }
        }
        self.state.as_last_applied(key, fields)
    }

    /// Converts a refusal of the broker to a blocker, with its position in the file.
    fn refusal(&self, key: &Key, error: &anyhow::Error) -> Blocker {
        let empty_problem = Problem::default();
        let problem = error.downcast_ref().unwrap_or(&empty_problem);
        let first_pointer = problem
            .errors
            .first()
            .and_then(|cause| cause.pointer.as_ref());
        let pointer = problem.pointer.as_ref().or(first_pointer);

        let causes = problem.errors.iter().map(|cause| cause.detail.as_str());
        let mut details = vec![problem.detail.as_str()];
        details.extend(causes.filter(|cause| !problem.detail.contains(cause)));
        let details = details.join("; ");

        // The plugin's reason can quote a key. `config apply` and `test` post no plan.
        let mut quoted_file = None;
        if !self.options.overwrites_all
            && let Some(resource) = self.project.resources.get(key)
        {
            quoted_file = resource.included.quoted_in(&details);
        }
        Blocker {
            exit: if problem.status == 400 {
                Exit::InvalidFile
            } else {
                Exit::Refused
            },
            status: problem.status,
            code: problem.code.clone(),
            detail: match problem.code.as_str() {
                // The broker's message quotes results for events.
                "impure_plugin" => IMPURE.to_owned(),
                // An apply never cascades.
                _ if problem.has_condition("has_subscriptions") => {
                    format!("topic {:?} has subscriptions: delete them first", key.name)
                }
                "plugin_refused_config" if let Some(file) = quoted_file => format!(
                    "the plugin refuses its configuration, for a reason that may quote {file}: \
                     `millrace config apply --dry-run` with the project file shows it"
                ),
                _ => details,
            },
            at: self.project.locate(key, pointer.map_or("", String::as_str)),
        }
    }

    /// Checks the writes of all items, and puts the items into an order in which they succeed.
    async fn check_writes(&self, client: &mut Client, items: &mut [Item]) -> Result<()> {
        // `owners[i]` is the item and the phase of `changes[i]`.
        let mut changes = Vec::new();
        let mut owners = Vec::new();
        for (index, phase) in sequence(items) {
            if let Some(change) = self.request(&items[index], phase) {
                changes.push(change);
                owners.push((index, phase));
            }
        }

        let first_feed = changes.len();
        for (index, item) in items.iter().enumerate() {
            if let (Some(_), Some(write)) = (&item.feed, &item.put) {
                changes.push(item.put_change(write));
                owners.push((index, Phase::Put));
            }
        }

        let rights = if self.options.is_for_apply {
            Rights::Write
        } else {
            Rights::Read
        };
        let rollbacks = earlier::replaced_with_additions(items.iter());
        let Checked { accepted, refused } = run_dry(client, &rollbacks, &changes, rights).await?;

        for (index, error) in refused {
            let (owner, phase) = owners[index];
            let item = &mut items[owner];
            // A resource may stay in use until a rollout has ended, so `apply` still tries it.
            let code = failure::code(&error);
            let is_in_use = phase == Phase::Deletion && code == "in_use";
            // Likewise for the topic of a feed, which the first dry run has checked.
            let is_early =
                index >= first_feed && ["topic_not_found", "topic_cycle"].contains(&code);
            if !is_in_use && !is_early {
                item.blockers.push(self.refusal(&item.key, &error));
            }
        }

        // An item takes the position of its first accepted write.
        let mut positions = BTreeMap::new();
        for (position, result) in accepted.iter().enumerate() {
            let (owner, phase) = owners[result.index];
            let item = &mut items[owner];
            if phase != Phase::Deletion {
                positions.entry(item.key.clone()).or_insert(position);
            }
            if phase == Phase::Put && self.options.is_for_apply {
                compare::note_secrets(item, result.changed);
            }
        }

        // Deletions keep the order that the first dry run has found.
        items.sort_by_cached_key(|item| {
            let position = positions.get(&item.key).copied().unwrap_or(usize::MAX);
            (item.action == Action::Delete, position)
        });

        Ok(())
    }

    /// Builds the request of an item in one phase, if the broker can check it.
    fn request(&self, item: &Item, phase: Phase) -> Option<PlannedRequest> {
        let resource = self.project.resources.get(&item.key);
        match (phase, resource) {
            _ if !item.blockers.is_empty() => None,
            (Phase::Put, Some(resource)) => {
                let body = self.checkable(&item.key, resource, item.first_put()?.body);
                Some(PlannedRequest::new(&item.key, Verb::Change(body)))
            }
            (Phase::Deployment, Some(resource)) if !self.lacks_component(&item.key, resource) => {
                item.deployment_change()
            }
            // The first dry run has checked everything but the caller's permission.
            (Phase::Deletion, None) if self.options.is_for_apply => {
                Some(PlannedRequest::new(&item.key, Verb::Delete))
            }
            _ => None,
        }
    }
}
