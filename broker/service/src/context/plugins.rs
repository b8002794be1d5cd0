//! Finds the plugin version that a request names: in the catalog, or else among the shipped ones.

use std::sync::Arc;

use millrace_model::{Catalog, Name, PluginVersion, Refusal};

use crate::{Context, ServiceError};

impl Context {
    /// The stored version with this name and number, or else the shipped one.
    ///
    /// # Errors
    /// `plugin_not_found`.
    pub(crate) fn plugin(
        &self,
        catalog: &Catalog,
        name: &Name,
        version: &str,
    ) -> Result<Arc<PluginVersion>, ServiceError> {
        let shipped = || self.shipped().iter().find(|it| it.is(name, version));
        let found = catalog.plugin(name, version);
        let found = found.or_else(|| shipped().map(|it| &it.version)).cloned();
        found.ok_or_else(|| self.plugin_not_found(name, format!("{name}@{version}")))
    }

    /// The error for the plugin or version `wanted`, which suggests a similar shipped version.
    pub(crate) fn plugin_not_found(&self, name: &Name, wanted: String) -> ServiceError {
        let error = ServiceError::from(Refusal::PluginNotFound(wanted));
        let Some(similar) = self.shipped().iter().find(|it| it.resembles(name.as_str())) else {
            return error;
        };
        let mut declined = error.told();
        declined.detail = format!("{error}; the broker ships with {}", similar.label());
        Refusal::Declined(Box::new(declined)).into()
    }
}
