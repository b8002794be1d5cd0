//! Authentication of user tokens, and authorization of requests against policies.
//!
//! `evaluation` decides a request from the policies in a catalog. `lease` bounds how stale the
//! node's copy of that catalog may be, and `revocation` ends waiting requests that lose their
//! rights. `signer` handles access keys. `delivery`, `links` and `visibility` apply the policies to
//! destinations, links and lists.

mod delivery;
mod evaluation;
mod lease;
mod links;
mod revocation;
mod signer;
mod visibility;

use std::future::Future;
use std::net::IpAddr;
use std::sync::Arc;

use millrace_model::auth::access::AccessRequest;
use millrace_model::auth::user::Key;
use millrace_model::base::id::KeyId;
use millrace_model::{Account, BoxFuture, Catalog, Name, Timestamp, base::digest};

use crate::{Auth, Identity, LoginId, ServiceError};

pub(crate) use millrace_model::auth::access::{Action, Resource};

pub(crate) use evaluation::{OwnerConsent, enabled, key_is_allowed, may_user, policies_allow};
pub(crate) use lease::AuthLease;
pub(crate) use signer::SharedSecrets;
pub use signer::{SealingKeys, Signer};
pub use visibility::Visibility;

/// The prefix of user tokens. The number of the key follows it.
const TOKEN: &str = "mrt_";

/// The caller of a request, and how the request arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Principal {
    /// The caller's identity.
    pub who: PrincipalId,
    /// The address that the request came from.
    pub from: Option<IpAddr>,
    /// Whether the request came over TLS.
    pub is_tls: bool,
    /// The action of another protocol that the request asked for, as in `sqs:CreateQueue`.
    pub via: Option<&'static str>,
    /// See [`Principal::with_broker_rights`].
    has_broker_rights: bool,
}

/// The kind of a caller, with the id of its credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PrincipalId {
    /// Any caller of a node that requires no token. It may do everything.
    Anybody,
    /// A caller with the token of this number in the node's own file. It may do everything.
    Operator(u64),
    /// A caller with this key of a user.
    Key(KeyId),
    /// A caller who has logged in with a certificate or an identity provider's token.
    Login(LoginId),
    /// The broker itself, such as when it pushes messages or publishes scheduled events.
    Broker,
    /// A caller who follows one of the broker's links without credentials. It may do only what the
    /// link is for ([`crate::Auth::is_stamped`]).
    Nobody,
}

impl PrincipalId {
    /// Whether policies decide what this caller may do.
    pub(crate) fn is_user(self) -> bool {
        matches!(self, Self::Key(_) | Self::Login(_))
    }

    /// Whether the credentials can be revoked while a request waits.
    pub(crate) fn is_revocable(self) -> bool {
        self.is_user() || self.is_operator()
    }

    pub(crate) fn is_operator(self) -> bool {
        matches!(self, Self::Operator(_))
    }
}

impl Principal {
    /// The broker itself.
    pub const BROKER: Self = Self::new(PrincipalId::Broker, None);

    /// A caller at this address, in the native protocol.
    #[must_use]
    pub const fn new(who: PrincipalId, from: Option<IpAddr>) -> Self {
        Self {
            who,
            from,
            is_tls: false,
            via: None,
            has_broker_rights: false,
        }
    }

    /// The same caller, for a step that was authorized in another way, such as by the token of a
    /// link. Policies do not apply to the step, and the audit log records it under the caller.
    #[must_use]
    pub fn with_broker_rights(self) -> Self {
        Self {
            has_broker_rights: true,
            ..self
        }
    }

    /// The same caller, whose request came over TLS or not.
    #[must_use]
    pub fn with_tls(self, is_tls: bool) -> Self {
        Self { is_tls, ..self }
    }

    /// `access` with what policies can ask about the caller's connection.
    fn context(self, access: AccessRequest<'_>) -> AccessRequest<'_> {
        AccessRequest {
            is_tls: self.is_tls,
            ..access.from(self.from)
        }
    }

    /// The identity whose rights apply.
    fn acting(self) -> PrincipalId {
        if self.has_broker_rights {
            PrincipalId::Broker
        } else {
            self.who
        }
    }

    /// The same caller, requesting an action of another protocol.
    #[must_use]
    pub fn via(self, action: &'static str) -> Self {
        let via = Some(action);
        Self { via, ..self }
    }
}

/// Builds the token with which a client presents a key.
pub(crate) fn token(id: KeyId, secret: &str) -> String {
    format!("{TOKEN}{id}_{secret}")
}

impl<'a> Auth<'a> {
    /// Whether this has the form of a user's token.
    #[must_use]
    pub fn is_token(text: &[u8]) -> bool {
        text.starts_with(TOKEN.as_bytes())
    }

