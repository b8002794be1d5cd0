//! Commits a command in a group that this node leads.

use std::sync::Arc;

use futures::future::Either;
use millrace_model::log::command::{CatalogCommand, CatalogUpdate};
use millrace_model::{Command, GroupId, Outcome, Proposal, Revision, Unavailable};

use super::Node;
use crate::routing::catalog_follower;
use crate::routing::route::Route;

impl Node {
    /// Proposes the command immediately, so that the returned future does not hold it. Only a
    /// change of the catalog may be postponed.
    ///
    /// # Errors
    /// [`Unavailable`]; [`Unavailable::NoQuorum`] means that it is never appended.
    pub(crate) fn commit_here(
        &self,
        group: GroupId,
        proposal: Proposal,
    ) -> impl Future<Output = Result<Outcome, Unavailable>> + '_ {
        // An audit record precedes operations on one group, which must not wait for the others.
        // No data group adopts a scrub.
        let changes_catalog = match &proposal.command {
            Command::Catalog(command) => !matches!(
                **command,
                CatalogCommand::Note { .. }
                    | CatalogCommand::NoteRedo(_)
                    | CatalogCommand::NoteErasure(_)
                    | CatalogCommand::Scrub(_)
            ),
            _ => false,
        };
        let revision_before = changes_catalog.then(|| self.catalog.load().revision);

        let proposed = if self.lacks_space(group, &proposal) {
            Err(Unavailable::StorageFull)
        } else if changes_catalog && self.postponement.end().is_some() {
            Ok(Either::Right(Box::pin(async move {
                self.postponement.wait().await;
                self.meta.propose(proposal).await
            })))
        } else {
            self.group(group)
                .map(|group| Either::Left(group.propose(proposal)))
        };

        async move {
            let outcome = proposed?.await?;
            if let Some(before) = revision_before
                && !matches!(outcome, Outcome::Refused(_))
            {
                // Boxed, to keep the future small for commands that do not change the catalog.
                Box::pin(self.await_adoption(before)).await?;
            }
            Ok(outcome)
        }
    }

    /// Waits until the catalog's changes since `before` are in force in the data groups.
    async fn await_adoption(&self, before: Revision) -> Result<(), Unavailable> {
        let revision = self.catalog.load().revision;
        let mut routes = self.data_routes();
        routes.retain(|route| {
            // A request that changed nothing may be the retry of one that the group has missed.
            let after = if revision == before {
                *route.adopted.borrow()
            } else {
                before
            };
            if route.halted_at().is_some() {
                return false;
            }

            // An unavailable group is waited for only if the changes concern it.
            let is_available = self.unavailable_reason(&route.status()).is_none();
            is_available || self.concerns(route, after)
        });

        catalog_follower::adopted(routes, revision, self.options.commit_timeout).await
    }

    /// Whether a change after revision `after` affects a topic or queue of a group.
    fn concerns(&self, group: &Arc<Route>, after: Revision) -> bool {
        let updates = self
            .meta
            .applier()
            .call(|applier| applier.machine.updates(after, group.id()));
        let catalog = self.catalog();

        // Changes of the format and recoveries go to all groups. If the updates cannot be read, the
        // group is assumed to be affected.
        let is_general = |change: &CatalogUpdate| {
            matches!(
                change,
                CatalogUpdate::Format { .. } | CatalogUpdate::Recovery(_)
            )
        };
        if !updates.is_ok_and(|updates| updates.changes.iter().all(is_general)) {
            return true;
        }

        let mut topic_routes = catalog.topics.values();
        topic_routes.any(|route| route.topic.group == group.id() && route.since > after)
    }
}
