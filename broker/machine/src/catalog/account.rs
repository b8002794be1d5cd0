//! Accounts of the catalog, and who works in them from other ones.
//!
//! The full names of an account's things start with its number, so they sort together.

use std::ops::Bound;

use millrace_model::auth::user::{AccountConfig, AccountLimits, CollaboratorConfig};
use millrace_model::base::account;
use millrace_model::catalog::{Ownership, SharedMap, Size};
use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::{Catalog, Name, NamedConfig, Outcome, Refusal, for_each_named};

use super::named::Plain;
use super::{Changed, Changing, check};

impl Plain for AccountConfig {
    /// An account must be emptied before it is deleted, so that no event is lost as a side effect.
    fn check_unused(name: &Name, catalog: &Catalog) -> Result<(), Refusal> {
        let named = for_each_named!(C => (
            C::KIND,
            first_of(C::all(catalog), name).filter(|_| C::OWNERSHIP == Ownership::BlocksAccount),
        ));
        let first = [
            ("topic", first_of(&catalog.topics, name)),
            ("queue", first_of(&catalog.queues, name)),
        ];
        let mut first =
            (first.into_iter().chain(named)).chain([("plugin", first_plugin(catalog, name))]);
        let found = first.find_map(|(kind, it)| Some((kind, it?)));
        match found {
            Some((kind, thing)) => Err(Refusal::InUse(format!(
                "account {name} has {kind} {thing:?}: delete its topics, queues, schedules and \
                 plugins first"
            ))),
            None => Ok(()),
        }
    }
}

impl Plain for CollaboratorConfig {
    fn check(&self, catalog: &Catalog) -> Result<(), Refusal> {
        self.0.check(catalog)
    }
}

/// The things of an account, in order of their names.
fn of_account<'m, V>(
    all: &'m SharedMap<Name, V>,
    account: &Name,
) -> impl Iterator<Item = (&'m Name, &'m V)> {
    let first = format!("{account}:");
    let from = all.range::<_, str>((Bound::Included(first.as_str()), Bound::Unbounded));
    from.take_while(move |(name, _)| name.as_str().starts_with(&first))
}

fn first_of<V>(all: &SharedMap<Name, V>, account: &Name) -> Option<Name> {
    of_account(all, account)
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

/// What an account may have a limited number of.
#[derive(Clone, Copy)]
pub(super) enum Limited {
    Topics,
    Queues,
    Subscriptions,
}

impl Limited {
    /// The name of the thing, how many there are, and how many there may be.
    fn most(self, size: Size, limits: &AccountLimits) -> (&'static str, usize, Option<u64>) {
        match self {
            Self::Topics => ("topics", size.topics, limits.topics),
            Self::Queues => ("queues", size.queues, limits.queues),
            Self::Subscriptions => ("subscriptions", size.subscriptions, limits.subscriptions),
        }
    }

    /// Refuses one more in the account that `name` is of.
    pub(super) fn check(self, catalog: &Catalog, name: &Name) -> Result<(), Refusal> {
        let account = name.account().unwrap_or_default();
        let Some(config) = catalog.account(account) else {
            return Ok(());
        };
        let (what, count, most) = self.most(catalog.sizes.of(account), &config.limits);
        match most {
            Some(most) if count as u64 >= most => {
                let what = format!("{what} of account {account}");
                Err(Refusal::LimitReached(what, most))
            }
            _ => Ok(()),
        }
    }
}

impl Changing<'_> {
    /// Refuses to put something into an account that is not there.
    pub(super) fn check_account(&self, command: &CatalogCommand) -> Result<(), Refusal> {
        let access = command.access_request();
        let (owner, _) = account::Account::split(access.as_ref().map_or("", |access| &access.name));
        let missing = owner.filter(|owner| self.catalog.account(*owner).is_none());
        missing.map_or(Ok(()), |it| Err(Refusal::AccountNotFound(it.to_string())))
    }

    /// Puts an account, which has some alarms from the start.
    pub(super) fn put_account(
        &mut self,
        name: &Name,
        config: AccountConfig,
        expect: Expect,
    ) -> Changed {
        let put = self.put_named(name.clone(), config, expect)?;
        if matches!(put, Outcome::Account { created: true, .. }) {
            self.ship_alarms(name);
        }
        Ok(put)
    }

    /// Deletes an account with everybody in it, and with its alarms.
    pub(super) fn delete_account(&mut self, name: &Name, expect: Expect) -> Changed {
        let present = self.catalog.accounts.get(name);
        let version = present.map(|account| account.settings.version);
        let missing = || Refusal::AccountNotFound(name.to_string());
        check(expect, Some(version.ok_or_else(missing)?))?;
        AccountConfig::check_unused(name, self.catalog)?;
        let keys = self.catalog.keys.values();
        let theirs = keys.filter(|key| account_of(&key.user).as_deref() == Some(name.as_str()));
        let theirs: Vec<_> = theirs.map(|key| key.id).collect();
        theirs.into_iter().for_each(|key| self.remove_key(key));
        for_each_named!(C => self.remove_all::<C>(name));
        self.forget_alarms(name);
        self.delete_named::<AccountConfig>(name, Expect::Any)
    }

    fn remove_all<C: Plain>(&mut self, account: &Name) {
        let all = C::all(self.catalog);
        let own: Vec<_> = of_account(all, account)
            .map(|(name, _)| name.clone())
            .collect();
        for name in own {
            self.remove_named::<C>(&name);
        }
    }
}

/// Everything is of an account that is there.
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
