//! Applies `--lookup`, `--no-lookups` and `--jq-version` to stages.
//!
//! A *pin* is the version of a lookup that a stage uses. A stage keeps the pins that the options do
//! not name.

use std::collections::BTreeSet;
use std::str::FromStr;

use anyhow::{Result, bail};
use serde_json::{Map, Value, json};

use super::{JQ, MATCHING};
use crate::client::{Client, jq_version, lookups};
use crate::failure::{self, Problem, Usage};

/// The placeholder for the version that a new stage should pin. No real version contains `@`.
pub(super) const DEFAULT: &str = "@default";

const VERSION_BYTES_MAX: usize = 64;

/// A lookup on the command line, written `NAME` or `NAME@VERSION`.
#[derive(Debug, Clone)]
pub(crate) struct Pin {
    pub(crate) name: String,
    pub(crate) version: Option<String>,
}

impl FromStr for Pin {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, version) = match text.split_once('@') {
            Some((name, written)) => (name, Some(version(written)?)),
            None => (text, None),
        };
        if name.is_empty() || name.contains([',', '=', ' ']) {
            return Err("expected one NAME or NAME@VERSION, such as customers".to_owned());
        }
        let name = name.to_owned();
        Ok(Self { name, version })
    }
}

/// Parses the version of a lookup.
pub(crate) fn version(text: &str) -> Result<String, &'static str> {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._+-".contains(letter);
    if text.is_empty() || text.len() > VERSION_BYTES_MAX || !text.chars().all(is_allowed) {
        return Err("a version has 1 to 64 letters, digits and the characters . _ + -");
    }
    Ok(text.to_owned())
}

/// Refuses a list that names a lookup twice.
pub(crate) fn check_distinct(pins: &[Pin]) -> Result<(), String> {
    let mut names = BTreeSet::new();
    match pins.iter().find(|pin| !names.insert(&pin.name)) {
        Some(repeated) => Err(format!(
            "the lookup {} is given twice for one stage",
            repeated.name
        )),
        None => Ok(()),
    }
}

/// Returns the pins of a stage in the API's form: each lookup with its version.
pub(crate) fn of(stage: &Value) -> impl Iterator<Item = (&str, &str)> {
    let pins = stage["lookups"].as_object().into_iter().flatten();
    pins.filter_map(|(name, version)| Some((name.as_str(), version.as_str()?)))
}

/// Returns whether a stage has pins.
pub(crate) fn has_any(stage: &Value) -> bool {
    of(stage).next().is_some()
}

/// The options that concern all stages.
#[derive(Debug, Default)]
pub(super) struct PinOptions {
    /// The lookups that were given without a stage.
    pub(super) unattached: Vec<Pin>,
    /// Whether the current pins are dropped.
    pub(super) clears: bool,
    pub(super) jq_version: Option<String>,
}

impl PinOptions {
    pub(super) fn is_given(&self) -> bool {
        !self.unattached.is_empty() || self.clears || self.jq_version.is_some()
    }

    /// Adds `pins` to those that the stage has inherited.
    pub(super) fn pin(&self, stage: &mut Value, pins: &[Pin]) {
        let Some(fields) = stage.as_object_mut() else {
            return;
        };
        let inherited = match fields.remove("lookups") {
            Some(Value::Object(inherited)) => inherited,
            _ => Map::new(),
        };

        let mut wanted = if self.clears {
            Map::new()
        } else {
            inherited.clone()
        };
        for Pin { name, version } in pins {
            let version = match (version, inherited.get(name)) {
                (Some(version), _) => json!(version),
                (None, Some(current)) => current.clone(),
                (None, None) => json!(DEFAULT),
            };
            wanted.insert(name.clone(), version);
        }

        if !wanted.is_empty() {
            fields.insert("lookups".to_owned(), wanted.into());
        }
    }

