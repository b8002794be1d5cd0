//! Put and delete, implemented once for the resources that are only a name and a configuration.

use std::sync::Arc;

use millrace_model::base::row;
use millrace_model::catalog::{ByName, Named};
use millrace_model::log::command::Expect;
use millrace_model::{
    Catalog, Fault, Name, NamedConfig, Outcome, Refusal, Revision, Tables, limit,
};

use super::{Changed, Changing, check};
use crate::storage::keys;
use crate::storage::scan::json_rows;

/// The rules of a kind of resource. All have defaults.
pub(super) trait Plain: NamedConfig {
    /// Whether each account has its own share of [`NamedConfig::MAX`], so that none crowds out
    /// another.
    const IS_LIMITED_BY_ACCOUNT: bool = false;

    /// The configuration that replaces `before`, from which it may inherit values.
    #[must_use]
    fn following(self, _before: Option<&Self>) -> Self {
        self
    }

    /// Refuses a reference to a resource that does not exist.
    fn check(&self, _catalog: &Catalog) -> Result<(), Refusal> {
        Ok(())
    }

    /// Refuses to delete a resource that another one uses.
    fn check_unused(_name: &Name, _catalog: &Catalog) -> Result<(), Refusal> {
        Ok(())
    }
}

impl Changing<'_> {
    pub(super) fn put_named<C: Plain>(&mut self, name: Name, config: C, expect: Expect) -> Changed {
        let all = C::all_mut(Arc::make_mut(self.catalog));
        let before = all.get(&name).cloned();
        let settings = before.as_ref().map(|before| &before.settings);
        check(expect, settings.map(|settings| settings.version))?;
        let config = config.following(settings.map(|settings| &settings.config));
        if let Some(thing) = before
            .as_ref()
            .filter(|it| self.is_unchanged(&it.settings, &config))
        {
            return Ok(C::outcome(Arc::clone(thing), false));
        }
        config.check(self.catalog)?;
        if before.is_none() {
            check_limit(&name, C::all_mut(Arc::make_mut(self.catalog)))?;
        }
        let thing = Arc::new(Named {
            name,
            settings: self.versioned(settings, config),
        });
        self.store_named(Arc::clone(&thing));
        Ok(C::outcome(thing, before.is_none()))
    }

    pub(super) fn store_named<C: Plain>(&mut self, resource: Arc<Named<C>>) {
        let key = keys::named(C::TAG, &resource.name);
        self.tables.put(&key, row::encode_json(&*resource));
        C::all_mut(Arc::make_mut(self.catalog)).insert(resource.name.clone(), resource);
    }

    pub(super) fn delete_named<C: Plain>(&mut self, name: &Name, expect: Expect) -> Changed {
        let present = C::all_mut(Arc::make_mut(self.catalog)).get(name);
        let version = present.map(|thing| thing.settings.version);
        let version = version.ok_or_else(|| C::NOT_FOUND(name.to_string()))?;
        check(expect, Some(version))?;
        C::check_unused(name, self.catalog)?;
        self.revise();
        self.remove_named::<C>(name);
        Ok(Outcome::Deleted)
    }

    pub(super) fn remove_named<C: Plain>(&mut self, name: &Name) {
        self.tables.remove(&keys::named(C::TAG, name));
        C::all_mut(Arc::make_mut(self.catalog)).remove(name);
    }
}

/// Refuses to add `name` to `all` if that would exceed the limit of the kind.
fn check_limit<C: Plain>(name: &Name, all: &ByName<C>) -> Result<(), Refusal> {
    if !C::IS_LIMITED_BY_ACCOUNT {
        return super::limit(C::PLURAL, all.len(), C::MAX);
    }
    let account = name.account();
    let own = all.values().filter(|it| it.name.account() == account);
    // The built-in alarms, which have version 0, do not count.
    let own = own.filter(|it| it.settings.version > Revision(0)).count();
    let Some(account) = account else {
        return super::limit(C::PLURAL, own, C::MAX);
    };
    let what = format!("{} of account {account}", C::PLURAL);
    super::limit(&what, own, C::MAX / limit::ACCOUNT_PART)
}

/// Reads the rows of a kind.
pub(super) fn open<C: NamedConfig>(tables: &dyn Tables) -> Result<ByName<C>, Fault> {
    json_rows(tables, C::TAG, C::PLURAL, |it: &Named<C>| it.name.clone())
}
