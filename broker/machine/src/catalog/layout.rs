//! Stores the cluster's layout: its nodes, and the replicas of each group.

use std::sync::Arc;

use millrace_model::admin::layout::{Layout, NodeEntry};
use millrace_model::base::row;
use millrace_model::{Fault, Outcome, Refusal, Revision, Tables};

use super::{CatalogEdit, ChangeResult};
use crate::storage::keys;

impl CatalogEdit<'_> {
    /// Replaces the layout. This takes no revision, because no plan depends on the layout, and it
    /// must be able to change while a data group is unavailable.
    pub(super) fn set_layout(&mut self, layout: Layout) -> ChangeResult {
        let old_version = self.catalog.layout.version;
        if layout.version != old_version + 1 {
            return Err(Refusal::PreconditionFailed(Some(Revision(old_version))));
        }

        let mut dissolved = layout.dissolved.iter();
        if let Some(group) = dissolved.find(|group| self.catalog.placement.load(**group) > 0) {
            let reason = format!("group {group} is not empty");
            return Err(Refusal::MoveInProgress(reason));
        }

        self.note_new_replicas(&layout);
        self.tables.put(keys::LAYOUT, row::encode_json(&layout));
        Arc::make_mut(self.catalog).layout = Arc::new(layout);
        Ok(Outcome::Adopted(self.state.revision))
    }
}

pub(super) fn open(tables: &dyn Tables) -> Result<Layout, Fault> {
    match tables.get(keys::LAYOUT)? {
        Some(value) => row::decode_json("the layout", &value),
        None => Ok(Layout::default()),
    }
}

/// Makes `node` the only holder of all groups in the layout of restored tables. The settings of the
/// placement controller stay, and so do the numbers of dissolved groups.
///
/// # Errors
/// A [`Fault`] if the row cannot be read.
pub fn restore_layout(tables: &mut dyn Tables, node: u64, entry: NodeEntry) -> Result<(), Fault> {
    // Their records name versions of the layout, which begin at 1 again.
    super::scrub::forget_nodes(tables)?;

    let old = open(tables)?;
    if old == Layout::default() {
        return Ok(());
    }

    // A group that was still forming has no data to restore.
    let forming = old.forming.map(|forming| forming.group);
    let groups = old
        .replicas
        .into_keys()
        .filter(|group| Some(*group) != forming);
    let layout = Layout {
        // A joining node notices a layout by its version.
        version: 1,
        last_node: node,
        nodes: [(node, entry)].into(),
        replicas: groups.map(|group| (group, [node].into())).collect(),
        forming: None,
        history: Vec::new(),
        ..old
    };
    tables.put(keys::LAYOUT, row::encode_json(&layout));
    Ok(())
}
