//! The context of a request: its account scope, and its access to the replicated log.
//!
//! Commands and queries of all parts of the service pass through here. A scoped context sees only
//! its account's resources (`scope`), requests follow a queue that moves (`locate`), and deliveries
//! to other groups keep their order (`fifo_order`) and their queues' limits (`vacancies`).

mod catalog;
pub(crate) mod commit;
pub(crate) mod fifo_order;
pub(crate) mod idempotency;
pub(crate) mod leadership;
mod leases;
pub(crate) mod locate;
mod moves;
pub(crate) mod part;
mod plugins;
mod scope;
pub(crate) mod vacancies;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use millrace_model::catalog::{ProjectRecord, Topic};
use millrace_model::config::link::ClusterTag;
use millrace_model::observe::plugin_log::{LogQuery, NodeLog};
use millrace_model::ports::ByNode;
use millrace_model::{
    Account, Catalog, FormatVersion, NodeReports, ReplicatedLog, Revision, Router, Unavailable,
};
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::limits::memory::admission::{Payer, RequestBudgets};
use crate::limits::quotas::InFlightRequest;
use crate::{
    Clock, Entropy, Holder, MemoryBudget, MemoryReservation, Permit, ServiceError, ShippedPlugin,
    ShippedPlugins,
};
use scope::AccountScope;

/// The handles that every part of the service needs. Cheap to clone.
///
/// A new context is unscoped: it sees all accounts as one catalog with full names. A scoped one
/// sees a single account, with the names that the account uses.
#[derive(Clone)]
pub struct Context {
    budgets: Arc<Budgets>,
    scope: Scope,
}

#[derive(Clone)]
enum Scope {
    AllAccounts,
    DefaultAccount,
    Account(Arc<AccountScope>),
}

/// The limits that work in a context counts against, and the project that its puts record. Most
/// requests have no quota and no project, and share one instance.
struct Budgets {
    node: Arc<Node>,
    responses: MemoryBudget,
    request: Option<InFlightRequest>,
    /// The project, and the budgets that these replace. Holding those keeps the request counted.
    project: Option<(ProjectRecord, Arc<Budgets>)>,
}

/// Shared by all contexts of a node.
struct Node {
    log: Arc<dyn ReplicatedLog>,
    router: Arc<dyn Router>,
    shipped: ShippedPlugins,
    clock: Clock,
    entropy: Entropy,
    admission: RequestBudgets,
    default_scope: AccountScope,
    /// The scopes of the other accounts that requests have named.
    scopes: RwLock<BTreeMap<Account, Arc<AccountScope>>>,
    repair_locks: vacancies::RepairLocks,
    /// Becomes true once, when the node stops.
    stopping: watch::Sender<bool>,
}

impl Context {
    pub(crate) fn new(
        log: Arc<dyn ReplicatedLog>,
        router: Arc<dyn Router>,
        shipped: ShippedPlugins,
        clock: Clock,
        entropy: Entropy,
        admission: RequestBudgets,
        responses: MemoryBudget,
    ) -> Self {
        let default_scope = AccountScope::new(Account::DEFAULT, log.clone(), router.clone());
        let node = Arc::new(Node {
            log,
            router,
            shipped,
            clock,
            entropy,
            admission,
            default_scope,
            scopes: RwLock::default(),
            repair_locks: vacancies::RepairLocks::default(),
            stopping: watch::Sender::new(false),
        });

        let budgets = Arc::new(Budgets {
            node,
            responses,
            request: None,
            project: None,
        });
        let scope = Scope::AllAccounts;
        Self { budgets, scope }
    }

    /// Returns this context with a response budget of its own, so that its slow readers delay no
    /// others.
    pub(crate) fn isolated(&self, response_bytes: usize) -> Self {
        self.with_budgets(MemoryBudget::new(response_bytes), None)
    }

    /// Returns this context for a request that counts against quotas until the last clone is
    /// dropped.
    pub(crate) fn metered(&self, request: InFlightRequest) -> Self {
        self.with_budgets(self.responses().clone(), Some(request))
    }

    /// Returns this context for work that outlives its request, and must not hold that one's quota.
    pub(crate) fn detached(&self) -> Self {
        self.with_budgets(self.responses().clone(), None)
    }

