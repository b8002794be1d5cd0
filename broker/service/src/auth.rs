//! Authentication, authorization and the audit log, with keys and resource policies.
//!
//! A credential becomes a principal in `access`, or in `logins` if it is a certificate or an
//! identity provider's token. Every operation then asks `access` whether the policies allow it, and
//! `redact` removes from its response what the caller may not see.
//!
//! `users`, `accounts` and `resource_policies` manage who has which rights, and `cloud_policies`
//! converts the policies of AWS and Tencent Cloud. `changes` commits a write of the catalog in a
//! principal's name, and `audit` keeps the log of such writes.

pub(crate) mod access;
pub(crate) mod accounts;
pub(crate) mod audit;
pub(crate) mod changes;
pub mod cloud_policies;
pub(crate) mod logins;
pub(crate) mod redact;
pub(crate) mod resource_policies;
pub(crate) mod users;

use std::sync::{Arc, OnceLock};

use millrace_model::{Account, Catalog, NodeReports};

use crate::ServiceHandle;
use access::{AuthLease, SharedSecrets};
use logins::Logins;

/// Authentication and authorization; keys, resource policies and the audit log.
pub type Auth<'a> = ServiceHandle<'a, AuthState>;

/// The state of [`Auth`].
#[derive(Default)]
pub struct AuthState {
    lease: AuthLease,
    shared_secrets: Arc<SharedSecrets>,
    logins: Arc<Logins>,
    /// The number by which clients of other APIs know the default account.
    default_alias: OnceLock<Account>,
    /// The nodes that a change waits for; `None` in a dry run, which changes nothing for them.
    nodes: Option<Arc<dyn NodeReports>>,
    /// In a plan, the catalog from before it. Every action then needs only `get`, under the
    /// policies of this catalog: otherwise a plan could grant its author further rights.
    plan_rights: Option<Arc<Catalog>>,
}

impl AuthState {
    pub(crate) fn new(nodes: &Arc<dyn NodeReports>) -> Self {
        Self {
            nodes: Some(Arc::clone(nodes)),
            ..Self::default()
        }
    }

    /// The state for a dry run: the same secrets and logins, with a lease of its own.
    pub(crate) fn for_dry_run(&self, plan_rights: Option<Arc<Catalog>>) -> Self {
        Self {
            lease: AuthLease::default(),
            shared_secrets: Arc::clone(&self.shared_secrets),
            logins: Arc::clone(&self.logins),
            default_alias: self.default_alias.clone(),
            nodes: None,
            plan_rights,
        }
    }
}

impl Auth<'_> {
    /// Whether the request is part of a plan, whose author may only be allowed to read.
    pub(crate) fn is_plan(self) -> bool {
        self.state.plan_rights.is_some()
    }
}
