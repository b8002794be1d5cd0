//! Hands queues over to their new data groups. It runs on the leader of the source group.
//!
//! The source serves a queue until the target reports that it is ready, so a target without a
//! majority does not make the queue unavailable.
//!
//! The queue is then frozen in the source. The mover reads one part at a time and commits it in the
//! target, which records the progress and returns the next part that it needs. The mover keeps no
//! state, so a new leader simply asks again. Finally it ends the move in group 0.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use millrace_machine::{Departure, MovePart};
use millrace_model::log::command::{CatalogCommand, MoveChunk};
use millrace_model::log::outcome::MoveProgress;
use millrace_model::{
    Command, Fault, GroupId, Outcome, Proposal, Query, QueueId, Refusal, Revision, Unavailable,
};
use tokio::time::Instant;

use crate::group::Group;
use crate::node::Node;
use crate::node::request::commit_once;
use crate::routing::route::Route;
use crate::transfer::reservation;

/// Retry delay after a failed handover.
const RETRY: Duration = Duration::from_millis(100);

/// Interval at which a follower rechecks whether it leads.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Longest wait for a group to adopt the next step of a move before retrying.
const ADOPT_MAX: Duration = Duration::from_secs(1);

/// Hands over the queues that leave `home`, until the replica stops. Sleeps while there are none.
pub(crate) async fn run(node: Arc<Node>, home: Arc<Group>) {
    let mut departures = home.view().departures.subscribe();
    let mut revisions = node.meta().view().revision.subscribe();
    loop {
        revisions.borrow_and_update();
        let leaving = departures.borrow_and_update().clone();
        let bound = bound(&node, &home);
        if leaving.is_empty() && bound.is_empty() {
            tokio::select! {
                changed = departures.changed() => if changed.is_err() { return },
                changed = revisions.changed() => if changed.is_err() { return },
            }
            continue;
        }

        if !home.is_leader() {
            let until = Instant::now() + RECHECK_INTERVAL;
            home.leadership().change(home.leader(), until).await;
            continue;
        }

        let done = async {
            // Run one move at a time, so that no queue is frozen while others are copied.
            if leaving.is_empty() {
                let_leave(&node, &home, bound).await?;
            }
            hand_over(&node, &home, &leaving).await
        };
        match done.await {
            Ok(()) => {
                let _ = tokio::time::timeout(ADOPT_MAX, departures.changed()).await;
            }
            Err(unavailable) => {
                tracing::debug!(
                    from = %home.id(), %unavailable,
                    "queue handover is not complete yet"
                );
                tokio::time::sleep(RETRY).await;
            }
        }
    }
}

/// For each move, the target group and the queues that have yet to leave `home`.
type Bound = BTreeMap<Revision, (GroupId, Vec<QueueId>)>;

fn bound(node: &Node, home: &Group) -> Bound {
    let catalog = node.catalog();
    let mut moves = Bound::new();
    for (queue, moving) in catalog.placement.bound() {
        if moving.from == home.id() {
            let (_, queues) = moves
                .entry(moving.revision)
                .or_insert_with(|| (moving.to, vec![]));
            queues.push(queue);
        }
    }
    moves
}

/// Freezes the queues of the oldest move, once the target group is ready for all of them.
async fn let_leave(node: &Node, home: &Group, bound: Bound) -> Result<(), Unavailable> {
    if let Some((revision, (to, queues))) = bound.into_iter().next() {
        let footprints = Vec::from_iter(queues.iter().copied().map(Query::QueueFootprint));
        reservation::make(node, home, revision, to, footprints).await?;

        let to = node.route(to)?;
        let ask = home
            .applier()
            .call(|applier| Ok(applier.machine.ask_part(revision, queues)))?;
        if take_over(node, home, to, ask)
            .await?
            .contains(&MoveProgress::Waits)
        {
            return Err(waits());
        }
        commit_step(node, CatalogCommand::Leave { revision }).await?;
    }
    Ok(())
}

/// Hands over all departing queues, one move at a time.
async fn hand_over(node: &Node, home: &Group, leaving: &[Departure]) -> Result<(), Unavailable> {
    let moves: BTreeSet<_> = leaving.iter().map(|departure| departure.revision).collect();
    for revision in moves {
        let first = leaving
            .iter()
            .find(|departure| departure.revision == revision);
        let to = node.route(first.expect("it is one of theirs").to)?;
        let begin = home
            .applier()
            .call(|applier| Ok(applier.machine.begin_part(revision)))?;
        let begun = begun(&begin);
        let taken = take_over(node, home, to, begin).await?;
        for (queue, taken) in begun.into_iter().zip(taken) {
            hand_queue_over(node, home, to, queue, taken).await?;
        }
        commit_step(node, CatalogCommand::EndMove { revision }).await?;
    }
    Ok(())
}

/// Commits the next step of a move in group 0.
async fn commit_step(node: &Node, command: CatalogCommand) -> Result<(), Unavailable> {
    commit_once(
        node,
        node.meta_route(),
        Proposal::bare(Command::from(command)),
    )
    .await?;
    Ok(())
}

fn waits() -> Unavailable {
    Unavailable::NotReady("data left from an earlier move must be removed first".into())
}

/// The queues that a `MoveChunk::Begin` names, in order.
fn begun(portion: &MovePart) -> Vec<QueueId> {
    match &portion.take_over.part {
        MoveChunk::Begin(queues) => queues.iter().map(|leaving| leaving.queue).collect(),
        MoveChunk::Entries { .. }
        | MoveChunk::Urgent { .. }
        | MoveChunk::Acked { .. }
        | MoveChunk::Keys { .. }
        | MoveChunk::Ask(_) => vec![],
    }
}

/// Hands over the rest of one queue, starting at the target's progress `taken`.
async fn hand_queue_over(
    node: &Node,
    home: &Group,
    to: &Route,
    queue: QueueId,
    mut taken: MoveProgress,
) -> Result<(), Unavailable> {
    loop {
        if taken == MoveProgress::Waits {
            return Err(waits());
        }
        let next = home
            .applier()
            .call(|applier| applier.machine.next_part(queue, taken))?;
        let Some(portion) = next else {
            return Ok(());
        };
        let progress = take_over(node, home, to, portion).await?;
        taken = progress.first().copied().unwrap_or(MoveProgress::Done);
    }
}

/// Commits a part in the target group, and returns which part each queue needs next.
async fn take_over(
    node: &Node,
    home: &Group,
    to: &Route,
    portion: MovePart,
) -> Result<Vec<MoveProgress>, Unavailable> {
    let revision = portion.take_over.revision;
    let entries = portion.payloads.len() as u64;
    let proposal = Proposal {
        payloads: home.payloads().read(&portion.payloads)?,
        command: Command::TakeOver(portion.take_over),
    };

    match commit_once(node, to, proposal).await? {
        Outcome::TakenOver(taken) => {
            home.view()
                .handed_over
                .fetch_add(entries, Ordering::Relaxed);
            Ok(taken)
        }
        Outcome::Refused(Refusal::StalePlan(_)) => {
            to.stands_at(revision, ADOPT_MAX).await;
            Err(Unavailable::NotReady(
                "the target group must adopt the catalog first".into(),
            ))
        }
        other => {
            let reason = format!("a step of a move returned {other:?}");
            tracing::error!(from = %home.id(), to = %to.id(), reason, "queue takeover failed");
            Err(Fault::new("hand a queue over", reason).into())
        }
    }
}
