//! Dry runs: the usual service over a private copy of the catalog, so that a change is checked by
//! exactly the code that would make it.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::admin::layout::{ClusterPlan, LayoutChange};
use millrace_model::catalog::{Movable, MoveRequest};
use millrace_model::log::command::Receive;
use millrace_model::ports::{
    CatalogCopy, ChangeError, ClusterStatus, LeasedEvent, MemberChange, Pieces, Relay,
};
use millrace_model::rollout::review::{ChangeVerdict, ReviewRequest};
use millrace_model::{
    BoxFuture, Catalog, ClusterAdmin, Command, Feature, GroupId, Outcome, PayloadRef, Proposal,
    Query, QueryResponse, QueueId, Refusal, ReplicatedLog, Unavailable,
};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use tokio::sync::OwnedSemaphorePermit;

use super::{Limits, Parts, Ports, Service, new_context};
use crate::base::feature::check_feature;
use crate::{
    ChangeRequest, ChangeStatus, Clock, Entropy, Impact, PluginTarget, Principal, ServiceError,
};

/// The refusal of every write that does not go to the catalog.
const CATALOG_ONLY: &str = "a dry run changes only its copy of the catalog";

/// The permissions that the requests of a dry run need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DryRunRights {
    /// Those of the real requests.
    Write,
    /// Only `get`, on each resource that the real request needs a permission for.
    Read,
}

impl Service {
    /// A service whose catalog changes are visible only to itself, and which writes nothing else.
    /// It starts from the current catalog, once the node has a free turn for a dry run.
    ///
    /// # Errors
    /// `upgrade_first`, or an availability error.
    pub async fn dry_run(&self, rights: DryRunRights) -> Result<Self, ServiceError> {
        let real = &self.parts;
        let clock = self.context.clock();
        let turn = Arc::clone(&real.dry_runs).acquire_owned().await;
        real.ports.log.fresh().await?;
        let plan_rights = (rights == DryRunRights::Read).then(|| real.ports.log.catalog());
        if let Some(catalog) = &plan_rights {
            check_feature(catalog, Feature::Projects, "a plan")?;
        }
        let dry_log = Arc::new(DryRunLog {
            real: real.ports.clone(),
            catalog: Mutex::new(real.ports.log.copy_catalog()),
            clock: clock.clone(),
            _turn: turn.expect("the semaphore is never closed"),
        });
        let ports = Ports {
            log: Arc::clone(&dry_log) as _,
            admin: dry_log,
            ..real.ports.clone()
        };
        let context = new_context(&ports, clock.clone(), Entropy::system(), Limits::default());
        let auth = real.auth.for_dry_run(plan_rights);
        let parts = Arc::new(Parts {
            is_dry_run: true,
            ..Parts::new(ports, auth, &mut Registry::default())
        });
        Ok(Self { context, parts })
    }

    /// Opens a change that has passed [`crate::Rollout::check_change`], with its members as the
    /// puts in `dry_run` have left them.
    ///
    /// # Errors
    /// `precondition_failed`, `change_open`, the refusal of a side, or an availability error.
    pub async fn open_change(
        &self,
        dry_run: Self,
        principal: Principal,
        request: ChangeRequest,
    ) -> Result<ChangeStatus, ServiceError> {
        let checked = dry_run
            .context
            .within(self.context.account())
            .log()
            .catalog();
        // Frees its turn.
        drop(dry_run);
        Box::pin(self.rollout().open_change(principal, request, &checked)).await
    }

    /// Judges a change whose new side the requests of `dry_run` have written.
    ///
    /// # Errors
    /// `forbidden`, `upgrade_first`, `overloaded`, a validation error, or an availability error.
    pub async fn review(
        &self,
        dry_run: Self,
        principal: Principal,
        request: ReviewRequest,
    ) -> Result<ChangeVerdict, ServiceError> {
        let planned = dry_run.context.full_catalog();
        // Frees its turn.
        drop(dry_run);
        Box::pin(self.rollout().review(principal, request, &planned)).await
    }

    /// Compares a subscription or topic with its form in `dry_run`, and starts a backtest of that.
    ///
    /// # Errors
    /// `forbidden`, `*_not_found` if either side lacks the target, or an availability error.
    pub async fn impact(
        &self,
        dry_run: &Self,
        principal: Principal,
        target: PluginTarget<'_>,
        last: Option<u64>,
    ) -> Result<Impact, ServiceError> {
        let planned = dry_run.context.within(self.context.account());
        let planned = planned.log().catalog();
        self.rollout()
            .impact(principal, target, planned, last)
            .await
    }
}

