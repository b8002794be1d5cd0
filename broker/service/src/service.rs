//! The service of one node.

mod dry_run;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};

use millrace_model::plugin_log::{LogQuery, NodeLog};
use millrace_model::ports::ByNode;
use millrace_model::{
    Account, Catalog, ClusterAdmin, FormatVersion, NodeReports, ReplicatedLog, Revision, Router,
    Watch, limit,
};
use prometheus_client::registry::Registry;
use tokio::sync::{Semaphore, watch};

use crate::auth::access::{Authority, SharedSecrets};
use crate::auth::logins::Logins;
use crate::context::scope::Space;
use crate::limits::memory::{Admission, Permit, Room};
use crate::limits::quotas::{Flight, Quotas};
use crate::limits::rates::Rates;
use crate::messaging::metrics::Flow;
use crate::messaging::storage_quota::Stored;
use crate::observe::alarms::Shares;
use crate::observe::live_streams::Lookers;
use crate::observe::plugin_log::FOLLOWERS_MAX;
use crate::rollout::backtest::registry::Backtests;
use crate::schema::Schemas;
use crate::{Clock, Entropy, Incoming, Principal, ServiceError};

/// How much a node takes on at one time. The defaults serve; each can be lowered.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Most publishes, sends, uploads and changes of configuration at one time; more are refused.
    /// Receives, acks and the operator's requests are never held back: they make room.
    pub requests: usize,
    /// Most bytes of requests in memory at one time, their bodies and what plans make of them; more
    /// are refused.
    pub request_bytes: usize,
    /// Most bytes of large answers in memory at one time that clients have not taken yet; past it a
    /// request waits, and is refused then.
    pub answer_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            requests: limit::PROPOSALS_WAITING_MAX,
            request_bytes: limit::PROPOSALS_WAITING_BYTES_MAX,
            answer_bytes: limit::ANSWER_BYTES_IN_FLIGHT_MAX,
        }
    }
}

/// The other components of the node, as the service calls them.
#[derive(Clone)]
pub struct Ports {
    /// Commits commands and reads replicated state.
    pub log: Arc<dyn ReplicatedLog>,
    /// Takes backups and changes the membership.
    pub admin: Arc<dyn ClusterAdmin>,
    /// Collects unreplicated data from all nodes.
    pub reports: Arc<dyn NodeReports>,
    /// Runs filters and plugins.
    pub router: Arc<dyn Router>,
    /// Reads current and past statistics.
    pub watch: Arc<dyn Watch>,
    /// Shared with the cluster, which serves the backtests to other nodes.
    pub backtests: Arc<Backtests>,
}

impl fmt::Debug for Ports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ports").finish_non_exhaustive()
    }
}

/// What can be asked of the broker, at one node. Cheap to clone.
///
/// As it is made, the service is that of the broker itself, for which all accounts are one catalog.
/// [`Service::enter`] gives that of one account.
#[derive(Clone)]
pub struct Service {
    handle: Arc<Handle>,
    /// The account that it is asked in; none for the broker itself.
    space: Option<Arc<Space>>,
}

/// A service with its room for answers, which all copies share.
struct Handle {
    parts: Arc<Parts>,
    answers: Room,
    /// The request that the service was entered for, if its user has limits.
    flight: Option<Flight>,
}

/// The parts of the service. Nothing here is locked on the way of an event.
struct Parts {
    ports: Ports,
    /// The default account.
    home: Arc<Space>,
    /// Other accounts that were asked for.
    spaces: RwLock<BTreeMap<Account, Arc<Space>>>,
    clock: Clock,
    entropy: Entropy,
    schemas: Schemas,
    admission: Admission,
    flow: Flow,
    rates: Rates,
    quotas: Arc<Quotas>,
    stored: Stored,
    /// What clients of other APIs call the default account.
    default_alias: OnceLock<Account>,
    authority: Authority,
    shared_secrets: Arc<SharedSecrets>,
    logins: Arc<Logins>,
    /// Who waits for lines of plugins.
    followers: Semaphore,
    /// The turn of the backtest whose next events are compared.
    backtests_turn: Semaphore,
    /// The turn of the request that tries an alarm.
    alarm_checks: Semaphore,
    /// How much each alarm may look at, by the revision of the catalog from which that follows.
    alarm_shares: Mutex<(Option<Revision>, Arc<Shares>)>,
    /// Who takes a backup: one at a time.
    backups: Arc<Semaphore>,
    /// Streams of messages.
    streams: Arc<Semaphore>,
    /// Streams of figures.
    lookers: Arc<Lookers>,
    /// The turns of dry runs.
    dry_runs: Arc<Semaphore>,
    /// Whether changes go to a copy of the catalog.
    is_dry_run: bool,
    /// Why the node reports that it is not ready, although it serves requests.
    unready_reason: Mutex<Option<&'static str>>,
    /// Set to true once, when the node stops: requests that wait answer then.
    stopping: watch::Sender<bool>,
}

