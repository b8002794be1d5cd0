//! Finds the plugin version that a request names: in the catalog, or else among the shipped ones.

use std::sync::Arc;

use millrace_model::{Catalog, Name, PluginVersion, Refusal};

use crate::{Context, ServiceError, ShippedPlugin};

impl Context {
    /// Returns a fresh catalog with all shipped versions added. Use it only to check a request:
    /// plugins cannot run on events with this catalog.
    ///
    /// # Errors
    /// As [`Self::fresh`].
    pub(crate) async fn fresh_with_shipped(&self) -> Result<Arc<Catalog>, ServiceError> {
        let mut catalog = Catalog::clone(&*self.fresh().await?);
        for ShippedPlugin { version, .. } in self.shipped() {
            let key = (version.name.clone(), version.version.clone());
            let entry = catalog.plugins.entry(key);
            entry.or_insert_with(|| Arc::clone(version));
        }
        Ok(Arc::new(catalog))
    }

    /// Fails if other bytes have been stored in place of `version`. An upload can take the place of
    /// a shipped version while that is being compiled.
    ///
    /// # Errors
    /// `not_ready`: the request can be repeated.
    pub(crate) fn check_not_replaced(&self, version: &PluginVersion) -> Result<(), ServiceError> {
        let catalog = self.log().catalog();
        match catalog.plugin(&version.name, &version.version) {
            Some(stored) if stored.digest != version.digest => {
                Err(Refusal::StalePlan(catalog.revision).into())
            }
            _ => Ok(()),
        }
    }

    /// Returns the stored version with this name and number, or else the shipped one.
    ///
    /// # Errors
    /// `plugin_not_found`.
    pub(crate) fn plugin(
        &self,
        catalog: &Catalog,
        name: &Name,
        version: &str,
    ) -> Result<Arc<PluginVersion>, ServiceError> {
        let shipped = || {
            self.shipped()
                .iter()
                .find(|plugin| plugin.is(name, version))
        };
        catalog
            .plugin(name, version)
            .or_else(|| shipped().map(|plugin| &plugin.version))
            .cloned()
            .ok_or_else(|| self.plugin_not_found(name, format!("{name}@{version}")))
    }

    /// Whether a version has the bytes of a shipped plugin.
    pub(crate) fn is_shipped(&self, version: &PluginVersion) -> bool {
        let mut shipped = self.shipped().iter();
        shipped.any(|plugin| plugin.version.digest == version.digest)
    }

    /// Builds the error for a missing plugin or version, and suggests a similar shipped version.
    pub(crate) fn plugin_not_found(&self, name: &Name, wanted: String) -> ServiceError {
        let error = ServiceError::from(Refusal::PluginNotFound(wanted));
        let Some(similar) = self
            .shipped()
            .iter()
            .rfind(|plugin| plugin.resembles(name.as_str()))
        else {
            return error;
        };

        let mut declined = error.to_declined();
        declined.detail = format!("{error}; the broker ships with {}", similar.label());
        Refusal::EarlyRejection(Box::new(declined)).into()
    }
}
