//! `config export --project`: writes the resources of a broker as a project file.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde_json::{Map, Value, json};

use super::pins::{self, LOOKUPS};
use super::yaml;
use crate::client::{Client, shipped};
use crate::config::change::{PlannedRequest, Verb};
use crate::config::difference::to_short_fields;
use crate::config::document::{Document, SECTIONS};
use crate::config::dry_run::{self, DryRun, Rights, Rollbacks};
use crate::config::fields::{Fields, VERSION, trial_field};
use crate::config::key::Key;
use crate::config::listing::{Resources, SUBSCRIPTIONS, TOPICS, kinds};
use crate::failure;

/// The name of the resources whose dry run shows the defaults.
const SAMPLE: &str = "millrace-defaults";

/// The values that a file can leave out.
struct Defaults {
    /// The settings, by kind.
    settings: BTreeMap<String, Value>,
    /// The version that a new expression gets.
    jq_version: String,
}

/// Formats an export as a project file.
pub(in crate::config) async fn text(
    client: &mut Client,
    project: &str,
    document: &Document,
) -> Result<String> {
    let defaults = Defaults {
        settings: default_settings(client).await?,
        jq_version: shipped::default_version(client, shipped::JQ).await,
    };
    note_lookups(document);

    let mut text = yaml::text("project", &json!(project));
    let mut members = section(&document.own, &defaults);
    if !document.accounts.is_empty() {
        let accounts = document.accounts.iter();
        let sections =
            accounts.map(|(account, resources)| (account, section(resources, &defaults)));
        members.insert(SECTIONS.to_owned(), sections.collect());
    }

    for key in kinds().into_iter().chain([SECTIONS]) {
        if let Some(value) = members.get(key) {
            text += &format!("\n{}", yaml::text(key, value));
        }
    }
    if text.contains("jq_version: ") {
        failure::note(
            "some rules name the older version of jq that they run; without `jq_version`, they \
             keep it too, and get the newest with their next edit",
        );
    }
    Ok(text)
}

fn note_lookups(document: &Document) {
    let sections = document.accounts.values().chain([&document.own]);
    let configs = sections
        .flat_map(BTreeMap::values)
        .flat_map(BTreeMap::values);
    let names = BTreeSet::from_iter(configs.flat_map(pins::of).map(|(name, _)| name));
    if !names.is_empty() {
        failure::note(&format!(
            "the file leaves the versions of these lookups to the broker, until you define them \
             under `lookups`: {}",
            Vec::from_iter(names).join(", ")
        ));
    }
}

/// Replaces the pins of each stage with their names, which makes the lookups external.
fn unpin(config: &mut Value) {
    for stage in pins::stages_mut(config) {
        if let Some(Value::Object(pins)) = stage.get(LOOKUPS) {
            stage[LOOKUPS] = pins.keys().cloned().collect();
        }
    }
}

/// Finds the defaults with a dry run. If the broker cannot do one, they are empty, and the file
/// spells out all settings.
async fn default_settings(client: &mut Client) -> Result<BTreeMap<String, Value>> {
    let samples = [
        ("queues", SAMPLE.to_owned(), json!({})),
        (TOPICS, SAMPLE.to_owned(), json!({})),
        (
            SUBSCRIPTIONS,
            format!("{SAMPLE}/{SAMPLE}"),
            json!({"to": {"queue": SAMPLE}}),
        ),
    ];

    let changes = samples.map(|(kind, name, body)| {
        PlannedRequest::new(&Key::new(None, kind, &name), Verb::Create(body))
    });
    let accepted = match dry_run::run(client, &Rollbacks::new(), &changes, Rights::Read).await {
        Ok(DryRun::Checked(checked)) => checked.accepted,
        Err(error) if !error.is::<crate::failure::Problem>() => return Err(error),
        _ => Vec::new(),
    };
    Ok(accepted
        .into_iter()
        .map(|result| (changes[result.index].kind.clone(), result.after))
        .collect())
}

/// Converts the resources of one account, and leaves out the kinds that have none.
fn section(resources: &Resources, defaults: &Defaults) -> Map<String, Value> {
    let mut section = Map::new();
    for (kind, configs) in resources.iter().filter(|(_, configs)| !configs.is_empty()) {
        let configs = configs.iter();
        let entries = configs.map(|(name, config)| (name, resource(kind, config, defaults)));
        section.insert(kind.clone(), entries.collect());
    }
    section
}

/// Converts a resource to its short form, without its defaults and its trial.
fn resource(kind: &str, config: &Value, defaults: &Defaults) -> Value {
    let mut config = config.clone();
    unpin(&mut config);

    let mut fields = Fields::from_config(kind, &config);
    let version = fields.values.remove(VERSION);
    let mut settings = fields.body(kind).as_object().cloned().unwrap_or_default();
    let default_settings = defaults.settings.get(kind).unwrap_or(&Value::Null);
    settings.retain(|name, value| {
        default_settings.get(name) != Some(value) && Some(name.as_str()) != trial_field(kind)
    });

    let names_version = |stage: &Value| stage["version"] != defaults.jq_version;
    settings.extend(
        version
            .iter()
            .flat_map(|version| to_short_fields(kind, version, &names_version)),
    );
    settings.into()
}
