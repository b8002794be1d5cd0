//! Relays deliveries from the outbox of one data group to another group. It runs on the leader of
//! the source group.
//!
//! Each outbox has a relay, which sleeps until the outbox has deliveries. The relay commits
//! them in the target group, and then removes them from the outbox. A step with an unknown outcome
//! is repeated, and the target group ignores duplicates. So it does not matter which node relays,
//! or that two do for a moment.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use millrace_machine::OutboxBatch;
use millrace_model::log::command::Delivered;
use millrace_model::{Command, Fault, Feature, Outcome, Proposal, Refusal, Unavailable};
use tokio::time::Instant;

use crate::group::Group;
use crate::node::Node;
use crate::node::request::commit_once;
use crate::routing::route::Route;

/// Retry delay after a failed relay.
const RETRY: Duration = Duration::from_millis(100);

/// Interval at which a follower rechecks whether it leads.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Longest wait for the target group to adopt the catalog before retrying.
const ADOPT_MAX: Duration = Duration::from_secs(1);

/// Runs a relay for each group to which `home` has ever delivered.
pub(crate) async fn run(node: Arc<Node>, home: Arc<Group>) {
    let mut outboxes = home.view().outboxes.subscribe();
    let mut targets = BTreeSet::new();
    let mut relays = FuturesUnordered::new();
    loop {
        for to in outboxes.borrow_and_update().keys() {
            if let Some(route) = node.possible_routes().get(to.0 as usize)
                && targets.insert(*to)
            {
                relays.push(relay(&node, &home, route));
            }
        }
        tokio::select! {
            _ = outboxes.changed() => {}
            Some(()) = relays.next() => {}
        }
    }
}

/// Relays deliveries from `home` to `to` until the replica stops. Sleeps while the outbox is empty.
async fn relay(node: &Node, home: &Group, to: &Route) {
    let mut outbox = home.view().outboxes.subscribe();
    loop {
        outbox.mark_unchanged();
        if home.view().outbox(to.id()).rows() == 0 {
            if outbox.changed().await.is_err() {
                return;
            }
            continue;
        }
        if !home.is_leader() {
            let now = home.leader();
            let until = Instant::now() + RECHECK_INTERVAL;
            home.leadership().change(now, until).await;
        } else if let Err(unavailable) = carry(node, home, to).await {
            tracing::debug!(
                from = %home.id(), to = %to.id(), %unavailable,
                "deliveries are not relayed yet"
            );
            tokio::time::sleep(RETRY).await;
        }
    }
}

/// Relays until the outbox is empty. While one batch is committed in `to`, the previous one is
/// removed from `home`.
async fn carry(node: &Node, home: &Group, to: &Route) -> Result<(), Unavailable> {
    let mut taken = home.view().outbox(to.id()).first - 1;
    loop {
        resumed(node.route(home.id())?).await;
        let batch = home
            .applier()
            .call(|applier| applier.machine.next_outbox_batch(to.id(), taken))?;
        let is_done = batch.is_none() && home.view().outbox(to.id()).first > taken;
        if is_done {
            return Ok(());
        }
        let deliver = async {
            match batch {
                Some(batch) => deliver(node, home, to, batch).await,
                None => Ok(taken),
            }
        };
        let (delivered, dropped) = tokio::join!(deliver, forget(home, to, taken));
        dropped?;
        taken = delivered?;
    }
}

/// Waits while a backup has paused the relays. The pause expires if the backup's node fails.
async fn resumed(home: &Route) {
    let mut paused = home.relays_paused.subscribe();
    let until = *paused.borrow();
    if let Some(until) = until {
        let _ = tokio::time::timeout_at(until, paused.wait_for(Option::is_none)).await;
    }
}

/// Commits a batch of deliveries in `to`. Returns the last sequence that `to` has accepted.
async fn deliver(
    node: &Node,
    home: &Group,
    to: &Route,
    mut batch: OutboxBatch,
) -> Result<u64, Unavailable> {
    if node.catalog().has(Feature::TimeSync) {
        batch.deliver.sent_at = Some(home.clock().started().await);
    }

    let first = batch.deliver.first;
    let last = batch.last();
    let revision = batch.deliver.revision;
    let proposal = Proposal {
        payloads: home.payloads().read(&batch.payloads)?,
        command: Command::Deliver(batch.deliver),
    };

    match commit_once(node, to, proposal).await? {
        // `to` accepts only a part if it is waiting for a queue that is moving to it.
        Outcome::Carried(accepted) if accepted + 1 >= first => {
            let rows = accepted.min(last) + 1 - first;
            home.view().carried.fetch_add(rows, Ordering::Relaxed);
            if accepted < first {
                return Err(Unavailable::NotReady(
                    "the target group is waiting for a queue".into(),
                ));
            }
            Ok(accepted)
        }
        Outcome::Refused(Refusal::StalePlan(_)) => {
            to.stands_at(revision, ADOPT_MAX).await;
            Err(Unavailable::NotReady(
                "the target group must adopt the catalog first".into(),
            ))
        }
        other => {
            let reason = format!("deliveries {first} to {last} returned {other:?}");
            tracing::error!(
                from = %home.id(), to = %to.id(), reason,
                "deliveries between groups were lost"
            );
            Err(Fault::new("relay to another group", reason).into())
        }
    }
}

/// Drops the deliveries up to `last_sequence` from the outbox of `home`; `to` has accepted them.
async fn forget(home: &Group, to: &Route, last_sequence: u64) -> Result<(), Unavailable> {
    if home.view().outbox(to.id()).first > last_sequence {
        return Ok(());
    }
    let delivered = Delivered {
        to: to.id(),
        last_sequence,
    };
    home.propose(Proposal::bare(Command::Delivered(delivered)))
        .await?;
    Ok(())
}
