//! Monitoring: stats, node reports, diagnoses, explanations, plugin logs and alarms.
//!
//! - Stats: `reports` collects them from all nodes, and `history` serves them. `survey` reads those
//!   of a whole account in one pass, for `ranking` and the diagnosis.
//! - Problems: `alarms` evaluates users' rules on the stats, and `diagnosis` applies built-in ones.
//!   `field_changes` and `retention` supply further facts.
//! - One event: `explain` builds its `explanation`, with `timeline` and `follow` for its messages.
//! - Recent activity of all nodes: `plugin_log`, `push_attempts`, `webhook_refusals` and `links`.

pub(crate) mod alarms;
pub(crate) mod diagnosis;
pub(crate) mod explain;
pub(crate) mod explanation;
mod field_changes;
mod follow;
pub(crate) mod history;
mod links;
pub(crate) mod live_streams;
pub(crate) mod plugin_log;
pub(crate) mod push_attempts;
pub(crate) mod ranking;
pub(crate) mod reports;
pub(crate) mod retention;
mod survey;
mod timeline;
pub(crate) mod webhook_refusals;

use std::sync::Arc;

use millrace_model::{ClusterAdmin, NodeReports, Revision, Watch};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::auth::AuthState;
use crate::catalog::CatalogState;
use crate::context::part::OwnedPart;
use crate::jobs::JobsState;
use crate::messaging::MessagingState;
use crate::messaging::metrics::Metrics;
use crate::{Auth, CatalogApi, Jobs, Messaging, Principal, ServiceHandle};
use alarms::Shares;
use live_streams::LiveStreams;

/// Stats, diagnoses, explanations, plugin logs and alarms.
pub type Observe<'a> = ServiceHandle<'a, ObserveState>;

/// The state of [`Observe`], and the handles that it uses.
pub struct ObserveState {
    auth: Arc<AuthState>,
    messaging: Arc<MessagingState>,
    catalog: Arc<CatalogState>,
    jobs: Arc<JobsState>,
    metrics: Arc<Metrics>,
    reports: Arc<dyn NodeReports>,
    watch: Arc<dyn Watch>,
    cluster: Arc<dyn ClusterAdmin>,
    surveys: survey::Surveys,
    plugin_runs: reports::plugin_runs::RecentRuns,
    early_drops: reports::early_drops::EarlyDrops,
    field_changes: field_changes::FieldChanges,
    live_streams: Arc<LiveStreams>,
    /// Limits the requests that wait for plugin log lines.
    log_readers: Semaphore,
    /// Held by the request that evaluates alarms.
    alarm_checks: Semaphore,
    /// How many objects each alarm may watch, cached for one revision of the catalog.
    alarm_shares: Mutex<(Option<Revision>, Arc<Shares>)>,
}

/// The ports from which [`Observe`] reads the state of the cluster.
#[derive(Clone, Copy)]
pub(crate) struct Sources<'a> {
    pub(crate) reports: &'a Arc<dyn NodeReports>,
    pub(crate) watch: &'a Arc<dyn Watch>,
    pub(crate) cluster: &'a Arc<dyn ClusterAdmin>,
}

impl ObserveState {
    pub(crate) fn new(
        auth: &Arc<AuthState>,
        messaging: &Arc<MessagingState>,
        catalog: &Arc<CatalogState>,
        jobs: &Arc<JobsState>,
        metrics: &Arc<Metrics>,
        sources: Sources<'_>,
    ) -> Arc<Self> {
        let Sources {
            reports,
            watch,
            cluster,
        } = sources;

        Arc::new(Self {
            auth: Arc::clone(auth),
            messaging: Arc::clone(messaging),
            catalog: Arc::clone(catalog),
            jobs: Arc::clone(jobs),
            metrics: Arc::clone(metrics),
            reports: Arc::clone(reports),
            watch: Arc::clone(watch),
            cluster: Arc::clone(cluster),
            surveys: survey::Surveys::default(),
            plugin_runs: reports::plugin_runs::RecentRuns::default(),
            early_drops: reports::early_drops::EarlyDrops::default(),
            field_changes: field_changes::FieldChanges::default(),
            live_streams: Arc::default(),
            log_readers: Semaphore::new(plugin_log::READERS_MAX),
            alarm_checks: Semaphore::new(1),
            alarm_shares: Mutex::default(),
        })
    }
}

impl<'a> Observe<'a> {
    fn auth(self) -> Auth<'a> {
        ServiceHandle::new(self.context, &self.state.auth)
    }

    fn messaging(self) -> Messaging<'a> {
        ServiceHandle::new(self.context, &self.state.messaging)
    }

    fn catalog(self) -> CatalogApi<'a> {
        ServiceHandle::new(self.context, &self.state.catalog)
    }

    fn jobs(self) -> Jobs<'a> {
        ServiceHandle::new(self.context, &self.state.jobs)
    }

    /// Returns this part in the scope that `principal` sees: all accounts for an operator in the
    /// default account, and otherwise the request's account.
    fn scoped_for(self, principal: Principal) -> OwnedPart<ObserveState> {
        if principal.who.is_user() || !self.context.account().is_default() {
            return self.owned();
        }
        self.with(&self.context.unscoped()).owned()
    }
}
