//! `config export --project`: writes the resources of a broker as a project file.

use std::collections::BTreeMap;

use anyhow::Result;
use serde_json::{Map, Value, json};

use super::yaml;
use crate::client::Client;
use crate::config::change::{Change, Verb};
use crate::config::difference::to_short_fields;
use crate::config::document::{Document, SECTIONS};
use crate::config::dry_run::{self, DryRun, Rights};
use crate::config::fields::{Fields, VERSION, trial_field};
use crate::config::key::Key;
use crate::config::listing::{Resources, SUBSCRIPTIONS, TOPICS, kinds};

/// The name of the resources whose dry run shows the defaults.
const SAMPLE: &str = "millrace-defaults";

/// The defaults of the settings, by kind.
type Defaults = BTreeMap<String, Value>;

/// Formats an export as a project file.
pub(in crate::config) async fn text(
    client: &mut Client,
    project: &str,
    document: &Document,
) -> Result<String> {
    let defaults = defaults(client).await?;
    let mut text = yaml::text("project", &json!(project));
    let sections = document
        .accounts
        .iter()
        .map(|(account, it)| (account, Value::from(section(it, &defaults))));
    let mut members = section(&document.own, &defaults);
    members
        .extend((!document.accounts.is_empty()).then(|| (SECTIONS.to_owned(), sections.collect())));
    for key in kinds().into_iter().chain([SECTIONS]) {
        text.extend(
            members
                .get(key)
                .map(|it| format!("\n{}", yaml::text(key, it))),
        );
    }
    Ok(text)
}

/// Finds the defaults with a dry run. If the broker cannot do one, they are empty, and the file
/// spells out all settings.
async fn defaults(client: &mut Client) -> Result<Defaults> {
    let samples = [
        ("queues", SAMPLE.to_owned(), json!({})),
        (TOPICS, SAMPLE.to_owned(), json!({})),
        (
            SUBSCRIPTIONS,
            format!("{SAMPLE}/{SAMPLE}"),
            json!({"to": {"queue": SAMPLE}}),
        ),
    ];
    let changes = samples
        .map(|(kind, name, body)| Change::new(&Key::new(None, kind, &name), Verb::Create(body)));
    let accepted = match dry_run::run(client, &changes, Rights::Read).await {
        Ok(DryRun::Checked(checked)) => checked.accepted,
        Err(error) if !error.is::<crate::failure::Problem>() => return Err(error),
        _ => Vec::new(),
    };
    Ok(accepted
        .into_iter()
        .map(|it| (changes[it.index].kind.clone(), it.after))
        .collect())
}

fn section(resources: &Resources, defaults: &Defaults) -> Map<String, Value> {
    let kinds = resources
        .iter()
        .filter(|(_, all)| !all.is_empty())
        .map(|(kind, all)| {
            let defaults = defaults.get(kind).unwrap_or(&Value::Null);
            let all = all
                .iter()
                .map(|(name, config)| (name, resource(kind, config, defaults)));
            (kind.clone(), all.collect())
        });
    kinds.collect()
}

fn resource(kind: &str, config: &Value, defaults: &Value) -> Value {
    let mut fields = Fields::from_config(kind, config);
    let version = fields.values.remove(VERSION);
    let mut written = fields.body(kind).as_object().cloned().unwrap_or_default();
    written.retain(|name, value| {
        defaults.get(name) != Some(value) && Some(name.as_str()) != trial_field(kind)
    });
    written.extend(version.iter().flat_map(|it| to_short_fields(kind, it)));
    written.into()
}
