//! [`Service`]: creates the parts of the service, and binds them to the context of a request.

pub(crate) mod dry_run;

use std::fmt;
use std::sync::Arc;

use millrace_model::catalog::ProjectRecord;
use millrace_model::{
    Account, ClusterAdmin, Feature, Name, NodeReports, ReplicatedLog, Router, Watch, limit,
};
use prometheus_client::registry::Registry;
use tokio::sync::Semaphore;

use crate::admin::AdminState;
use crate::auth::AuthState;
use crate::base::feature::check_feature;
use crate::catalog::CatalogState;
use crate::jobs::JobsState;
use crate::limits::memory::admission::RequestBudgets;
use crate::limits::quotas::{self, Quotas};
use crate::messaging::MessagingState;
use crate::messaging::metrics::Metrics;
use crate::observe::{ObserveState, Sources};
use crate::rollout::RolloutState;
use crate::{
    Admin, Auth, Backtests, CatalogApi, ClientConnection, Clock, Context, Entropy, Jobs,
    MemoryBudget, Messaging, Observe, Principal, Rollout, ServiceError, ServiceHandle,
    ShippedPlugins,
};

/// How much load a node accepts. The defaults suit most uses; each can be lowered.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum number of concurrent publishes, sends, uploads and configuration changes. Receives,
    /// acks and the operator's requests are never refused, because they free resources.
    pub requests: usize,
    /// Maximum bytes of request bodies and their plans in memory; further requests are refused.
    pub request_bytes: usize,
    /// Maximum bytes of large responses that clients have not read yet. Beyond it a request waits,
    /// and is then refused.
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
    /// The plugin versions that need no upload. The router must be able to load them.
    pub shipped: ShippedPlugins,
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

/// The service of one node: a [`Context`] and the parts that work in it. Cheap to clone.
///
/// A new service sees all accounts as one catalog. [`Service::enter`] scopes it to one account.
#[derive(Clone)]
pub struct Service {
    context: Context,
    parts: Arc<Parts>,
}

