//! Decides what to write to one resource.

use serde_json::Value;

use super::Planner;
use crate::config::change::SECRETS_CHANGE;
use crate::config::difference;
use crate::config::fields::{Fields, VERSION};
use crate::config::key::Key;
use crate::config::listing::RESOURCE_POLICIES;
use crate::config::project::file::Resource;
use crate::config::project::item::{Action, Exit, Item, StoredResource, Write};
use crate::config::project::merge::{Baseline, Merge, VersionState};
use crate::config::project::record::{Record, digest, digests};

/// The fields that connect the broker to another system.
const ENDPOINTS: [&str; 4] = ["push", "remote", "webhook", "email"];

impl Planner<'_> {
    /// Returns the project's own record of a resource.
    fn record<'p>(&self, current: &'p StoredResource) -> Option<&'p Record> {
        current
            .record
            .as_ref()
            .filter(|it| it.project == self.project.name)
    }

    fn overwrites(&self, key: &Key) -> bool {
        self.options.overwrites_all || self.options.overwritten.contains(&key.id())
    }

    /// Returns whether the file has not changed a resource since the last apply.
    fn has_same_source(&self, key: &Key, resource: &Resource) -> bool {
        let record = self.state.resources.get(key).and_then(|it| self.record(it));
        record.is_some_and(|it| it.source == Some(resource.digest()))
    }

    /// Returns whether a plan would write none of the file's fields to a resource.
    pub(super) fn is_unedited(&self, key: &Key, resource: &Resource) -> bool {
        self.has_same_source(key, resource) && !self.overwrites(key)
    }

    /// Returns whether neither the file nor the broker has changed a resource since the last apply.
    pub(super) fn is_in_sync(&self, key: &Key, resource: &Resource) -> bool {
        let is_as_applied = |it: &StoredResource| {
            it.fields.trial.is_none()
                && it
                    .record
                    .as_ref()
                    .is_some_and(|own| own.fields == digests(&it.fields))
        };
        self.has_same_source(key, resource)
            && self.state.resources.get(key).is_some_and(is_as_applied)
    }

    /// Compares a resource with the broker. `wanted` has the file's fields with their defaults. If
    /// it is `None`, the digests of the last apply are used instead.
    pub(super) fn compare(&self, key: &Key, resource: &Resource, wanted: Option<Fields>) -> Item {
        let current = self.state.resources.get(key);
        let own_record = current.and_then(|it| self.record(it));
        let mut item = Item::new(key, Action::Create, current.cloned());
        item.record = Record {
            project: self.project.name.clone(),
            fields: wanted
                .as_ref()
                .map(digests)
                .or_else(|| Some(own_record?.fields.clone()))
                .unwrap_or_default(),
            source: Some(resource.digest()),
            previous: own_record.and_then(|it| it.previous.clone()),
            environment: self.project.environment.as_deref().map(Record::encode_name),
        };
        item.wanted = wanted
            .or_else(|| Some(current?.fields.clone()))
            .unwrap_or_default();
        let Some(current) = current else {
            let declared = resource.declared(&key.kind);
            item.differences = difference::between(&key.kind, &Fields::default(), &declared);
            item.result = item.wanted.clone();
            return item;
        };
        item.action = Action::Keep;
        let owner = current.record.as_ref().filter(|_| own_record.is_none());
        if let Some(other) = owner.filter(|_| !self.options.overwritten.contains(&key.id())) {
            let detail = format!(
                "it belongs to project {}: remove it from this file, or take it over with \
                 `millrace apply --overwrite {}`",
                other.project,
                key.id()
            );
            item.block(Exit::Unsafe, "conflict", detail);
            item.action = Action::Change;
            return item;
        }
        item.merge = Merge::compare(
            &item.record.fields,
            &current.fields,
            self.baseline(key, resource, own_record),
        );
        if self.options.overwrites_all
            && item.merge.version_state.take() == Some(VersionState::OnTrial)
        {
            // Under the rules of `config apply`, the file's version is in force at once.
            item.merge.ends_trial = true;
            item.merge.written.push(VERSION.to_owned());
        }
        derive_result(&mut item, current);
        if let Some(own_record) = own_record.filter(|_| item.action == Action::Change) {
            note_likely_mistakes(&mut item, current, own_record);
        }
        item
    }

    /// Notes a change to a resource that was last applied in another environment. Blocks the change
    /// if it would replace that environment's endpoints or secrets.
    pub(super) fn check_environment(&self, item: &mut Item) {
        let last = item.current.as_ref().and_then(|it| self.record(it));
        let last = last.and_then(|it| it.environment.as_ref());
        let Some((old, new)) = last.zip(item.record.environment.as_ref()) else {
            return;
        };
        if old == new || item.action != Action::Change {
            return;
        }
        let sentence = format!("it was last applied in the environment {old}, not {new}");
        let resource = self.project.resources.get(&item.key);
        let is_external = resource.is_some_and(|it| !it.secrets.is_empty())
            || ENDPOINTS.iter().any(|it| item.merge.writes(it));
        if is_external && !self.overwrites(&item.key) {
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
        let trial = item.current.as_ref().and_then(|it| it.fields.trial_name());
        item.notes
            .extend(trial.map(|it| format!("the open trial ends: {it}")));
        if item
            .current
            .as_ref()
            .is_some_and(|it| it.fields.is_paused())
        {
            item.notes.push("it is paused".to_owned());
        }
        let mut policies = RESOURCE_POLICIES.iter();
        let Some((kind, _)) = policies.find(|(_, owner)| *owner == item.key.kind) else {
            return;
        };
        let key = Key::new(item.key.account.as_deref(), kind, &item.key.name);
        match self.state.resources.get(&key).map(|it| &it.record) {
            Some(None) => item.notes.push("its policy is deleted with it".to_owned()),
            Some(Some(other)) if other.project != self.project.name => {
                let owner = &other.project;
                let detail = format!("its policy belongs to project {owner}: remove that first");
                item.block(Exit::Refused, "in_use", detail);
            }
            _ => {}
        }
    }

    fn baseline<'r>(
        &self,
        key: &Key,
        resource: &Resource,
        own_record: Option<&'r Record>,
    ) -> Baseline<'r> {
        let names_pause = |it: &Value| it.get("paused").is_some();
        let names_pause = names_pause(&resource.body) || names_pause(&resource.body["push"]);
        match own_record {
            _ if self.options.overwrites_all && !names_pause => Baseline::OverwrittenButPauses,
            _ if self.overwrites(key) => Baseline::Overwritten,
            Some(record) => Baseline::Applied(record),
            None => Baseline::Adopted,
        }
    }

    /// Turns the comparison and the rollout of an item into its requests.
    pub(super) fn add_writes(&self, item: &mut Item) {
        let resource = self.project.resources.get(&item.key);
        let Some(resource) = resource.filter(|_| item.blockers.is_empty()) else {
            return;
        };
        let (mut settings, mut record) = (item.result.clone(), item.record.clone());
        let mut needs_put = item.action != Action::Keep;
        let options = item.strategy.as_ref().and_then(|it| it.options.clone());
        if let Some((options, current)) = options.zip(item.current.as_ref()) {
            let mut body = item.result.get(VERSION).clone();
            if let Some(fields) = body.as_object_mut() {
                fields.extend(options);
            }
            item.deployment = Some(Write {
                body,
                record: record.clone(),
            });
            // Until the deployment has started, the record must not claim its version.
            settings.set(VERSION, current.fields.version());
            record.fields.extend(
                current
                    .fields
                    .version()
                    .map(|it| (VERSION.to_owned(), digest(it))),
            );
            record.source = None;
            needs_put = settings != current.fields;
        } else if let Some(current) = &item.current {
            needs_put |= self
                .record(current)
                .is_none_or(|it| it.fields != record.fields);
        }
        let mut body = settings.body(&item.key.kind);
        let before = item.current.as_ref().map_or(&settings, |it| &it.fields);
        let secrets = &resource.secrets;
        let is_at_same_url = |field: &str| {
            let (declared, stored) = (&resource.body[field], settings.get(field));
            declared["url"].is_string() && ["url", "ca"].iter().all(|it| declared[it] == stored[it])
        };
        let mut moved = item.merge.drifted.clone();
        moved.retain(|it| secrets.are_in(it) && !is_at_same_url(it));
        secrets.add_to(&mut body, before, &settings, &moved);
        item.notes.extend(moved.iter().map(|field| {
            format!(
                "its secrets are NOT written while `{field}` has drift: take that into the file, \
                 or use `--overwrite {}`",
                item.key.id()
            )
        }));
        needs_put |= self.options.is_for_apply && !secrets.is_empty();
        item.put = needs_put.then_some(Write { body, record });
    }
}

