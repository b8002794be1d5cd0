//! Waits until no row of this node refers to anything that was deleted before a cut.
//!
//! Rows outlive what users see: the source of a move keeps its copy until the end, an outbox keeps
//! a delivery that was already consumed, and a purge leaves its rows to later ticks.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_machine::Outbox;
use millrace_model::ports::Relay;
use millrace_model::{GroupId, Revision};

use crate::group::Group;
use crate::node::{Node, request};
use crate::transfer::delivery_wait;

/// The progress of that wait. Each stage has a fixed goal, so that later traffic cannot prolong it.
pub(super) struct CatchUp<'a> {
    node: &'a Node,
    stage: Stage,
}

enum Stage {
    /// The moves that began up to this revision must end.
    Moves(Revision),
    /// The replicas must adopt this revision, and apply what was committed.
    Replicas(Revision),
    /// The outboxes of each group must pass the rows that they had.
    Leftovers(BTreeMap<GroupId, BTreeMap<GroupId, Outbox>>),
}

impl<'a> CatchUp<'a> {
    /// The local catalog must have the cut.
    pub(super) fn new(node: &'a Node) -> Self {
        let stage = Stage::Moves(node.catalog().revision);
        Self { node, stage }
    }

    /// Goes as far as it can. Returns the obstacle, as a sentence for the operator.
    pub(super) async fn advance(&mut self) -> Result<(), String> {
        let node = self.node;
        loop {
            self.stage = match &self.stage {
                Stage::Moves(revision) => {
                    let catalog = node.catalog();
                    if catalog
                        .placement
                        .first_move()
                        .is_some_and(|began| began <= *revision)
                    {
                        return Err("a queue or topic is moving".to_owned());
                    }
                    Stage::Replicas(catalog.revision)
                }
                Stage::Replicas(revision) => {
                    refresh_replicas(node, *revision).await?;
                    await_deliveries(node).await?;
                    refresh_replicas(node, *revision).await?;

                    let outboxes =
                        |group: Arc<Group>| (group.id(), group.view().outboxes.borrow().clone());
                    Stage::Leftovers(node.groups().map(outboxes).collect())
                }
                Stage::Leftovers(outboxes) => {
                    return replicas(node)?
                        .iter()
                        .try_for_each(|group| check_leftovers(group, outboxes.get(&group.id())));
                }
            };
        }
    }
}

/// Returns the running replicas, unless one is missing that has data or is about to get some.
fn replicas(node: &Node) -> Result<Vec<Arc<Group>>, String> {
    let own = &node.membership().own;
    let layout = &node.catalog().layout;
    let mut replicas = Vec::new();

    for route in node.possible_routes() {
        let id = route.id();
        let has_log = node.log().group(id).last().is_some();
        match route.replica() {
            Some(replica) if replica.is_suspended() || !own.may_stand(id) => {
                return Err(format!("its replica of group {id} must be repaired first"));
            }
            Some(replica) => replicas.push(replica),
            None if has_log || layout.assigns(id, own.node) == Some(true) => {
                return Err(format!("its replica of group {id} is not running"));
            }
            None => {}
        }
    }
    Ok(replicas)
}

async fn refresh_replicas(node: &Node, revision: Revision) -> Result<(), String> {
    for group in replicas(node)? {
        let id = group.id();
        let route = &node.possible_routes()[id.0 as usize];
        let refreshed = request::fresh(node, route).await;
        refreshed
            .map_err(|unavailable| format!("it cannot catch up in group {id}: {unavailable}"))?;

        if *group.view().revision.borrow() < revision {
            return Err(format!("group {id} has not adopted the catalog"));
        }
    }
    Ok(())
}

/// A delivery to a deleted queue would otherwise enter this node's log after its retirement.
async fn await_deliveries(node: &Node) -> Result<(), String> {
    let routes = node.data_routes();
    let Some(route) = routes.first() else {
        return Ok(());
    };
    let arrived = delivery_wait::wait(node, route.id(), Relay::All).await;
    arrived.map_err(|_| "deliveries between groups have not arrived".to_owned())
}

fn check_leftovers(
    group: &Group,
    earlier_outboxes: Option<&BTreeMap<GroupId, Outbox>>,
) -> Result<(), String> {
    let id = group.id();
    for (to, earlier) in earlier_outboxes.into_iter().flatten() {
        let outbox = group.view().outbox(*to);
        if outbox.rows() > 0 && outbox.first < earlier.next {
            return Err(format!("group {id} still has deliveries for group {to}"));
        }
    }

    let lane = group.applier();
    match lane.ask(|applier| Ok(applier.machine.has_dead_rows())) {
        Ok(false) => Ok(()),
        Ok(true) => Err(format!("group {id} is still removing deleted messages")),
        Err(fault) => Err(format!("group {id}: {fault}")),
    }
}
