//! The state of the group as a whole: its time, revision, counters and [`recovery`] state.
//!
//! [`GroupState`] lists the invariants. Uses only `storage`.

pub(crate) mod recovery;

use millrace_model::base::row;
use millrace_model::{Fault, Revision, Tables, Timestamp};
use serde::{Deserialize, Serialize};

use crate::storage::keys;

/// The group's own row, written once per batch.
///
/// Invariants:
/// - `at`, `revision` and the ids never decrease.
/// - No idempotency record expires before `deduplication_from`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GroupState {
    /// The time of the last batch.
    pub(crate) at: Timestamp,
    /// The catalog's revision in group 0, and the adopted revision in a data group.
    pub(crate) revision: Revision,
    /// The last id given to a topic.
    pub(crate) topic: u32,
    /// The last id given to a queue.
    pub(crate) queue: u32,
    /// The last id given to a subscription.
    pub(crate) subscription: u32,
    /// Where scans of the expiry index start, to skip tombstones.
    pub(crate) deduplication_from: Timestamp,
    /// The last number given to a stored earlier version of a subscription.
    pub(crate) former: u64,
    /// The sequence of the last audit record.
    pub(crate) audit_sequence: u64,
    /// The number of changes to alarm statuses and the alarm log, which take no revision.
    pub(crate) alarms: u64,
    /// The last number given to a space, which holds the state of one plugin.
    pub(crate) space: u32,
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
