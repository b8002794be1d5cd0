//! Moves queues between groups.
//!
//! 1. A revision begins the move. The source still serves the queue. In the target it is *awaited*:
//!    configured, but not served.
//! 2. A second revision *freezes* the queue in the source, which stops serving it.
//! 3. [`MoveChunk::Begin`] opens the queue in the target, which serves it while it is *incoming*.
//! 4. [`MoveChunk::Entries`], [`MoveChunk::Acked`] and [`MoveChunk::Keys`] copy the frozen rows in
//!    order.
//! 5. A third revision ends the move, and the source sweeps its rows.
//!
//! Frozen rows never change, so a part can be read and sent again, and one cursor in the target
//! detects duplicates. The source forwards late deliveries through its outbox. The target does not
//! apply them before step 3.

mod changes;
pub(crate) mod source;
mod target;

use std::collections::BTreeMap;

use millrace_model::base::row;
use millrace_model::{Fault, GroupId, QueueId, Revision, Tables};
use serde::{Deserialize, Serialize};

use crate::queue::{Conditions, Queue, Rules, Settings};
use crate::storage::keys;
use crate::storage::scan::{damaged, each_tagged};

/// The row of a queue that is frozen here or has left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OutgoingMoveRow {
    /// The target of the move, to which late deliveries are forwarded.
    pub(crate) to: GroupId,
    /// The revision that began the move.
    pub(crate) revision: Revision,
    /// Whether the queue's rows are still here.
    pub(crate) is_frozen: bool,
}

/// A queue that is frozen here or has left.
#[derive(Debug)]
pub(crate) struct OutgoingMove {
    pub(crate) record: OutgoingMoveRow,
    /// The read-only queue, until the move ends.
    pub(crate) frozen: Option<Queue>,
}

/// The row of a queue that will move here. Its configuration is in the usual row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AwaitedQueue {
    pub(crate) from: GroupId,
    pub(crate) revision: Revision,
}

/// The queues that have departed from this group, or are awaited.
///
/// Invariants:
/// - A queue is at most one of served, frozen and awaited. A queue that has left can be awaited
///   again.
/// - Between batches, the rows match these maps. The rows of a frozen queue never change.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    outgoing: BTreeMap<QueueId, OutgoingMove>,
    awaited: BTreeMap<QueueId, AwaitedQueue>,
}

impl Moves {
    pub(crate) fn open(tables: &dyn Tables) -> Result<Self, Fault> {
        let mut moves = Self::default();
        each_tagged(tables, keys::DEPARTED, |key, value| {
            let id = QueueId(keys::number(key).ok_or_else(|| damaged("a queue that moves"))?);
            let record: OutgoingMoveRow = row::decode("a queue that moves", value)?;
            let frozen = record.is_frozen.then(|| open_frozen(tables, id));
            let frozen = frozen.transpose()?;
            moves.outgoing.insert(id, OutgoingMove { record, frozen });
            Ok(())
        })?;
        each_tagged(tables, keys::AWAITED, |key, value| {
            let id = QueueId(keys::number(key).ok_or_else(|| damaged("an awaited queue"))?);
            let awaited = row::decode("an awaited queue", value)?;
            moves.awaited.insert(id, awaited);
            Ok(())
        })?;
        Ok(moves)
    }

    pub(crate) fn outgoing(&self) -> &BTreeMap<QueueId, OutgoingMove> {
        &self.outgoing
    }

    pub(crate) fn awaited(&self) -> &BTreeMap<QueueId, AwaitedQueue> {
        &self.awaited
    }

    /// Whether the queue is configured here but not served, because it is frozen or awaited.
    pub(crate) fn is_elsewhere(&self, id: QueueId) -> bool {
        self.frozen(id).is_some() || self.awaited.contains_key(&id)
    }

    pub(crate) fn frozen(&self, id: QueueId) -> Option<&Queue> {
        self.outgoing.get(&id)?.frozen.as_ref()
    }

    /// Returns the group to forward a departed queue's deliveries to.
    pub(crate) fn forward_to(&self, id: QueueId) -> Option<GroupId> {
        self.outgoing.get(&id).map(|outgoing| outgoing.record.to)
    }

    /// Returns the source of an awaited queue.
    pub(crate) fn awaited_from(&self, id: QueueId) -> Option<GroupId> {
        self.awaited.get(&id).map(|awaited| awaited.from)
    }

    pub(crate) fn insert_outgoing(
        &mut self,
        tables: &mut dyn Tables,
        id: QueueId,
        outgoing: OutgoingMove,
    ) {
        let key = keys::numbered(keys::DEPARTED, id.0);
        tables.put(&key, row::encode(&outgoing.record));
        self.outgoing.insert(id, outgoing);
    }

    pub(crate) fn remove_outgoing(
        &mut self,
        tables: &mut dyn Tables,
        id: QueueId,
    ) -> Option<OutgoingMove> {
        tables.remove(&keys::numbered(keys::DEPARTED, id.0));
        self.outgoing.remove(&id)
    }

    pub(crate) fn insert_awaited(
        &mut self,
        tables: &mut dyn Tables,
        id: QueueId,
        awaited: AwaitedQueue,
    ) {
        tables.put(&keys::numbered(keys::AWAITED, id.0), row::encode(&awaited));
        self.awaited.insert(id, awaited);
    }

    pub(crate) fn remove_awaited(
        &mut self,
        tables: &mut dyn Tables,
        id: QueueId,
    ) -> Option<AwaitedQueue> {
        tables.remove(&keys::numbered(keys::AWAITED, id.0));
        self.awaited.remove(&id)
    }
}

/// Loads a frozen queue from its rows.
fn open_frozen(tables: &dyn Tables, id: QueueId) -> Result<Queue, Fault> {
    let settings = read_settings(tables, id)?;
    let conditions = Conditions::open(tables, crate::catalog::format::open(tables)?)?;
    Queue::open(tables, id, Rules::new(&settings, conditions))
}

pub(crate) fn read_settings(tables: &dyn Tables, id: QueueId) -> Result<Settings, Fault> {
    let value = tables.get(&keys::numbered(keys::QUEUE_CONFIG, id.0))?;
    Settings::decode(&value.ok_or_else(|| damaged("a queue's configuration"))?)
}
