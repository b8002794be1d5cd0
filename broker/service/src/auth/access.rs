//! Authentication of user tokens, and authorization of requests against policies.

mod delivery;
mod evaluation;
mod lease;
mod links;
mod revocation;
mod signer;

use std::future::Future;
use std::net::IpAddr;
use std::sync::Arc;

use millrace_model::auth::access::AccessRequest;
use millrace_model::auth::user::Key;
use millrace_model::base::id::KeyId;
use millrace_model::{Account, BoxFuture, Catalog, Name, Timestamp, base::digest};

use crate::{Auth, Identity, LoginId, ServiceError};

pub(crate) use millrace_model::auth::access::{Action, Resource};

pub(crate) use evaluation::{ForeignDecision, enabled, may, may_by, may_user};
pub(crate) use lease::AuthLease;
pub(crate) use signer::SharedSecrets;
pub use signer::{SealingKeys, Signer};

/// What the tokens of users begin with; the number of the key follows.
const TOKEN: &str = "mrt_";

/// Who asks, and from where.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Principal {
    /// Who.
    pub who: Who,
    /// The address that the request came from.
    pub from: Option<IpAddr>,
    /// Whether the request came over TLS.
    pub is_tls: bool,
    /// The action of another protocol that the request asked for, as in `sqs:CreateQueue`.
    pub via: Option<&'static str>,
    /// See [`Principal::with_broker_rights`].
    has_broker_rights: bool,
}

/// Who asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Who {
    /// Whoever reaches a node that wants no token: may do everything.
    Anybody,
    /// Whoever has the token with this number in the node's own file: may do everything.
    Operator(u64),
    /// Whoever has this key of a user.
    Key(KeyId),
    /// Whoever has proved without a key who it is.
    Login(LoginId),
    /// The broker itself, which pushes what its queues hold, and publishes what schedules say.
    Broker,
    /// Whoever follows a link of the broker, and shows nothing else: may do nothing but what the
    /// link is for ([`crate::Auth::is_stamped`]).
    Nobody,
}

impl Who {
    /// Whether policies say what this one may do.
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
    pub const BROKER: Self = Self::new(Who::Broker, None);

    /// Who asks from an address, in the native protocol.
    #[must_use]
    pub const fn new(who: Who, from: Option<IpAddr>) -> Self {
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

    /// Whose rights apply.
    fn acting(self) -> Who {
        if self.has_broker_rights {
            Who::Broker
        } else {
            self.who
        }
    }

    /// The same one, who asks for an action of another protocol.
    #[must_use]
    pub fn via(self, action: &'static str) -> Self {
        let via = Some(action);
        Self { via, ..self }
    }
}

/// The token of a key: whoever sends it has the key.
pub(crate) fn token(id: KeyId, secret: &str) -> String {
    format!("{TOKEN}{id}_{secret}")
}

impl<'a> Auth<'a> {
    /// Whether this has the form of a user's token.
    #[must_use]
    pub fn is_token(text: &[u8]) -> bool {
        text.starts_with(TOKEN.as_bytes())
    }

    /// The owner of a user's token, if this node knows that it is good.
    #[must_use]
    pub fn known(self, token: &[u8]) -> Option<Who> {
        let owner = self.owner(token)?;
        self.state.lease.is_current().then_some(owner)
    }

    /// The owner of a user's token.
    ///
    /// # Errors
    /// `invalid_credentials`, or an availability error.
    pub async fn authenticate(self, token: &[u8]) -> Result<Who, ServiceError> {
        if let Some(who) = self.known(token) {
            return Ok(who);
        }
        // The key may have been made through another node.
        if Self::is_token(token) {
            self.renew_lease().await?;
        }
        self.owner(token).ok_or_else(unknown)
    }

    /// The owner of a user's token, as far as this node's copy of the catalog says.
    #[must_use]
    pub fn owner(self, token: &[u8]) -> Option<Who> {
        let rest = std::str::from_utf8(token).ok()?.strip_prefix(TOKEN)?;
        let (id, secret) = rest.split_once('_')?;
        let id = KeyId(id.parse().ok()?);
        let catalog = self.context.full_catalog();
        let key = catalog.keys.get(&id)?;
        // Digests may be compared in any time: whoever learns a part of one knows no token.
        let is_token = key.config.access.is_none() && key.digest == digest::of(secret.as_bytes());
        (is_token && self.admit_key(&catalog, key)).then_some(Who::Key(id))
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

    /// The account that somebody comes from.
    #[must_use]
    pub fn home(self, principal: Principal) -> Account {
        if self.context.full_catalog().accounts.is_empty() {
            return Account::DEFAULT;
        }
        let user = self.user_of(principal);
        user.and_then(|name| name.account()).unwrap_or_default()
    }

    /// The full name of the user who asks, if a user of the catalog does.
    pub(crate) fn user_of(self, principal: Principal) -> Option<Name> {
        match principal.who {
            Who::Key(id) => self
                .context
                .full_catalog()
                .keys
                .get(&id)
                .map(|key| key.user.clone()),
            Who::Login(id) => match &self.login(id)?.identity {
                Identity::User(name) => Some(name.clone()),
                Identity::Subject(_) => None,
            },
            _ => None,
        }
    }

    /// Refuses what `principal` may not do. Every verb asks this for each thing that a request
    /// names, in its path and in its body. A protocol asks it, too, before it looks at something by
    /// itself: whoever has no right must not learn from the answer what there is.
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
        if who == Who::Nobody || self.is_revoked_operator(who) {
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

    /// Asks a catalog that has every change that was acknowledged before.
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
        let access = principal.context(access);
        let (who, access) = (principal.acting(), access.within(self.context.account()));
        if !who.is_user() || self.may_with(who, &access, ForeignDecision::Invites) {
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

    /// Whether `principal` may see something, as far as this node knows: for the parts of an answer
    /// that was authorized before.
    pub(crate) fn may_get(self, principal: Principal, resource: Resource<'_>) -> bool {
        self.may_do(principal, AccessRequest::new(Action::Get, resource))
    }

    /// The same for any action.
    pub(crate) fn may_do(self, principal: Principal, access: AccessRequest<'_>) -> bool {
        let access = principal.context(access).within(self.context.account());
        self.may(principal.acting(), &access)
    }

    fn may(self, who: Who, access: &AccessRequest<'_>) -> bool {
        self.may_with(who, access, ForeignDecision::IsAsked)
    }

    fn may_with(self, who: Who, access: &AccessRequest<'_>, there: ForeignDecision) -> bool {
        match &self.state.plan_rights {
            Some(catalog) => self.may_under(catalog, who, &access.as_read(), there),
            None => self.may_under(&self.context.full_catalog(), who, access, there),
        }
    }

    fn may_under(
        self,
        catalog: &Catalog,
        who: Who,
        access: &AccessRequest<'_>,
        there: ForeignDecision,
    ) -> bool {
        match who {
            Who::Key(key) => {
                let key = self.valid_key(catalog, key);
                key.is_some_and(|key| may(catalog, key, access, there))
            }
            Who::Login(login) => self.may_login(catalog, login, access, there),
            Who::Anybody | Who::Operator(_) | Who::Broker => true,
            Who::Nobody => false,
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
