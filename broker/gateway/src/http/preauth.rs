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

/// Largest head of an unauthenticated client's request, in bytes: what nginx allows everybody.
pub(crate) const HEAD_BYTES_MAX: usize = 32 * 1024;

/// How long the head of an unauthenticated client's request may take to arrive, from its first byte
/// on.
pub(crate) const HEAD_READ_MAX: Duration = Duration::from_secs(10);

/// How long an answer to an unauthenticated client waits when unauthenticated clients from the same
/// network have had too many. Probes of load balancers and of Kubernetes, which show no token, wait
/// for a second at least.
const PAUSE: Duration = Duration::from_millis(750);

/// Most unknown tokens that are checked at one time, and most requests that wait out a penalty.
const QUESTIONS_MAX: usize = 256;

/// Most bodies of unauthenticated clients that are read away at one time, and the pause after each
/// 256 KiB of them: 100 MB a second in all.
const BODIES_MAX: usize = 4;
pub(crate) const BODY_PAUSE: Duration = Duration::from_millis(10);

/// The unauthenticated clients of a node.
#[derive(Debug)]
pub(crate) struct PreAuthLimits {
    register: Arc<Register>,
    tally: Arc<Tally>,
    questions: Semaphore,
    penalties: Semaphore,
    /// Bodies of unauthenticated clients that are read away.
    bodies: Semaphore,
}

impl PreAuthLimits {
    /// Nobody yet. Unauthenticated clients have half of so many connections, so that they leave
    /// room for others.
    pub(crate) fn new(connections_max: usize) -> Self {
        Self {
            register: Arc::new(Register::new(connections_max.div_ceil(2))),
            tally: Arc::default(),
            questions: Semaphore::new(QUESTIONS_MAX),
            penalties: Semaphore::new(QUESTIONS_MAX),
            bodies: Semaphore::new(BODIES_MAX),
        }
    }

    /// Takes a new client in. If that is one too many, the one that came first goes.
    pub(crate) fn enter(&self, address: IpAddr) -> Arc<PreAuthClient> {
        let network = Network::of(address);
        Arc::new(PreAuthClient {
            network,
            number: self.register.enter(network),
            register: Arc::clone(&self.register),
            tally: Arc::clone(&self.tally),
            is_known: AtomicBool::new(false),
            turn: Mutex::new(()),
        })
    }

    /// Whether so many wrong tokens came from there that each further one has to wait.
    pub(crate) fn have_guessed_enough(&self, address: IpAddr) -> bool {
        self.tally.has_guessed_enough(Network::of(address))
    }

    /// Room for a question about a token, as long as there is some.
    pub(crate) fn question(&self) -> Option<SemaphorePermit<'_>> {
        self.questions.try_acquire().ok()
    }

    /// A place among those who wait since they guess too much, as long as there is one.
    pub(crate) fn penalty(&self) -> Option<SemaphorePermit<'_>> {
        self.penalties.try_acquire().ok()
    }

    /// Waits for a permit to drain the body of an unauthenticated request.
    pub(crate) async fn body(&self) -> Option<SemaphorePermit<'_>> {
        self.bodies.acquire().await.ok()
    }

    /// Counts a wrong token.
    pub(crate) fn guessed(&self, address: IpAddr) {
        self.tally.guessed(Network::of(address));
    }
}

/// A client of whom nobody knows yet who it is.
#[derive(Debug)]
pub struct PreAuthClient {
    network: Network,
    /// How many came before.
    number: u64,
    register: Arc<Register>,
    tally: Arc<Tally>,
    is_known: AtomicBool,
    /// Held by the answer that waits: HTTP/2 has many at one time.
    turn: Mutex<()>,
}

impl PreAuthClient {
    /// Notes which task serves the client: it is aborted when the client has to go.
    pub(crate) fn served_by(&self, task: AbortHandle) {
        self.register.served_by(self.number, task);
    }

    /// Whether it is known by now who the client is.
    pub(crate) fn is_known(&self) -> bool {
        self.is_known.load(Ordering::Relaxed)
    }

    /// Notes that the client has shown who it is. Its first answer is no unauthenticated client's
    /// then.
    pub(crate) fn recognize(&self) {
        if self.leave() {
            self.tally.forgive(self.network);
        }
    }

    /// Makes room for other unauthenticated clients; whether the client was one until now.
    fn leave(&self) -> bool {
        let was_unauthenticated = !self.is_known() && !self.is_known.swap(true, Ordering::Relaxed);
        if was_unauthenticated {
            self.register.leave(self.number);
        }
        was_unauthenticated
    }

    /// Ready when the next answer to the client may go out, or its TLS handshake may begin, which
    /// is more work than an answer.
    pub(crate) async fn wait(&self) {
        if !self.tally.answered(self.network) {
            self.pause(PAUSE).await;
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
        self.leave();
    }
}