/// Reads from the real groups, and writes to a copy of the catalog.
struct DryRunLog {
    real: Ports,
    catalog: Mutex<Box<dyn CatalogCopy>>,
    clock: Clock,
    _turn: OwnedSemaphorePermit,
}

fn refuse<T: Send + 'static>() -> BoxFuture<'static, Result<T, Unavailable>> {
    Box::pin(ready(Err(Unavailable::NotReady(CATALOG_ONLY.to_owned()))))
}

impl ReplicatedLog for DryRunLog {
    fn commit(
        &self,
        _: GroupId,
        proposal: Proposal,
    ) -> BoxFuture<'_, Result<Outcome, Unavailable>> {
        let Command::Catalog(command) = proposal.command else {
            return refuse();
        };
        let outcome = self.catalog.lock().change(*command, self.clock.now());
        Box::pin(ready(outcome.map_err(Unavailable::from)))
    }

    fn relayed(&self, _: GroupId, _: Relay) -> BoxFuture<'_, Result<(), Unavailable>> {
        refuse()
    }

    fn receive(
        &self,
        _: GroupId,
        _: Receive,
        _: Duration,
    ) -> BoxFuture<'_, Result<Result<Vec<LeasedEvent>, Refusal>, Unavailable>> {
        refuse()
    }

    fn ready(
        &self,
        group: GroupId,
        queue: QueueId,
        wait: Duration,
    ) -> BoxFuture<'_, Result<Result<bool, Refusal>, Unavailable>> {
        self.real.log.ready(group, queue, wait)
    }

    fn query(
        &self,
        group: GroupId,
        query: Query,
    ) -> BoxFuture<'_, Result<QueryResponse, Unavailable>> {
        self.real.log.query(group, query)
    }

    fn payloads(
        &self,
        group: GroupId,
        places: Vec<PayloadRef>,
    ) -> BoxFuture<'_, Result<Vec<Bytes>, Unavailable>> {
        self.real.log.payloads(group, places)
    }

    fn fresh(&self) -> BoxFuture<'_, Result<(), Unavailable>> {
        Box::pin(ready(Ok(())))
    }

    fn catalog(&self) -> Arc<Catalog> {
        self.catalog.lock().current()
    }

    fn copy_catalog(&self) -> Box<dyn CatalogCopy> {
        self.real.log.copy_catalog()
    }

    fn data_groups(&self) -> Vec<GroupId> {
        self.real.log.data_groups()
    }

    /// Without groups: no other node has this catalog, so a change of rights waits for none.
    fn status(&self) -> ClusterStatus {
        ClusterStatus {
            groups: Vec::new(),
            ..self.real.log.status()
        }
    }
}

impl ClusterAdmin for DryRunLog {
    fn cluster_status(&self) -> BoxFuture<'_, ClusterStatus> {
        self.real.admin.cluster_status()
    }

    fn backup(&self) -> BoxFuture<'_, Result<Box<dyn Pieces>, Unavailable>> {
        refuse()
    }

    fn plan(&self, _: Option<LayoutChange>) -> BoxFuture<'_, Result<ClusterPlan, ChangeError>> {
        Box::pin(ready(Err(ChangeError::Conflict(CATALOG_ONLY.to_owned()))))
    }

    /// Nothing is copied, so any of the resources' groups will do.
    fn admit_move(
        &self,
        request: MoveRequest,
    ) -> BoxFuture<'_, Result<(Vec<Movable>, GroupId), ChangeError>> {
        let catalog = self.catalog();
        let resources = request.resources;
        let home = resources
            .first()
            .and_then(|resource| resource.place(&catalog).ok());
        let to = request.to.or(home.map(|(group, _)| group));
        Box::pin(ready(Ok((resources, to.unwrap_or(GroupId::DATA)))))
    }

    fn change_members(&self, _: MemberChange) -> BoxFuture<'_, Result<(), ChangeError>> {
        let refusal = ChangeError::Conflict(CATALOG_ONLY.to_owned());
        Box::pin(ready(Err(refusal)))
    }
}