    /// Returns this context for a request that writes a resource of a project.
    pub(crate) fn for_project(&self, record: ProjectRecord) -> Self {
        let budgets = Arc::new(Budgets {
            node: Arc::clone(&self.budgets.node),
            responses: self.responses().clone(),
            request: None,
            project: Some((record, Arc::clone(&self.budgets))),
        });
        let scope = self.scope.clone();
        Self { budgets, scope }
    }

    /// Returns the project record that a put in this context stores.
    pub(crate) fn project(&self) -> Option<&ProjectRecord> {
        self.budgets.project.as_ref().map(|(record, _)| record)
    }

    fn with_budgets(&self, responses: MemoryBudget, request: Option<InFlightRequest>) -> Self {
        let budgets = Arc::new(Budgets {
            node: Arc::clone(&self.budgets.node),
            responses,
            request,
            project: None,
        });
        let scope = self.scope.clone();
        Self { budgets, scope }
    }

    /// Returns this context scoped to an account, which need not exist.
    pub(crate) fn within(&self, account: Account) -> Self {
        let scope = if account.is_default() {
            Scope::DefaultAccount
        } else {
            Scope::Account(self.node().scope_of(account))
        };
        let budgets = Arc::clone(&self.budgets);
        Self { budgets, scope }
    }

    /// Returns this context for all accounts at once.
    pub(crate) fn unscoped(&self) -> Self {
        Self {
            budgets: Arc::clone(&self.budgets),
            scope: Scope::AllAccounts,
        }
    }

    fn node(&self) -> &Node {
        &self.budgets.node
    }

    fn scope(&self) -> Option<&AccountScope> {
        match &self.scope {
            Scope::AllAccounts => None,
            Scope::DefaultAccount => Some(&self.node().default_scope),
            Scope::Account(scope) => Some(scope),
        }
    }

    /// Returns the account of the request; the default account if the context is unscoped.
    #[must_use]
    pub fn account(&self) -> Account {
        self.scope().map_or(Account::DEFAULT, AccountScope::account)
    }

    /// Returns the replicated log as the account sees it.
    pub(crate) fn log(&self) -> &dyn ReplicatedLog {
        match self.scope() {
            Some(scope) => scope,
            None => &*self.node().log,
        }
    }

    /// Returns the router as the account sees it.
    pub(crate) fn router(&self) -> &dyn Router {
        match self.scope() {
            Some(scope) => scope,
            None => &*self.node().router,
        }
    }