impl Service {
    /// Creates the service, and adds its metrics to `registry`.
    #[must_use]
    pub fn new(
        ports: Ports,
        clock: Clock,
        entropy: Entropy,
        limits: Limits,
        registry: &mut Registry,
    ) -> Self {
        let home = Space::new(
            Account::DEFAULT,
            Arc::clone(&ports.log),
            Arc::clone(&ports.router),
        );
        let parts = Parts {
            ports,
            home: Arc::new(home),
            spaces: RwLock::default(),
            clock,
            entropy,
            schemas: Schemas::default(),
            admission: Admission::new(limits.requests, limits.request_bytes),
            flow: Flow::new(registry),
            rates: Rates::default(),
            quotas: Arc::default(),
            stored: Stored::default(),
            default_alias: OnceLock::new(),
            authority: Authority::default(),
            shared_secrets: Arc::default(),
            logins: Arc::default(),
            followers: Semaphore::new(FOLLOWERS_MAX),
            backtests_turn: Semaphore::new(1),
            alarm_checks: Semaphore::new(1),
            alarm_shares: Mutex::default(),
            backups: Arc::new(Semaphore::new(1)),
            streams: Arc::new(Semaphore::new(limit::STREAMS_MAX)),
            lookers: Arc::default(),
            dry_runs: Arc::new(Semaphore::new(limit::DRY_RUNS_MAX)),
            is_dry_run: false,
            unready_reason: Mutex::default(),
            stopping: watch::Sender::new(false),
        };
        let handle = Handle {
            parts: Arc::new(parts),
            answers: Room::new(limits.answer_bytes),
            flight: None,
        };
        Self {
            handle: Arc::new(handle),
            space: None,
        }
    }

    /// The same service with room of its own for so many bytes of answers: whoever takes them
    /// slowly holds up nobody else.
    #[must_use]
    pub fn apart(&self, answer_bytes: usize) -> Self {
        self.with(Room::new(answer_bytes), None)
    }

    /// The same service for a request, which is in flight as long as a copy of the service lives.
    pub(crate) fn during(&self, flight: Flight) -> Self {
        self.with(self.handle.answers.clone(), Some(flight))
    }

    fn with(&self, answers: Room, flight: Option<Flight>) -> Self {
        let handle = Handle {
            parts: Arc::clone(&self.handle.parts),
            answers,
            flight,
        };
        Self {
            handle: Arc::new(handle),
            space: self.space.clone(),
        }
    }

