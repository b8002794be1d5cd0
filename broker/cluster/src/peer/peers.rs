//! The connections to all peers: one for each purpose, opened eagerly and reopened when lost.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use millrace_model::Unavailable;
use millrace_transport::{ConnectError, GreetedStream, Link};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use super::records::HealthRecords;
use crate::membership::MembershipView;
use crate::membership::handshake::{self, Purpose};
use crate::raft::types::Member;
use crate::raft::wall_clock::WallClock;

/// The most forwarded client requests in flight, including long polls.
const FORWARDS_MAX: usize = 16_384;

/// Longer than a connection or an attempt to open one lasts without a response.
const BREAKING_WITHIN: Duration = Duration::from_secs(3);

/// Counts of the messages to peers.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    /// Heartbeats, votes and transfers: with and without a response.
    pub(crate) control: [AtomicU64; 2],
    /// Appends: with and without a response.
    pub(crate) entries: [AtomicU64; 2],
    /// Forwarded requests: with and without a response.
    pub(crate) requests: [AtomicU64; 2],
}

/// Counts one call, with or without a response.
pub(crate) fn count(counters: &[AtomicU64; 2], answered: bool) {
    counters[usize::from(!answered)].fetch_add(1, Ordering::Relaxed);
}

/// The connections to all peers.
pub(crate) struct Peers {
    pub(crate) membership: Arc<MembershipView>,
    pub(crate) counters: Counters,
    pub(crate) records: Arc<HealthRecords>,
    pub(crate) wall_clock: Arc<WallClock>,
    /// Limits the forwarded requests in flight.
    forwards: Semaphore,
    links: Mutex<BTreeMap<u64, Arc<Links>>>,
}

/// The connections to one peer.
pub(crate) struct Links {
    pub(crate) node: u64,
    member: Member,
    pub(crate) control: Link,
    pub(crate) entries: Link,
    pub(crate) snapshots: Link,
    /// Held while a snapshot is sent. The receiver takes one snapshot at a time on a connection, so
    /// the snapshots of two groups would keep aborting each other.
    pub(crate) snapshot_turn: tokio::sync::Mutex<()>,
    pub(crate) requests: Link,
    /// The last attempt to open the connection for entries or the one for requests.
    reconnected_at: Arc<Mutex<Instant>>,
}

impl Peers {
    pub(crate) fn new(membership: Arc<MembershipView>) -> Self {
        Self {
            membership,
            counters: Counters::default(),
            records: Arc::default(),
            wall_clock: Arc::default(),
            forwards: Semaphore::new(FORWARDS_MAX),
            links: Mutex::default(),
        }
    }

    /// Acquires a permit to forward a request.
    ///
    /// # Errors
    /// [`Unavailable::Overloaded`] when too many are in flight.
    pub(crate) fn place(&self) -> Result<SemaphorePermit<'_>, Unavailable> {
        let place = self.forwards.try_acquire();
        place.map_err(|_| Unavailable::Overloaded)
    }

    /// The connections to `node`. Opens them if there are none, or its address or incarnation has
    /// changed.
    pub(crate) fn to(&self, node: u64, member: &Member) -> Arc<Links> {
        let mut links = self.links.lock();
        if let Some(links) = links.get(&node).filter(|links| links.member == *member) {
            return Arc::clone(links);
        }
        let new = Arc::new(Links::open(&self.membership, node, member));
        links.insert(node, Arc::clone(&new));
        new
    }

    /// The connections to a member.
    pub(crate) fn member(&self, node: u64) -> Option<Arc<Links>> {
        let members = self.membership.members.get();
        members.get(&node).map(|member| self.to(node, member))
    }

    /// Closes the connections to nodes that are no longer members.
    pub(crate) fn keep(&self, members: &BTreeMap<u64, Member>) {
        self.links
            .lock()
            .retain(|node, _| members.contains_key(node));
    }

    /// Closes all connections.
    pub(crate) fn close(&self) {
        self.links.lock().clear();
    }

    /// Whether requests can be sent to `node` now.
    pub(crate) fn reaches(&self, node: u64) -> bool {
        let links = self.links.lock();
        let links = links.get(&node);
        links.is_some_and(|links| links.requests.connection().is_some())
    }

    /// The number of peers with an open control connection.
    pub(crate) fn connected(&self) -> usize {
        let links = self.links.lock();
        let connected = |links: &&Arc<Links>| links.control.connection().is_some();
        links.values().filter(connected).count()
    }
}

impl Links {
    fn open(membership: &Arc<MembershipView>, node: u64, member: &Member) -> Self {
        let reconnected_at = Arc::new(Mutex::new(Instant::now()));
        let link = |purpose| {
            let membership = Arc::clone(membership);
            let member = member.clone();
            let reconnected_at = Arc::clone(&reconnected_at);
            Link::open(format!("node {node}, {purpose:?}"), move || {
                if matches!(purpose, Purpose::Entries | Purpose::Requests) {
                    *reconnected_at.lock() = Instant::now();
                }
                connect(Arc::clone(&membership), node, member.clone(), purpose)
            })
        };
        Self {
            node,
            member: member.clone(),
            control: link(Purpose::Control),
            entries: link(Purpose::Entries),
            snapshots: link(Purpose::Snapshots),
            snapshot_turn: tokio::sync::Mutex::default(),
            requests: link(Purpose::Requests),
            reconnected_at,
        }
    }

    /// Whether a connection that carries events is down, or has just been. One whose packets are
    /// lost breaks every two seconds, whereas a slow one stays open.
    pub(crate) fn is_breaking(&self) -> bool {
        self.reconnected_at.lock().elapsed() < BREAKING_WITHIN
    }
}

/// Connects to a member for one purpose, and records its format versions.
async fn connect(
    membership: Arc<MembershipView>,
    node: u64,
    member: Member,
    purpose: Purpose,
) -> Result<GreetedStream, ConnectError> {
    let hello = membership.hello(node, Some(member.incarnation), purpose);
    let greeted = handshake::greet(&member.address, &hello, &membership.encryption).await;
    if let Err(refused @ ConnectError::Refused(_)) = &greeted {
        membership.object(node, &refused.to_string());
    }
    let (mut greeted, welcome) = greeted?;
    // Readiness depends on the connection for requests.
    greeted.may_idle = !matches!(purpose, Purpose::Requests);
    if let Some(why) = &greeted.unencrypted {
        membership.object(node, &format!("connected without encryption: {why}"));
    }
    membership.formats.see(node, welcome.versions);
    Ok(greeted)
}
