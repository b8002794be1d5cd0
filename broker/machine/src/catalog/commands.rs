//! The machine's entry points into the catalog: commands, updates for data groups, and dry runs.

use std::sync::Arc;

use millrace_model::admin::recovery::Recovery;
use millrace_model::log::command::{Adopt, CatalogCommand, CatalogUpdate};
use millrace_model::ports::CatalogCopy;
use millrace_model::{
    Catalog, Fault, FormatVersion, GroupId, Outcome, PayloadRef, Revision, Tables, Timestamp,
};

use super::CatalogState;
use crate::group::GroupState;
use crate::storage::memory::MemoryTables;
use crate::{Machine, catalog};

/// The ids that a copy of the catalog assigns start here, far above the real ones. So a query about
/// a topic that exists only in the copy never finds the events of a real topic.
const COPY_IDS_FROM: u32 = u32::MAX - (1 << 24);

impl Machine<dyn Tables> {
    /// Returns a copy of `catalog` for a dry run.
    #[must_use]
    pub fn copy_catalog(catalog: Arc<Catalog>) -> Box<dyn CatalogCopy> {
        let state = GroupState {
            revision: catalog.revision,
            last_topic_id: COPY_IDS_FROM,
            last_queue_id: COPY_IDS_FROM,
            last_subscription_id: COPY_IDS_FROM,
            last_archive_number: catalog
                .archived_subscriptions
                .get_max()
                .map_or(0, |(number, _)| *number),
            ..GroupState::default()
        };
        let catalog = CatalogState {
            catalog,
            updates_from: Revision(0),
        };
        Box::new(DetachedCatalog { catalog, state })
    }

    pub(crate) fn run_catalog(
        &mut self,
        command: CatalogCommand,
        payloads: &[PayloadRef],
        body: &[u8],
    ) -> Result<Outcome, Fault> {
        if self.group != GroupId::CATALOG {
            return Err(Fault::new(
                "apply a change of the catalog",
                "this is a data group",
            ));
        }
        let tables = &mut self.tables;
        let state = &mut self.state;
        let outcome = self
            .catalog
            .change(tables, state, command, payloads, body)?;
        self.format = self.catalog.current().version;
        Ok(outcome)
    }

    /// Returns the changes that `group` must adopt after the revision `after`. Stops at the end of
    /// the revision that reaches [`millrace_model::limit::NEWS_BYTES_MAX`].
    ///
    /// # Errors
    /// A [`Fault`] when a row cannot be read or is damaged.
    pub fn updates(&self, after: Revision, group: GroupId) -> Result<Adopt, Fault> {
        let mut adopt = catalog::updates(&self.tables, &self.state, after, group)?;
        // The format and the recovery state are not stored as updates, so each batch repeats them.
        let recovery = self.catalog.current().recovery.at(self.format);
        if recovery != Recovery::default() {
            adopt.changes.insert(0, CatalogUpdate::Recovery(recovery));
        }
        if self.format > FormatVersion::MIN {
            let version = self.format;
            adopt.changes.insert(0, CatalogUpdate::Format { version });
        }
        Ok(adopt)
    }
}

/// The catalog of a dry run. It needs no rows, because validation reads only the catalog in memory.
struct DetachedCatalog {
    catalog: CatalogState,
    state: GroupState,
}

/// A dry run gets no payloads, so it stores a plugin version with an empty component.
fn clear_component(command: &mut CatalogCommand) {
    match command {
        CatalogCommand::By { command, .. } => clear_component(command),
        CatalogCommand::PutPlugin { version } => version.bytes = 0,
        _ => {}
    }
}

impl CatalogCopy for DetachedCatalog {
    fn change(&mut self, mut command: CatalogCommand, at: Timestamp) -> Result<Outcome, Fault> {
        self.state.time = at;
        // The rows are dropped after each command, so its audit record has no predecessor.
        self.state.audit_sequence = 0;
        let rows: &mut dyn Tables = &mut MemoryTables::default();
        clear_component(&mut command);
        let empty_payload = PayloadRef {
            index: 0,
            offset: 0,
            len: 0,
        };
        self.catalog
            .change(rows, &mut self.state, command, &[empty_payload], &[])
    }

    fn current(&self) -> Arc<Catalog> {
        self.catalog.current()
    }
}
