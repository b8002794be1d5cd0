//! Turns balancing on in a cluster that was founded with `balance`, or without a fixed number of
//! groups.

use std::time::Duration;

use millrace_model::layout::{BalancingUpdate, Layout, LayoutChange};
use millrace_model::{Feature, GroupId};
use tokio::time::timeout;

use super::{BUSY_INTERVAL, Controller, IDLE_INTERVAL};
use crate::forward::placement::Control;

/// The time between two attempts while the node's readiness waits for balancing.
const STARTING_INTERVAL: Duration = Duration::from_millis(20);

impl Controller {
    /// Returns when balancing is on. `is_new` says that this node started without a cluster.
    pub(super) async fn await_balancing(&self, is_new: bool) {
        let (node, options) = (&self.node, self.node.options());
        let is_default = options.data_groups.is_none() && options.groups_led > 0;
        let is_wanted = is_new && (options.balance || is_default);
        let mut has_warned = false;
        loop {
            let has_layout = node.catalog().has(Feature::Layout);
            let is_automatic = node.catalog().layout.is_automatic;
            let is_founding =
                is_wanted && !is_automatic && !node.membership().own.founders().is_empty();
            if has_layout && node.meta().is_leader() && !node.is_balanced() {
                if is_founding || is_automatic {
                    self.start_balancing(is_founding).await;
                }
                if options.balance && !is_founding && !has_warned {
                    has_warned = self.warn_if_unbalanced().await;
                }
            }
            let interval = if is_founding && options.balance {
                STARTING_INTERVAL
            } else if is_founding || (is_wanted && !has_layout) {
                BUSY_INTERVAL
            } else {
                IDLE_INTERVAL
            };
            if timeout(interval, node.balanced()).await.is_ok() {
                return;
            }
        }
    }

    /// Turns balancing on, or defers it until a second node joins. The caller retries a failure.
    async fn start_balancing(&self, is_founding: bool) {
        let (node, options) = (&self.node, self.node.options());
        let members = node.meta().members().await;
        let has_peers = members.is_ok_and(|(all, _)| all.len() > 1);
        if has_peers || options.groups_led > 1 || (is_founding && options.balance) {
            let change = LayoutChange::Balance(BalancingUpdate {
                groups: options.data_groups.filter(|_| is_founding),
                ..BalancingUpdate::default()
            });
            let _ = self.serve(Control::Plan(Some(change))).await;
        } else if is_founding {
            let layout = Layout {
                is_automatic: true,
                ..Layout::clone(&node.catalog().layout)
            };
            let _ = self.commit(layout).await;
        }
    }

    /// Returns whether it has warned.
    async fn warn_if_unbalanced(&self) -> bool {
        let is_off = self.node.sure(GroupId::CATALOG).await.is_ok() && !self.node.is_balanced();
        if is_off {
            tracing::warn!(
                "--balance applies only to a new cluster, so balancing stays off: run `millrace \
                 cluster balance`"
            );
        }
        is_off
    }
}
