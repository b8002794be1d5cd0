//! The state of a group that is no list: its time, its revision and the ids that it gave away.

pub(crate) mod recovery;

use millrace_model::base::row;
use millrace_model::{Fault, Revision, Tables, Timestamp};
use serde::{Deserialize, Serialize};

use crate::storage::keys;

/// One row, written once a batch.
///
/// Invariants:
/// - `at`, `revision` and the ids never go back.
/// - No row of an expiry is earlier than `deduplication_from`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    /// The time of the last batch.
    pub(crate) at: Timestamp,
    /// Group 0: the revision of the catalog. A data group: the revision that it adopted.
    pub(crate) revision: Revision,
    /// The last id given to a topic.
    pub(crate) topic: u32,
    /// The last id given to a queue.
    pub(crate) queue: u32,
    /// The last id given to a subscription.
    pub(crate) subscription: u32,
    /// Where scans of expiries start, to skip the rows that were removed.
    pub(crate) deduplication_from: Timestamp,
    /// The number of the last former subscription.
    pub(crate) former: u64,
    /// The number of the last record of a change.
    pub(crate) trail: u64,
    /// Number of changes to the states and the log of alarms. These changes are no revisions.
    pub(crate) alarms: u64,
    /// The last number given to a space, which holds the state of one plugin.
    pub(crate) space: u32,
}

impl State {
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
