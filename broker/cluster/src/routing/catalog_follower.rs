//! Propagates catalog changes to the data groups.
//!
//! A change is committed in group 0. The leader of each data group then proposes the part that
//! affects it, with the catalog's revision. Before that entry the group refuses plans made after
//! the change, and after it plans made against an older revision. So a change is in force
//! everywhere when its request returns. The same path closes a gap left by a crash.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::log::command::{Adopt, CatalogCommand};
use millrace_model::{Command, Fault, Proposal, Revision, Unavailable};

use tokio::time::Instant;

use crate::group::{Group, SURE_MAX};
use crate::raft::leadership::Leader;
use crate::routing::route::Route;

/// The delay before retrying after changes could not be proposed.
const RETRY: Duration = Duration::from_millis(200);

/// Group 0 drops the changes that all data groups have adopted in steps of this many revisions.
const NEWS_KEPT: u64 = 256;

/// Keeps `data` at the revision of `meta`, for as long as both live.
pub(crate) async fn follow(meta: Arc<Group>, data: Arc<Group>) {
    let mut catalog = meta.view().revision.subscribe();
    loop {
        let wanted = *catalog.borrow_and_update();
        let have = *data.view().revision.borrow();
        if wanted <= have {
            if catalog.changed().await.is_err() {
                return;
            }
            continue;
        }

        if !data.is_leader() {
            tokio::time::sleep(RETRY).await;
        } else if let Err(unavailable) = adopt(&meta, &data, have).await {
            tracing::debug!(group = %data.id(), %unavailable, "the group did not adopt the catalog");
            tokio::time::sleep(RETRY).await;
        }
    }
}

/// Proposes the catalog changes that `data` has not adopted. This node need not lead `meta`, so it
/// uses its local replicas of both groups. A new leader first applies all that its predecessors
/// have committed, or it would propose the same changes again.
async fn adopt(meta: &Group, data: &Group, have: Revision) -> Result<(), Unavailable> {
    if data.leader() != Leader::SoleVoter {
        data.linear(Instant::now() + SURE_MAX).await?;
    }
    let have = have.max(*data.view().revision.borrow());
    let news = news(meta, have, data.id())?;
    data.propose(Proposal::bare(Command::Adopt(news))).await?;
    Ok(())
}

fn news(meta: &Group, after: Revision, group: millrace_model::GroupId) -> Result<Adopt, Fault> {
    meta.applier()
        .call(|applier| applier.machine.updates(after, group))
}

/// Waits until every group of `data` has adopted `revision`.
///
/// # Errors
/// [`Unavailable::OutcomeUnknown`] on timeout: the change is committed, and will be adopted later.
pub(crate) async fn adopted(
    data: Vec<Arc<Route>>,
    revision: Revision,
    patience: Duration,
) -> Result<(), Unavailable> {
    let all = async {
        for group in data {
            let mut stands_at = group.adopted.subscribe();
            stands_at
                .wait_for(|stands_at| *stands_at >= revision)
                .await
                .map_err(|_| Unavailable::OutcomeUnknown)?;
        }
        Ok(())
    };
    tokio::time::timeout(patience, all)
        .await
        .unwrap_or(Err(Unavailable::OutcomeUnknown))
}

/// Periodically drops the catalog changes that every data group has adopted.
pub(crate) async fn forget(meta: Arc<Group>, data: impl Fn() -> Vec<Arc<Route>>) {
    let mut catalog = meta.view().revision.subscribe();
    let mut forgotten = Revision(0);
    while catalog.changed().await.is_ok() {
        let adopted = data()
            .iter()
            .map(|group| *group.adopted.borrow())
            .min()
            .unwrap_or_default();
        if adopted.0 < forgotten.0 + NEWS_KEPT || !meta.is_leader() {
            continue;
        }
        let forget = CatalogCommand::Forget { upto: adopted };
        if meta
            .propose(Proposal::bare(Command::from(forget)))
            .await
            .is_ok()
        {
            forgotten = adopted;
        }
    }
}
