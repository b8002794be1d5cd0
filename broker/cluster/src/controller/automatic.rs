//! Turns balancing on in a cluster that was founded without a fixed number of groups.

use millrace_model::Feature;
use millrace_model::layout::{BalancingUpdate, Layout, LayoutChange};
use tokio::time::timeout;

use super::{BUSY_INTERVAL, Controller, IDLE_INTERVAL};
use crate::forward::placement::Control;

impl Controller {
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
