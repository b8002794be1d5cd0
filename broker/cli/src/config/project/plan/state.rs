//! Reads the resources and plugin versions that a plan is compared with.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use serde::Deserialize;
use serde_json::Value;

use crate::client::response::decode;
use crate::client::{Client, Endpoint};
use crate::config::fields::Fields;
use crate::config::key::{Key, in_account};
use crate::config::listing::{self, ACCOUNTS, RESOURCE_POLICIES, SUBSCRIPTIONS, TOPICS};
use crate::config::project::file::Project;
use crate::config::project::item::{StoredResource, Upload};
use crate::config::project::record::Record;
use crate::failure;
use crate::resource::ReadOnly;

#[derive(Deserialize)]
struct Metadata {
    /// The version number, which is also the entity tag.
    #[serde(default)]
    version: Value,
    updated_at: Option<String>,
}

pub(super) struct State {
    pub(super) resources: BTreeMap<Key, StoredResource>,
    pub(super) missing: Vec<Upload>,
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
        let owned = state
            .resources
            .iter()
            .filter(|(key, it)| key.kind == ACCOUNTS && belongs_to(it, project));
        let sections = project.accounts.iter().cloned();
        for account in BTreeSet::from_iter(owned.map(|(key, _)| key.name.clone()).chain(sections)) {
            match state.add_account(client, project, Some(&account)).await {
                Err(error) if failure::has_code(&error, "account_not_found") => {}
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
        // A key that only deploys queues need not be allowed to list users.
        let mut is_optional = |kind: &'static str, error: &anyhow::Error| {
            !declared.contains(kind) && (kind == ACCOUNTS || failure::has_code(error, "forbidden"))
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
                let Metadata {
                    version,
                    updated_at,
                } = decode(shown)?;
                let current = StoredResource {
                    fields,
                    record: Record::from_response(shown),
                    tag: format!("\"{version}\""),
                    updated_at,
                };
                self.resources.insert(key, current);
            }
        }
        Ok(())
    }

    /// Returns the settings in a response.
    pub(super) fn fields(&self, kind: &str, shown: &Value) -> Fields {
        Fields::from_config(kind, &listing::settings_of(kind, shown, &self.read_only))
    }

    /// Returns the project's resources that have left its file.
    pub(super) fn removed<'s>(&'s self, project: &'s Project) -> impl Iterator<Item = &'s Key> {
        let owned = self
            .resources
            .iter()
            .filter(|(_, it)| belongs_to(it, project));
        owned
            .map(|(key, _)| key)
            .filter(|key| !project.resources.contains_key(key))
    }
}

fn belongs_to(current: &StoredResource, project: &Project) -> bool {
    current
        .record
        .as_ref()
        .is_some_and(|it| it.project == project.name)
}

/// Finds the project's components that the broker lacks.
async fn missing(client: &mut Client, project: &Project) -> Result<Vec<Upload>> {
    let (mut checked, mut missing) = (BTreeSet::new(), Vec::new());
    for (key, resource) in &project.resources {
        for component in &resource.components {
            if !checked.insert((&key.account, &component.name, &component.version)) {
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
                    missing.push(Upload {
                        account: key.account.clone(),
                        component: component.clone(),
                    });
                }
                found => drop(found.with_context(|| format!("{key}: plugin {}", component.name))?),
            }
        }
    }
    Ok(missing)
}