/// Derives the result of an item from its comparison.
fn derive_result(item: &mut Item, current: &StoredResource) {
    let mut result = current.fields.clone();
    for field in &item.merge.written {
        result.set(field, item.wanted.values.get(field));
    }
    result.trial.take_if(|_| item.merge.ends_trial);
    item.notes = result.ended(&current.fields);
    if item.merge.writes(VERSION) || item.merge.version_state == Some(VersionState::OnTrial) {
        item.record.previous = current.fields.version().map(digest);
    }
    if !item.merge.conflicting.is_empty() {
        let detail = format!(
            "the file has changed, and the broker has a value that it did not get from the \
             project: take that into the file, or let the file win with `millrace apply \
             --overwrite {}`",
            item.key.id()
        );
        item.block(Exit::Unsafe, "conflict", detail);
    }
    if result != current.fields || !item.blockers.is_empty() {
        item.action = Action::Change;
    }
    item.differences = difference::between(&item.key.kind, &current.fields, &result);
    if let Some(tried) = current.fields.tried().filter(|_| item.merge.ends_trial)
        && !item.merge.writes(VERSION)
    {
        let kind = &item.key.kind;
        let ended = difference::in_field(kind, VERSION, Some(&tried), result.version());
        item.differences.extend(ended);
    }
    item.result = result;
}

/// Notes changes that are probably unintended.
fn note_likely_mistakes(item: &mut Item, current: &StoredResource, last: &Record) {
    let version = current.fields.version().map(digest);
    let is_same = item.record.fields.get(VERSION) == last.fields.get(VERSION);
    if item.merge.writes(VERSION) && is_same && version == last.previous {
        let note = "this version was rolled back, and is deployed again";
        item.notes.push(note.to_owned());
    }
    if item.merge.writes("start") && current.fields.get("run") == "from_events" {
        let note = "`start` has no effect on a running subscription: `millrace subscription \
                    replay` moves its cursor";
        item.notes.push(note.to_owned());
    }
}

/// Handles the `PUT` of an item in which only the secrets can differ. `is_changed` is the result of
/// its dry run.
pub(super) fn note_secrets(item: &mut Item, is_changed: bool) {
    let Some(current) = item
        .current
        .as_ref()
        .filter(|_| item.action == Action::Keep)
    else {
        return;
    };
    let is_recorded =
        |it: &Record| (&it.project, &it.fields) == (&item.record.project, &item.record.fields);
    if is_changed {
        item.action = Action::Change;
        item.notes.push(SECRETS_CHANGE.to_owned());
    } else if current.record.as_ref().is_some_and(is_recorded) {
        item.put = None;
    }
}
