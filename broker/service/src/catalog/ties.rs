//! Hides the controller's placement from requests that need several resources in one group.

use std::time::Duration;

use millrace_model::catalog::Movable;
use millrace_model::command::CatalogCommand;
use millrace_model::{Catalog, Command, GroupId, Name, Proposal, Refusal, limit};
use tokio::time::Instant;

use super::CatalogApi;
use crate::Principal;
use crate::base::backoff::wait;
use crate::base::error::ServiceError;

/// How long a request waits for moves.
const ARRIVAL_MAX: Duration = Duration::from_secs(20);

/// The resource, followed by all that must move with it.
pub(super) fn with_ties(catalog: &Catalog, resource: &Movable) -> Result<Vec<Movable>, Refusal> {
    let mut all = Vec::from_iter(catalog.tied(resource.clone()));
    if all.len() > limit::MOVE_QUEUES_MAX {
        return Err(Refusal::LimitReached(
            "topics and queues that must move together".to_owned(),
            limit::MOVE_QUEUES_MAX as u64,
        ));
    }
    all.sort_by_key(|it| it != resource);
    Ok(all)
}

fn are_together(catalog: &Catalog, resources: &[Movable]) -> bool {
    let mut home = None;
    resources
        .iter()
        .filter_map(|it| it.place(catalog).ok())
        .all(|(group, moving)| moving.is_none() && *home.get_or_insert(group) == group)
}

/// Whether the controller has resources in several groups.
fn is_spread(catalog: &Catalog) -> bool {
    catalog.layout.balancing.is_some() && catalog.placement.groups().nth(1).is_some()
}

impl CatalogApi<'_> {
    pub(super) async fn commit_move(
        self,
        principal: Principal,
        resources: Vec<Movable>,
        to: GroupId,
    ) -> Result<(), ServiceError> {
        let command = self
            .auth()
            .by(principal, CatalogCommand::Move { resources, to });
        Ok(self
            .context
            .commit_any(GroupId::CATALOG, Proposal::bare(command), |_| Some(()))
            .await??)
    }

    /// Waits until resources, given by their full names, rest in one group.
    pub(super) async fn await_together(self, resources: &[Movable]) -> bool {
        let (until, mut attempt) = (Instant::now() + ARRIVAL_MAX, 0);
        while Instant::now() < until && !self.is_dry_run() {
            if self
                .context
                .unscoped()
                .fresh()
                .await
                .is_ok_and(|it| are_together(&it, resources))
            {
                return true;
            }
            attempt += 1;
            wait(attempt).await;
        }
        false
    }

    /// After a change of `resource`, gives the controller time to gather what is now tied to it.
    pub(super) async fn await_ties(self, resource: Movable) {
        let (catalog, resource) = (
            self.context.full_catalog(),
            resource.full(self.context.account()),
        );
        if !is_spread(&catalog) {
            return;
        }
        let mut tied = catalog.ties(&resource);
        tied.push(resource);
        if tied.len() > 1 && !are_together(&catalog, &tied) {
            self.await_together(&tied).await;
        }
    }

    /// Brings two queues into one group, if the controller may have separated them.
    pub(crate) async fn bring_together(self, queues: [&Name; 2]) -> Result<(), ServiceError> {
        let (catalog, context) = (self.context.full_catalog(), self.context.unscoped());
        let both = queues.map(|it| Movable::Queue(it.full(self.context.account())));
        if !is_spread(&catalog)
            || are_together(&catalog, &both)
            || both[0].name().account() != both[1].name().account()
        {
            return Ok(());
        }
        for queue in both.chunks(1) {
            self.await_together(queue).await;
        }
        let catalog = context.fresh().await?;
        if !are_together(&catalog, &both) {
            let (to, _) = both[1].place(&catalog)?;
            self.with(&context)
                .commit_move(Principal::BROKER, with_ties(&catalog, &both[0])?, to)
                .await?;
            if let (_, Some(moving)) = both[0].place(&context.full_catalog())?
                && self.is_dry_run()
            {
                let revision = moving.revision;
                for step in [
                    CatalogCommand::Leave { revision },
                    CatalogCommand::EndMove { revision },
                ] {
                    context
                        .log()
                        .commit(GroupId::CATALOG, Proposal::bare(Command::from(step)))
                        .await?;
                }
            }
            self.await_together(&both).await;
        }
        Ok(())
    }

    /// A dry run has no groups, so nothing moves by itself.
    fn is_dry_run(self) -> bool {
        self.context.log().status().groups.is_empty()
    }
}