    /// Counts events against the limits of bytes that the user of the request has.
    ///
    /// # Errors
    /// `rate_limited`.
    pub(crate) fn take_bytes<'e>(
        &self,
        events: impl Iterator<Item = &'e Incoming>,
    ) -> Result<(), ServiceError> {
        match &self.handle.flight {
            Some(flight) => flight.take_bytes(events.map(Incoming::bytes).sum()),
            None => Ok(()),
        }
    }

    /// The account that the service is asked in.
    #[must_use]
    pub fn account(&self) -> Account {
        let space = self.space.as_ref();
        space.map_or(Account::DEFAULT, |space| space.account())
    }

    /// The same service in an account, whether that exists or not.
    pub(crate) fn within(&self, account: Account) -> Self {
        let space = match account.is_default() {
            true => Arc::clone(&self.handle.parts.home),
            false => self.space(account),
        };
        Self {
            handle: Arc::clone(&self.handle),
            space: Some(space),
        }
    }

    fn space(&self, account: Account) -> Arc<Space> {
        let parts = &self.handle.parts;
        let known = parts.spaces.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(space) = known.get(&account) {
            return Arc::clone(space);
        }
        drop(known);
        let (ledger, router) = (
            Arc::clone(&parts.ports.log),
            Arc::clone(&parts.ports.router),
        );
        let space = Arc::new(Space::new(account, ledger, router));
        let whole = self.whole();
        // Whoever asks for accounts that do not exist takes no memory.
        if whole.account(account).is_some() {
            let mut spaces = parts.spaces.write().unwrap_or_else(PoisonError::into_inner);
            spaces.retain(|account, _| whole.account(*account).is_some());
            spaces.insert(account, Arc::clone(&space));
        }
        space
    }

    /// The service of the broker itself, for which all accounts are one catalog with full names.
    pub(crate) fn everywhere(&self) -> Self {
        Self {
            handle: Arc::clone(&self.handle),
            space: None,
        }
    }

    /// The service as `principal` oversees it: whoever runs the broker sees all accounts at once.
    pub(crate) fn overseen_by(&self, principal: Principal) -> Self {
        match !principal.who.is_user() && self.account().is_default() {
            true => self.everywhere(),
            false => self.clone(),
        }
    }

    /// The catalog of all accounts, as this node has it: who asks is looked up there.
    pub(crate) fn whole(&self) -> Arc<Catalog> {
        self.handle.parts.ports.log.catalog()
    }

    /// The format version of the cluster, which tells the features that every node understands.
    #[must_use]
    pub fn format(&self) -> FormatVersion {
        self.whole().version
    }

    /// Makes the node report that it is not ready for this reason, or ends that with `None`.
    /// Requests are still served.
    pub fn set_unready(&self, reason: Option<&'static str>) {
        let current = self.handle.parts.unready_reason.lock();
        *current.unwrap_or_else(PoisonError::into_inner) = reason;
    }

    pub(crate) fn unready_reason(&self) -> Option<&'static str> {
        let current = self.handle.parts.unready_reason.lock();
        *current.unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes requests that wait answer at once, now and from now on. Called when the node stops.
    pub fn stop(&self) {
        self.handle.parts.stopping.send_replace(true);
    }

    /// Whether [`Service::stop`] has been called.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        *self.handle.parts.stopping.borrow()
    }

    /// Ready when [`Service::stop`] has been called.
    pub async fn stopped(&self) {
        let mut stopping = self.handle.parts.stopping.subscribe();
        // The sender lives as long as the service, which this borrows.
        let _ = stopping.wait_for(|stopping| *stopping).await;
    }

    /// Lets a request in that brings something to the node.
    ///
    /// # Errors
    /// `overloaded`.
    pub fn admit(&self) -> Result<Permit, ServiceError> {
        self.handle.parts.admission.admit()
    }

    /// Lets a request in that brings a component: components have room of their own.
    ///
    /// # Errors
    /// `overloaded`.
    pub fn admit_component(&self) -> Result<Permit, ServiceError> {
        self.handle.parts.admission.admit_component()
    }

    /// The time of day.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.handle.parts.clock
    }

    /// Random numbers and ids.
    #[must_use]
    pub fn entropy(&self) -> &Entropy {
        &self.handle.parts.entropy
    }

    /// Room for the bytes of answers.
    #[must_use]
    pub fn answers(&self) -> &Room {
        &self.handle.answers
    }

    pub(crate) fn ledger(&self) -> &dyn ReplicatedLog {
        match &self.space {
            Some(space) => &**space,
            None => &*self.handle.parts.ports.log,
        }
    }

    pub(crate) fn admin(&self) -> &dyn ClusterAdmin {
        &*self.handle.parts.ports.admin
    }

    /// Not limited to the account: read plugin logs with [`Self::logs_by_node`].
    pub(crate) fn node_reports(&self) -> &dyn NodeReports {
        &*self.handle.parts.ports.reports
    }

    /// The log lines of the account's plugins.
    pub(crate) async fn logs_by_node(&self, query: LogQuery) -> ByNode<NodeLog> {
        match &self.space {
            Some(space) => space.plugin_logs(self.node_reports(), query).await,
            None => self.node_reports().plugin_logs(query).await,
        }
    }

    pub(crate) fn own_backtests(&self) -> &Backtests {
        &self.handle.parts.ports.backtests
    }

    pub(crate) fn router(&self) -> &dyn Router {
        match &self.space {
            Some(space) => &**space,
            None => &*self.handle.parts.ports.router,
        }
    }

    pub(crate) fn watch(&self) -> &dyn Watch {
        &*self.handle.parts.ports.watch
    }

    pub(crate) fn schemas(&self) -> &Schemas {
        &self.handle.parts.schemas
    }

    pub(crate) fn followers(&self) -> &Semaphore {
        &self.handle.parts.followers
    }

    pub(crate) fn backtests_turn(&self) -> &Semaphore {
        &self.handle.parts.backtests_turn
    }

    pub(crate) fn alarm_checks(&self) -> &Semaphore {
        &self.handle.parts.alarm_checks
    }

    /// How much each alarm may look at.
    pub(crate) fn alarm_shares(&self) -> Arc<Shares> {
        let whole = self.whole();
        let known = self.handle.parts.alarm_shares.lock();
        let mut known = known.unwrap_or_else(PoisonError::into_inner);
        if known.0 != Some(whole.revision) {
            *known = (Some(whole.revision), Arc::new(Shares::new(&whole)));
        }
        Arc::clone(&known.1)
    }

    pub(crate) fn backups(&self) -> &Arc<Semaphore> {
        &self.handle.parts.backups
    }

    pub(crate) fn streams(&self) -> &Arc<Semaphore> {
        &self.handle.parts.streams
    }

    pub(crate) fn lookers(&self) -> &Arc<Lookers> {
        &self.handle.parts.lookers
    }

    pub(crate) fn authority(&self) -> &Authority {
        &self.handle.parts.authority
    }

    pub(crate) fn shared_secrets(&self) -> &SharedSecrets {
        &self.handle.parts.shared_secrets
    }

    pub(crate) fn logins(&self) -> &Arc<Logins> {
        &self.handle.parts.logins
    }

    pub(crate) fn rates(&self) -> &Rates {
        &self.handle.parts.rates
    }

    pub(crate) fn quotas(&self) -> &Arc<Quotas> {
        &self.handle.parts.quotas
    }

    pub(crate) fn stored(&self) -> &Stored {
        &self.handle.parts.stored
    }

    pub(crate) fn default_alias(&self) -> &OnceLock<Account> {
        &self.handle.parts.default_alias
    }

    pub(crate) fn flow(&self) -> &Flow {
        &self.handle.parts.flow
    }
}

impl fmt::Debug for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Service")
            .field("answers", &self.handle.answers)
            .finish_non_exhaustive()
    }
}
