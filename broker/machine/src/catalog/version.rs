//! The format version of the cluster, as the catalog keeps it.

use std::sync::Arc;

use millrace_model::{Fault, FormatVersion, Outcome, Tables, row, version};

use super::Changing;
use crate::keys;

impl Changing<'_> {
    /// Raises the version; what is not higher than the present one changes nothing.
    pub(super) fn raise_version(&mut self, to: FormatVersion) -> Result<Outcome, Fault> {
        check(to)?;
        if to > self.topology.version {
            self.revise();
            Arc::make_mut(self.topology).version = to;
            self.tables.put(keys::VERSION, row::encode(&to));
        }
        Ok(Outcome::Adopted(self.state.revision))
    }
}

/// The version that the rows hold.
pub(super) fn open(tables: &dyn Tables) -> Result<FormatVersion, Fault> {
    let version = match tables.get(keys::VERSION)? {
        Some(value) => row::decode("the format version", &value)?,
        None => FormatVersion::MIN,
    };
    check(version)?;
    Ok(version)
}

/// Fails on an unknown version: a machine that went on would diverge from those that know it.
fn check(version: FormatVersion) -> Result<(), Fault> {
    if version <= FormatVersion::REHEARSAL {
        return Ok(());
    }
    let reason = version::newer("the catalog", version, FormatVersion::MAX);
    Err(Fault::new("apply the catalog", reason))
}