    /// The owner of a user's token, if this node knows that it is valid.
    #[must_use]
    pub fn known(self, token: &[u8]) -> Option<PrincipalId> {
        let owner = self.owner(token)?;
        self.state.lease.is_current().then_some(owner)
    }

    /// The owner of a user's token.
    ///
    /// # Errors
    /// `invalid_credentials`, or an availability error.
    pub async fn authenticate(self, token: &[u8]) -> Result<PrincipalId, ServiceError> {
        if let Some(who) = self.known(token) {
            return Ok(who);
        }
        // The key may have been made through another node.
        if Self::is_token(token) {
            self.renew_lease().await?;
        }
        self.owner(token).ok_or_else(unknown)
    }

    /// The owner of a user's token, according to this node's copy of the catalog.
    #[must_use]
    pub fn owner(self, token: &[u8]) -> Option<PrincipalId> {
        let rest = std::str::from_utf8(token).ok()?.strip_prefix(TOKEN)?;
        let (id, secret) = rest.split_once('_')?;
        let id = KeyId(id.parse().ok()?);
        let catalog = self.context.full_catalog();
        let key = catalog.keys.get(&id)?;
        // The comparison need not take constant time: a part of a digest reveals no token.
        let is_token = key.config.access.is_none() && key.digest == digest::of(secret.as_bytes());
        (is_token && self.admit_key(&catalog, key)).then_some(PrincipalId::Key(id))
    }

    /// Records that a client has presented a key, and returns whether the key is valid.
    fn admit_key(self, catalog: &Catalog, key: &Key) -> bool {
        let now = self.context.clock().now();
        if let Some(nodes) = &self.state.nodes {
            nodes.own_key_uses().record(key, now);
        }
        is_valid(catalog, key, now)
    }

    /// The key, unless it has ended, or its user is disabled.
    fn valid_key(self, catalog: &Catalog, id: KeyId) -> Option<&Arc<Key>> {
        let key = catalog.keys.get(&id)?;
        is_valid(catalog, key, self.context.clock().now()).then_some(key)
    }

    /// The account to which the caller belongs.
    #[must_use]
    pub fn home(self, principal: Principal) -> Account {
        if self.context.full_catalog().accounts.is_empty() {
            return Account::DEFAULT;
        }
        let user = self.user_of(principal);
        user.and_then(|name| name.account()).unwrap_or_default()
    }

    /// The full name of the caller, if it is a user in the catalog.
    pub(crate) fn user_of(self, principal: Principal) -> Option<Name> {
        match principal.who {
            PrincipalId::Key(id) => self
                .context
                .full_catalog()
                .keys
                .get(&id)
                .map(|key| key.user.clone()),
            PrincipalId::Login(id) => match &self.login(id)?.identity {
                Identity::User(name) => Some(name.clone()),
                Identity::Subject(_) => None,
            },
            _ => None,
        }
    }

    /// Refuses an action that `principal` may not take. Every operation calls this for each
    /// resource in a request's path and body. A protocol adapter also calls it before its own
    /// lookups, so that the response does not reveal to an unauthorized caller which resources
    /// exist.
    ///
    /// # Errors
    /// `forbidden`, or an availability error.
    pub fn authorize(
        self,
        principal: Principal,
        action: Action,
        resource: Resource<'a>,
    ) -> impl Future<Output = Result<(), ServiceError>> + Send + use<'a> {
        let again = self.slow_path(principal, action, resource);
        async move {
            match again {
                Some(again) => again.await,
                None => Ok(()),
            }
        }
    }

