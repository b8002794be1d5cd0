//! Decides what to write to one resource. Its *record* holds the digests of the fields that the
//! project last applied. *Drift* is a change that was made in the broker since then.

use serde_json::{Value, json};

use super::{Planner, earlier};
use crate::config::change::SECRETS_CHANGE;
use crate::config::difference;
use crate::config::fields::{Fields, VERSION};
use crate::config::key::Key;
use crate::config::listing::RESOURCE_POLICIES;
use crate::config::pause;
use crate::config::project::file::Resource;
use crate::config::project::item::{Action, Exit, Item, StoredResource, Write};
use crate::config::project::merge::{Baseline, Merge, VersionState};
use crate::config::project::pins;
use crate::config::project::record::{Digests, LastApplied, digest, digests};
use crate::config::project::unit::ChangeState;

/// The members of a field that decide who gets its secrets, as JSON Pointers.
const RECIPIENTS: [&str; 5] = ["/url", "/ca", "/reply", "/oauth/token_url", "/oauth/ca"];

/// The fields that connect the broker to another system.
const ENDPOINTS: [&str; 4] = ["push", "remote", "webhook", "email"];

impl Planner<'_> {
    /// Returns the project's own record of a resource.
    pub(super) fn record<'p>(&self, current: &'p StoredResource) -> Option<&'p LastApplied> {
        current.record_of(&self.project.name)
    }

    /// Returns whether the file wins over drift in a resource.
    pub(super) fn overwrites(&self, key: &Key) -> bool {
        self.options.overwrites_all || self.options.overwritten.contains(&key.id())
    }

    /// Returns whether the file has not changed a resource since the last apply.
    fn has_same_source(&self, key: &Key, resource: &Resource) -> bool {
        let stored = self.state.resources.get(key);
        let record = stored.and_then(|stored| self.record(stored));
        record.is_some_and(|record| record.source == Some(resource.digest()))
    }

    /// Returns whether a plan would write none of the file's fields to a resource.
    pub(super) fn is_unedited(&self, key: &Key, resource: &Resource) -> bool {
        self.has_same_source(key, resource) && !self.overwrites(key)
    }

    /// Returns whether neither the file nor the broker has changed a resource since the last apply.
    pub(super) fn is_in_sync(&self, key: &Key, resource: &Resource) -> bool {
        let Some(current) = self.state.resources.get(key) else {
            return false;
        };
        self.has_same_source(key, resource) && is_as_applied(current, resource)
    }

    /// Compares a resource with the broker. `wanted` has the file's fields with their defaults. If
    /// it is `None`, the digests of the last apply are used instead.
    pub(super) fn compare(&self, key: &Key, resource: &Resource, wanted: Option<Fields>) -> Item {
        let current = self.state.resources.get(key);
        let own_record = current.and_then(|stored| self.record(stored));
        let mut item = Item::new(key, Action::Create, current.cloned());

        // The stored version may still hold the content of a file that an earlier apply included.
        item.included = resource.included.clone();
        if let Some(record) = current.and_then(|stored| stored.record.as_ref()) {
            item.included.places.0 |= record.included.0;
        }

        item.record = LastApplied {
            included: item.included.places,
            project: self.project.name.clone(),
            fields: match (&wanted, own_record) {
                (Some(wanted), _) => digests(wanted),
                (None, Some(record)) => record.fields.clone(),
                (None, None) => Digests::new(),
            },
            source: Some(resource.digest()),
            previous: own_record.and_then(|record| record.previous.clone()),
            environment: self
                .project
                .environment
                .as_deref()
                .map(LastApplied::encode_name),
            is_rebased: false,
        };
        item.wanted = match (wanted, current) {
            (Some(wanted), _) => wanted,
            (None, Some(current)) => current.fields.clone(),
            (None, None) => Fields::default(),
        };

        if let Some(current) = self.state.live(key) {
            self.compare_fields(&mut item, resource, current);
            return item;
        }

        // The resource is absent or dormant. An earlier change of the project may already add it.
        let mut is_added_earlier = false;
        if let Some(record) = own_record
            && !self.overwrites(key)
        {
            is_added_earlier = earlier::keep_addition(&mut item, record);
        }
        if !is_added_earlier {
            create(&mut item, resource);
        }
        item
    }

    /// Merges the file's fields with those of an existing resource.
    fn compare_fields(&self, item: &mut Item, resource: &Resource, current: &StoredResource) {
        let key = &item.key.clone();
        let own_record = self.record(current);
        item.action = Action::Keep;

        // Only `--overwrite` takes a resource from another project. `config apply` does not.
        let takes_over = self.options.overwritten.contains(&key.id());
        if own_record.is_none()
            && !takes_over
            && let Some(foreign_record) = &current.record
        {
            let detail = format!(
                "it belongs to project {}: remove it from this file, or take it over with \
                 `millrace apply --overwrite {}`",
                foreign_record.project,
                key.id()
            );
            item.block(Exit::Unsafe, "conflict", detail);
            item.action = Action::Change;
            return;
        }

        let ancestor = own_record.map(|record| earlier::record_in_force(record, current));
        let baseline = self.baseline(key, resource, ancestor.as_ref());
        item.merge = Merge::compare(&item.record.fields, &current.fields, baseline);

        // `config apply` follows no rollout: a trial of the file's version ends in a switch to it.
        if self.options.overwrites_all {
            let version_state = item.merge.version_state.take();
            if version_state == Some(VersionState::OnTrial) {
                item.merge.ends_trial = true;
                item.merge.written.push(VERSION.to_owned());
            }
        }
        if let Some(record) = own_record {
            item.is_revert = record.previous.as_ref() == item.record.fields.get(VERSION);
            if !self.overwrites(key) {
                earlier::keep_fields(item, record);
            }
        }

        derive_result(item, current);
        if item.action == Action::Change
            && let Some(own_record) = own_record
        {
            note_likely_mistakes(item, current, own_record);
        }
    }

    /// Notes a change to a resource that was last applied in another environment. Blocks the change
    /// if it would replace that environment's endpoints or secrets.
    pub(super) fn check_environment(&self, item: &mut Item) {
        let last_record = item.current.as_ref().and_then(|stored| self.record(stored));
        let last_environment = last_record.and_then(|record| record.environment.as_ref());
        let (Some(old), Some(new)) = (last_environment, &item.record.environment) else {
            return;
        };
        if old == new || item.action != Action::Change {
            return;
        }

        let resource = self.project.resources.get(&item.key);
        let has_secrets = resource.is_some_and(|resource| !resource.secrets.is_empty());
        let writes_endpoint = ENDPOINTS.iter().any(|field| item.merge.writes(field));

        let sentence = format!("it was last applied in the environment {old}, not {new}");
        if (has_secrets || writes_endpoint) && !self.overwrites(&item.key) {
            let id = item.key.id();
            let advice = format!("check --env and the broker, or add `--overwrite {id}`");
            item.block(Exit::Unsafe, "conflict", format!("{sentence}: {advice}"));
        } else {
            item.notes.push(sentence);
        }
    }

    /// Notes the trial, pause and policy that a deletion also removes. Blocks the deletion if that
    /// policy belongs to another project.
    pub(super) fn note_side_effects(&self, item: &mut Item) {
        if let Some(current) = &item.current {
            if let Some(trial) = current.fields.trial_name() {
                item.notes.push(format!("the open trial ends: {trial}"));
            }
            if current.fields.is_paused() {
                item.notes.push("it is paused".to_owned());
            }
        }

        let Some(policy) = self.stored_policy(&item.key) else {
            return;
        };
        match &policy.record {
            None => item.notes.push("its policy is deleted with it".to_owned()),
            Some(record) if record.project != self.project.name => {
                let owner = &record.project;
                let detail = format!("its policy belongs to project {owner}: remove that first");
                item.block(Exit::Refused, "in_use", detail);
            }
            // A policy of this project has its own item.
            Some(_) => {}
        }
    }

    /// Returns the resource policy of a queue or topic, if it has one.
    fn stored_policy(&self, owner: &Key) -> Option<&StoredResource> {
        let mut kinds = RESOURCE_POLICIES.iter();
        let (policy_kind, _) = kinds.find(|(_, owner_kind)| *owner_kind == owner.kind)?;
        let key = Key::new(owner.account.as_deref(), policy_kind, &owner.name);
        self.state.resources.get(&key)
    }

    /// Chooses the common ancestor for the three-way merge of a resource.
    fn baseline<'r>(
        &self,
        key: &Key,
        resource: &Resource,
        own_record: Option<&'r LastApplied>,
    ) -> Baseline<'r> {
        if self.options.overwrites_all && !pause::is_named_in(&resource.body) {
            Baseline::OverwrittenExceptPauses
        } else if self.overwrites(key) {
            Baseline::Overwritten
        } else {
            own_record.map_or(Baseline::Adopted, Baseline::Applied)
        }
    }

    /// Turns the comparison and the rollout of an item into its requests: a `PUT` of its settings,
    /// a deployment of its version, both or neither.
    pub(super) fn add_writes(&self, item: &mut Item) {
        let Some(resource) = self.project.resources.get(&item.key) else {
            return;
        };
        let stays_dormant = item.action == Action::Keep && item.current.is_none();
        if !item.blockers.is_empty() || stays_dormant {
            return;
        }

        let mut settings = item.result.clone();
        let mut record = item.record.clone();
        let deployment = self.deployment(item);
        let needs_put = match &item.current {
            Some(current) if deployment.is_some() => {
                // The `PUT` precedes the deployment, so it keeps and records the old version.
                settings.set(VERSION, current.fields.version());
                if let Some(version) = current.fields.version() {
                    record.fields.insert(VERSION.to_owned(), digest(version));
                }
                record.source = None;
                item.deployment = deployment;
                settings != current.fields
            }
            Some(current) => {
                // Unchanged settings are still written if only their record is out of date.
                let is_recorded = self
                    .record(current)
                    .is_some_and(|stored| stored.covers(&record));
                item.action != Action::Keep || !is_recorded
            }
            None => item.action != Action::Keep,
        };

        settings.trial = settings.trial.or_else(|| earlier::shown_trial(item));
        let mut body = settings.body(&item.key.kind);
        self.state.fill_pins(&item.key, &mut body);
        add_secrets(item, resource, &settings, &mut body);

        // Only a write shows whether the secrets differ from the stored ones.
        let writes_secrets = self.options.is_for_apply && !resource.secrets.is_empty();
        item.put = (needs_put || writes_secrets).then_some(Write { body, record });
    }

    /// Builds the deployment of an item's version. Returns `None` if the version stays, or if a
    /// `PUT` or a change writes it.
    fn deployment(&self, item: &Item) -> Option<Write> {
        let options = item.strategy.as_ref()?.options.as_ref()?;
        let current = item.current.as_ref()?;
        if item.member_of().is_some() {
            return None;
        }

        let mut body = item.result.get(VERSION).clone();
        if let (Value::Object(fields), Value::Object(options)) = (&mut body, json!(options)) {
            fields.extend(options);
        }
        self.state.fill_pins(&item.key, &mut body);
        if !pins::of_fields(&current.fields).is_empty() {
            pins::forbid_inheritance(&mut body);
        }

        Some(Write {
            body,
            record: item.record.clone(),
        })
    }
}

