//! Creates and deletes accounts, and enforces their limits.
//!
//! The full names of an account's resources start with its number, so they sort together.

use std::ops::Bound;

use millrace_model::auth::user::{AccountConfig, CollaboratorConfig};
use millrace_model::base::account;
use millrace_model::catalog::{Ownership, SharedMap};
use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::{Catalog, Name, NamedConfig, Outcome, Refusal, for_each_named};

use super::named::NamedRules;
use super::{CatalogEdit, ChangeResult, check_precondition};

impl NamedRules for AccountConfig {
    /// An account must be emptied before it is deleted, so that no event is lost as a side effect.
    fn check_unused(name: &Name, catalog: &Catalog) -> Result<(), Refusal> {
        let named = for_each_named!(C => (
            C::KIND,
            first_in(C::all(catalog), name).filter(|_| C::OWNERSHIP == Ownership::BlocksAccount),
        ));
        let first = [
            ("topic", first_in(&catalog.topics, name)),
            ("queue", first_in(&catalog.queues, name)),
        ];
        let mut first =
            (first.into_iter().chain(named)).chain([("plugin", first_plugin(catalog, name))]);
        let found = first.find_map(|(kind, it)| Some((kind, it?)));
        match found {
            Some((kind, resource)) => Err(Refusal::InUse(format!(
                "account {name} has {kind} {resource:?}: delete its topics, queues, schedules and \
                 plugins first"
            ))),
            None => Ok(()),
        }
    }
}

impl NamedRules for CollaboratorConfig {
    fn check(&self, catalog: &Catalog) -> Result<(), Refusal> {
        self.0.check(catalog)
    }
}

/// Returns the resources of an account, sorted by name.
fn resources_of<'m, V>(
    all: &'m SharedMap<Name, V>,
    account: &Name,
) -> impl Iterator<Item = (&'m Name, &'m V)> {
    let first = format!("{account}:");
    let from = all.range::<_, str>((Bound::Included(first.as_str()), Bound::Unbounded));
    from.take_while(move |(name, _)| name.as_str().starts_with(&first))
}

fn first_in<V>(all: &SharedMap<Name, V>, account: &Name) -> Option<Name> {
    resources_of(all, account)
        .next()
        .map(|(name, _)| name.clone())
}

fn first_plugin(catalog: &Catalog, account: &Name) -> Option<Name> {
    let mut names = catalog.plugins.keys().map(|(name, _)| name);
    let is_own = |name: &&Name| Some(account.as_str()) == account_of(name).as_deref();
    names.find(is_own).cloned()
}

pub(super) fn account_of(name: &Name) -> Option<String> {
    name.account().map(|it| it.to_string())
}

/// A kind of resource with a limit per account.
#[derive(Clone, Copy)]
pub(super) enum LimitedKind {
    Topics,
    Queues,
    Subscriptions,
}

impl LimitedKind {
    /// Refuses another resource if the account that owns `name` has reached its limit.
    pub(super) fn check(self, catalog: &Catalog, name: &Name) -> Result<(), Refusal> {
        let account = name.account().unwrap_or_default();
        let Some(config) = catalog.account(account) else {
            return Ok(());
        };
        let (size, limits) = (catalog.sizes.of(account), &config.limits);
        let (what, count, max) = match self {
            Self::Topics => ("topics", size.topics, limits.topics),
            Self::Queues => ("queues", size.queues, limits.queues),
            Self::Subscriptions => ("subscriptions", size.subscriptions, limits.subscriptions),
        };
        match max {
            Some(max) if count as u64 >= max => {
                let what = format!("{what} of account {account}");
                Err(Refusal::LimitReached(what, max))
            }
            _ => Ok(()),
        }
    }
}

impl CatalogEdit<'_> {
    /// Refuses a command that names a missing account.
    pub(super) fn check_account(&self, command: &CatalogCommand) -> Result<(), Refusal> {
        let access = command.access_request();
        let (owner, _) = account::Account::split(access.as_ref().map_or("", |access| &access.name));
        let missing = owner.filter(|owner| self.catalog.account(*owner).is_none());
        missing.map_or(Ok(()), |it| Err(Refusal::AccountNotFound(it.to_string())))
    }

    /// Creates or updates an account. A new account gets the built-in alarms.
    pub(super) fn put_account(
        &mut self,
        name: &Name,
        config: AccountConfig,
        expect: Expect,
    ) -> ChangeResult {
        let put = self.put_named(name.clone(), config, expect)?;
        if matches!(put, Outcome::Account { created: true, .. }) {
            self.add_built_in_alarms(name);
        }
        Ok(put)
    }

    /// Deletes an account with its users, keys, alarms and other named resources.
    pub(super) fn delete_account(&mut self, name: &Name, expect: Expect) -> ChangeResult {
        let present = self.catalog.accounts.get(name);
        let version = present.map(|account| account.settings.version);
        let missing = || Refusal::AccountNotFound(name.to_string());
        check_precondition(expect, Some(version.ok_or_else(missing)?))?;
        AccountConfig::check_unused(name, self.catalog)?;
        let keys = self.catalog.keys.values();
        let user_keys = keys.filter(|key| account_of(&key.user).as_deref() == Some(name.as_str()));
        let user_keys: Vec<_> = user_keys.map(|key| key.id).collect();
        user_keys.into_iter().for_each(|key| self.remove_key(key));
        for_each_named!(C => self.remove_all::<C>(name));
        self.remove_alarm_state(name);
        self.delete_named::<AccountConfig>(name, Expect::Any)
    }

    fn remove_all<C: NamedRules>(&mut self, account: &Name) {
        let all = C::all(self.catalog);
        let own: Vec<_> = resources_of(all, account)
            .map(|(name, _)| name.clone())
            .collect();
        for name in own {
            self.remove_named::<C>(&name);
        }
    }
}

/// Checks that the account of each resource exists.
pub(super) fn audit(catalog: &Catalog, violations: &mut Vec<String>) {
    let names = catalog.topics.keys().chain(catalog.queues.keys());
    let named = for_each_named!(C => Vec::from_iter(C::all(catalog).keys()));
    for name in names.chain(named.into_iter().flatten()) {
        let account = name.account();
        if account.is_some_and(|account| catalog.account(account).is_none()) {
            violations.push(format!("{name} belongs to an account that does not exist"));
        }
    }
}
