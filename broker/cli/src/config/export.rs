//! `config export`: reads the configuration of all accounts, and notes what it omits.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde_json::Value;

use super::document::Document;
use super::listing::{self, ACCOUNTS, PAUSABLE, Resources, SUBSCRIPTIONS};
use crate::catalog::queue::feed;
use crate::client::response::Coverage;
use crate::client::{Client, Endpoint, shipped};
use crate::failure;
use crate::input::stages;
use crate::input::trial::{self, Trial};
use crate::resource::ReadOnly;

/// The part of [`Omissions`] that lists plugin versions.
const PLUGINS: &str = "these plugins";

/// The secrets that no export has: a kind, the pointer to an object that shows that a resource may
/// have the secret, and the words for the note.
#[rustfmt::skip]
const SECRETS: [(&str, &str, &str); 7] = [
    ("queues", "/push", "the signing secrets of these queues, if they have any"),
    ("queues", "/push/headers", "the push headers of these queues"),
    ("queues", "/push/oauth", "the OAuth client secrets of these queues"),
    ("topics", "/webhook", "the webhook secrets of these topics"),
    ("notifiers", "/webhook", "the signing secrets of these notifiers, if they have any"),
    ("notifiers", "/slack", "the Slack URLs of these notifiers"),
    ("links", "/remote/credentials", "the credentials of these links"),
];

/// Reads the configuration of every account that the client may read, or of the one that it has
/// selected. Also returns a note for each kind of omission. The export for a `project` leaves out
/// the resources of other projects, and all trials.
pub(super) async fn export(
    client: &mut Client,
    project: Option<&str>,
) -> Result<(Document, Vec<String>)> {
    let mut notes = Vec::new();
    let mut is_optional = |kind: &'static str, error: &anyhow::Error| {
        let may_skip = kind == ACCOUNTS || (project.is_some() && kind != "queues");
        let is_hidden = may_skip && failure::has_code(error, "forbidden");
        if is_hidden {
            let subject = if kind == ACCOUNTS {
                "other accounts"
            } else {
                kind
            };
            notes.push(format!(
                "{subject} are not exported: you lack permission to list them"
            ));
        }
        is_hidden
    };

    // A project can be a part of the account, but a copy of the configuration must have all of it.
    let coverage = match project {
        Some(_) => Coverage::Visible,
        None => Coverage::Complete,
    };
    let listed = listing::read_listed(client, &mut is_optional, coverage, false).await?;
    let mut own = listed.resources;
    if !listed.partial_kinds.is_empty() {
        notes.push("only the names that you may list are exported".to_owned());
    }
    let read_only = ReadOnly::fetch(client).await;
    let selected = listing::selected_account(client);

    let mut omissions = Omissions::default();
    omissions.add("", &mut own, project);
    omissions.remove_shipped(client, "").await;

    let mut accounts = BTreeMap::new();
    for account in own[ACCOUNTS].keys() {
        if let Some(selected) = &selected {
            if selected != account {
                notes.push(format!(
                    "account {account} is not exported: you selected {selected}"
                ));
            }
            continue;
        }
        match listing::read_account(client, account).await {
            Ok(mut resources) => {
                let prefix = format!("{account}:");
                omissions.add(&prefix, &mut resources, project);
                let previous = client.replace_account(Some(account.clone()));
                omissions.remove_shipped(client, &prefix).await;
                client.replace_account(previous);
                accounts.insert(account.clone(), exported(resources, &read_only));
            }
            Err(error) if failure::has_code(&error, "forbidden") => {
                notes.push(format!("account {account} is not exported: {error}"));
            }
            Err(error) => return Err(error.context(format!("account {account}"))),
        }
    }

    if selected.is_some() && project.is_some() {
        // A project inside one account cannot own accounts.
        own.remove(ACCOUNTS);
    }
    notes.extend(omissions.notes());
    let own = exported(own, &read_only);
    Ok((Document { own, accounts }, notes))
}

