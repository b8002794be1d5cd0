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

/// Refuses a policy that names the action `erase`, as long as an older node could not read it.
pub(crate) fn check_erase_format(catalog: &Catalog) -> Result<(), ServiceError> {
    check_feature(catalog, Feature::Erasure, "a policy that names `erase`")
}
