//! Reads and edits the *pins* of a resource: the versions of lookups that its stages use.
//!
//! A file that uses a lookup without defining it leaves the version to the broker. A plan then
//! compares both sides with [`EXTERNAL`] in its place, and fills it in when it builds a request.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::config::fields::{Fields, VERSION};

/// The member of a stage that has its pins, and the kind of a lookup's key.
pub(super) const LOOKUPS: &str = "lookups";

/// Stands for the version of an external lookup. It is no valid version.
pub(super) const EXTERNAL: &str = "(external)";

/// The members that hold a stage, or a list of them.
const STAGE_MEMBERS: [&str; 3] = ["plugin", "plugins", "then"];

/// Returns the stages of a resource's body, a version or a trial.
pub(super) fn stages(holder: &Value) -> Vec<&Value> {
    let mut collected = Vec::new();
    for (name, member) in holder.as_object().into_iter().flatten() {
        match member {
            _ if name == "admission" => collected.extend(stages(member)),
            _ if !STAGE_MEMBERS.contains(&name.as_str()) => {}
            Value::Array(list) => collected.extend(list),
            stage => collected.push(stage),
        }
    }
    collected
}

/// Like [`stages`], for editing.
pub(super) fn stages_mut(holder: &mut Value) -> Vec<&mut Value> {
    let mut collected = Vec::new();
    for (name, member) in holder.as_object_mut().into_iter().flatten() {
        match member {
            _ if name == "admission" => collected.extend(stages_mut(member)),
            _ if !STAGE_MEMBERS.contains(&name.as_str()) => {}
            Value::Array(list) => collected.extend(list),
            stage => collected.push(stage),
        }
    }
    collected
}

fn of_stage(stage: &Value) -> impl Iterator<Item = (&str, &str)> {
    let pins = stage[LOOKUPS].as_object().into_iter().flatten();
    pins.filter_map(|(name, version)| Some((name.as_str(), version.as_str()?)))
}

/// Returns the name and version of each pin, in the order of the stages.
pub(super) fn of(holder: &Value) -> Vec<(&str, &str)> {
    stages(holder).into_iter().flat_map(of_stage).collect()
}

/// Returns the pins in force of a subscription, topic or link.
pub(super) fn of_fields(fields: &Fields) -> BTreeSet<(&str, &str)> {
    let link_stages = fields.get("plugins").as_array().into_iter().flatten();
    let mut pins = BTreeSet::from_iter(link_stages.flat_map(of_stage));
    pins.extend(of(fields.get(VERSION)));
    pins
}

/// Returns the lookups whose version `holder` leaves to the broker.
pub(super) fn external(holder: &Value) -> BTreeSet<&str> {
    let pins = of(holder).into_iter();
    pins.filter_map(|(name, version)| (version == EXTERNAL).then_some(name))
        .collect()
}

/// Gives each pin the version that `choose` returns for its name and version, if any.
pub(super) fn replace(holder: &mut Value, mut choose: impl FnMut(&str, &str) -> Option<String>) {
    for stage in stages_mut(holder) {
        let pins = stage.get_mut(LOOKUPS).and_then(Value::as_object_mut);
        for (name, version) in pins.into_iter().flatten() {
            if let Some(chosen) = choose(name, version.as_str().unwrap_or_default()) {
                *version = chosen.into();
            }
        }
    }
}

/// Returns a version with [`EXTERNAL`] for all its pins.
pub(super) fn unpinned(version: &Value) -> Value {
    let mut version = version.clone();
    replace(&mut version, |_, _| Some(EXTERNAL.to_owned()));
    version
}

/// Returns whether two versions differ at most in their pins.
pub(super) fn is_same_rule(one: &Value, other: &Value) -> bool {
    unpinned(one) == unpinned(other)
}

/// Returns `fields` with [`EXTERNAL`] for the versions of these lookups, also in the trial.
pub(super) fn masked(kind: &str, mut fields: Fields, names: &BTreeSet<&str>) -> Fields {
    if names.is_empty() {
        return fields;
    }
    let mask = |name: &str, _: &str| names.contains(name).then(|| EXTERNAL.to_owned());

    let mut trial = fields.trial.take();
    if let Some(trial) = &mut trial {
        replace(trial, mask);
    }

    let mut body = fields.body(kind);
    replace(&mut body, mask);
    Fields {
        trial,
        ..Fields::from_config(kind, &body)
    }
}

/// Gives `{}` to the stages of a deployment that have no pins, since they would inherit some.
pub(super) fn forbid_inheritance(version: &mut Value) {
    for stage in stages_mut(version)
        .into_iter()
        .filter_map(Value::as_object_mut)
    {
        stage
            .entry(LOOKUPS)
            .or_insert_with(|| Value::Object(serde_json::Map::new()));
    }
}
