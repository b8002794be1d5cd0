//! The rules for users, their keys, teams and policies.

use std::sync::Arc;

use millrace_model::auth::access::{PolicyConfig, shipped};
use millrace_model::auth::user::{Key, KeyConfig, TeamConfig, UserConfig};
use millrace_model::base::digest::Digest;
use millrace_model::base::id::KeyId;
use millrace_model::base::row;
use millrace_model::log::command::Expect;
use millrace_model::{Catalog, Name, Outcome, Refusal, limit};

use super::named::NamedRules;
use super::{CatalogEdit, ChangeResult};
use crate::storage::keys;

impl NamedRules for UserConfig {
    fn check(&self, catalog: &Catalog) -> Result<(), Refusal> {
        let exists = |name: &&Name| catalog.teams.contains_key(*name);
        match self.teams.iter().find(|name| !exists(name)) {
            Some(missing) => Err(Refusal::TeamNotFound(missing.to_string())),
            None => check_policies(&self.policies, catalog),
        }
    }
}

impl NamedRules for TeamConfig {
    fn check(&self, catalog: &Catalog) -> Result<(), Refusal> {
        check_policies(&self.policies, catalog)
    }

    fn check_unused(name: &Name, catalog: &Catalog) -> Result<(), Refusal> {
        let mut users = all_users(catalog);
        match users.find(|(_, config)| config.teams.contains(name)) {
            Some((user, _)) => Err(Refusal::InUse(format!(
                "user {user:?} belongs to team {name:?}: remove the user from it first"
            ))),
            None => Ok(()),
        }
    }
}

/// Returns all users and collaborators.
fn all_users(catalog: &Catalog) -> impl Iterator<Item = (&Name, &UserConfig)> {
    let users = catalog.users.values();
    let users = users.map(|user| (&user.name, &user.settings.config));
    let collaborators = catalog.collaborators.values();
    users.chain(
        collaborators.map(|collaborator| (&collaborator.name, &collaborator.settings.config.0)),
    )
}

fn check_policies(policies: &[Name], catalog: &Catalog) -> Result<(), Refusal> {
    let exists = |name: &&Name| {
        shipped().contains_key(name.as_str()) || catalog.policies.contains_key(*name)
    };
    match policies.iter().find(|name| !exists(name)) {
        Some(missing) => Err(Refusal::PolicyNotFound(missing.to_string())),
        None => Ok(()),
    }
}

impl NamedRules for PolicyConfig {
    fn check_unused(name: &Name, catalog: &Catalog) -> Result<(), Refusal> {
        let user = all_users(catalog).find(|(_, config)| config.policies.contains(name));
        let mut teams = catalog.teams.values();
        let team = teams.find(|team| team.settings.config.policies.contains(name));
        let owner = match (user, team) {
            (Some((user, _)), _) => format!("user {user:?}"),
            (None, Some(team)) => format!("team {:?}", team.name),
            (None, None) => return Ok(()),
        };
        let detail = format!("{owner} has policy {name:?}: detach it first");
        Err(Refusal::InUse(detail))
    }
}

impl CatalogEdit<'_> {
    pub(super) fn delete_user(&mut self, name: &Name, expect: Expect) -> ChangeResult {
        let outcome = self.delete_named::<UserConfig>(name, expect)?;
        let keys = self.catalog.keys_of(name.as_str());
        let ids: Vec<_> = keys.map(|key| key.id).collect();
        ids.into_iter().for_each(|id| self.remove_key(id));
        Ok(outcome)
    }

    pub(super) fn add_key(
        &mut self,
        user: Name,
        digest: Digest,
        config: KeyConfig,
    ) -> ChangeResult {
        if !self.catalog.users.contains_key(&user) {
            return Err(Refusal::UserNotFound(user.to_string()));
        }
        let count = self.catalog.keys_of(user.as_str()).count();
        super::check_limit("keys of one user", count, limit::USER_KEYS_MAX)?;
        let key = Arc::new(Key {
            id: KeyId(self.start_revision().0),
            user,
            digest,
            created_at: self.at(),
            config,
        });
        let row_key = keys::key(key.id);
        self.tables.insert(&row_key, row::encode_json(&*key));
        let catalog = Arc::make_mut(self.catalog);
        catalog.keys.insert(key.id, Arc::clone(&key));
        Ok(Outcome::Key { key })
    }

    pub(super) fn delete_key(&mut self, user: &Name, id: KeyId) -> ChangeResult {
        let key = self.catalog.keys.get(&id);
        if key.is_none_or(|key| key.user != *user) {
            return Err(Refusal::KeyNotFound(id));
        }
        self.start_revision();
        self.remove_key(id);
        Ok(Outcome::Deleted)
    }

    pub(super) fn remove_key(&mut self, id: KeyId) {
        self.tables.remove(&keys::key(id));
        Arc::make_mut(self.catalog).keys.remove(&id);
    }
}

/// Checks the references of users, teams and keys.
pub(super) fn audit(catalog: &Catalog, violations: &mut Vec<String>) {
    for (user, config) in all_users(catalog) {
        if let Err(missing) = config.check(catalog) {
            violations.push(format!("user {user}: {missing}"));
        }
    }
    for team in catalog.teams.values() {
        if let Err(missing) = team.settings.config.check(catalog) {
            violations.push(format!("team {}: {missing}", team.name));
        }
    }
    for key in catalog.keys.values() {
        if !catalog.users.contains_key(&key.user) {
            let id = key.id;
            violations.push(format!("key {id} belongs to no user"));
        }
    }
}
