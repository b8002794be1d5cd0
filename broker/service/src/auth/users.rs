//! Users, teams, keys and policies.
//!
//! Changing these can grant any permission, so a restricted key may not.

#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::sync::Arc;

use millrace_model::auth::access::AccessRequest;
use millrace_model::auth::user::{Key, KeyConfig};
use millrace_model::base::id::KeyId;
use millrace_model::catalog::User;
use millrace_model::log::command::CatalogCommand;
use millrace_model::{Account, Name, Refusal, Timestamp, base::digest, problem};

use crate::auth::access::{Action, OwnerConsent, PrincipalId, Resource, enabled, may_user, token};
use crate::base::feature::check_erase_format;
use crate::base::lookup;
use crate::{Auth, Identity, Principal, ServiceError, Subject};

/// The identity of the caller.
#[derive(Clone, Debug, Default)]
pub struct Me {
    /// The account that this one comes from.
    pub account: Account,
    /// The user, if it is one.
    pub user: Option<Arc<User>>,
    /// The key that the user has shown, if it was one.
    pub key: Option<Arc<Key>>,
    /// Whom an identity provider knows, if it is no user.
    pub subject: Option<Arc<Subject>>,
}

/// A key that was made just now.
#[derive(Clone, Debug)]
pub struct NewKey {
    /// The key.
    pub key: Arc<Key>,
    /// The token, which the broker does not know again; the secret of an access key.
    pub secret: String,
}

impl Auth<'_> {
    /// Describes the caller.
    #[must_use]
    pub fn me(self, principal: Principal) -> Me {
        let account = self.home(principal);
        // As the account itself names its users.
        let catalog = self.context.within(account).log().catalog();
        let mut me = Me {
            account,
            ..Me::default()
        };

        let user = match principal.who {
            PrincipalId::Login(id) => match self.login(id).map(|login| login.identity.clone()) {
                Some(Identity::User(name)) => Some(name.short(account)),
                Some(Identity::Subject(subject)) => {
                    me.subject = Some(subject);
                    None
                }
                None => None,
            },
            PrincipalId::Key(id) => {
                me.key = catalog.keys.get(&id).cloned();
                me.key.as_ref().map(|key| key.user.clone())
            }
            PrincipalId::Anybody
            | PrincipalId::Operator(_)
            | PrincipalId::Broker
            | PrincipalId::Nobody => None,
        };
        me.user = user.and_then(|name| catalog.users.get(&name).cloned());
        me
    }

    /// Refuses a caller who may not read the metrics of the node.
    ///
    /// # Errors
    /// `forbidden`, or an availability error.
    pub async fn may_measure(self, principal: Principal) -> Result<(), ServiceError> {
        self.authorize(principal, Action::Get, Resource::Cluster)
            .await
    }

    /// Whether a user may do something, with a key that has no restriction: `action` as in
    /// `queue:receive`, `resource` as in `queue/orders`, asked for `from` an address.
    ///
    /// # Errors
    /// `forbidden`, `user_not_found`, `invalid_name`, `invalid_parameter`, or an availability
    /// error.
    pub async fn may_user(
        self,
        principal: Principal,
        name: &str,
        action: &str,
        resource: &str,
        from: Option<IpAddr>,
    ) -> Result<bool, ServiceError> {
        let user = self.user(principal, name).await?;
        let access = AccessRequest::parse(action, resource)
            .map_err(|why| ServiceError::problem("action", "invalid_parameter", why))?;
        let access = access.from(from).within(self.context.account());

        let whole = self.context.full_catalog();
        let name = user.name.full(self.context.account());
        let user = enabled(&whole, &name);
        Ok(user.is_some_and(|user| may_user(&whole, user, &access, OwnerConsent::Evaluate)))
    }

    /// The keys of a user, the oldest first.
    ///
    /// # Errors
    /// `forbidden`, `user_not_found`, `invalid_name`, or an availability error.
    pub async fn keys(
        self,
        principal: Principal,
        user: &str,
    ) -> Result<Vec<Arc<Key>>, ServiceError> {
        self.user(principal, user).await?;
        let catalog = self.context.log().catalog();
        Ok(catalog.keys_of(user).cloned().collect())
    }

    /// Makes a key for a user.
    ///
    /// # Errors
    /// `forbidden`, `user_not_found`, `limit_reached`, `out_of_range`, `secrets_missing`, what is
    /// wrong with the restriction, or an availability error.
    pub async fn add_key(
        self,
        principal: Principal,
        user: Name,
        config: KeyConfig,
    ) -> Result<NewKey, ServiceError> {
        self.authorize_rights(principal, Action::CreateKey, Resource::User(user.as_str()))
            .await?;
        check_end(&config, self.context.clock().now())?;
        if let Some(restriction) = &config.restriction {
            ServiceError::check(problem::below("/restriction", restriction.problems()))?;
            ServiceError::check(problem::below(
                "/restriction",
                restriction.denies_that_match_nothing(),
            ))?;
            if restriction.names_erase() {
                check_erase_format(&self.context.full_catalog())?;
            }
        }

        let secret = match config.access {
            Some(salt) => self.state.shared_secrets.make(salt)?,
            None => self.context.entropy().secret(),
        };

        let command = CatalogCommand::AddKey {
            user,
            digest: digest::of(secret.as_bytes()),
            config,
        };
        let put = self.put::<Key>(principal, command);
        let key = put.await?.thing;

        let secret = match key.config.access {
            Some(_) => secret,
            None => token(key.id, &secret),
        };
        Ok(NewKey { key, secret })
    }

    /// Deletes a key. No node accepts it once this returns.
    ///
    /// # Errors
    /// `forbidden`, `key_not_found`, or an availability error.
    pub async fn delete_key(
        self,
        principal: Principal,
        user: Name,
        key: KeyId,
    ) -> Result<(), ServiceError> {
        self.authorize_rights(principal, Action::DeleteKey, Resource::User(user.as_str()))
            .await?;
        self.delete(principal, CatalogCommand::DeleteKey { user, key })
            .await?;
        self.await_lease_expiry().await;
        Ok(())
    }

    /// Looks up a user whom `principal` may read.
    async fn user(self, principal: Principal, name: &str) -> Result<Arc<User>, ServiceError> {
        self.authorize(principal, Action::Get, Resource::User(name))
            .await?;
        let user = self.context.fresh().await?.users.get(name).cloned();
        user.ok_or_else(|| lookup::missing("user", name, Refusal::UserNotFound))
    }

    /// Fails unless the principal may change the permissions of others.
    pub(crate) async fn authorize_rights(
        self,
        principal: Principal,
        action: Action,
        resource: Resource<'_>,
    ) -> Result<(), ServiceError> {
        self.authorize(principal, action, resource).await?;
        let key = self.me(principal).key;
        if key.is_some_and(|key| key.config.restriction.is_some()) && !self.is_plan() {
            let detail = "a restricted key cannot change users, keys or policies, because it \
                          could create an unrestricted key";
            return Err(ServiceError::problem("", "forbidden", detail));
        }
        Ok(())
    }
}

fn check_end(config: &KeyConfig, now: Timestamp) -> Result<(), ServiceError> {
    if config.expires_at.is_none_or(|end| end > now) {
        return Ok(());
    }
    let detail = "the key would already have expired: give a time in the future";
    Err(ServiceError::problem("/expires_at", "out_of_range", detail))
}
