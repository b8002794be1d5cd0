//! The free space on the disks that hold each group.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::GroupId;
use millrace_model::admin::layout::{ClusterPlan, Disk};

use super::state::{State, reserve};
use crate::node::Node;
use crate::transfer::reservation::with_overhead;

/// Disk space that is reported as free, but that the log does not use for events.
const UNUSABLE_BYTES: u64 = 256 << 20;

/// The disks that hold each group.
#[derive(Clone, Debug, Default)]
pub(super) struct Disks {
    nodes: BTreeMap<u64, Disk>,
    groups: BTreeMap<GroupId, BTreeSet<u64>>,
    /// The free space below which topics would drop retained events; 0 if they have none.
    retention_margin: u64,
}

impl Disks {
    pub(super) fn of_state(state: &State) -> Self {
        let disk = |node| Disk {
            free: state.free(node),
            ..node.disk
        };
        let groups = state.groups.iter();
        Self {
            nodes: state
                .nodes
                .iter()
                .map(|(id, node)| (*id, disk(node)))
                .collect(),
            groups: groups
                .map(|(id, group)| (*id, group.nodes.clone()))
                .collect(),
            retention_margin: 0,
        }
    }

    pub(super) fn of_plan(plan: ClusterPlan) -> Self {
        let groups = plan.groups.into_iter();
        Self {
            nodes: plan
                .nodes
                .iter()
                .map(|planned| (planned.node, planned.disk))
                .collect(),
            groups: groups
                .map(|planned| (GroupId(planned.group), BTreeSet::from_iter(planned.nodes)))
                .collect(),
            retention_margin: 0,
        }
    }

    /// At format 1 a node knows only its own disk, which holds all groups.
    pub(super) fn of_node(node: &Node) -> Self {
        let local = node.options().node;
        let routes = node.data_routes();
        Self {
            nodes: [(local, node.disk())].into(),
            groups: routes
                .iter()
                .map(|route| (route.id(), [local].into()))
                .collect(),
            retention_margin: 0,
        }
    }

    /// Also refuses a copy that would force topics to drop retained events.
    pub(super) fn sparing_retention(mut self, node: &Node) -> Self {
        if node
            .data_routes()
            .iter()
            .any(|route| route.kept_bytes() > 0)
        {
            self.retention_margin = node.log().copy_margin_bytes();
        }
        self
    }

    /// Subtracts a copy in progress from the free space.
    pub(super) fn promise(&mut self, group: GroupId, bytes: u64) {
        for node in self.groups.get(&group).into_iter().flatten() {
            if let Some(disk) = self.nodes.get_mut(node) {
                disk.free = disk.free.saturating_sub(bytes);
            }
        }
    }

    /// Whether a disk of `group` refuses events, or is about to.
    pub(super) fn is_full(&self, group: GroupId) -> bool {
        let nodes = self.groups.get(&group).into_iter().flatten();
        let mut disks = nodes.filter_map(|node| self.nodes.get(node));
        disks.any(|disk| is_full(*disk))
    }

    /// Explains why `group` cannot take a copy of `bytes`. Ignores disks without a report.
    pub(super) fn shortage(&self, group: GroupId, bytes: u64) -> Option<String> {
        let nodes = self.groups.get(&group)?.iter();
        let mut disks = nodes.filter_map(|node| Some((node, self.nodes.get(node)?)));
        disks.find_map(|(node, disk)| {
            let margin = reserve(*disk).max(UNUSABLE_BYTES.min(disk.size / 4));
            let margin = margin.max(self.retention_margin);
            // A small copy needs only a margin in proportion to its size.
            let needed = with_overhead(bytes).saturating_add(margin.min(bytes.saturating_mul(16)));
            (disk.size > 0 && disk.free < needed).then(|| {
                format!(
                    "a move to group {group} copies {} MiB, for which node {node} needs {} MiB \
                     free but has {} MiB: consume, purge or retain less, or add disk space",
                    mib(bytes),
                    mib(needed),
                    disk.free >> 20
                )
            })
        })
    }
}

/// Whether a disk refuses events, or is about to.
pub(super) fn is_full(disk: Disk) -> bool {
    disk.free < UNUSABLE_BYTES.min(disk.size / 4)
}

pub(super) fn mib(bytes: u64) -> u64 {
    bytes.div_ceil(1 << 20)
}