    /// Returns the plugin versions that are part of the binary.
    pub(crate) fn shipped(&self) -> &'static [ShippedPlugin] {
        (self.node().shipped)()
    }

    /// Collects the log lines of the account's plugins from `reports`.
    pub(crate) async fn logs_by_node(
        &self,
        reports: &dyn NodeReports,
        query: LogQuery,
    ) -> ByNode<NodeLog> {
        match self.scope() {
            Some(scope) => scope.plugin_logs(reports, query).await,
            None => reports.plugin_logs(query).await,
        }
    }

    /// Returns this node's copy of the catalog of all accounts.
    pub(crate) fn full_catalog(&self) -> Arc<Catalog> {
        self.node().log.catalog()
    }

    /// Returns the revision of the catalog at this node. Every effective change raises it.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.full_catalog().revision
    }

    /// Returns the format version of the cluster, which determines the features that all nodes
    /// support.
    #[must_use]
    pub fn format(&self) -> FormatVersion {
        self.full_catalog().version
    }

    /// Identifies the cluster to links.
    ///
    /// # Errors
    /// `no_quorum` before the cluster has formed.
    pub fn cluster_tag(&self) -> Result<ClusterTag, ServiceError> {
        Ok(self.node().log.cluster_tag().ok_or(Unavailable::NoQuorum)?)
    }

    /// Returns the number of this node.
    #[must_use]
    pub fn node_number(&self) -> u64 {
        self.node().log.status().node
    }

    /// Returns the node that this one forwards the topic's publishes to, if any.
    #[must_use]
    pub fn topic_leader(&self, topic: &Topic) -> Option<u64> {
        self.node().log.remote_leader(topic.group)
    }

    /// Returns the node that this one forwards the queue's requests to. Partitions have several.
    #[must_use]
    pub fn queue_leader(&self, name: &str) -> Option<u64> {
        let queue = self
            .known_queue(name)
            .filter(|queue| !queue.is_partitioned())?;
        self.node().log.remote_leader(queue.group)
    }

    /// Returns the version of the link with this full name, as far as this node knows.
    #[must_use]
    pub fn link_version(&self, name: &millrace_model::Name) -> Option<millrace_model::Revision> {
        Some(self.full_catalog().links.get(name)?.settings.version)
    }

    /// Rejects a request from a link of this cluster.
    ///
    /// # Errors
    /// `link_to_itself`.
    pub fn check_other_cluster(&self, other: ClusterTag) -> Result<(), ServiceError> {
        if other != self.cluster_tag()? {
            return Ok(());
        }
        Err(ServiceError::problem(
            "",
            "link_to_itself",
            "the link leads to its own cluster: correct its URLs, or use a subscription",
        ))
    }

    /// Returns the wall clock.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.node().clock
    }

    /// Returns the source of random numbers and ids.
    #[must_use]
    pub fn entropy(&self) -> &Entropy {
        &self.node().entropy
    }

    /// Returns the memory budget for responses that clients have not read yet.
    #[must_use]
    pub fn responses(&self) -> &MemoryBudget {
        &self.budgets.responses
    }

    /// Takes memory for a response from the share of this context's account.
    ///
    /// # Errors
    /// `overloaded`.
    pub async fn charge(&self, bytes: usize) -> Result<MemoryReservation, ServiceError> {
        let holder = Holder::account(self.account());
        self.responses().take(holder, bytes).await
    }

    /// Admits a request that brings data to the node, within the share of `account`.
    ///
    /// # Errors
    /// `overloaded`.
    pub fn admit(&self, account: Account) -> Result<Permit, ServiceError> {
        self.node().admission.admit(self.payer(account))
    }

    /// Admits a request that uploads a component. Components have a memory budget of their own.
    ///
    /// # Errors
    /// `overloaded`.
    pub fn admit_component(&self, account: Account) -> Result<Permit, ServiceError> {
        self.node().admission.admit_component(self.payer(account))
    }

    fn payer(&self, account: Account) -> Payer {
        if self.full_catalog().accounts.is_empty() {
            Payer::Sole
        } else {
            Payer::Shared(account)
        }
    }

    /// Counts events of these sizes against the byte rate limits of the request's user.
    ///
    /// # Errors
    /// `rate_limited`.
    pub(crate) fn take_bytes(
        &self,
        sizes: impl Iterator<Item = usize>,
    ) -> Result<(), ServiceError> {
        match &self.budgets.request {
            Some(request) => request.take_bytes(sizes.sum()),
            None => Ok(()),
        }
    }

    /// Makes current and future waiting requests return at once. Called when the node stops.
    pub fn stop(&self) {
        self.node().stopping.send_replace(true);
    }

    /// Returns whether [`Self::stop`] has been called.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        *self.node().stopping.borrow()
    }

    /// Resolves when [`Self::stop`] has been called.
    pub async fn stopped(&self) {
        let mut stopping = self.node().stopping.subscribe();
        // The sender lives as long as the context, which this borrows.
        let _ = stopping.wait_for(|stopping| *stopping).await;
    }
}

impl Node {
    fn scope_of(&self, account: Account) -> Arc<AccountScope> {
        let scopes = self.scopes.read();
        if let Some(scope) = scopes.get(&account) {
            return Arc::clone(scope);
        }
        drop(scopes);

        let log = Arc::clone(&self.log);
        let router = Arc::clone(&self.router);
        let scope = Arc::new(AccountScope::new(account, log, router));

        let catalog = self.log.catalog();
        // Requests for accounts that do not exist must not use up memory.
        if catalog.account(account).is_some() {
            let mut scopes = self.scopes.write();
            scopes.retain(|account, _| catalog.account(*account).is_some());
            scopes.insert(account, Arc::clone(&scope));
        }
        scope
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context")
            .field("account", &self.account())
            .field("responses", self.responses())
            .finish_non_exhaustive()
    }
}
