//! Dry runs: the usual service over a private copy of the catalog, so that a change is checked by
//! exactly the code that would make it.

use std::future::ready;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use millrace_model::admin::layout::{ClusterPlan, LayoutChange};
use millrace_model::catalog::{Movable, MoveRequest};
use millrace_model::log::command::Receive;
use millrace_model::ports::{
    CatalogCopy, ChangeError, MemberChange, Message, Pieces, Relay, Status,
};
use millrace_model::{
    Answer, BoxFuture, Catalog, ClusterAdmin, Command, GroupId, Outcome, PayloadRef, Proposal,
    Query, QueueId, Refusal, ReplicatedLog, Unavailable,
};
use prometheus_client::registry::Registry;
use tokio::sync::OwnedSemaphorePermit;

use super::{Limits, Parts, Ports, Service, new_context};
use crate::{Clock, Entropy, ServiceError};

/// The refusal of every write that does not go to the catalog.
const CATALOG_ONLY: &str = "a dry run changes only its copy of the catalog";

impl Service {
    /// A service whose catalog changes are visible only to itself, and which writes nothing else.
    /// It starts from the current catalog, once the node has a free turn for a dry run.
    ///
    /// # Errors
    /// An availability error.
    pub async fn dry_run(&self) -> Result<Self, ServiceError> {
        let real = &self.parts;
        let clock = self.context.clock();
        let turn = Arc::clone(&real.dry_runs).acquire_owned().await;
        real.ports.log.fresh().await?;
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
        let parts = Arc::new(Parts {
            is_dry_run: true,
            ..Parts::new(ports, real.auth.for_dry_run(), &mut Registry::default())
        });
        Ok(Self { context, parts })
    }
}

/// Reads from the real groups, and writes to a copy of the catalog.
struct DryRunLog {
    real: Ports,
    catalog: Mutex<Box<dyn CatalogCopy>>,
    clock: Clock,
    _turn: OwnedSemaphorePermit,
}

impl DryRunLog {
    fn copy(&self) -> MutexGuard<'_, Box<dyn CatalogCopy>> {
        self.catalog.lock().unwrap_or_else(PoisonError::into_inner)
    }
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
        let outcome = self.copy().change(*command, self.clock.now());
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
    ) -> BoxFuture<'_, Result<Result<Vec<Message>, Refusal>, Unavailable>> {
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

    fn query(&self, group: GroupId, query: Query) -> BoxFuture<'_, Result<Answer, Unavailable>> {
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
        self.copy().current()
    }

    fn copy_catalog(&self) -> Box<dyn CatalogCopy> {
        self.real.log.copy_catalog()
    }

    fn data_groups(&self) -> Vec<GroupId> {
        self.real.log.data_groups()
    }

    /// Without groups: no other node has this catalog, so a change of rights waits for none.
    fn status(&self) -> Status {
        Status {
            groups: Vec::new(),
            ..self.real.log.status()
        }
    }
}

impl ClusterAdmin for DryRunLog {
    fn cluster_status(&self) -> BoxFuture<'_, Status> {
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
        let (catalog, resources) = (self.catalog(), request.resources);
        let home = resources.first().and_then(|it| it.place(&catalog).ok());
        let to = request.to.or(home.map(|(group, _)| group));
        Box::pin(ready(Ok((resources, to.unwrap_or(GroupId::DATA)))))
    }

    fn change_members(&self, _: MemberChange) -> BoxFuture<'_, Result<(), ChangeError>> {
        let refusal = ChangeError::Conflict(CATALOG_ONLY.to_owned());
        Box::pin(ready(Err(refusal)))
    }
}
