//! The catalog is changed, and tells what data groups must adopt of it (group 0).

use millrace_model::command::{Adopt, CatalogCommand, Change};
use millrace_model::{Fault, FormatVersion, GroupId, Outcome, PayloadRef, Revision, Tables};

use crate::catalog;
use crate::machine::Machine;

impl Machine<dyn Tables> {
    /// Changes the catalog.
    pub(super) fn run_catalog(
        &mut self,
        command: CatalogCommand,
        places: &[PayloadRef],
        body: &[u8],
    ) -> Result<Outcome, Fault> {
        if self.group != GroupId::CATALOG {
            return Err(Fault::new(
                "apply a change of the catalog",
                "this is a data group",
            ));
        }
        let (tables, state) = (&mut self.tables, &mut self.state);
        let outcome = self
            .catalog
            .change((tables, state), command, places, body)?;
        self.format = self.catalog.topology().version;
        Ok(outcome)
    }

    /// What a data group at the revision `after` must adopt to stand where the catalog stands, or
    /// nearer to it: once it is [`millrace_model::limit::NEWS_BYTES_MAX`], the rest is left to the
    /// next news.
    ///
    /// # Errors
    /// A [`Fault`] when a row cannot be read or is damaged.
    pub fn news(&self, after: Revision, group: GroupId) -> Result<Adopt, Fault> {
        let mut adopt = catalog::news(&self.tables, &self.state, after, group)?;
        if self.format > FormatVersion::MIN {
            let version = self.format;
            adopt.changes.insert(0, Change::Format { version });
        }
        Ok(adopt)
    }
}