/// Returns the settings to export. `"paused": false` is removed, because applying the file would
/// otherwise end every later pause.
fn exported(responses: Resources, read_only: &ReadOnly) -> Resources {
    let mut resources = listing::settings(responses, read_only);
    let pausable = resources
        .iter_mut()
        .filter(|(kind, _)| PAUSABLE.iter().any(|pausable| pausable == *kind));
    for config in pausable.flat_map(|(_, configs)| configs.values_mut()) {
        for pointer in ["", "/push"] {
            if let Some(Value::Object(fields)) = config.pointer_mut(pointer) {
                fields.retain(|name, value| name != "paused" || *value != false);
            }
        }
    }
    resources
}

/// Describes what the export omits of a trial.
fn omitted_trial(trial: Trial, is_project: bool) -> &'static str {
    match trial {
        Trial::Partial if is_project => "the open trials of these, which `apply` leaves running",
        Trial::Partial => "the outcome of these open trials, which applying it later starts again",
        Trial::GuardedSwitch => "the guards of these switches, and has their new versions",
        Trial::Migration => "these running state migrations, and has their new versions",
    }
}

/// The parts that an export omits, each with the names of the affected resources.
#[derive(Default)]
struct Omissions(BTreeMap<&'static str, BTreeSet<String>>);

impl Omissions {
    /// Records the omissions of one account, with `prefix` before each name. Also removes the
    /// resources of other projects, and replaces a switching version with the new one, so that
    /// applying the file later does not restore the old one.
    fn add(&mut self, prefix: &str, resources: &mut Resources, project: Option<&str>) {
        let mut add = |part, name: &str| {
            let names = self.0.entry(part).or_default();
            names.insert(format!("{prefix}{name}"));
        };
        let is_foreign = |config: &Value| match (project, config["project"]["name"].as_str()) {
            (Some(project), Some(owner)) => project != owner,
            _ => false,
        };

        for (kind, configs) in resources.iter_mut() {
            for (name, _) in configs.extract_if(.., |_, config| is_foreign(config)) {
                let id = format!("{kind}/{name}");
                add("these resources of other projects", &id);
            }
        }

        for kind in [SUBSCRIPTIONS, "topics"] {
            for (name, config) in resources.get_mut(kind).into_iter().flatten() {
                if trial::is_in_change(config) {
                    add("the changes on trial, and has the old routing of", name);
                    continue;
                }
                let Some(open_trial) = Trial::from_config(config) else {
                    continue;
                };
                // A canary or shadow stays, because it is a setting that a file may manage.
                if open_trial != Trial::Partial {
                    trial::end(config, true);
                }
                add(omitted_trial(open_trial, project.is_some()), name);
            }
        }

        for (kind, pointer, part) in SECRETS {
            for (name, config) in &resources[kind] {
                let has_holder = config.pointer(pointer).is_some_and(Value::is_object);
                if has_holder && !feed::is_relay(&config["push"]) {
                    add(part, name);
                }
            }
        }
        for name in resources["users"].keys() {
            add("the keys of these users", name);
        }

        for kind in [SUBSCRIPTIONS, "topics", "links"] {
            for plugin in resources[kind].values().flat_map(stages::used) {
                add(PLUGINS, &plugin);
            }
            for lookup in resources[kind].values().flat_map(stages::pinned) {
                add("the rows and secrets of these lookups", &lookup);
            }
        }
    }

    /// Removes the plugin versions of the client's account that every broker has.
    async fn remove_shipped(&mut self, client: &mut Client, prefix: &str) {
        let Some(omitted) = self.0.get_mut(PLUGINS) else {
            return;
        };
        let first_page = Endpoint::of(["v1", "plugins"]).query("limit", Some(1));
        // Without the permission to list plugins, the note names all of them.
        let page = client.get(first_page).await.unwrap_or_default();
        for plugin in shipped::listed(&page) {
            omitted.remove(&format!("{prefix}{}@{}", plugin.name, plugin.version));
        }
        self.0.retain(|_, names| !names.is_empty());
    }

    fn notes(self) -> impl Iterator<Item = String> {
        let parts = self.0.into_iter();
        parts.map(|(part, names)| {
            let names = Vec::from_iter(names).join(", ");
            format!("the export omits {part}: {names}")
        })
    }
}
