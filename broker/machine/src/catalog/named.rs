//! Put and delete, implemented once for the resources that are only a name and a configuration.

use std::sync::Arc;

use millrace_model::base::row;
use millrace_model::catalog::{ByName, Named};
use millrace_model::log::command::Expect;
use millrace_model::{
    Catalog, Fault, Name, NamedConfig, Outcome, Refusal, Revision, Tables, limit,
};

use super::{CatalogEdit, ChangeResult, check_precondition};
use crate::storage::keys;
use crate::storage::scan::json_rows;

/// The validation rules of a kind of named resource.
pub(super) trait NamedRules: NamedConfig {
    /// Whether each account has its own share of [`NamedConfig::MAX`], so that none crowds out
    /// another.
    const IS_LIMITED_BY_ACCOUNT: bool = false;

    /// Fills in the values that this configuration inherits from the one it replaces.
    #[must_use]
    fn inherit_from(self, _before: Option<&Self>) -> Self {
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

impl CatalogEdit<'_> {
    pub(super) fn put_named<C: NamedRules>(
        &mut self,
        name: Name,
        config: C,
        expect: Expect,
    ) -> ChangeResult {
        let before = C::all(self.catalog).get(&name).cloned();
        let settings = before.as_ref().map(|before| &before.settings);
        check_precondition(expect, settings.map(|settings| settings.version))?;
        let config = config.inherit_from(settings.map(|settings| &settings.config));
        if let Some(resource) = &before
            && self.is_unchanged(&resource.settings, &config)
        {
            return Ok(C::outcome(Arc::clone(resource), false));
        }
        config.check(self.catalog)?;
        if before.is_none() {
            check_kind_limit(&name, C::all(self.catalog))?;
        }
        let resource = Arc::new(Named {
            name,
            settings: self.next_version(settings, config),
        });
        self.store_named(Arc::clone(&resource));
        Ok(C::outcome(resource, before.is_none()))
    }

    pub(super) fn store_named<C: NamedRules>(&mut self, resource: Arc<Named<C>>) {
        let key = keys::named(C::TAG, &resource.name);
        self.tables.put(&key, row::encode_json(&*resource));
        C::all_mut(Arc::make_mut(self.catalog)).insert(resource.name.clone(), resource);
    }

    pub(super) fn delete_named<C: NamedRules>(
        &mut self,
        name: &Name,
        expect: Expect,
    ) -> ChangeResult {
        let resource = C::all(self.catalog).get(name);
        let resource = resource.ok_or_else(|| C::NOT_FOUND(name.to_string()))?;
        check_precondition(expect, Some(resource.settings.version))?;
        C::check_unused(name, self.catalog)?;
        self.start_revision();
        self.remove_named::<C>(name);
        Ok(Outcome::Deleted)
    }

    pub(super) fn remove_named<C: NamedRules>(&mut self, name: &Name) {
        self.tables.remove(&keys::named(C::TAG, name));
        C::all_mut(Arc::make_mut(self.catalog)).remove(name);
    }
}

/// Refuses to add `name` to `resources` if that would exceed the limit of the kind.
fn check_kind_limit<C: NamedRules>(name: &Name, resources: &ByName<C>) -> Result<(), Refusal> {
    if !C::IS_LIMITED_BY_ACCOUNT {
        return super::check_limit(C::PLURAL, resources.len(), C::MAX);
    }

    let account = name.account();
    let in_account = resources
        .values()
        .filter(|resource| resource.name.account() == account);
    // The built-in alarms, which have version 0, do not count.
    let count = in_account
        .filter(|resource| resource.settings.version > Revision(0))
        .count();

    // The default account gets the full limit, and each other account a fraction of it.
    let Some(account) = account else {
        return super::check_limit(C::PLURAL, count, C::MAX);
    };
    let what = format!("{} of account {account}", C::PLURAL);
    super::check_limit(&what, count, C::MAX / limit::ACCOUNT_PART)
}

/// Reads the rows of a kind.
pub(super) fn open<C: NamedConfig>(tables: &dyn Tables) -> Result<ByName<C>, Fault> {
    json_rows(tables, C::TAG, C::PLURAL, |named: &Named<C>| {
        named.name.clone()
    })
}
