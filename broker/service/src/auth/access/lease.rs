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

/// How long a copy of the catalog counts. An election of a leader takes about as long, so the users
/// of other groups do not notice it.
const LEASE: Duration = Duration::from_secs(3);

/// How often a node that is used asks whether its copy is current.
const RENEW_EVERY: Duration = Duration::from_millis(500);

/// What clocks of different nodes may differ by in [`LEASE`].
const DRIFT: Duration = Duration::from_millis(50);

/// The right of a node to go by its own copy of the catalog.
pub(crate) struct AuthLease {
    began: Instant,
    /// Until when, in milliseconds since `began`.
    until: AtomicU64,
    /// When the last question began, and what came of it; held while one is asked.
    asked: Mutex<Option<(Instant, Result<(), ServiceError>)>>,
    /// Whether somebody was asked for a token since the last look.
    is_used: AtomicBool,
    /// Told of whatever may have withdrawn rights.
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
    /// Whether the node may go by its copy now.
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

    /// Wakes those who wait for messages: rights may have been withdrawn.
    pub(crate) fn notify_changes(&self) {
        self.changes.send_replace(());
    }

    /// Tells of changes that may have withdrawn rights.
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
    /// Ready when this node's copy of the catalog has every change that was acknowledged before.
    /// One question serves all who waited when it began.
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

    /// Keeps this node's copy of the catalog current while users come, and wakes those who wait for
    /// messages when rights may have been withdrawn. Never ends.
    pub async fn run_lease_renewal(self) {
        let (authority, mut seen) = (&self.state.lease, Revision::default());
        loop {
            tokio::time::sleep(RENEW_EVERY).await;
            let is_used = authority.is_used.swap(false, Ordering::Relaxed);
            if !is_used && authority.changes.receiver_count() == 0 {
                continue;
            }
            let renewed = tokio::time::timeout(RENEW_EVERY, self.renew_lease()).await;
            let is_current = matches!(renewed, Ok(Ok(())));
            if !is_current {
                authority.end_if_late();
            }
            let revision = self.context.log().catalog().revision;
            if !is_current || revision != seen {
                authority.notify_changes();
            }
            seen = revision;
        }
    }

    /// Ready when no node goes by rights any more that were withdrawn before.
    pub(crate) async fn await_lease_expiry(self) {
        self.state.lease.notify_changes();
        let groups = self.context.log().status().groups;
        if groups.iter().any(|group| group.members.len() > 1) {
            tokio::time::sleep(LEASE + DRIFT).await;
        }
    }
}
