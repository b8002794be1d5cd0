//! Clients that authenticate with a certificate or an identity provider's token.
//!
//! Their permissions are evaluated for each request, as for a key.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use millrace_model::auth::access::{AccessRequest, Requester};
use millrace_model::{Catalog, Name, Timestamp};
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::auth::access::{OwnerConsent, enabled, may_user, policies_allow};
use crate::{Auth, PrincipalId, ServiceError};

/// A client that has proved its identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// The proved identity.
    pub identity: Identity,
    /// When the certificate or token expires.
    pub ends_at: Timestamp,
    /// A text that uniquely identifies the client's certificate, if it presented one.
    pub certificate: Option<String>,
}

/// The identity of a login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Identity {
    /// A user of the broker.
    User(Name),
    /// A client that only an identity provider knows.
    Subject(Arc<Subject>),
}

/// A client that an identity provider knows, and that is not a user of the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    /// The provider and its name for the client, as in `github/repo:acme/shop`.
    pub name: String,
    /// The names of the client's policies. Those that do not exist are ignored.
    pub policies: Vec<Name>,
}

/// The number of a login at its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LoginId(u64);

/// The logins of a node.
#[derive(Debug, Default)]
pub(crate) struct Logins {
    count: AtomicU64,
    all: RwLock<HashMap<LoginId, Entry>>,
}

#[derive(Debug)]
struct Entry {
    login: Arc<Login>,
    /// Closed when the entry is removed, which wakes the requests that wait under this login.
    alive: watch::Sender<()>,
}

/// A guard that keeps a login valid until it is dropped.
pub struct LoggedIn {
    id: LoginId,
    logins: Arc<Logins>,
}

impl LoggedIn {
    /// The number of the login.
    #[must_use]
    pub fn id(&self) -> LoginId {
        self.id
    }
}

impl Drop for LoggedIn {
    fn drop(&mut self) {
        self.logins.all.write().remove(&self.id);
    }
}

impl fmt::Debug for LoggedIn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LoggedIn").field(&self.id).finish()
    }
}

impl Logins {
    fn get(&self, id: LoginId) -> Option<Arc<Login>> {
        let all = self.all.read();
        all.get(&id).map(|entry| Arc::clone(&entry.login))
    }

    /// A channel that closes when the login ends; `None` if it has ended.
    pub(crate) fn watch(&self, id: LoginId) -> Option<watch::Receiver<()>> {
        let all = self.all.read();
        all.get(&id).map(|entry| entry.alive.subscribe())
    }
}

impl Auth<'_> {
    /// Registers a client that has proved its identity.
    #[must_use]
    pub fn log_in(self, login: Login) -> LoggedIn {
        let logins = Arc::clone(&self.state.logins);
        let id = LoginId(logins.count.fetch_add(1, Ordering::Relaxed));
        let login = Arc::new(login);
        let alive = watch::Sender::new(());
        logins.all.write().insert(id, Entry { login, alive });
        LoggedIn { id, logins }
    }

    /// Ends the logins whose certificates are revoked. Their waiting receives get no messages.
    pub fn end_logins(self, is_revoked: impl Fn(&str) -> bool) {
        let is_valid = |login: &Login| !login.certificate.as_deref().is_some_and(&is_revoked);
        self.state
            .logins
            .all
            .write()
            .retain(|_, entry| is_valid(&entry.login));
    }

    /// The principal of a login, if this node knows that the login is valid.
    #[must_use]
    pub fn known_login(self, id: LoginId) -> Option<PrincipalId> {
        let is_good = self.is_valid_login(&self.context.full_catalog(), id);
        (is_good && self.state.lease.is_current()).then_some(PrincipalId::Login(id))
    }

    /// Confirms that a login is valid, and returns its principal.
    ///
    /// # Errors
    /// `invalid_credentials`, or an availability error.
    pub async fn confirm_login(self, id: LoginId) -> Result<PrincipalId, ServiceError> {
        self.renew_lease().await?;
        if self.is_valid_login(&self.context.full_catalog(), id) {
            return Ok(PrincipalId::Login(id));
        }
        let login = self.login(id).map(|login| login.identity.clone());
        let detail = match login {
            Some(Identity::User(user)) => format!(
                "the certificate has expired, or its user {user:?} does not exist or is disabled"
            ),
            Some(Identity::Subject(_)) => "the token has expired".to_owned(),
            None => "the certificate was revoked, or the token has expired".to_owned(),
        };
        Err(ServiceError::problem("", "invalid_credentials", detail))
    }

    /// Looks up a login of this node.
    pub(crate) fn login(self, id: LoginId) -> Option<Arc<Login>> {
        self.state.logins.get(id)
    }

    fn is_valid_login(self, catalog: &Catalog, id: LoginId) -> bool {
        let Some(login) = self.login(id) else {
            return false;
        };
        let is_there = match &login.identity {
            Identity::User(name) => enabled(catalog, name).is_some(),
            Identity::Subject(_) => true,
        };
        is_there && login.ends_at > self.context.clock().now()
    }

    /// Returns whether a request of a login is allowed.
    pub(crate) fn may_login(
        self,
        catalog: &Catalog,
        id: LoginId,
        access: &AccessRequest<'_>,
        consent: OwnerConsent,
    ) -> bool {
        let login = self
            .login(id)
            .filter(|login| login.ends_at > self.context.clock().now());
        match login.as_ref().map(|login| &login.identity) {
            None => false,
            Some(Identity::User(name)) => {
                enabled(catalog, name).is_some_and(|user| may_user(catalog, user, access, consent))
            }
            Some(Identity::Subject(subject)) => policies_allow(
                catalog,
                Requester::Subject,
                subject.policies.iter(),
                access,
                consent,
            ),
        }
    }
}