/// Returns whether a stored resource is exactly what the last apply wrote, and that is in force.
fn is_as_applied(current: &StoredResource, resource: &Resource) -> bool {
    let Some(record) = &current.record else {
        return false;
    };
    let is_in_force = current
        .membership
        .as_ref()
        .is_none_or(|member| member.state == ChangeState::Promoted && !member.is_dormant());

    is_in_force
        && current.fields.trial.is_none()
        && record.fields == digests(&current.fields)
        && !record.is_rebased
        && record.included.contains(resource.included.places)
}

/// Adds the file's secrets to the `body` of the `PUT` that writes `settings`. A field whose
/// endpoint was changed by hand must not get them, and gets a note instead.
fn add_secrets(item: &mut Item, resource: &Resource, settings: &Fields, body: &mut Value) {
    let secrets = &resource.secrets;
    let mut redirected_fields = item.merge.drifted.clone();
    redirected_fields.retain(|field| {
        secrets.are_in(field) && !has_same_recipients(&resource.body[field], settings.get(field))
    });

    let before = item
        .current
        .as_ref()
        .map_or(settings, |stored| &stored.fields);
    secrets.add_to(body, before, settings, &redirected_fields);

    for field in redirected_fields {
        item.notes.push(format!(
            "its secrets are NOT written while `{field}` has drift: copy its value into the file, \
             or use `--overwrite {}`",
            item.key.id()
        ));
    }
}

