//! Splits a configuration into the fields that change independently of each other. An open *trial*
//! (a second version that runs beside the one in force) is kept apart from the fields.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::listing::{SUBSCRIPTIONS, TOPICS};
use crate::input::stages;
use crate::input::trial::Trial;

/// The field that holds a subscription's filter, stages and destinations, or a topic's admission.
/// Its value has the form of a deployment's body.
pub(super) const VERSION: &str = "version";

/// A pause is a field of its own, so that a change of the push does not end it.
const PUSH_PAUSED: &str = "push.paused";

/// The fields that pause a resource.
pub(super) const PAUSES: [&str; 2] = ["paused", PUSH_PAUSED];

/// The settings of a resource, as the broker shows them. A pause that is off is absent.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Fields {
    pub(super) values: BTreeMap<String, Value>,
    /// The open trial, as `canary` or `admission_canary` has it.
    pub(super) trial: Option<Value>,
}

impl Fields {
    /// Splits the configuration of a resource of `kind`.
    pub(super) fn from_config(kind: &str, config: &Value) -> Self {
        let mut fields = config.as_object().cloned().unwrap_or_default();
        let trial = trial_field(kind).and_then(|field| fields.remove(field));
        if let Some(version) = take_version(kind, &mut fields) {
            fields.insert(VERSION.to_owned(), version);
        }

        let push = fields.get_mut("push").and_then(Value::as_object_mut);
        if let Some(paused) = push.and_then(|push| push.remove("paused")) {
            fields.insert(PUSH_PAUSED.to_owned(), paused);
        }
        fields.retain(|name, value| !PAUSES.contains(&name.as_str()) || *value != false);

        Self {
            values: fields.into_iter().collect(),
            trial: trial.filter(Value::is_object),
        }
    }

    /// Builds the body of the `PUT` that gives a resource these fields.
    pub(super) fn body(&self, kind: &str) -> Value {
        let mut body = Map::from_iter(self.values.clone());
        if body.remove(PUSH_PAUSED).is_some() {
            // Without `push`, the pause moves to the queue itself.
            match body.get_mut("push").and_then(Value::as_object_mut) {
                Some(push) => push.insert("paused".to_owned(), true.into()),
                None => body.insert("paused".to_owned(), true.into()),
            };
        }
        match body.remove(VERSION) {
            Some(version) if kind == TOPICS => {
                let admission = stages::admission(stages::listed_in(&version), &Value::Null);
                body.insert("admission".to_owned(), admission);
            }
            Some(Value::Object(parts)) => body.extend(parts),
            _ => {}
        }
        if let Some(field) = trial_field(kind)
            && let Some(trial) = &self.trial
        {
            body.insert(field.to_owned(), trial.clone());
        }
        body.into()
    }

    /// Returns the version that remains if a trial fails.
    pub(super) fn version(&self) -> Option<&Value> {
        self.values.get(VERSION)
    }

    /// Returns the version on trial.
    pub(super) fn trial_version(&self) -> Option<Value> {
        let trial = self.trial.as_ref()?;
        let mut version = self.version()?.clone();
        version["plugins"] = stages::listed_in(trial).into();
        for part in ["filter", "to"] {
            if let Some(value) = trial.get(part) {
                version[part] = value.clone();
            }
        }
        Some(version)
    }

    /// Describes the open trial, as in "canary at 10 %".
    pub(super) fn trial_name(&self) -> Option<String> {
        let trial = self.trial.as_ref()?;
        Some(match Trial::from_config(&json!({ "canary": trial }))? {
            Trial::Migration => "state migration".to_owned(),
            Trial::GuardedSwitch if trial["steps"].is_array() => "canary at 100 %".to_owned(),
            Trial::GuardedSwitch => "guarded switch".to_owned(),
            Trial::Partial if trial["share_percent"] == 0 => "shadow".to_owned(),
            Trial::Partial => format!("canary at {} %", trial["share_percent"]),
        })
    }

    /// Returns a note for the trial and for the pause of `before`, if these fields end them.
    pub(super) fn ending_notes(&self, before: &Self) -> Vec<String> {
        let mut notes = Vec::new();
        if let Some(name) = before.trial_name()
            && self.trial_version() != before.trial_version()
        {
            notes.push(format!("the open trial ends: {name}"));
        }
        if before.is_paused() && !self.is_paused() {
            notes.push("the pause ends".to_owned());
        }
        notes
    }

    pub(super) fn is_paused(&self) -> bool {
        PAUSES.iter().any(|field| self.values.contains_key(*field))
    }

    /// Returns the value of a field; `null` if it is absent.
    pub(super) fn get(&self, field: &str) -> &Value {
        self.values.get(field).unwrap_or(&Value::Null)
    }

    /// Sets a field, or removes it if `value` is `None`.
    pub(super) fn set(&mut self, field: &str, value: Option<&Value>) {
        match value {
            Some(value) => self.values.insert(field.to_owned(), value.clone()),
            None => self.values.remove(field),
        };
    }
}

/// Returns the field that holds the trial, for the kinds that can have one.
pub(super) fn trial_field(kind: &str) -> Option<&'static str> {
    match kind {
        SUBSCRIPTIONS => Some("canary"),
        TOPICS => Some("admission_canary"),
        _ => None,
    }
}

/// Removes the fields of the version from `fields`, and returns them as one value.
fn take_version(kind: &str, fields: &mut Map<String, Value>) -> Option<Value> {
    let mut take = |name: &str| fields.remove(name).unwrap_or_default();
    match kind {
        SUBSCRIPTIONS => {
            let holder = json!({"plugin": take("plugin"), "plugins": take("plugins")});
            let stages = stages::listed_in(&holder);
            Some(json!({"filter": take("filter"), "plugins": stages, "to": take("to")}))
        }
        TOPICS => {
            let admission = take("admission");
            Some(json!({ "plugins": Vec::from_iter(stages::with_later(&admission)) }))
        }
        _ => None,
    }
}
