//! Accounts and their collaborators (users of other accounts) as named resources.

use std::sync::Arc;

use millrace_model::auth::user::{AccountConfig, CollaboratorConfig};
use millrace_model::catalog::{Account, Collaborator};
use millrace_model::{Feature, Name, Refusal, base::account};

use crate::base::feature::check_feature;
use crate::catalog::resource::{AuthorizedPut, NamedResource};
use crate::{Context, ServiceError};

/// The default account is not in the catalog, so it is not listed.
impl NamedResource for Account {
    const GRANTS_RIGHTS: bool = true;
    const IS_GLOBAL: bool = true;

    async fn validate(
        change: AuthorizedPut<'_>,
        config: &mut AccountConfig,
    ) -> Result<(), ServiceError> {
        change.api.auth().check_number(change.name)?;
        if config.limits.lookup_bytes.is_some() {
            let catalog = change.api.context.full_catalog();
            check_feature(&catalog, Feature::TableShapes, "`lookup_bytes`")?;
        }
        ServiceError::check(config.problems())
    }

    fn not_found(number: &str) -> ServiceError {
        Refusal::AccountNotFound(number.to_owned()).into()
    }
}

/// Clients use the user's full name, such as `123456789012:ann`. The catalog stores another form.
impl NamedResource for Collaborator {
    const GRANTS_RIGHTS: bool = true;

    async fn validate(
        _: AuthorizedPut<'_>,
        config: &mut CollaboratorConfig,
    ) -> Result<(), ServiceError> {
        ServiceError::check(config.0.problems())
    }

    /// A new entry can withdraw permissions that the policy of a queue or topic grants.
    fn create_revokes(&self) -> bool {
        true
    }

    fn not_found(user: &str) -> ServiceError {
        Refusal::CollaboratorNotFound(user.to_owned()).into()
    }

    fn stored_prefix(user: &str) -> String {
        match account::Account::split(user) {
            (Some(home), user) => CollaboratorConfig::name_of(home, user),
            (None, text) => text.to_owned(),
        }
    }

    fn stored_name(context: &Context, user: Name) -> Result<Name, ServiceError> {
        let invalid = |detail| ServiceError::problem("collaborator", "invalid_name", detail);
        if user
            .account()
            .is_none_or(|account| account == context.account())
        {
            let detail = "name a user of another account, such as 123456789012:ann; users of this \
                          account get their permissions from their own policies";
            return Err(invalid(detail.to_owned()));
        }
        Name::new(&Self::stored_prefix(user.as_str())).map_err(|error| invalid(error.to_string()))
    }

    fn shown(self: Arc<Self>) -> Arc<Self> {
        let name = CollaboratorConfig::user_of(self.name.as_str());
        Arc::new(Self {
            name: Name::new(&name).unwrap_or_else(|_| self.name.clone()),
            settings: self.settings.clone(),
        })
    }
}
