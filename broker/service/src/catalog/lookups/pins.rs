//! Checks the lookups that a stage pins.

use millrace_model::config::pipeline::PluginBinding;
use millrace_model::{Catalog, Feature, PluginVersion, Refusal, limit};

use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::catalog::jq;
use crate::{CatalogApi, Principal, ServiceError};

impl CatalogApi<'_> {
    /// Authorizes the use of the lookups of a version, whether it names or inherits them.
    pub(crate) async fn authorize_pins(
        self,
        principal: Principal,
        stages: &[PluginBinding],
    ) -> Result<(), ServiceError> {
        for stage in stages {
            for name in stage.lookups.keys() {
                self.auth()
                    .authorize(principal, Action::Use, Resource::Lookup(name.as_str()))
                    .await?;
            }
        }
        Ok(())
    }

    /// Checks that the cluster can run `plugin` with the valid pins of `stage`. `pointer` is that
    /// of the stage in the request.
    pub(crate) fn check_pins(
        self,
        catalog: &Catalog,
        plugin: &PluginVersion,
        stage: &PluginBinding,
        pointer: &str,
    ) -> Result<(), ServiceError> {
        // An older node could not even load a plugin that imports the interface.
        let has_import = plugin.description.has_lookups();
        if has_import {
            let what = format!("{stage}, which can use lookups,");
            check_feature(catalog, Feature::Lookups, &what)?;
        }
        if stage.lookups.is_empty() {
            return Ok(());
        }

        let pointer = format!("{pointer}/lookups");
        if !has_import {
            let remedy = if stage.name.as_str() == jq::NAME {
                format!("use jq@{}", jq::VERSION_WITH_LOOKUPS)
            } else {
                "build it with the interface `lookups`".to_owned()
            };
            let detail = format!("{stage} cannot use lookups: {remedy}, or set `lookups` to {{}}");
            return Err(ServiceError::problem(
                &pointer,
                "conflicting_settings",
                detail,
            ));
        }

        let lookups = catalog.lookups_of(stage)?;
        let bytes_max = limit::ACCOUNT_PINNED_BYTES_MAX;
        if lookups.iter().map(|lookup| lookup.bytes).sum::<u64>() > bytes_max {
            let detail = format!("a stage may pin at most {} MiB", bytes_max >> 20);
            return Err(ServiceError::problem(&pointer, "out_of_range", detail));
        }
        self.check_secrets_readable(catalog, stage)
    }

    /// Says why this node should get no events, if it cannot unseal a pinned secret that another
    /// node can. If none can, all stay ready for their other topics, and for the repair.
    pub async fn lacking_shared_secret(self) -> Option<String> {
        let catalog = self.context.full_catalog();
        let unreadable = catalog
            .pinned_lookups()
            .find(|lookup| !self.can_read_lookup(lookup))?;

        let node = self.nodes_by_key(&unreadable.digest, true).await.pop()?;
        Some(format!(
            "a secret lookup needs a shared secret that node {node} has, and this node lacks"
        ))
    }

    /// Refuses a stage whose secret this node cannot unseal, since its topic would refuse events.
    pub(crate) fn check_secrets_readable(
        self,
        catalog: &Catalog,
        stage: &PluginBinding,
    ) -> Result<(), ServiceError> {
        let mut lookups = stage.pins().filter_map(|pin| catalog.lookups.get(&pin));
        let Some(secret) = lookups.find(|lookup| !self.can_read_lookup(lookup)) else {
            return Ok(());
        };

        let detail = format!(
            "lookup {}@{} was sealed with a shared secret that this node does not have: restore \
             that secret, or push the lookup again",
            secret.name.short(self.context.account()),
            secret.version
        );
        Err(Refusal::with_code("secret_unreadable", detail).into())
    }
}
