//! Users, teams and policies as named resources.

use millrace_model::auth::access::{Effect, Kind, PolicyConfig, shipped};
use millrace_model::auth::user::{TeamConfig, UserConfig};
use millrace_model::catalog::{Policy, Team, User};
use millrace_model::{Catalog, Feature, Name, Refusal};

use crate::ServiceError;
use crate::base::feature::check_erase_format;
use crate::base::feature::check_feature;
use crate::catalog::resource::{AuthorizedPut, NamedResource};

impl NamedResource for User {
    const GRANTS_RIGHTS: bool = true;

    async fn validate(_: AuthorizedPut<'_>, config: &mut UserConfig) -> Result<(), ServiceError> {
        ServiceError::check(config.problems())
    }
}

impl NamedResource for Team {
    const GRANTS_RIGHTS: bool = true;
    /// Only a team without members can be deleted.
    const DELETE_REVOKES: bool = false;

    async fn validate(_: AuthorizedPut<'_>, config: &mut TeamConfig) -> Result<(), ServiceError> {
        ServiceError::check(config.problems())
    }
}

/// A subject of an identity provider can name a policy that does not exist. So creating a policy,
/// or deleting one that no user has, can still take permissions away.
impl NamedResource for Policy {
    const GRANTS_RIGHTS: bool = true;

    async fn validate(_: AuthorizedPut<'_>, config: &mut PolicyConfig) -> Result<(), ServiceError> {
        ServiceError::check(config.problems())
    }

    async fn check(
        change: AuthorizedPut<'_>,
        catalog: &Catalog,
        config: &PolicyConfig,
    ) -> Result<(), ServiceError> {
        // An older node could not read the policy.
        if config.names_kind(Kind::Lookup) {
            check_feature(catalog, Feature::Lookups, "a policy on lookups")?;
        }
        if config.names_erase() {
            check_erase_format(catalog)?;
        }

        let stored = catalog.policies.get(change.name);
        if stored.is_none_or(|policy| policy.settings.config != *config) {
            ServiceError::check(config.denies_that_match_nothing())?;
        }
        Ok(())
    }

    fn check_mutable(name: &Name) -> Result<(), ServiceError> {
        if !shipped().contains_key(name.as_str()) {
            return Ok(());
        }
        let detail =
            format!("policy {name:?} is built in and cannot be changed: choose another name");
        Err(Refusal::AlreadyExists(detail).into())
    }

    fn create_revokes(&self) -> bool {
        let statements = &self.settings.config.statements;
        statements
            .iter()
            .any(|statement| statement.effect == Effect::Deny)
    }
}
