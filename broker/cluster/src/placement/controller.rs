//! The placement controller, which runs at the leader of group 0.
//!
//! It surveys the nodes, lets the pure `policy` choose a step, and commits it as a new layout. The
//! groups' leaders (`hosting::reconcile`) and the nodes (`hosting`) then carry it out.

mod admission;
mod automatic;
mod disks;
mod edit;
mod inventory;
mod leader_spread;
mod moves;
mod observer;
mod obstacles;
mod policy;
mod report;
mod retirement;
mod spread;
mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_model::admin::layout::{
    ClusterPlan, Layout, LayoutChange, NewGroup, PlacementStep, StepAction,
};
use millrace_model::log::command::CatalogCommand;
use millrace_model::ports::ChangeError;
use millrace_model::ports::Relay;
use millrace_model::{Command, GroupId, Outcome, Proposal, Unavailable};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use crate::group::members::GroupChange;
use crate::node::Node;
use crate::routing::forward::placement::{Control, PlacementReply, PlacementRequest};
use crate::{admin::change, node::request};
use crate::{routing::catalog_follower, transfer::delivery_wait};
use observer::Observer;
use state::State;

pub(crate) use observer::survey;

const IDLE_INTERVAL: Duration = Duration::from_secs(1);
const BUSY_INTERVAL: Duration = Duration::from_millis(200);
const CHANGE_MAX: Duration = Duration::from_secs(6);
const EVICT_MAX: Duration = Duration::from_secs(20);

pub(crate) struct Controller {
    node: Arc<Node>,
    /// Locked from a survey until the resulting commit, so that changes happen one at a time.
    observer: Mutex<Observer>,
    inventory: Mutex<inventory::Inventory>,
}

impl Controller {
    pub(crate) fn new(node: &Arc<Node>) -> Self {
        Self {
            node: Arc::clone(node),
            observer: Mutex::default(),
            inventory: Mutex::default(),
        }
    }

    /// See [`millrace_model::ClusterAdmin::plan`].
    pub(crate) async fn plan(
        &self,
        change: Option<LayoutChange>,
    ) -> Result<ClusterPlan, ChangeError> {
        self.call_for_plan(Control::Plan(change)).await
    }

    /// Removes a node at once. Its replicas are rebuilt afterwards.
    pub(crate) async fn evict(&self, node: u64) -> Result<(), ChangeError> {
        let deadline = Instant::now() + EVICT_MAX;
        self.call_for_plan(Control::Evict(node)).await?;
        while Instant::now() < deadline {
            sleep(BUSY_INTERVAL).await;
            if self
                .plan(None)
                .await
                .is_ok_and(|plan| plan.nodes.iter().all(|planned| planned.node != node))
            {
                return Ok(());
            }
        }
        Err(ChangeError::Unavailable(format!(
            "the removal of node {node} continues, and waits while a group needs it for its \
             majority: keep it running, and look for nodes that are down in \
             `millrace cluster plan`"
        )))
    }

    /// Picks an unused node number, or checks that `wanted` is free.
    pub(crate) async fn reserve(&self, wanted: Option<u64>) -> Result<u64, ChangeError> {
        match self.call(Control::Reserve(wanted)).await? {
            PlacementReply::Reserved(number) => number,
            _ => Err(unavailable(Unavailable::OutcomeUnknown)),
        }
    }

    async fn call_for_plan(&self, control: Control) -> Result<ClusterPlan, ChangeError> {
        match self.call(control).await? {
            PlacementReply::Plan(plan) => plan,
            _ => Err(unavailable(Unavailable::OutcomeUnknown)),
        }
    }

    async fn call(&self, control: Control) -> Result<PlacementReply, ChangeError> {
        let node = &self.node;
        let request = PlacementRequest::Control(control);
        let reply = request::at_leader(node, node.meta_route(), request, || self.serve(control));
        reply.await.map_err(unavailable)
    }

    /// Handles a call, if this node leads group 0.
    pub(crate) async fn serve(&self, control: Control) -> Result<PlacementReply, Unavailable> {
        let mut observer = self.observer.lock().await;
        let (mut layout, state) = self.observe(&mut observer).await?;

        let edited = match control {
            Control::Plan(None) => {
                return Ok(PlacementReply::Plan(Ok(self.report(&layout, state).await)));
            }
            Control::Plan(Some(mut change)) => {
                self.fix_groups(&mut change, &layout);
                edit::change(&mut layout, &state, change, self.node.meta().now())
            }
            Control::Evict(node) => edit::evict(&mut layout, &state, node),
            Control::Reserve(wanted) => {
                let number = edit::reserve(&mut layout, wanted);
                self.commit(layout).await?;
                return Ok(PlacementReply::Reserved(number));
            }
        };
        if let Err(error) = edited {
            return Ok(PlacementReply::Plan(Err(error)));
        }

        observer.size_groups(&mut layout);
        let plan = self
            .report(&layout, observer.state(&self.node, &layout))
            .await;
        self.commit(layout).await?;
        Ok(PlacementReply::Plan(Ok(plan)))
    }