/// Returns whether the stored field sends its secrets where the declared one does.
fn has_same_recipients(declared: &Value, stored: &Value) -> bool {
    let is_same = |pointer: &&str| {
        declared.pointer(pointer).unwrap_or(&Value::Null)
            == stored.pointer(pointer).unwrap_or(&Value::Null)
    };
    declared["url"].is_string() && RECIPIENTS.iter().all(is_same)
}

/// Makes an item create its resource. Its differences are the fields that the file spells out.
fn create(item: &mut Item, resource: &Resource) {
    let declared = item
        .included
        .mask_fields(&resource.declared(&item.key.kind));
    item.differences = difference::between(&item.key.kind, &Fields::default(), &declared);

    item.result = item.wanted.clone();
    item.action = Action::Create;
    item.current = None;
}

/// Includes in a new change what an earlier apply has left on trial, or what was rolled back.
pub(super) fn write_again(item: &mut Item, resource: Option<&Resource>) {
    if item.merge.version_state.take().is_none() {
        return;
    }

    match (resource, item.current.clone()) {
        // A deletion has no fields to write.
        (None, _) => {}
        (Some(resource), None) => create(item, resource),
        (Some(_), Some(current)) => {
            // Without pending fields, the earlier apply made a deployment of the version alone.
            if item.merge.pending.is_empty() {
                item.merge.pending.push(VERSION.to_owned());
                item.merge.ends_trial = current.fields.trial.is_some();
            }
            item.merge.written.append(&mut item.merge.pending);
            item.blockers.retain(|blocker| blocker.code != "conflict");
            derive_result(item, &current);
        }
    }
}