    /// Applies the options to existing stages. In a pipeline, a lookup goes to the stages that
    /// already pin it. `owner` names their resource.
    pub(super) fn edit(&self, stages: &mut [Value], owner: &str) -> Result<(), Usage> {
        if stages.is_empty() {
            return Err(Usage::new(format!(
                "the {owner} has no stage, so its lookups and version of jq cannot be set: name one"
            )));
        }
        if self.jq_version.is_some() && stages.iter().all(|stage| stage["name"] != JQ) {
            return Err(Usage::new(format!("the {owner} has no stage of jq")));
        }

        let is_pipeline = stages.len() > 1;
        let takes =
            |stage: &Value, pin: &Pin| !is_pipeline || stage["lookups"][&pin.name].is_string();
        for pin in &self.unattached {
            if !stages.iter().any(|stage| takes(stage, pin)) {
                return Err(Usage::new(format!(
                    "no stage of the {owner}'s pipeline pins {} yet: list all stages, and put the \
                     lookup after the one that uses it",
                    pin.name
                )));
            }
        }

        for stage in stages {
            let own_pins = self.unattached.iter().filter(|pin| takes(stage, pin));
            let own_pins = Vec::from_iter(own_pins.cloned());
            self.pin(stage, &own_pins);
            self.choose_jq_version(stage);
        }
        Ok(())
    }

    /// Applies `--jq-version` to a jq stage. Without it, a stage whose version cannot use its pins
    /// gets a placeholder.
    pub(super) fn choose_jq_version(&self, stage: &mut Value) {
        if stage["name"] != JQ {
            return;
        }
        if let Some(version) = &self.jq_version {
            stage["version"] = json!(version);
        } else if has_any(stage) && jq_version::lacks_lookups(stage) {
            stage["version"] = json!(MATCHING);
        }
    }
}

/// Warns about the lookups that a new list of stages drops although nobody asked for that.
pub(super) fn warn_of_dropped(current_stages: &[Value], new_stages: &[Value]) {
    let names = |stages: &[Value]| -> BTreeSet<String> {
        let pins = stages.iter().flat_map(of);
        pins.map(|(name, _)| name.to_owned()).collect()
    };
    if new_stages.is_empty() {
        return;
    }
    for name in names(current_stages).difference(&names(new_stages)) {
        failure::warn(&format!(
            "none of the new stages pins the lookup {name}; if one uses it, add `--lookup {name}` \
             after that stage"
        ));
    }
}

/// Replaces the placeholders among the pins of `stage`. A pin of `existing` takes precedence.
pub(super) async fn resolve(
    client: &mut Client,
    stage: &mut Value,
    existing: &Value,
) -> Result<()> {
    let pins = stage.get_mut("lookups").and_then(Value::as_object_mut);
    for (name, version) in pins.into_iter().flatten() {
        if *version != DEFAULT {
            continue;
        }
        if let Some(pinned) = existing["lookups"].get(name) {
            *version = pinned.clone();
            continue;
        }

        let Some(lookup) = lookups::show(client, name).await? else {
            bail!(Problem {
                advice: Some("Upload it with `millrace lookup push NAME FILE`.".into()),
                ..Problem::local("lookup_not_found", format!("there is no lookup {name}"))
            });
        };
        failure::note(&format!(
            "using the lookup {name}@{}",
            lookup.default_version
        ));
        if let Some(tried) = lookup.other_version_on_trial() {
            failure::note(&format!(
                "{name}@{tried} is on trial, and its promotion will not move this pin: repeat its \
                 `millrace lookup push --deploy` afterwards"
            ));
        }
        *version = lookup.default_version.into();
    }
    Ok(())
}

/// Builds the field `lookups` of a request that replaces no stage.
pub(crate) async fn resolve_new(client: &mut Client, pins: &[Pin]) -> Result<Value> {
    check_distinct(pins).map_err(Usage::new)?;
    let mut stage = json!({});
    PinOptions::default().pin(&mut stage, pins);
    resolve(client, &mut stage, &Value::Null).await?;
    Ok(stage["lookups"].take())
}

