//! Decides what to write to one resource.

use serde_json::Value;

use super::Planner;
use crate::config::change::SECRETS_CHANGE;
use crate::config::difference;
use crate::config::fields::{Fields, VERSION};
use crate::config::key::Key;
use crate::config::listing::RESOURCE_POLICIES;
use crate::config::project::file::Resource;
use crate::config::project::item::{Action, Exit, Item, Present, Write};
use crate::config::project::merge::{Baseline, Merge, Standing};
use crate::config::project::record::{Record, digest, digests};

/// The fields that connect the broker to another system.
const ENDPOINTS: [&str; 4] = ["push", "remote", "webhook", "email"];

impl Planner<'_> {
    /// The project's own record of a resource.
    fn record<'p>(&self, present: &'p Present) -> Option<&'p Record> {
        present
            .record
            .as_ref()
            .filter(|it| it.project == self.project.name)
    }

    fn overwrites(&self, key: &Key) -> bool {
        self.options.overwrites_all || self.options.overwritten.contains(&key.id())
    }

    /// Whether the file has not changed a resource since the last apply.
    fn has_same_source(&self, key: &Key, resource: &Resource) -> bool {
        let record = self.state.resources.get(key).and_then(|it| self.record(it));
        record.is_some_and(|it| it.source == Some(resource.digest()))
    }

    /// Whether a plan would write none of the file's fields to a resource.
    pub(super) fn is_unedited(&self, key: &Key, resource: &Resource) -> bool {
        self.has_same_source(key, resource) && !self.overwrites(key)
    }

    /// Whether neither the file nor the broker has changed a resource since the last apply.
    pub(super) fn is_in_sync(&self, key: &Key, resource: &Resource) -> bool {
        let is_as_applied = |it: &Present| {
            it.fields.trial.is_none()
                && it
                    .record
                    .as_ref()
                    .is_some_and(|own| own.fields == digests(&it.fields))
        };
        self.has_same_source(key, resource)
            && self.state.resources.get(key).is_some_and(is_as_applied)
    }

    /// `wanted` are the file's fields with their defaults. Without them, the record stands for the
    /// file.
    pub(super) fn compare(&self, key: &Key, resource: &Resource, wanted: Option<Fields>) -> Item {
        let present = self.state.resources.get(key);
        let own = present.and_then(|it| self.record(it));
        let mut item = Item::new(key, Action::Create, present.cloned());
        item.record = Record {
            project: self.project.name.clone(),
            fields: wanted
                .as_ref()
                .map(digests)
                .or_else(|| Some(own?.fields.clone()))
                .unwrap_or_default(),
            source: Some(resource.digest()),
            previous: own.and_then(|it| it.previous.clone()),
            environment: self.project.environment.as_deref().map(Record::word),
        };
        item.wanted = wanted
            .or_else(|| Some(present?.fields.clone()))
            .unwrap_or_default();
        let Some(present) = present else {
            let declared = resource.declared(&key.kind);
            item.differences = difference::between(&key.kind, &Fields::default(), &declared);
            item.result = item.wanted.clone();
            return item;
        };
        item.action = Action::Keep;
        let owner = present.record.as_ref().filter(|_| own.is_none());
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
        item.merge = Merge::of(
            &item.record.fields,
            &present.fields,
            self.baseline(key, resource, own),
        );
        if self.options.overwrites_all && item.merge.standing.take() == Some(Standing::OnTrial) {
            // Under the rules of `config apply`, the file's version is in force at once.
            item.merge.ends_trial = true;
            item.merge.written.push(VERSION.to_owned());
        }
        complete(&mut item, present);
        if let Some(own) = own.filter(|_| item.action == Action::Change) {
            warn(&mut item, present, own);
        }
        item
    }

    /// Notes a change of a resource that has the values of another environment. It is stopped if it
    /// would replace that environment's endpoints or secrets.
    pub(super) fn check_environment(&self, item: &mut Item) {
        let last = item.present.as_ref().and_then(|it| self.record(it));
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

    /// Names what a deletion takes along. Another project's policy stops it.
    pub(super) fn add_casualties(&self, item: &mut Item) {
        let trial = item.present.as_ref().and_then(|it| it.fields.trial_name());
        item.notes
            .extend(trial.map(|it| format!("the open trial ends: {it}")));
        if item
            .present
            .as_ref()
            .is_some_and(|it| it.fields.is_paused())
        {
            item.notes.push("it is paused".to_owned());
        }
        let Some((kind, _)) = RESOURCE_POLICIES.iter().find(|it| it.1 == item.key.kind) else {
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
        own: Option<&'r Record>,
    ) -> Baseline<'r> {
        let names_pause = |it: &Value| it.get("paused").is_some();
        let names_pause = names_pause(&resource.body) || names_pause(&resource.body["push"]);
        match own {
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
        if let Some((options, present)) = options.zip(item.present.as_ref()) {
            let mut body = item.result.get(VERSION).clone();
            body.as_object_mut()
                .into_iter()
                .for_each(|it| it.extend(options.clone()));
            item.deployment = Some(Write {
                body,
                record: record.clone(),
            });
            // Until the deployment has started, the record must not claim its version.
            settings.set(VERSION, present.fields.version());
            record.fields.extend(
                present
                    .fields
                    .version()
                    .map(|it| (VERSION.to_owned(), digest(it))),
            );
            record.source = None;
            needs_put = settings != present.fields;
        } else if let Some(present) = &item.present {
            needs_put |= self
                .record(present)
                .is_none_or(|it| it.fields != record.fields);
        }
        let mut body = settings.body(&item.key.kind);
        let before = item.present.as_ref().map_or(&settings, |it| &it.fields);
        let secrets = &resource.secrets;
        let is_at_same_url = |field: &str| {
            let (own, stored) = (&resource.body[field], settings.get(field));
            own["url"].is_string() && ["url", "ca"].iter().all(|it| own[it] == stored[it])
        };
        let mut moved = item.merge.drifted.clone();
        moved.retain(|it| secrets.are_in(it) && !is_at_same_url(it));
        secrets.add_to(&mut body, [before, &settings], &moved);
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
fn complete(item: &mut Item, present: &Present) {
    let mut result = present.fields.clone();
    for field in &item.merge.written {
        result.set(field, item.wanted.values.get(field));
    }
    result.trial.take_if(|_| item.merge.ends_trial);
    item.notes = result.ended(&present.fields);
    if item.merge.writes(VERSION) || item.merge.standing == Some(Standing::OnTrial) {
        item.record.previous = present.fields.version().map(digest);
    }
    if !item.merge.conflicting.is_empty() {
        let detail = format!(
            "the file has changed, and the broker has a value that it did not get from the project: \
             take that into the file, or let the file win with `millrace apply --overwrite {}`",
            item.key.id()
        );
        item.block(Exit::Unsafe, "conflict", detail);
    }
    if result != present.fields || !item.blockers.is_empty() {
        item.action = Action::Change;
    }
    item.differences = difference::between(&item.key.kind, &present.fields, &result);
    if let Some(tried) = present.fields.tried().filter(|_| item.merge.ends_trial)
        && !item.merge.writes(VERSION)
    {
        let versions = [Some(&tried), result.version()];
        item.differences
            .extend(difference::in_field(&item.key.kind, VERSION, versions));
    }
    item.result = result;
}

/// Notes the changes that are probably not what their author wants.
fn warn(item: &mut Item, present: &Present, last: &Record) {
    let version = present.fields.version().map(digest);
    let is_same = item.record.fields.get(VERSION) == last.fields.get(VERSION);
    if item.merge.writes(VERSION) && is_same && version == last.previous {
        let note = "this version was rolled back, and is deployed again";
        item.notes.push(note.to_owned());
    }
    if item.merge.writes("start") && present.fields.get("run") == "from_events" {
        let note = "`start` has no effect on a running subscription: `millrace subscription \
                    replay` moves its cursor";
        item.notes.push(note.to_owned());
    }
}

/// Handles the `PUT` of an item in which only the secrets can differ. `is_changed` is the result of
/// its dry run.
pub(super) fn note_secrets(item: &mut Item, is_changed: bool) {
    let Some(present) = item
        .present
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
    } else if present.record.as_ref().is_some_and(is_recorded) {
        item.put = None;
    }
}
