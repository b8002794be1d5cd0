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
        let topic = ("topic", first_in(&catalog.topics, name));
        let queue = ("queue", first_in(&catalog.queues, name));
        let named = for_each_named!(C => (C::KIND, first_blocking::<C>(catalog, name)));
        let plugin = ("plugin", first_versioned(&catalog.plugins, name));
        let lookup = ("lookup", first_versioned(&catalog.lookups, name));
        let mut first_by_kind = [topic, queue]
            .into_iter()
            .chain(named)
            .chain([plugin, lookup]);
        match first_by_kind.find_map(|(kind, resource)| Some((kind, resource?))) {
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

/// Returns the names of an account's resources, in order.
fn names_in<'m, V>(
    resources: &'m SharedMap<Name, V>,
    account: &Name,
) -> impl Iterator<Item = &'m Name> {
    let prefix = format!("{account}:");
    let from_prefix = (Bound::Included(prefix.as_str()), Bound::Unbounded);
    let names = resources.range::<_, str>(from_prefix).map(|(name, _)| name);
    names.take_while(move |name| name.as_str().starts_with(&prefix))
}

fn first_in<V>(resources: &SharedMap<Name, V>, account: &Name) -> Option<Name> {
    names_in(resources, account).next().cloned()
}

/// Returns the account's first resource of a kind, unless that kind is deleted with the account.
fn first_blocking<C: NamedConfig>(catalog: &Catalog, account: &Name) -> Option<Name> {
    match C::OWNERSHIP {
        Ownership::BlocksAccount => first_in(C::all(catalog), account),
        _ => None,
    }
}

fn first_versioned<V>(versions: &SharedMap<(Name, String), V>, account: &Name) -> Option<Name> {
    let mut names = versions.keys().map(|(name, _)| name);
    names.find(|name| belongs_to(name, account)).cloned()
}

pub(super) fn belongs_to(resource: &Name, account: &Name) -> bool {
    resource
        .account()
        .is_some_and(|owner| owner.to_string() == account.as_str())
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
        let size = catalog.sizes.of(account);
        let limits = &config.limits;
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
        if let Some(access) = command.access_request()
            && let (Some(owner), _) = account::Account::split(&access.name)
            && self.catalog.account(owner).is_none()
        {
            return Err(Refusal::AccountNotFound(owner.to_string()));
        }
        Ok(())
    }

    /// Creates or updates an account. A new account gets the built-in alarms.
    pub(super) fn put_account(
        &mut self,
        name: &Name,
        config: AccountConfig,
        expect: Expect,
    ) -> ChangeResult {
        let outcome = self.put_named(name.clone(), config, expect)?;
        if matches!(outcome, Outcome::Account { created: true, .. }) {
            self.add_built_in_alarms(name);
        }
        Ok(outcome)
    }

    /// Deletes an account with its users, keys, alarms and other named resources.
    pub(super) fn delete_account(&mut self, name: &Name, expect: Expect) -> ChangeResult {
        let account = self.catalog.accounts.get(name);
        let account = account.ok_or_else(|| Refusal::AccountNotFound(name.to_string()))?;
        check_precondition(expect, Some(account.settings.version))?;
        AccountConfig::check_unused(name, self.catalog)?;
        let keys = self.catalog.keys.values();
        let user_keys = keys.filter(|key| belongs_to(&key.user, name));
        let user_keys: Vec<_> = user_keys.map(|key| key.id).collect();
        user_keys.into_iter().for_each(|key| self.remove_key(key));
        for_each_named!(C => self.remove_all::<C>(name));
        self.remove_alarm_state(name);
        if let Ok(account) = name.as_str().parse() {
            self.drop_changes_of(account);
            self.shrink_archive(account, 0);
        }
        self.delete_named::<AccountConfig>(name, Expect::Any)
    }

    fn remove_all<C: NamedRules>(&mut self, account: &Name) {
        let names: Vec<_> = names_in(C::all(self.catalog), account).cloned().collect();
        for name in names {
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