/// Derives from an item's merge its fields after the apply, its action, differences and notes.
/// Blocks the item if the merge has a conflict.
pub(super) fn derive_result(item: &mut Item, current: &StoredResource) {
    let mut result = current.fields.clone();
    for field in &item.merge.written {
        result.set(field, item.wanted.values.get(field));
    }
    if item.merge.ends_trial {
        result.trial = None;
    }

    item.notes = result.ending_notes(&current.fields);
    if item.merge.writes(VERSION) || item.merge.is_on_trial() {
        item.record.previous = current.fields.version().map(digest);
    }

    if !item.merge.conflicting.is_empty() {
        let detail = format!(
            "the field was also changed on the broker: copy its value into the file, or let the \
             file win with `millrace apply --overwrite {}`",
            item.key.id()
        );
        item.block(Exit::Unsafe, "conflict", detail);
    }

    if result != current.fields || !item.blockers.is_empty() {
        item.action = Action::Change;
    }

    let before = item.included.mask_fields(&current.fields);
    let after = item.included.mask_fields(&result);
    item.differences = difference::between(&item.key.kind, &before, &after);
    // If only the trial ends, show how its version differs from the one that stays.
    if item.merge.ends_trial
        && !item.merge.writes(VERSION)
        && let Some(trial) = before.trial_version()
    {
        let differences =
            difference::in_field(&item.key.kind, VERSION, Some(&trial), after.version());
        item.differences.extend(differences);
    }
    item.result = result;
}

/// Notes changes that are probably unintended.
fn note_likely_mistakes(item: &mut Item, current: &StoredResource, last_record: &LastApplied) {
    // The broker is back at the version that the last apply replaced.
    let is_rolled_back = current.fields.version().map(digest) == last_record.previous;
    let is_same_version = item.record.fields.get(VERSION) == last_record.fields.get(VERSION);
    if item.merge.writes(VERSION) && is_same_version && is_rolled_back {
        let note = "this version was rolled back, and is deployed again";
        item.notes.push(note.to_owned());
    }

    if item.merge.writes("start") && current.fields.get("run") == "from_events" {
        let note = "`start` has no effect on a running subscription: `millrace subscription \
                    replay` moves its cursor";
        item.notes.push(note.to_owned());
    }
}

/// Handles the `PUT` of an item in which only the secrets can differ. If its dry run `is_changed`,
/// the item becomes a change. Otherwise the `PUT` is dropped, unless it must store the record.
pub(super) fn note_secrets(item: &mut Item, is_changed: bool) {
    let (Action::Keep, Some(current)) = (item.action, &item.current) else {
        return;
    };

    let is_recorded = |stored: &LastApplied| stored.covers(&item.record);
    if is_changed {
        item.action = Action::Change;
        item.notes.push(SECRETS_CHANGE.to_owned());
    } else if current.record.as_ref().is_some_and(is_recorded) {
        item.put = None;
    }
}
