//! The format version of the cluster, as the catalog and each data group store it.

use std::sync::Arc;

use millrace_model::base::{row, version};
use millrace_model::{Fault, FormatVersion, Outcome, Revision, Tables};

use super::CatalogEdit;
use crate::storage::keys;

impl CatalogEdit<'_> {
    /// Raises the format version. Does nothing unless `to` is higher.
    pub(super) fn raise_version(&mut self, to: FormatVersion) -> Result<Outcome, Fault> {
        if to > self.catalog.version {
            self.start_revision();
        }
        self.set_version(to)
    }

    /// Raises the version, without a revision if the catalog is empty. Data groups then adopt the
    /// version with the first revision, before they hold anything.
    pub(super) fn start_at_version(&mut self, to: FormatVersion) -> Result<Outcome, Fault> {
        if self.state.revision > Revision(0) {
            return self.raise_version(to);
        }
        self.set_version(to)
    }

    fn set_version(&mut self, to: FormatVersion) -> Result<Outcome, Fault> {
        if to > self.catalog.version {
            write(self.tables, to)?;
            let catalog = Arc::make_mut(self.catalog);
            let from = std::mem::replace(&mut catalog.version, to);
            // A format can bring built-in alarms.
            catalog.alarms = super::alarm::open(self.tables, &catalog.accounts, to)?;
            self.upgrade_from(from);
        }
        Ok(Outcome::Adopted(self.state.revision))
    }
}

/// Stores the version of a group.
pub(crate) fn write(tables: &mut dyn Tables, version: FormatVersion) -> Result<(), Fault> {
    check_supported(version)?;
    tables.put(keys::VERSION, row::encode(&version));
    Ok(())
}

/// Loads the version of a group.
pub(crate) fn open(tables: &dyn Tables) -> Result<FormatVersion, Fault> {
    let version = match tables.get(keys::VERSION)? {
        Some(value) => row::decode("the format version", &value)?,
        None => FormatVersion::MIN,
    };
    check_supported(version)?;
    Ok(version)
}

/// Fails on an unknown version, with which this replica would diverge from newer ones. `REHEARSAL`
/// is the number after the newest format, with which tests exercise an upgrade.
fn check_supported(version: FormatVersion) -> Result<(), Fault> {
    if version <= FormatVersion::REHEARSAL {
        return Ok(());
    }
    let reason = version::newer("the catalog", version, FormatVersion::MAX);
    Err(Fault::new("apply the catalog", reason))
}
