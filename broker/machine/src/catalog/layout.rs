//! The row of the cluster's layout.

use std::sync::Arc;

use millrace_model::layout::Layout;
use millrace_model::{Fault, Outcome, Refusal, Revision, Tables, row};

use super::{Changed, Changing};
use crate::keys;

impl Changing<'_> {
    /// Takes no revision: no plan depends on the layout, and it must be able to change while a
    /// data group cannot adopt anything.
    pub(super) fn set_layout(&mut self, layout: Layout) -> Changed {
        let stored = self.catalog.layout.version;
        if layout.version != stored + 1 {
            return Err(Refusal::PreconditionFailed(Some(Revision(stored))));
        }
        if let Some(group) = layout
            .dissolved
            .iter()
            .find(|it| self.catalog.placement.load(**it) > 0)
        {
            return Err(Refusal::MoveInProgress(format!(
                "group {group} is not empty"
            )));
        }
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

/// Deletes the layout from restored tables, since it describes the nodes of another cluster.
/// Dissolved groups stay dissolved.
///
/// # Errors
/// A [`Fault`] if the row cannot be read.
pub fn forget_layout(tables: &mut dyn Tables) -> Result<(), Fault> {
    let dissolved = open(tables)?.dissolved;
    if !dissolved.is_empty() {
        tables.put(
            keys::LAYOUT,
            row::encode_json(&Layout {
                // A joining node notices a layout by its version.
                version: 1,
                dissolved,
                ..Layout::default()
            }),
        );
    } else if tables.get(keys::LAYOUT)?.is_some() {
        tables.remove(keys::LAYOUT);
    }
    Ok(())
}
