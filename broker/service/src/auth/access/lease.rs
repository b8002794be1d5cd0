//! The lease under which a node authorizes requests from its local copy of the catalog.
//!
//! A partitioned node would keep honouring revoked permissions. So each node regularly confirms
//! with the catalog group that its copy is current, and trusts the copy for [`LEASE`] from then on.
//! A request that revokes permissions returns only after all leases have expired, so no node
//! applies the old permissions after the response.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use millrace_model::Revision;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

use crate::{Auth, ServiceError};

/// How long a confirmed copy of the catalog is trusted. An election takes about as long, so the
/// users of other groups do not notice one.
const LEASE: Duration = Duration::from_secs(3);

/// How often a node with user requests confirms that its copy is current.
const RENEW_EVERY: Duration = Duration::from_millis(500);

/// The maximum drift between the clocks of two nodes during one [`LEASE`].
const DRIFT: Duration = Duration::from_millis(50);

/// The right of a node to authorize from its own copy of the catalog.
pub(crate) struct AuthLease {
    began: Instant,
    /// The end of the lease, in milliseconds since `began`.
    until: AtomicU64,
    /// When the last renewal began, and its result. It is locked during a renewal.
    asked: Mutex<Option<(Instant, Result<(), ServiceError>)>>,
    /// Whether the lease was needed since the renewal task last checked.
    is_used: AtomicBool,
    /// Signals each change that may have revoked rights.
    changes: watch::Sender<()>,
    /// The numbers of the operator tokens that were removed from their file.
    revoked_operators: watch::Sender<BTreeSet<u64>>,
}

impl Default for AuthLease {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            until: AtomicU64::new(0),
            asked: Mutex::new(None),
            is_used: AtomicBool::new(false),
            changes: watch::Sender::new(()),
            revoked_operators: watch::Sender::new(BTreeSet::new()),
        }
    }
}

impl AuthLease {
    /// Whether the node may trust its copy now.
    pub(crate) fn is_current(&self) -> bool {
        if !self.is_used.load(Ordering::Relaxed) {
            self.is_used.store(true, Ordering::Relaxed);
        }
        self.millis(Instant::now()) < self.until.load(Ordering::Acquire)
    }

    /// Ends the lease now if it could expire before the next renewal attempt is over.
    fn end_if_late(&self) {
        let next = Instant::now() + 2 * RENEW_EVERY;
        if self.until.load(Ordering::Acquire) <= self.millis(next) {
            self.until.store(0, Ordering::Release);
        }
    }

    /// Wakes waiting receivers, since their rights may have been revoked.
    pub(crate) fn notify_changes(&self) {
        self.changes.send_replace(());
    }

    /// Subscribes to changes that may have revoked rights.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    pub(super) fn revoked_operators(&self) -> &watch::Sender<BTreeSet<u64>> {
        &self.revoked_operators
    }

    fn millis(&self, at: Instant) -> u64 {
        let millis = at.saturating_duration_since(self.began).as_millis();
        u64::try_from(millis).unwrap_or(u64::MAX)
    }
}

impl Auth<'_> {
    /// Waits until this node's copy of the catalog has every change acknowledged so far. One
    /// renewal serves all callers who were waiting when it began.
    ///
    /// # Errors
    /// An availability error.
    pub(crate) async fn renew_lease(self) -> Result<(), ServiceError> {
        let authority = &self.state.lease;
        let now = Instant::now();
        let mut asked = authority.asked.lock().await;
        if let Some((begun, answer)) = &*asked
            && *begun >= now
        {
            return answer.clone();
        }
        let begun = Instant::now();
        let answer = self.context.log().fresh().await.map_err(ServiceError::from);
        if answer.is_ok() {
            let until = authority.millis(begun + LEASE);
            authority.until.store(until, Ordering::Release);
        }
        *asked = Some((begun, answer.clone()));
        answer
    }

    /// Keeps this node's copy of the catalog current while users make requests, and wakes waiting
    /// receivers when rights may have been withdrawn. Never ends.
    pub async fn run_lease_renewal(self) {
        let lease = &self.state.lease;
        let mut seen = Revision::default();
        loop {
            tokio::time::sleep(RENEW_EVERY).await;
            let is_used = lease.is_used.swap(false, Ordering::Relaxed);
            if !is_used && lease.changes.receiver_count() == 0 {
                continue;
            }

            let renewed = tokio::time::timeout(RENEW_EVERY, self.renew_lease()).await;
            let is_current = matches!(renewed, Ok(Ok(())));
            if !is_current {
                lease.end_if_late();
            }

            let revision = self.context.log().catalog().revision;
            if !is_current || revision != seen {
                lease.notify_changes();
            }
            seen = revision;
        }
    }

    /// Waits until no node can still apply rights that were revoked before this call.
    pub(crate) async fn await_lease_expiry(self) {
        self.state.lease.notify_changes();
        let groups = self.context.log().status().groups;
        if groups.iter().any(|group| group.members.len() > 1) {
            tokio::time::sleep(LEASE + DRIFT).await;
        }
    }
}