struct Parts {
    auth: Arc<AuthState>,
    messaging: Arc<MessagingState>,
    catalog: Arc<CatalogState>,
    rollout: Arc<RolloutState>,
    jobs: Arc<JobsState>,
    observe: Arc<ObserveState>,
    admin: Arc<AdminState>,
    quotas: Arc<Quotas>,
    /// Kept to create the service of a dry run.
    ports: Ports,
    dry_runs: Arc<Semaphore>,
    is_dry_run: bool,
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
        let context = new_context(&ports, clock, entropy, limits);
        let auth = AuthState::new(&ports.reports);
        let parts = Arc::new(Parts::new(ports, auth, registry));
        Self { context, parts }
    }

    /// The service for a request of `principal`, scoped to the `requested` account or else to the
    /// user's own. The request counts against the user's quotas until the last clone is dropped.
    ///
    /// # Errors
    /// `rate_limited`, `quota_exceeded`.
    pub fn enter(
        &self,
        principal: Principal,
        requested: Option<Account>,
        connection: &ClientConnection,
    ) -> Result<Self, ServiceError> {
        let Some(user) = self.auth().user_of(principal) else {
            return Ok(self.with(self.context.within(requested.unwrap_or_default())));
        };
        let account = requested.or(user.account()).unwrap_or_default();
        let limited = quotas::of(&self.context.full_catalog(), &user, account);
        // A dry run counts as one request, which has been admitted already.
        if limited.is_empty() || self.parts.is_dry_run {
            return Ok(self.with(self.context.within(account)));
        }
        let request = self.parts.quotas.admit(limited, connection)?;
        Ok(self.with(self.context.metered(request).within(account)))
    }

    /// This service for a verified webhook, which counts against its account's limits.
    ///
    /// # Errors
    /// `rate_limited`, `quota_exceeded`.
    pub fn for_webhook(&self, connection: &ClientConnection) -> Result<Self, ServiceError> {
        let limited = quotas::of_account(&self.context.full_catalog(), self.context.account());
        let limited = Vec::from_iter(limited);
        let request = self.parts.quotas.admit(limited, connection)?;
        Ok(self.with(self.context.metered(request)))
    }

    /// This service for one step of the link or push with this full name, which counts against its
    /// account's `bytes_per_second`.
    #[must_use]
    pub fn for_job(&self, name: &Name) -> Self {
        let account = name.account().unwrap_or_default();
        let job = self
            .parts
            .quotas
            .for_job(&self.context.full_catalog(), account);
        self.with(self.context.metered(job))
    }

    /// This service for a request whose put stores `record` with its resource.
    ///
    /// # Errors
    /// `upgrade_first`.
    pub fn for_project(&self, record: ProjectRecord) -> Result<Self, ServiceError> {
        check_feature(&self.context.full_catalog(), Feature::Projects, "a project")?;
        Ok(self.with(self.context.for_project(record)))
    }

    /// This service with a response budget of its own, so that its slow readers delay no others.
    #[must_use]
    pub fn isolated(&self, response_bytes: usize) -> Self {
        self.with(self.context.isolated(response_bytes))
    }

    fn with(&self, context: Context) -> Self {
        let parts = Arc::clone(&self.parts);
        Self { context, parts }
    }

    /// The account, clock, memory budgets and stop signal.
    #[must_use]
    pub fn context(&self) -> &Context {
        &self.context
    }

    /// Authentication and authorization; keys, resource policies and the audit log.
    #[must_use]
    pub fn auth(&self) -> Auth<'_> {
        ServiceHandle::new(&self.context, &self.parts.auth)
    }

    /// Publishing, sending, receiving and settling; access to stored events.
    #[must_use]
    pub fn messaging(&self) -> Messaging<'_> {
        ServiceHandle::new(&self.context, &self.parts.messaging)
    }

    /// Named resources (topics, queues, users, alarms and others), subscriptions and plugins.
    #[must_use]
    pub fn catalog(&self) -> CatalogApi<'_> {
        ServiceHandle::new(&self.context, &self.parts.catalog)
    }

    /// Trials, backtests, deployments and redos of plugin versions.
    #[must_use]
    pub fn rollout(&self) -> Rollout<'_> {
        ServiceHandle::new(&self.context, &self.parts.rollout)
    }

    /// Cursors, schedules, redrives and the deletion of idle queues.
    #[must_use]
    pub fn jobs(&self) -> Jobs<'_> {
        ServiceHandle::new(&self.context, &self.parts.jobs)
    }

    /// Stats, diagnoses, explanations, plugin logs and alarms.
    #[must_use]
    pub fn observe(&self) -> Observe<'_> {
        ServiceHandle::new(&self.context, &self.parts.observe)
    }

    /// Readiness, cluster membership and backups.
    #[must_use]
    pub fn admin(&self) -> Admin<'_> {
        ServiceHandle::new(&self.context, &self.parts.admin)
    }
}

fn new_context(ports: &Ports, clock: Clock, entropy: Entropy, limits: Limits) -> Context {
    let log = Arc::clone(&ports.log);
    let router = Arc::clone(&ports.router);
    let admission = RequestBudgets::new(limits.requests, limits.request_bytes);
    let responses = MemoryBudget::new(limits.answer_bytes);
    let shipped = ports.shipped;
    Context::new(log, router, shipped, clock, entropy, admission, responses)
}

impl Parts {
    fn new(ports: Ports, auth: AuthState, registry: &mut Registry) -> Self {
        let reports = &ports.reports;
        let watch = &ports.watch;
        let metrics = Arc::new(Metrics::new(registry));

        let auth = Arc::new(auth);
        let messaging = MessagingState::new(&auth, &metrics, reports, watch);
        let catalog = CatalogState::new(&auth, &messaging, reports, &ports.admin);
        let rollout = RolloutState::new(
            &auth,
            &messaging,
            &catalog,
            reports,
            watch,
            &ports.backtests,
        );
        let jobs = JobsState::new(&auth, &messaging, &catalog, &rollout, &metrics);
        let sources = Sources {
            reports,
            watch,
            cluster: &ports.admin,
        };

        Self {
            observe: ObserveState::new(&auth, &messaging, &catalog, &jobs, &metrics, sources),
            admin: AdminState::new(&auth, &ports.admin),
            auth,
            messaging,
            catalog,
            rollout,
            jobs,
            quotas: Arc::default(),
            ports,
            dry_runs: Arc::new(Semaphore::new(limit::DRY_RUNS_MAX)),
            is_dry_run: false,
        }
    }
}

impl fmt::Debug for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Service").field(&self.context).finish()
    }
}
