//! Recognizes and ends the open trial in the configuration of a subscription or topic.
//!
//! In a *trial*, a new version runs while the stored one is kept. A *guarded switch* gives the new
//! version all events, and rolls it back if it exceeds the limits of its guard.
//! The broker stores a guarded switch as the previous version with a canary of 100 %.

use serde_json::Value;

use super::stages;

/// The kind of an open trial.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trial {
    /// A canary or shadow, beside the stored version.
    Partial,
    /// The new version handles all events.
    GuardedSwitch,
    /// The new version takes over when it has converted the state.
    Migration,
}

impl Trial {
    pub(crate) fn from_config(config: &Value) -> Option<Self> {
        let canary = config
            .get(canary_field(config))
            .filter(|canary| canary.is_object())?;
        Some(if canary["migrates"] == true {
            Self::Migration
        } else if canary["share_percent"] == 100 {
            Self::GuardedSwitch
        } else {
            Self::Partial
        })
    }
}

/// Returns whether a response shows a member of a change on trial. Its canary is only one part of
/// the new routing, and alone would be a mixture.
pub(crate) fn is_in_change(response: &Value) -> bool {
    response["change"]["state"] == "running"
}

/// Removes the trial. The new version remains if `promotes` is set, and otherwise the stored one.
pub(crate) fn end(config: &mut Value, promotes: bool) {
    let field = canary_field(config);
    let Some(fields) = config.as_object_mut() else {
        return;
    };
    let Some(canary) = fields.remove(field) else {
        return;
    };
    if !promotes {
        return;
    }

    let stages = stages::listed_in(&canary);
    if field == "admission_canary" {
        let current = fields.remove("admission").unwrap_or_default();
        fields.insert("admission".to_owned(), stages::admission(stages, &current));
        return;
    }

    for part in ["filter", "to"] {
        if let Some(value) = canary.get(part) {
            fields.insert(part.to_owned(), value.clone());
        }
    }

    fields.remove("plugins");
    fields.insert("plugin".to_owned(), Value::Null);
    match stages {
        [] => None,
        [only] => fields.insert("plugin".to_owned(), only.clone()),
        _ => fields.insert("plugins".to_owned(), stages.into()),
    };
}

/// Notes which version is in force during a guarded switch, when the fields suggest the other one.
pub(crate) fn note(config: &Value) {
    if Trial::from_config(config) == Some(Trial::GuardedSwitch) {
        crate::failure::note(&format!(
            "the version in `{}` handles all events. The other one is kept for a rollback.",
            canary_field(config)
        ));
    }
}

/// Returns whether a field of a subscription or topic holds its stored version.
pub(crate) fn is_version_field(field: &str) -> bool {
    ["plugin", "plugins", "admission"].contains(&field)
}

/// Refuses an update that names plugins during a guarded switch. If they were those of the replaced
/// version, the broker would see no change, and the new version would stay in force.
pub(crate) fn check_update(config: &Value) -> anyhow::Result<()> {
    anyhow::ensure!(
        Trial::from_config(config) != Some(Trial::GuardedSwitch),
        "a guarded switch is open, and its version handles all events: end it first with \
         `millrace plugin rollback` or `millrace plugin promote` (deployment_open)"
    );
    Ok(())
}

fn canary_field(config: &Value) -> &'static str {
    match config.get("admission_canary") {
        Some(_) => "admission_canary",
        None => "canary",
    }
}
