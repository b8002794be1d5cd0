//! The check that the cluster has a format feature.

use millrace_model::{Catalog, Feature};

use super::error::ServiceError;

pub(crate) fn check_feature(
    catalog: &Catalog,
    feature: Feature,
    what: &str,
) -> Result<(), ServiceError> {
    if catalog.has(feature) {
        return Ok(());
    }
    let detail = format!(
        "{what} requires format {}, but the cluster is at format {}: finish its upgrade",
        feature.since(),
        catalog.version
    );
    Err(ServiceError::problem("", "upgrade_first", detail))
}
