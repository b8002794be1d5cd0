//! Ends waiting requests when their caller loses its credentials or permission.

use std::future::pending;
use std::time::Duration;

use millrace_model::auth::access::{Action, Resource};

use super::{Principal, PrincipalId};
use crate::Auth;

impl Auth<'_> {
    /// Ends the running requests of operator tokens that were removed from their file.
    pub fn revoke_operator_tokens(self, numbers: &[u64]) {
        let revoked = self.state.lease.revoked_operators();
        revoked.send_modify(|revoked| revoked.extend(numbers));
    }

    pub(super) fn is_revoked_operator(self, who: PrincipalId) -> bool {
        let revoked = self.state.lease.revoked_operators();
        matches!(who, PrincipalId::Operator(number) if revoked.borrow().contains(&number))
    }

    /// Resolves when `principal` may no longer receive from `queue`, or this node cannot check
    /// that. Credentials that have ended before are left to `authorize`, which reports the reason.
    pub(crate) async fn withdrawn(self, principal: Principal, queue: &str) {
        if let PrincipalId::Operator(number) = principal.who {
            let mut revoked = self.state.lease.revoked_operators().subscribe();
            if self.is_revoked_operator(principal.who) {
                return pending().await;
            }
            // The sender lives as long as the service, which this borrows.
            let _ = revoked.wait_for(|numbers| numbers.contains(&number)).await;
            return;
        }

        let mut changes = self.state.lease.changes();
        let receives = || self.authorize(principal, Action::Receive, Resource::Queue(queue));
        tokio::select! {
            () = self.expired(principal) => {}
            () = self.logged_out(principal.who) => {}
            () = async {
                while changes.changed().await.is_ok() && receives().await.is_ok() {}
            } => {}
        }
    }

    /// Resolves when the key or the login of `principal` expires.
    async fn expired(self, principal: Principal) {
        let end = match principal.who {
            PrincipalId::Login(login) => self.login(login).map(|login| login.ends_at),
            _ => self.me(principal).key.and_then(|key| key.config.expires_at),
        };
        match end {
            Some(end) => {
                let left_ms = end.0.saturating_sub(self.context.clock().now().0);
                tokio::time::sleep(Duration::from_millis(left_ms)).await;
            }
            None => pending().await,
        }
    }

    /// Resolves when the login is gone, as after its identity provider was removed.
    async fn logged_out(self, who: PrincipalId) {
        let PrincipalId::Login(login) = who else {
            return pending().await;
        };
        let Some(mut alive) = self.state.logins.watch(login) else {
            return pending().await;
        };
        // Nothing is ever sent: the channel closes with the login.
        let _ = alive.changed().await;
    }
}