    /// Takes steps whenever this node leads group 0. Never ends.
    pub(crate) async fn run(self: Arc<Self>, is_new: bool) {
        if self.node.options().balance {
            self.request_balancing().await;
        }
        self.await_balancing(is_new).await;
        loop {
            let mut is_busy = false;
            if self.node.meta().is_leader() {
                is_busy = self.round().await.unwrap_or_else(|error| {
                    tracing::debug!(%error, "the controller's step failed");
                    false
                });
            }
            sleep(if is_busy {
                BUSY_INTERVAL
            } else {
                IDLE_INTERVAL
            })
            .await;
        }
    }

    /// The stored layout, updated with the current members and zones, and the cluster's state.
    async fn observe(&self, observer: &mut Observer) -> Result<(Layout, State), Unavailable> {
        self.node.confirm_leadership(GroupId::CATALOG).await?;
        let mut layout = Layout::clone(&self.node.catalog().layout);
        observer.refresh(&self.node, &mut layout).await?;
        let state = observer.state(&self.node, &layout);
        Ok((layout, state))
    }

    /// Takes at most one step. Returns whether more work is likely.
    async fn round(&self) -> Result<bool, ChangeError> {
        let mut observer = self.observer.lock().await;
        let (mut layout, state) = self.observe(&mut observer).await.map_err(unavailable)?;

        layout
            .forming
            .take_if(|forming| state.groups[&forming.group].leader.is_some());

        let mut step = match policy::next_step(&state) {
            None => self.spread(&state).await.map_err(unavailable)?,
            step => step,
        };
        if let Some(step) = &mut step {
            match self.start(step, &mut layout, &mut observer).await {
                // The attempt has disturbed the group, so it is listed and not repeated at once.
                Err(error) if step.action == StepAction::TransferLeader => {
                    let records = &self.node.peers().records;
                    records.note_transfer(step.to[0], false, Instant::now());
                    step.reason = format!("failed: {error} ({})", step.reason);
                }
                started => started?,
            }
            edit::record(&mut layout, step.clone(), self.node.meta().now());
        }

        self.commit(layout).await.map_err(unavailable)?;
        if let Some(PlacementStep {
            action,
            group,
            from,
            to,
            reason,
        }) = &step
        {
            tracing::info!(?action, group, ?from, ?to, reason, "placement step");
        }
        Ok(step.is_some() || state.moves() > 0)
    }

    /// Does the part of a step that is not a change of the replica sets.
    async fn start(
        &self,
        step: &PlacementStep,
        layout: &mut Layout,
        observer: &mut Observer,
    ) -> Result<(), ChangeError> {
        let group = GroupId(step.group);
        let change = match step.action {
            StepAction::TransferLeader => GroupChange::Transfer(step.to[0]),
            StepAction::RemoveNode => GroupChange::Remove(step.from[0]),
            StepAction::DissolveGroup if layout.retiring == Some(group) => {
                let drained = self.await_deliveries(group).await;
                observer.backlog_at = drained.is_err().then(Instant::now);
                return drained.map_err(unavailable);
            }
            StepAction::CreateGroup => {
                let founders: BTreeMap<_, _> = step
                    .to
                    .iter()
                    .map(|node| (node, observer.member(*node)))
                    .collect();
                let founders = serde_json::to_string(&founders).expect("members have a JSON form");
                layout.forming = Some(NewGroup { group, founders });
                return Ok(());
            }
            _ => return Ok(()),
        };

        let route = self.node.route(group).map_err(unavailable)?;
        Ok(change::change_once(&self.node, route, change, Instant::now() + CHANGE_MAX).await?)
    }

    /// Waits until no delivery can pass through an empty group any more. Groups at the current
    /// revision send none to it, so only those already in outboxes remain.
    async fn await_deliveries(&self, group: GroupId) -> Result<(), Unavailable> {
        catalog_follower::adopted(
            self.node.data_routes(),
            self.node.catalog().revision,
            CHANGE_MAX,
        )
        .await?;
        delivery_wait::wait(&self.node, group, Relay::All).await
    }

    async fn commit(&self, mut layout: Layout) -> Result<(), Unavailable> {
        if layout == *self.node.catalog().layout {
            return Ok(());
        }
        layout.version += 1;
        let command = Command::from(CatalogCommand::SetLayout(layout));
        match self.node.meta().propose(Proposal::bare(command)).await? {
            // Another leader has changed the layout meanwhile.
            Outcome::Refused(_) => Err(Unavailable::NoQuorum),
            _ => Ok(()),
        }
    }
}

fn unavailable(error: impl std::fmt::Display) -> ChangeError {
    ChangeError::Unavailable(error.to_string())
}
