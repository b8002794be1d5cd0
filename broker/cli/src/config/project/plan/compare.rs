//! Decides what to write to one resource.

use serde_json::Value;

use super::Planner;
use crate::config::change::SECRETS_CHANGE;
use crate::config::difference;
use crate::config::fields::{Fields, VERSION};
use crate::config::key::Key;
use crate::config::project::file::Resource;
use crate::config::project::item::{Action, Exit, Item, Present, Write};
use crate::config::project::merge::{Baseline, Merge, Standing};
use crate::config::project::record::{Record, digest, digests};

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
        record.is_some_and(|it| it.source == Some(digest(&resource.body)))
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
            source: Some(digest(&resource.body)),
            previous: own.and_then(|it| it.previous.clone()),
        };
        item.wanted = wanted
            .or_else(|| Some(present?.fields.clone()))
            .unwrap_or_default();
        let Some(present) = present else {
            let declared = Fields::of(&key.kind, &resource.body);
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
        item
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
        // A secret must not follow an endpoint that somebody has set by hand.
        let is_drifted = |field: &str| item.merge.drifted.iter().any(|it| it == field);
        for secret in resource.secrets.iter().filter(|it| !is_drifted(it.field)) {
            secret.add_to(&mut body);
            needs_put |= self.options.is_for_apply;
        }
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
            "the file and the broker have both changed since the last apply: take the broker's \
             value into the file, or let the file win with `millrace apply --overwrite {}`",
            item.key.id()
        );
        item.block(Exit::Unsafe, "conflict", detail);
    }
    if result != present.fields || !item.blockers.is_empty() {
        item.action = Action::Change;
    }
    item.differences = difference::between(&item.key.kind, &present.fields, &result);
    item.result = result;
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
