//! Reads what a plan needs to know of the broker.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::client::{Client, Endpoint};
use crate::config::fields::Fields;
use crate::config::key::{Key, in_account};
use crate::config::listing::{self, ACCOUNTS, RESOURCE_POLICIES, SUBSCRIPTIONS, TOPICS};
use crate::config::project::file::{Component, Project};
use crate::config::project::item::Present;
use crate::config::project::record::Record;
use crate::failure;
use crate::resource::ReadOnly;

pub(super) struct State {
    pub(super) resources: BTreeMap<Key, Present>,
    /// The project's components that the broker lacks, each with its account.
    pub(super) missing: Vec<(Option<String>, Component)>,
    read_only: ReadOnly,
}

impl State {
    pub(super) async fn read(client: &mut Client, project: &Project) -> Result<Self> {
        let mut state = Self {
            resources: BTreeMap::new(),
            missing: missing(client, project).await?,
            read_only: ReadOnly::fetch(client).await,
        };
        state.add_account(client, project, None).await?;
        // An account can have lost its section, and still hold resources of the project.
        let own = state
            .resources
            .iter()
            .filter(|(key, it)| key.kind == ACCOUNTS && is_of(it, project));
        let sections = project.accounts.iter().cloned();
        for account in BTreeSet::from_iter(own.map(|(key, _)| key.name.clone()).chain(sections)) {
            match state.add_account(client, project, Some(&account)).await {
                Err(error) if failure::is(&error, "account_not_found") => {}
                read => read.with_context(|| format!("account {account}"))?,
            }
        }
        Ok(state)
    }

    async fn add_account(
        &mut self,
        client: &mut Client,
        project: &Project,
        account: Option<&String>,
    ) -> Result<()> {
        let keys = project
            .resources
            .keys()
            .filter(|it| it.account.as_ref() == account);
        let mut declared = BTreeSet::from_iter(keys.map(|it| it.kind.as_str()));
        for (kind, owner) in RESOURCE_POLICIES
            .into_iter()
            .chain([(SUBSCRIPTIONS, TOPICS)])
        {
            if declared.contains(kind) {
                declared.insert(owner);
            }
        }
        // The key of a team that deploys queues need not be allowed to list users.
        let mut is_optional = |kind: &'static str, error: &anyhow::Error| {
            !declared.contains(kind) && (kind == ACCOUNTS || failure::is(error, "forbidden"))
        };
        let listed = async |client: &mut Client| listing::shown(client, &mut is_optional).await;
        for (kind, all) in in_account(client, account, listed).await? {
            // Operators see the list of accounts in each of them.
            for (name, shown) in all.iter().filter(|_| account.is_none() || kind != ACCOUNTS) {
                let key = Key::new(account.map(String::as_str), &kind, name);
                let mut fields = self.fields(&kind, shown);
                if let Some(resource) = project.resources.get(&key) {
                    resource.secrets.outline_stored(shown, &mut fields);
                }
                let present = Present {
                    fields,
                    record: Record::of(shown),
                    tag: format!("\"{}\"", shown["version"]),
                    updated_at: shown["updated_at"].as_str().map(str::to_owned),
                };
                self.resources.insert(key, present);
            }
        }
        Ok(())
    }

    /// The settings in a response.
    pub(super) fn fields(&self, kind: &str, shown: &Value) -> Fields {
        Fields::of(kind, &listing::settings_of(kind, shown, &self.read_only))
    }

    /// The project's resources that have left its file.
    pub(super) fn removed<'s>(&'s self, project: &'s Project) -> impl Iterator<Item = &'s Key> {
        let own = self.resources.iter().filter(|(_, it)| is_of(it, project));
        own.map(|(key, _)| key)
            .filter(|key| !project.resources.contains_key(key))
    }
}

fn is_of(present: &Present, project: &Project) -> bool {
    present
        .record
        .as_ref()
        .is_some_and(|it| it.project == project.name)
}

async fn missing(
    client: &mut Client,
    project: &Project,
) -> Result<Vec<(Option<String>, Component)>> {
    let (mut asked, mut missing) = (BTreeSet::new(), Vec::new());
    for (key, resource) in &project.resources {
        for component in &resource.components {
            if !asked.insert((&key.account, &component.name, &component.version)) {
                continue;
            }
            let endpoint = Endpoint::of([
                "v1",
                "plugins",
                &component.name,
                "versions",
                &component.version,
            ]);
            let get = async |client: &mut Client| client.get(endpoint).await;
            match in_account(client, key.account.as_ref(), get).await {
                Err(error) if failure::code(&error).ends_with("_not_found") => {
                    missing.push((key.account.clone(), component.clone()));
                }
                found => drop(found.with_context(|| format!("{key}: plugin {}", component.name))?),
            }
        }
    }
    Ok(missing)
}
