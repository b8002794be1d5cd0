//! Limits for unauthenticated clients, on a node that requires authentication.
//!
//! Anyone who can reach the port can open connections, send endless requests and guess tokens. That
//! must not hurt other clients, not even those that share the address behind a proxy or NAT. So
//! unauthenticated connections get smaller size and time limits, and when there are too many, the
//! oldest is closed. A client with a valid token sends it at once, which lifts these limits.

mod network;
mod register;
mod tally;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{Mutex, Semaphore, SemaphorePermit};
use tokio::task::AbortHandle;

use network::Network;
use register::Register;
use tally::Tally;

/// Maximum size of an unauthenticated request's head, in bytes. This is nginx's default limit.
pub(crate) const HEAD_BYTES_MAX: usize = 32 * 1024;

/// How long an unauthenticated request's head may take to arrive, counted from its first byte.
pub(crate) const HEAD_READ_MAX: Duration = Duration::from_secs(10);

/// The delay of a response to an unauthenticated client whose network has exceeded its rate. It is
/// below one second, the shortest timeout of load balancer and Kubernetes probes, which send no
/// token.
const THROTTLE_DELAY: Duration = Duration::from_millis(750);

/// Maximum number of concurrent token verifications, and also of concurrently delayed attempts.
const VERIFICATIONS_MAX: usize = 256;

/// Maximum number of unauthenticated bodies that are drained concurrently.
const DRAINS_MAX: usize = 4;
/// The pause after each 256 KiB of a drained body, which limits draining to 100 MB/s in total.
pub(crate) const BODY_PAUSE: Duration = Duration::from_millis(10);

/// The limits that all unauthenticated clients of a node share.
#[derive(Debug)]
pub(crate) struct PreAuthLimits {
    register: Arc<Register>,
    tally: Arc<Tally>,
    verifications: Semaphore,
    penalties: Semaphore,
    drains: Semaphore,
}

impl PreAuthLimits {
    /// Allows unauthenticated clients half of `connections_max`, which reserves the rest for
    /// others.
    pub(crate) fn new(connections_max: usize) -> Self {
        Self {
            register: Arc::new(Register::new(connections_max.div_ceil(2))),
            tally: Arc::default(),
            verifications: Semaphore::new(VERIFICATIONS_MAX),
            penalties: Semaphore::new(VERIFICATIONS_MAX),
            drains: Semaphore::new(DRAINS_MAX),
        }
    }

    /// Registers a new connection. If that exceeds a limit, the oldest connection is closed.
    pub(crate) fn add(&self, address: IpAddr) -> Arc<PreAuthClient> {
        let network = Network::containing(address);
        Arc::new(PreAuthClient {
            network,
            id: self.register.add(network),
            register: Arc::clone(&self.register),
            tally: Arc::clone(&self.tally),
            is_authenticated: AtomicBool::new(false),
            turn: Mutex::new(()),
        })
    }

    /// Whether the address's network has sent so many invalid credentials that attempts are
    /// delayed.
    pub(crate) fn is_throttled(&self, address: IpAddr) -> bool {
        self.tally.is_throttled(Network::containing(address))
    }

    /// Returns a permit to verify an uncached token, if one is free.
    pub(crate) fn try_verification_slot(&self) -> Option<SemaphorePermit<'_>> {
        self.verifications.try_acquire().ok()
    }

    /// Returns a permit to delay a throttled attempt, if one is free.
    pub(crate) fn try_penalty_slot(&self) -> Option<SemaphorePermit<'_>> {
        self.penalties.try_acquire().ok()
    }

    /// Waits for a permit to drain the body of an unauthenticated request.
    pub(crate) async fn drain_slot(&self) -> Option<SemaphorePermit<'_>> {
        self.drains.acquire().await.ok()
    }

    /// Counts invalid credentials against the address's network.
    pub(crate) fn count_failure(&self, address: IpAddr) {
        self.tally.count_failure(Network::containing(address));
    }
}

/// The state of a connection that started unauthenticated.
#[derive(Debug)]
pub struct PreAuthClient {
    network: Network,
    /// The connection's id in the register.
    id: u64,
    register: Arc<Register>,
    tally: Arc<Tally>,
    is_authenticated: AtomicBool,
    /// Serializes the delays of concurrent HTTP/2 requests.
    turn: Mutex<()>,
}

impl PreAuthClient {
    /// Records the task that serves the connection, which is aborted if the connection is evicted.
    pub(crate) fn set_task(&self, task: AbortHandle) {
        self.register.set_task(self.id, task);
    }

    pub(crate) fn is_authenticated(&self) -> bool {
        self.is_authenticated.load(Ordering::Relaxed)
    }

    /// Lifts the limits. One earlier response, such as a 401 challenge, is no longer counted
    /// against the network.
    pub(crate) fn mark_authenticated(&self) {
        if self.deregister() {
            self.tally.uncount_response(self.network);
        }
    }

    /// Removes the connection from the register. Returns whether it was still unauthenticated.
    fn deregister(&self) -> bool {
        let was_unauthenticated =
            !self.is_authenticated() && !self.is_authenticated.swap(true, Ordering::Relaxed);
        if was_unauthenticated {
            self.register.remove(self.id);
        }
        was_unauthenticated
    }

    /// Counts a response or a TLS handshake, and delays it if the network has exceeded its rate.
    pub(crate) async fn throttle(&self) {
        if !self.tally.count_response(self.network) {
            self.pause(THROTTLE_DELAY).await;
        }
    }

    /// Sleeps for `pause`, after all earlier pauses of this connection have ended.
    pub(crate) async fn pause(&self, pause: Duration) {
        let _turn = self.turn.lock().await;
        tokio::time::sleep(pause).await;
    }
}

impl Drop for PreAuthClient {
    fn drop(&mut self) {
        self.deregister();
    }
}