#[cfg(test)]
mod tests {
    use super::super::PluginOptions;
    use super::*;
    use crate::testing::try_parse;

    fn jq(version: &str, expression: &str, lookups: &Value) -> Value {
        let config = json!({ "expression": expression });
        let mut stage = json!({"name": JQ, "version": version, "config": config});
        if !lookups.is_null() {
            stage["lookups"] = lookups.clone();
        }
        stage
    }

    /// Returns the stages after an update with the options in `line`.
    fn updated(current_stages: &[Value], line: &str) -> Result<Vec<Value>> {
        let options: PluginOptions = try_parse(&Vec::from_iter(line.split(' ')))?;
        let fields = options.fields(&json!({"plugin": null, "plugins": current_stages}))?;
        Ok(super::super::listed_in(&fields.into()).to_vec())
    }

    #[test]
    fn a_stage_keeps_the_pins_that_are_not_named() {
        let both = json!({"a": "1", "b": "1"});
        let current = [jq("1.2.0", ".x", &both)];
        for (line, expression, lookups) in [
            ("--jq .y", ".y", both.clone()),
            ("--lookup a --jq .y", ".y", both.clone()),
            ("--plugin jq", ".x", both.clone()),
            ("--lookup a@2", ".x", json!({"a": "2", "b": "1"})),
            (
                "--lookup c",
                ".x",
                json!({"a": "1", "b": "1", "c": DEFAULT}),
            ),
            ("--no-lookups --lookup b", ".x", json!({"b": "1"})),
            ("--no-lookups --jq .y", ".y", Value::Null),
        ] {
            let stages = updated(&current, line).unwrap();
            let expected = [jq(
                stages[0]["version"].as_str().unwrap(),
                expression,
                &lookups,
            )];
            assert_eq!(stages, expected, "{line}");
        }
    }

    #[test]
    fn a_version_stays_unless_it_is_named_or_too_old_for_lookups() {
        let current = [jq("1.1.0", ".x", &Value::Null)];
        for (line, version) in [
            ("--jq .y", MATCHING),
            ("--jq .x --lookup a", MATCHING),
            ("--lookup a", MATCHING),
            ("--no-lookups", "1.1.0"),
            ("--jq-version 1.2.0", "1.2.0"),
            ("--jq .y --jq-version 1.0.0", "1.0.0"),
            ("--plugin jq@1.1.0 --lookup a", "1.1.0"),
        ] {
            assert_eq!(
                updated(&current, line).unwrap()[0]["version"],
                version,
                "{line}"
            );
        }

        let later = [jq("1.2.0", ".x", &Value::Null)];
        assert_eq!(
            updated(&later, "--lookup a").unwrap()[0]["version"],
            "1.2.0"
        );
    }

    #[test]
    fn in_a_pipeline_a_lookup_belongs_to_the_preceding_stage() {
        let pipeline = updated(&[], "--jq .x --jq .y --lookup a@1").unwrap();
        let plain = jq(MATCHING, ".x", &Value::Null);
        let pinning = jq(MATCHING, ".y", &json!({"a": "1"}));
        assert_eq!(pipeline, [plain, pinning]);

        let moved = updated(&pipeline, "--lookup a@2").unwrap();
        assert_eq!(moved[0], pipeline[0]);
        assert_eq!(moved[1]["lookups"], json!({"a": "2"}));
        assert!(updated(&pipeline, "--lookup b@1").is_err());
    }

    #[test]
    fn options_without_an_effect_are_refused() {
        for line in [
            "--lookup a",
            "--jq-version 1.2.0",
            "--lookup a --jq .x --jq .y",
            "--jq .x --lookup a@1 --lookup a@2",
            "--jq .x --lookup a,b",
            "--jq .x --lookup a@",
            "--no-plugin --lookup a",
            "--plugin p@1 --jq-version 1.2.0",
            "--plugin jq@1.1.0 --jq-version 1.2.0",
        ] {
            assert!(updated(&[], line).is_err(), "{line}");
        }
    }
}
