//! Users, their teams, their keys and their policies.
//!
//! Whoever changes these can give himself any right, so a key with a restriction may not.

mod teams;
#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::sync::Arc;

use millrace_model::access::{Deed, Effect, PolicyConfig, shipped};
use millrace_model::catalog::{Named, Policy, SharedMap, User};
use millrace_model::command::CatalogCommand;
use millrace_model::id::KeyId;
use millrace_model::user::{Key, KeyConfig, UserConfig};
use millrace_model::{Account, Name, Refusal, Revision, Timestamp, Versioned, digest, problem};

use crate::auth::access::{Action, ForeignDecision, Resource, Who, enabled, may_user, token};
use crate::auth::changes::CatalogEntry;
use crate::base::lookup;
use crate::{Auth, Identity, Precondition, Principal, Put, ServiceError, Span, Subject};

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
    /// Tells who asks.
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
            Who::Login(id) => match self.login(id).map(|login| login.identity.clone()) {
                Some(Identity::User(name)) => Some(name.short(account)),
                Some(Identity::Subject(subject)) => {
                    me.subject = Some(subject);
                    None
                }
                None => None,
            },
            Who::Key(id) => {
                me.key = catalog.keys.get(&id).cloned();
                me.key.as_ref().map(|key| key.user.clone())
            }
            Who::Anybody | Who::Operator(_) | Who::Broker | Who::Nobody => None,
        };
        me.user = user.and_then(|name| catalog.users.get(&name).cloned());
        me
    }

    /// Refuses whoever may not read the metrics of the node.
    ///
    /// # Errors
    /// `forbidden`, or what keeps the node from telling.
    pub async fn may_measure(self, principal: Principal) -> Result<(), ServiceError> {
        self.authorize(principal, Action::Get, Resource::Cluster)
            .await
    }

    /// Lists users by name, one more than [`Span::limit`] if there is one.
    ///
    /// # Errors
    /// `forbidden`, or what keeps the node from telling.
    pub async fn users(
        self,
        principal: Principal,
        span: Span<'_>,
    ) -> Result<Vec<Arc<User>>, ServiceError> {
        self.authorize(principal, Action::List, Resource::User(span.prefix))
            .await?;
        Ok(span.of(&self.context.fresh().await?.users))
    }

    /// Shows a user.
    ///
    /// # Errors
    /// `forbidden`, `user_not_found`, `invalid_name`, or what keeps the node from telling.
    pub async fn user(self, principal: Principal, name: &str) -> Result<Arc<User>, ServiceError> {
        self.authorize(principal, Action::Get, Resource::User(name))
            .await?;
        let found = self.context.fresh().await?.users.get(name).cloned();
        found.ok_or_else(|| lookup::missing("user", name, Refusal::UserNotFound))
    }

    /// Whether a user may do something, with a key that has no restriction: `action` as in
    /// `queue:receive`, `thing` as in `queue/orders`, asked for `from` an address.
    ///
    /// # Errors
    /// Those of [`Self::user`], and `invalid_parameter`.
    pub async fn may_user(
        self,
        principal: Principal,
        name: &str,
        (action, thing): (&str, &str),
        from: Option<IpAddr>,
    ) -> Result<bool, ServiceError> {
        let user = self.user(principal, name).await?;
        let deed = Deed::parse(action, thing)
            .map_err(|why| ServiceError::problem("action", "invalid_parameter", why))?;
        let deed = deed.from(from).within(self.context.account());
        let (whole, name) = (
            self.context.full_catalog(),
            user.name.full(self.context.account()),
        );
        let user = enabled(&whole, &name);
        Ok(user.is_some_and(|user| may_user(&whole, user, &deed, ForeignDecision::IsAsked)))
    }

    /// Creates, changes or confirms a user. No node honours the withdrawn rights once this returns,
    /// which takes a few seconds in a cluster.
    ///
    /// # Errors
    /// `forbidden`, `policy_not_found`, `precondition_failed`, `limit_reached`, `out_of_range`, or
    /// what keeps the catalog from being changed.
    pub async fn put_user(
        self,
        principal: Principal,
        name: Name,
        config: UserConfig,
        precondition: &Precondition,
    ) -> Result<Put<User>, ServiceError> {
        self.authorize_rights(principal, Action::Put, Resource::User(name.as_str()))
            .await?;
        ServiceError::check(config.problems())?;
        let present = version(&self.context.fresh().await?.users, &name);
        let expect = precondition.expect(present)?;
        self.put_rights(
            principal,
            CatalogCommand::PutUser {
                name,
                config,
                expect,
            },
        )
        .await
    }

    /// Deletes a user with all keys. No node accepts them once this returns.
    ///
    /// # Errors
    /// `forbidden`, `user_not_found`, `precondition_failed`, or what keeps the catalog from being
    /// changed.
    pub async fn delete_user(
        self,
        principal: Principal,
        name: Name,
        precondition: &Precondition,
    ) -> Result<(), ServiceError> {
        self.authorize_rights(principal, Action::Delete, Resource::User(name.as_str()))
            .await?;
        let present = version(&self.context.fresh().await?.users, &name);
        let expect = precondition.expect(present)?;
        self.delete_rights(principal, CatalogCommand::DeleteUser { name, expect })
            .await
    }

    /// The keys of a user, the oldest first.
    ///
    /// # Errors
    /// Those of [`Self::user`].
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
    /// wrong with the restriction, or what keeps the catalog from being changed.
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
            ServiceError::check(problem::below("/restriction", restriction.void_denies()))?;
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
    /// `forbidden`, `key_not_found`, or what keeps the catalog from being changed.
    pub async fn delete_key(
        self,
        principal: Principal,
        user: Name,
        key: KeyId,
    ) -> Result<(), ServiceError> {
        self.authorize_rights(principal, Action::DeleteKey, Resource::User(user.as_str()))
            .await?;
        self.delete_rights(principal, CatalogCommand::DeleteKey { user, key })
            .await
    }

    /// Lists policies by name, one more than [`Span::limit`] if there is one. Those that every
    /// broker has are among them.
    ///
    /// # Errors
    /// `forbidden`, or what keeps the node from telling.
    pub async fn policies(
        self,
        principal: Principal,
        span: Span<'_>,
    ) -> Result<Vec<Arc<Policy>>, ServiceError> {
        self.authorize(principal, Action::List, Resource::Policy(span.prefix))
            .await?;
        let mut all = self.context.fresh().await?.policies.clone();
        all.extend(shipped().keys().filter_map(|name| {
            let policy = own(name)?;
            Some((policy.name.clone(), policy))
        }));
        Ok(span.of(&all))
    }

    /// Shows a policy.
    ///
    /// # Errors
    /// `forbidden`, `policy_not_found`, `invalid_name`, or what keeps the node from telling.
    pub async fn policy(
        self,
        principal: Principal,
        name: &str,
    ) -> Result<Arc<Policy>, ServiceError> {
        self.authorize(principal, Action::Get, Resource::Policy(name))
            .await?;
        let catalog = self.context.fresh().await?;
        let found = own(name).or_else(|| catalog.policies.get(name).cloned());
        found.ok_or_else(|| lookup::missing("policy", name, Refusal::PolicyNotFound))
    }

    /// Creates, changes or confirms a policy, as [`Self::put_user`] does a user.
    ///
    /// # Errors
    /// `forbidden`, `already_exists` for a policy that every broker has, `precondition_failed`,
    /// `limit_reached`, `out_of_range`, or what keeps the catalog from being changed.
    pub async fn put_policy(
        self,
        principal: Principal,
        name: Name,
        config: PolicyConfig,
        precondition: &Precondition,
    ) -> Result<Put<Policy>, ServiceError> {
        self.authorize_rights(principal, Action::Put, Resource::Policy(name.as_str()))
            .await?;
        check_own(&name)?;
        ServiceError::check(config.problems())?;
        let catalog = self.context.fresh().await?;
        let stored = catalog.policies.get(&name);
        if stored.is_none_or(|it| it.settings.config != config) {
            ServiceError::check(config.void_denies())?;
        }
        let expect = precondition.expect(version(&catalog.policies, &name))?;
        let denies = config.statements.iter().any(|it| it.effect == Effect::Deny);
        let command = CatalogCommand::PutPolicy {
            name,
            config,
            expect,
        };
        let put = self.put_rights::<Policy>(principal, command).await?;
        // Subjects of identity providers can have a policy before the catalog has it.
        if put.is_new && denies {
            self.outlast_old_rights().await;
        }
        Ok(put)
    }

    /// Deletes a policy that no user has. No node honours the policy once this returns.
    ///
    /// # Errors
    /// `forbidden`, `policy_not_found`, `in_use`, `already_exists` for a policy that every broker
    /// has, `precondition_failed`, or what keeps the catalog from being changed.
    pub async fn delete_policy(
        self,
        principal: Principal,
        name: Name,
        precondition: &Precondition,
    ) -> Result<(), ServiceError> {
        self.authorize_rights(principal, Action::Delete, Resource::Policy(name.as_str()))
            .await?;
        check_own(&name)?;
        let present = version(&self.context.fresh().await?.policies, &name);
        let expect = precondition.expect(present)?;
        // No user has the policy, but subjects of identity providers may have it.
        self.delete_rights(principal, CatalogCommand::DeletePolicy { name, expect })
            .await
    }

    /// Refuses whoever may not change the rights of others.
    pub(crate) async fn authorize_rights(
        self,
        principal: Principal,
        action: Action,
        resource: Resource<'_>,
    ) -> Result<(), ServiceError> {
        self.authorize(principal, action, resource).await?;
        let key = self.me(principal).key;
        if key.is_some_and(|key| key.config.restriction.is_some()) {
            let detail = "a restricted key cannot change users, keys or policies, because it \
                          could create an unrestricted key";
            return Err(ServiceError::problem("", "forbidden", detail));
        }
        Ok(())
    }

    /// Changes who may do what. No node honours the old rights once this returns.
    pub(crate) async fn put_rights<T: CatalogEntry>(
        self,
        principal: Principal,
        command: CatalogCommand,
    ) -> Result<Put<T>, ServiceError> {
        let put = self.put(principal, command).await?;
        // An earlier request, whose answer was lost, may have made the change that this one
        // confirms.
        if !put.is_new {
            self.outlast_old_rights().await;
        }
        Ok(put)
    }

    /// Like `put_rights`, for a deletion.
    pub(crate) async fn delete_rights(
        self,
        principal: Principal,
        command: CatalogCommand,
    ) -> Result<(), ServiceError> {
        self.delete(principal, command).await?;
        self.outlast_old_rights().await;
        Ok(())
    }
}

fn version<C>(all: &SharedMap<Name, Arc<Named<C>>>, name: &Name) -> Option<Revision> {
    Some(all.get(name)?.settings.version)
}

/// A policy that every broker has, as if it were one of the catalog.
fn own(name: &str) -> Option<Arc<Policy>> {
    let config = shipped().get(name)?.clone();
    let settings = Versioned {
        version: Revision::default(),
        created_at: Timestamp::default(),
        updated_at: Timestamp::default(),
        config,
    };
    let name = Name::new(name).ok()?;
    Some(Arc::new(Policy { name, settings }))
}

fn check_own(name: &Name) -> Result<(), ServiceError> {
    if !shipped().contains_key(name.as_str()) {
        return Ok(());
    }
    let detail = format!("policy {name:?} is built in and cannot be changed: choose another name");
    Err(Refusal::AlreadyExists(detail).into())
}

fn check_end(config: &KeyConfig, now: Timestamp) -> Result<(), ServiceError> {
    if config.expires_at.is_none_or(|end| end > now) {
        return Ok(());
    }
    let detail = "the key would already have expired: give a time in the future";
    Err(ServiceError::problem("/expires_at", "out_of_range", detail))
}
