//! Proposes a tick on the leader, only when something is due.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use millrace_model::{Command, Proposal, Timestamp};

use crate::group::Group;
use crate::node::Node;

/// Longest sleep before the clock is read again, since it may drift from the timer.
const SLEEP_MAX: Duration = Duration::from_secs(60);

/// Retry delay after a tick could not be proposed.
const RETRY: Duration = Duration::from_millis(200);

/// Proposes ticks until the replica stops. Sleeps while nothing is due.
pub(crate) async fn run(node: Arc<Node>, group: Arc<Group>) {
    // A leader must start the clock even if nothing is due, so that the followers can adopt it.
    while group.clock().read().is_none() {
        if group.is_leader() {
            group.clock().started().await;
        } else {
            tokio::time::sleep(RETRY).await;
        }
    }

    let mut due = group.view().due.subscribe();
    loop {
        let at = {
            // The borrow is a lock, which orders the store with the applier's load.
            let at = due.borrow_and_update();
            group.view().ticker_at.store(at.0, Ordering::Relaxed);
            *at
        };

        let now = group.now();
        if at > now {
            let sleep = if at == Timestamp::MAX {
                None
            } else {
                Some(Duration::from_millis(at.since(now)))
            };
            tokio::select! {
                changed = due.changed() => if changed.is_err() { return },
                () = sleep_for(sleep) => {}
            }
            continue;
        }

        if !group.is_leader() || awaits_hold(&node, &group) || !tick(&group).await {
            tokio::time::sleep(RETRY).await;
        }
    }
}

/// Whether a tick could expire messages that a hold is about to protect.
fn awaits_hold(node: &Node, group: &Group) -> bool {
    let catalog = node.catalog();
    node.awaits_hold.load(Ordering::Relaxed)
        || (catalog.recovery.is_held() && *group.view().revision.borrow() < catalog.revision)
}

async fn sleep_for(sleep: Option<Duration>) {
    match sleep {
        // One millisecond more: the timer must not fire before the due time of the coarser clock.
        Some(sleep) => tokio::time::sleep(sleep.min(SLEEP_MAX) + Duration::from_millis(1)).await,
        None => std::future::pending().await,
    }
}

async fn tick(group: &Group) -> bool {
    let outcome = group.propose(Proposal::bare(Command::Tick)).await;
    if let Err(unavailable) = &outcome {
        tracing::debug!(group = %group.id(), %unavailable, "the tick was not applied");
    }
    outcome.is_ok()
}
