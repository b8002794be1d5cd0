//! Queues that move between groups.
//!
//! 1. A revision begins the move. The old group serves the queue as before. In the new group it is
//!    *awaited*: the configuration is known, nothing is served yet.
//! 2. A revision lets it *leave*. The log entry that adopts this revision freezes the queue in the
//!    old group, which serves nothing of it any more.
//! 3. [`Part::Begin`]: the queue lives in the new group, which serves everything, although some
//!    entries have not *come* yet.
//! 4. [`Part::Entries`], [`Part::Acked`], [`Part::Keys`]: the old group reads the frozen rows in
//!    order. The new group takes each in once, behind a cursor.
//! 5. A revision ends the move. The queue has *left*: the old group removes its rows.
//!
//! The frozen rows are the outbox of the move: they stand still, so a part can be read and taken
//! over as often as it likes, and one cursor says how far it is. Whatever still comes to the old
//! group for the queue is *sent on* through its outbox. It comes behind the beginning: while the
//! queue is awaited, its source is not taken in past what is sent on.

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

/// The row of a queue that was here.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Onward {
    /// The group to which late deliveries are sent on.
    pub(crate) to: GroupId,
    /// The revision that began the move.
    pub(crate) revision: Revision,
    /// Whether its entries are still here, to be handed over.
    pub(crate) leaves: bool,
}

/// A queue that was here.
#[derive(Debug)]
pub(crate) struct Away {
    pub(crate) onward: Onward,
    /// The frozen queue, while it leaves. Nothing changes it.
    pub(crate) frozen: Option<Queue>,
}

/// The row of a queue that will be handed over to this group. Its configuration has a row like that
/// of any queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Awaited {
    pub(crate) from: GroupId,
    pub(crate) revision: Revision,
}

/// Queues that were here, and queues that are awaited.
///
/// Invariants:
/// - A queue is in one place: among the queues of the group, frozen, or awaited. One that was here
///   and went on may be awaited again.
/// - Between two batches the rows are as the lists are; those of a queue that leaves never change.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    away: BTreeMap<QueueId, Away>,
    awaited: BTreeMap<QueueId, Awaited>,
}

impl Moves {
    pub(crate) fn open(tables: &dyn Tables) -> Result<Self, Fault> {
        let mut moves = Self::default();
        each_tagged(tables, keys::AWAY, |key, value| {
            let id = QueueId(keys::number(key).ok_or_else(|| damaged("a queue that moves"))?);
            let onward: Onward = row::decode("a queue that moves", value)?;
            let frozen = onward.leaves.then(|| open_frozen(tables, id)).transpose()?;
            moves.away.insert(id, Away { onward, frozen });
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

    /// Queues that were here.
    pub(crate) fn away(&self) -> &BTreeMap<QueueId, Away> {
        &self.away
    }

    /// Queues that are awaited.
    pub(crate) fn awaited(&self) -> &BTreeMap<QueueId, Awaited> {
        &self.awaited
    }

    /// Whether the queue has a configuration here and does not live here.
    pub(crate) fn is_elsewhere(&self, id: QueueId) -> bool {
        self.frozen(id).is_some() || self.awaited.contains_key(&id)
    }

    /// The queue, if it leaves.
    pub(crate) fn frozen(&self, id: QueueId) -> Option<&Queue> {
        self.away.get(&id)?.frozen.as_ref()
    }

    /// Where deliveries for a queue are sent on to, if it was here.
    pub(crate) fn onward(&self, id: QueueId) -> Option<GroupId> {
        self.away.get(&id).map(|away| away.onward.to)
    }

    /// The group from which a queue will be handed over.
    pub(crate) fn awaited_from(&self, id: QueueId) -> Option<GroupId> {
        self.awaited.get(&id).map(|awaited| awaited.from)
    }

    pub(crate) fn put(&mut self, tables: &mut dyn Tables, id: QueueId, away: Away) {
        let key = keys::numbered(keys::AWAY, id.0);
        tables.put(&key, row::encode(&away.onward));
        self.away.insert(id, away);
    }

    pub(crate) fn take(&mut self, tables: &mut dyn Tables, id: QueueId) -> Option<Away> {
        tables.remove(&keys::numbered(keys::AWAY, id.0));
        self.away.remove(&id)
    }

    /// The queue is awaited from here on.
    pub(crate) fn expect(&mut self, tables: &mut dyn Tables, id: QueueId, awaited: Awaited) {
        tables.put(&keys::numbered(keys::AWAITED, id.0), row::encode(&awaited));
        self.awaited.insert(id, awaited);
    }

    /// The queue is awaited no more.
    pub(crate) fn arrive(&mut self, tables: &mut dyn Tables, id: QueueId) -> Option<Awaited> {
        tables.remove(&keys::numbered(keys::AWAITED, id.0));
        self.awaited.remove(&id)
    }
}

fn open_frozen(tables: &dyn Tables, id: QueueId) -> Result<Queue, Fault> {
    let settings = read_settings(tables, id)?;
    let rules = Rules::new(
        &settings,
        Conditions::open(tables, crate::catalog::format::open(tables)?)?,
    );
    Queue::open(tables, id, rules)
}

/// The configuration of a queue.
pub(crate) fn read_settings(tables: &dyn Tables, id: QueueId) -> Result<Settings, Fault> {
    let value = tables.get(&keys::numbered(keys::QUEUE_CONFIG, id.0))?;
    Settings::decode(&value.ok_or_else(|| damaged("a queue's configuration"))?)
}
