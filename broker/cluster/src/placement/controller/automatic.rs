//! Turns balancing on: for the setting `balance`, and in a cluster that was founded without a fixed
//! number of groups.

use std::sync::atomic::Ordering;
use std::time::Duration;

use millrace_model::Feature;
use millrace_model::admin::layout::{BalancingUpdate, Layout, LayoutChange};
use tokio::time::timeout;

use super::{BUSY_INTERVAL, Controller, IDLE_INTERVAL};
use crate::routing::forward::placement::Control;

/// The time between two attempts while the node's readiness waits for balancing.
const STARTING_INTERVAL: Duration = Duration::from_millis(20);

impl Controller {
    /// Asks the leader to turn balancing on unless it is on, and returns when it is.
    pub(super) async fn request_balancing(&self) {
        let node = &self.node;
        let local = node.options().node;
        // This update has no effect if balancing is on, so it cannot undo an operator's change.
        let change = LayoutChange::Balance(BalancingUpdate::default());
        while !node.is_balanced() {
            let has_layout = node.catalog().has(Feature::Layout);
            let is_member = has_layout
                && (self.plan(None).await)
                    .is_ok_and(|plan| plan.nodes.iter().any(|planned| planned.node == local));
            let failed = !is_member || self.plan(Some(change)).await.is_err();

            let is_refused = has_layout && failed;
            let pause = if node.is_new() && !is_refused {
                STARTING_INTERVAL
            } else {
                BUSY_INTERVAL
            };
            let _ = timeout(pause, node.balanced()).await;
        }
        node.awaits_balancing.store(false, Ordering::Relaxed);
    }

    /// A leader with `balance` and `data_groups` fixes the present number of groups when it turns
    /// balancing on. A joining node has `data_groups` from the cluster, not from its operator.
    pub(super) fn fix_groups(&self, change: &mut LayoutChange, layout: &Layout) {
        let options = self.node.options();
        if let LayoutChange::Balance(update) = change
            && layout.balancing.is_none()
            && options.balance
            && options.data_groups.is_some()
            && options.join.is_none()
        {
            let present = self.node.data_routes().len() as u32;
            update.groups.get_or_insert(present);
        }
    }

    /// Returns when balancing is on. `is_new` says that this node started without a cluster.
    pub(super) async fn await_balancing(&self, is_new: bool) {
        let node = &self.node;
        let options = node.options();
        let is_wanted = is_new && options.data_groups.is_none() && options.groups_led > 0;
        loop {
            let catalog = node.catalog();
            let is_founding = is_wanted
                && !catalog.layout.is_automatic
                && !node.membership().own.founders().is_empty();

            if (is_founding || catalog.layout.is_automatic)
                && catalog.has(Feature::Layout)
                && node.meta().is_leader()
                && !node.is_balanced()
            {
                // Failures are retried in the next round.
                let members = node.meta().members().await;
                if members.is_ok_and(|(members, _)| members.len() > 1) {
                    let change = LayoutChange::Balance(BalancingUpdate::default());
                    let _ = self.serve(Control::Plan(Some(change))).await;
                } else if is_founding {
                    // A single node only records the intent, until a second one joins.
                    let layout = Layout {
                        is_automatic: true,
                        ..Layout::clone(&catalog.layout)
                    };
                    let _ = self.commit(layout).await;
                }
            }

            let is_forming = is_founding || (is_wanted && !catalog.has(Feature::Layout));
            drop(catalog);
            let pause = if is_forming {
                BUSY_INTERVAL
            } else {
                IDLE_INTERVAL
            };
            if timeout(pause, node.balanced()).await.is_ok() {
                return;
            }
        }
    }
}
