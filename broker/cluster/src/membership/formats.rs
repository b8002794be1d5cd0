//! The format versions that each node supports, and the version that the cluster uses.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::ports::{ChangeError, NodeFormats};
use millrace_model::{Fault, FormatVersion, base::version};
use parking_lot::Mutex;

use super::handshake::FormatRange;
use super::own::OwnIdentity;

/// The format versions of this node, its peers and the cluster.
pub(crate) struct Formats {
    own: Arc<OwnIdentity>,
    /// The newest format that this node supports.
    pub(super) max: FormatVersion,
    /// The version of the cluster, as applied here.
    applied: Mutex<FormatVersion>,
    /// The versions that each peer reported when it last connected.
    seen: Mutex<BTreeMap<u64, FormatRange>>,
    /// Held while the version is raised or a node is added, so that the two never overlap.
    pub(crate) gate: tokio::sync::Mutex<()>,
}

impl Formats {
    pub(super) fn new(own: Arc<OwnIdentity>, max: FormatVersion) -> Self {
        Self {
            own,
            max,
            applied: Mutex::default(),
            seen: Mutex::default(),
            gate: tokio::sync::Mutex::default(),
        }
    }

    /// The versions that this node supports and uses.
    pub(crate) fn versions(&self) -> FormatRange {
        FormatRange {
            min: FormatVersion::MIN,
            max: self.max,
            recorded: self.own.recorded(),
            cluster: *self.applied.lock(),
        }
    }

    /// Records durably that data in this format may arrive.
    ///
    /// # Errors
    /// A [`Fault`] when this node does not support it, or cannot write.
    pub(crate) fn record(&self, version: FormatVersion) -> Result<(), Fault> {
        if version > self.max {
            let reason = version::newer("what comes", version, self.max);
            return Err(Fault::new("store the format version", reason));
        }
        self.own.record(version)
    }

    /// Records the cluster's version, as applied here.
    ///
    /// # Errors
    /// As [`Formats::record`].
    pub(crate) fn apply(&self, version: FormatVersion) -> Result<(), Fault> {
        self.record(version)?;
        *self.applied.lock() = version;
        Ok(())
    }

    /// Records the versions that a peer reported.
    pub(crate) fn see(&self, node: u64, versions: FormatRange) {
        self.seen.lock().insert(node, versions);
    }

    /// The versions that a peer last reported.
    pub(crate) fn seen(&self, node: u64) -> Option<FormatRange> {
        self.seen.lock().get(&node).copied()
    }

    /// The formats that each of `members` supports, where known.
    pub(crate) fn of(&self, members: impl Iterator<Item = u64>) -> Vec<NodeFormats> {
        let range = |versions: FormatRange| (versions.min, versions.max);
        let of = |node| NodeFormats {
            node,
            range: match node == self.own.node {
                true => Some(range(self.versions())),
                false => self.seen(node).map(range),
            },
        };
        members.map(of).collect()
    }

    /// Checks that a node with these versions can be added.
    ///
    /// # Errors
    /// [`ChangeError::Conflict`]: it is too old.
    pub(crate) fn check_newcomer(
        &self,
        node: u64,
        theirs: &FormatRange,
    ) -> Result<(), ChangeError> {
        let needed = self.versions().needed();
        if theirs.max >= needed {
            return Ok(());
        }
        let reason = format!(
            "the cluster has format version {needed}, node {node} supports up to {}: start the newer broker on it",
            theirs.max
        );
        Err(ChangeError::Conflict(reason))
    }
}
