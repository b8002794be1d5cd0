//! Things of the catalog that are a name with a configuration, and nothing else: schedules, users
//! and policies.

use std::sync::Arc;

use millrace_model::catalog::{Named, SharedMap};
use millrace_model::command::Expect;
use millrace_model::{Catalog, Fault, Name, Outcome, Refusal, Tables, row};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Changed, Changing, check, limit};
use crate::keys;
use crate::scan::each_row;

/// All things of a kind.
pub(super) type ByName<C> = SharedMap<Name, Arc<Named<C>>>;

/// The configuration of such things.
pub(super) trait Plain: Clone + PartialEq + Serialize + DeserializeOwned {
    /// The first byte of their rows.
    const TAG: u8;
    /// The name of such things, and how many there may be.
    const MOST: (&'static str, usize);

    /// All things of this kind.
    fn all(catalog: &mut Catalog) -> &mut ByName<Self>;

    /// Refuses one more, called `name`, beside all that there are.
    fn check_room(_name: &Name, all: &ByName<Self>) -> Result<(), Refusal> {
        limit(Self::MOST.0, all.len(), Self::MOST.1)
    }

    /// The configuration that takes the place of `before`, which may keep something of that.
    #[must_use]
    fn following(self, _before: Option<&Self>) -> Self {
        self
    }

    /// Refuses what refers to something that is not there.
    fn check(&self, catalog: &Catalog) -> Result<(), Refusal>;

    /// Refuses to delete what something else uses.
    fn check_unused(_name: &Name, _catalog: &Catalog) -> Result<(), Refusal> {
        Ok(())
    }

    fn not_found(name: String) -> Refusal;

    fn outcome(thing: Arc<Named<Self>>, created: bool) -> Outcome;
}

impl Changing<'_> {
    pub(super) fn put_named<C: Plain>(&mut self, name: Name, config: C, expect: Expect) -> Changed {
        let all = C::all(Arc::make_mut(self.catalog));
        let before = all.get(&name).cloned();
        let settings = before.as_ref().map(|before| &before.settings);
        check(expect, settings.map(|settings| settings.version))?;
        let config = config.following(settings.map(|settings| &settings.config));
        if let Some(thing) = before.as_ref().filter(|it| it.settings.config == config) {
            return Ok(C::outcome(Arc::clone(thing), false));
        }
        config.check(self.catalog)?;
        if before.is_none() {
            C::check_room(&name, C::all(Arc::make_mut(self.catalog)))?;
        }
        let thing = Arc::new(Named {
            name: name.clone(),
            settings: self.versioned(settings, config),
        });
        let key = keys::named(C::TAG, &name);
        self.tables.put(&key, row::encode_json(&*thing));
        C::all(Arc::make_mut(self.catalog)).insert(name, Arc::clone(&thing));
        Ok(C::outcome(thing, before.is_none()))
    }

    pub(super) fn delete_named<C: Plain>(&mut self, name: &Name, expect: Expect) -> Changed {
        let present = C::all(Arc::make_mut(self.catalog)).get(name);
        let version = present.map(|thing| thing.settings.version);
        let version = version.ok_or_else(|| C::not_found(name.to_string()))?;
        check(expect, Some(version))?;
        C::check_unused(name, self.catalog)?;
        self.revise();
        self.remove_named::<C>(name);
        Ok(Outcome::Deleted)
    }

    pub(super) fn remove_named<C: Plain>(&mut self, name: &Name) {
        self.tables.remove(&keys::named(C::TAG, name));
        C::all(Arc::make_mut(self.catalog)).remove(name);
    }
}

/// Reads the rows of a kind.
pub(super) fn open<C: Plain>(tables: &dyn Tables) -> Result<ByName<C>, Fault> {
    let mut all = SharedMap::new();
    let (from, until) = keys::all(C::TAG);
    each_row(tables, &from, &until, |_, value| {
        let thing: Named<C> = row::decode_json(C::MOST.0, value)?;
        all.insert(thing.name.clone(), Arc::new(thing));
        Ok(())
    })?;
    Ok(all)
}
