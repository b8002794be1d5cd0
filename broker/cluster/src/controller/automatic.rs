//! Turns balancing on: for the setting `balance`, and in a cluster that was founded without a fixed
//! number of groups.

use std::sync::atomic::Ordering;
use std::time::Duration;

use millrace_model::Feature;
use millrace_model::layout::{BalancingUpdate, Layout, LayoutChange};
use tokio::time::timeout;

use super::{BUSY_INTERVAL, Controller, IDLE_INTERVAL};
use crate::forward::placement::Control;

/// The time between two attempts while the node's readiness waits for balancing.
const STARTING_INTERVAL: Duration = Duration::from_millis(20);

impl Controller {
    /// Asks the leader to turn balancing on unless it is on, and returns when it is.
    pub(super) async fn request_balancing(&self) {
        let (node, options) = (&self.node, self.node.options());
        // A joining node has its number of groups from the cluster, not from its operator.
        let change = LayoutChange::Balance(BalancingUpdate {
            groups: options.data_groups.filter(|_| options.join.is_none()),
            ..BalancingUpdate::default()
        });
        while !node.is_balanced() {
            // A stale catalog must not make this node overwrite an operator's later settings.
            let is_off = node.catalog().has(Feature::Layout)
                && self.plan(None).await.is_ok_and(|it| it.balancing.is_none());
            let failed = is_off && self.plan(Some(change)).await.is_err();
            let pause = if failed || !node.is_new() {
                BUSY_INTERVAL
            } else {
                STARTING_INTERVAL
            };
            let _ = timeout(pause, node.balanced()).await;
        }
        node.awaits_balancing.store(false, Ordering::Relaxed);
    }

    /// Returns when balancing is on. `is_new` says that this node started without a cluster.
    pub(super) async fn await_balancing(&self, is_new: bool) {
        let (node, options) = (&self.node, self.node.options());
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
                // Whatever fails here is tried again in the next round.
                if options.groups_led > 1
                    || node
                        .meta()
                        .members()
                        .await
                        .is_ok_and(|(all, _)| all.len() > 1)
                {
                    let _ = self
                        .serve(Control::Plan(Some(LayoutChange::Balance(
                            BalancingUpdate::default(),
                        ))))
                        .await;
                } else if is_founding {
                    let _ = self
                        .commit(Layout {
                            is_automatic: true,
                            ..Layout::clone(&catalog.layout)
                        })
                        .await;
                }
            }
            let is_forming = is_founding || (is_wanted && !catalog.has(Feature::Layout));
            drop(catalog);
            if timeout(
                if is_forming {
                    BUSY_INTERVAL
                } else {
                    IDLE_INTERVAL
                },
                node.balanced(),
            )
            .await
            .is_ok()
            {
                return;
            }
        }
    }
}