    /// The slow path of `authorize`; `None` if this node already knows that `principal` may do it.
    /// Not async, so that the future of every waiting request stays small.
    fn slow_path(
        self,
        principal: Principal,
        action: Action,
        resource: Resource<'a>,
    ) -> Option<BoxFuture<'a, Result<(), ServiceError>>> {
        let who = principal.acting();
        if who == PrincipalId::Nobody || self.is_revoked_operator(who) {
            return Some(Box::pin(async { Err(unknown()) }));
        }
        let rule = self.link_rule(who, action, resource);
        if !who.is_user() && rule.is_none() {
            return None;
        }
        let access = principal.context(AccessRequest::new(action, resource));
        let access = access.within(self.context.account());
        if let Some(rule) = rule {
            return Some(Box::pin(self.authorize_owned(principal, access, rule)));
        }
        if self.may(who, &access) && self.state.lease.is_current() {
            return None;
        }
        Some(Box::pin(self.authorize_again(principal, access)))
    }

    /// Authorizes against a catalog that has every change acknowledged so far.
    async fn authorize_again(
        self,
        principal: Principal,
        access: AccessRequest<'_>,
    ) -> Result<(), ServiceError> {
        self.renew_lease().await?;
        if self.may(principal.who, &access) {
            return Ok(());
        }
        Err(self.forbidden(principal, &access))
    }

    /// Refuses only what a statement explicitly denies to `principal`. For the side effects of a
    /// request that was authorized before, which need no allow of their own.
    ///
    /// # Errors
    /// `forbidden`.
    pub fn check_not_denied(
        self,
        principal: Principal,
        action: Action,
        resource: Resource<'_>,
    ) -> Result<(), ServiceError> {
        self.check_access_not_denied(principal, AccessRequest::new(action, resource))
    }

    fn check_access_not_denied(
        self,
        principal: Principal,
        access: AccessRequest<'_>,
    ) -> Result<(), ServiceError> {
        let who = principal.acting();
        let access = principal.context(access).within(self.context.account());
        if !who.is_user() || self.may_with(who, &access, OwnerConsent::AssumeAllGranted) {
            return Ok(());
        }
        Err(self.forbidden(principal, &access))
    }

    fn forbidden(self, principal: Principal, access: &AccessRequest<'_>) -> ServiceError {
        let me = self.me(principal);
        let mut access = access.read_by(self.home(principal));
        if self.is_plan() {
            access = access.as_read();
        }
        // The console reads the action and the resource that follow "it needs".
        let detail = match (me.user, me.subject) {
            (Some(user), _) => format!("user {:?} lacks permission: it needs {access}", user.name),
            (_, Some(subject)) => format!("{} lacks permission: it needs {access}", subject.name),
            _ => "the key was deleted".to_owned(),
        };
        ServiceError::problem("", "forbidden", detail)
    }

    /// Whether `principal` may read a resource, as far as this node knows. This filters the parts
    /// of a response whose request is already authorized.
    pub(crate) fn may_get(self, principal: Principal, resource: Resource<'_>) -> bool {
        self.may_do(principal, AccessRequest::new(Action::Get, resource))
    }

    /// The same for any action.
    pub(crate) fn may_do(self, principal: Principal, access: AccessRequest<'_>) -> bool {
        let access = principal.context(access).within(self.context.account());
        self.may(principal.acting(), &access)
    }

    fn may(self, who: PrincipalId, access: &AccessRequest<'_>) -> bool {
        self.may_with(who, access, OwnerConsent::Evaluate)
    }

    fn may_with(self, who: PrincipalId, access: &AccessRequest<'_>, consent: OwnerConsent) -> bool {
        match &self.state.plan_rights {
            Some(catalog) => self.may_under(catalog, who, &access.as_read(), consent),
            None => self.may_under(&self.context.full_catalog(), who, access, consent),
        }
    }

    fn may_under(
        self,
        catalog: &Catalog,
        who: PrincipalId,
        access: &AccessRequest<'_>,
        consent: OwnerConsent,
    ) -> bool {
        match who {
            PrincipalId::Key(key) => {
                let key = self.valid_key(catalog, key);
                key.is_some_and(|key| key_is_allowed(catalog, key, access, consent))
            }
            PrincipalId::Login(login) => self.may_login(catalog, login, access, consent),
            PrincipalId::Anybody | PrincipalId::Operator(_) | PrincipalId::Broker => true,
            PrincipalId::Nobody => false,
        }
    }
}

fn is_valid(catalog: &Catalog, key: &Key, now: Timestamp) -> bool {
    enabled(catalog, &key.user).is_some() && !key.has_expired(now)
}

fn unknown() -> ServiceError {
    let detail = "the token is invalid or has expired";
    ServiceError::problem("authorization", "invalid_credentials", detail)
}
