//! The state of the group as a whole: its time, revision, counters and [`recovery`] state.
//!
//! [`GroupState`] lists the invariants. This module depends only on `storage`.

pub(crate) mod recovery;

use millrace_model::admin::time_sync::TimeSync;
use millrace_model::base::row;
use millrace_model::{Fault, Revision, Tables, Timestamp};
use serde::{Deserialize, Serialize};

use crate::storage::keys;

/// The group's own row, written once per batch.
///
/// Invariants:
/// - `time`, `revision` and the ids never decrease.
/// - No idempotency record expires before `deduplication_from`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GroupState {
    /// The time of the last batch.
    pub(crate) time: Timestamp,
    /// The catalog's revision in group 0, and the adopted revision in a data group.
    pub(crate) revision: Revision,
    pub(crate) last_topic_id: u32,
    pub(crate) last_queue_id: u32,
    pub(crate) last_subscription_id: u32,
    /// Where scans of the expiry index start, to skip tombstones.
    pub(crate) deduplication_from: Timestamp,
    /// A changed subscription is archived under a number. This is the last number assigned.
    pub(crate) last_archive_number: u64,
    /// The sequence of the last audit record.
    pub(crate) audit_sequence: u64,
    /// Counts the changes to the catalog that take no `revision`, because no plan depends on them.
    pub(crate) unrevised_changes: u64,
    /// The number of the newest space. A space is the key range of one plugin state.
    pub(crate) last_space: u32,
    /// How `time` relates to real time. Omitted while unset, so that format 6 can read the row.
    #[serde(skip_serializing_if = "TimeSync::is_none")]
    pub(crate) sync: TimeSync,
}

impl GroupState {
    pub(crate) fn open(tables: &dyn Tables) -> Result<Self, Fault> {
        match tables.get(keys::STATE)? {
            Some(value) => row::decode("the group", &value),
            None => Ok(Self::default()),
        }
    }

    pub(crate) fn write(&self, tables: &mut dyn Tables) {
        tables.put(keys::STATE, row::encode(self));
    }
}
