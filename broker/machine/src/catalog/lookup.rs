//! Adds and deletes versions of lookups. Their bytes are stored as those of a component.

use std::sync::Arc;

use millrace_model::base::row;
use millrace_model::config::lookup::LookupVersion;
use millrace_model::config::subscription::PluginBinding;
use millrace_model::{Fault, Name, Outcome, Refusal, limit};

use super::{CatalogEdit, ChangeResult, check_limit};
use crate::storage::keys;

impl CatalogEdit<'_> {
    /// Adds a version. Versions are immutable, so a repeated put must have the same digest, unless
    /// it `reseals` a secret. `last_part` has the bytes that were not uploaded before.
    pub(super) fn put_lookup(
        &mut self,
        mut version: LookupVersion,
        reseals: Option<&str>,
        last_part: &[u8],
    ) -> Result<ChangeResult, Fault> {
        let existing = self
            .catalog
            .lookup(&version.name, &version.version)
            .cloned();
        let checked = match &existing {
            Some(existing) if existing.digest == version.digest => {
                return Ok(Ok(Outcome::Lookup {
                    version: Arc::clone(existing),
                    created: false,
                }));
            }
            Some(existing) => check_reseal(existing, &version, reseals),
            None => self.check_new_lookup(&version),
        };
        if let Err(refusal) = checked {
            return Ok(Err(refusal));
        }

        // Newer uploads may have evicted the earlier parts. The caller must then start again.
        if !self.complete_upload(&version.digest, version.bytes, last_part)? {
            return Ok(Err(Refusal::StalePlan(self.state.revision)));
        }

        self.start_revision();
        version.uploaded_at = existing.as_ref().map_or(self.at(), |old| old.uploaded_at);
        let version = Arc::new(version);
        let row_key = keys::lookup(version.name.as_str(), &version.version);
        self.tables.put(&row_key, row::encode_json(&*version));
        let key = (version.name.clone(), version.version.clone());
        Arc::make_mut(self.catalog)
            .lookups
            .insert(key, Arc::clone(&version));

        if let Some(replaced) = &existing {
            self.remove_unused_component(&replaced.digest)?;
        }
        Ok(Ok(Outcome::Lookup {
            version,
            created: existing.is_none(),
        }))
    }

    fn check_new_lookup(&self, new: &LookupVersion) -> Result<(), Refusal> {
        if let Some(sibling) = self.catalog.lookup_versions(&new.name).next() {
            sibling.check_same_kind(new.is_secret())?;
        }

        let lookups = &self.catalog.lookups;
        check_limit("lookup versions", lookups.len(), limit::CATALOG_ITEMS_MAX)?;

        let usage = self
            .catalog
            .lookup_usage(new.name.account().unwrap_or_default());
        let versions_max = limit::ACCOUNT_LOOKUP_VERSIONS_MAX;
        check_limit("lookup versions", usage.versions, versions_max)?;
        usage.check_room(new.bytes)
    }

    pub(super) fn delete_lookup(
        &mut self,
        name: Name,
        version: String,
    ) -> Result<ChangeResult, Fault> {
        let label = format!("{name}@{version}");
        let key = (name, version);
        let Some(lookup) = self.catalog.lookups.get(&key).cloned() else {
            return Ok(Err(Refusal::LookupNotFound(label)));
        };

        let pins_this_version = |stage: &PluginBinding| stage.pins().any(|pin| pin == key);
        if self.catalog.uses.has_lookup(&key)
            && let Some(user) = self.describe_stage_user(pins_this_version)
        {
            let reason = format!("lookup {label:?} is used by {user}");
            return Ok(Err(Refusal::InUse(reason)));
        }

        self.start_revision();
        self.tables
            .remove(&keys::lookup(lookup.name.as_str(), &lookup.version));
        Arc::make_mut(self.catalog).lookups.remove(&key);
        self.remove_unused_component(&lookup.digest)?;
        Ok(Ok(Outcome::Deleted))
    }
}

/// Allows other bytes under an existing version only for the secret that the service has compared.
fn check_reseal(
    existing: &LookupVersion,
    new: &LookupVersion,
    reseals: Option<&str>,
) -> Result<(), Refusal> {
    if existing.is_secret() && new.is_secret() && reseals == Some(&existing.digest) {
        return Ok(());
    }
    Err(Refusal::AlreadyExists(format!(
        "lookup {:?} already exists with different content: use a new version",
        existing.label()
    )))
}
