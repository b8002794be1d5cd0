//! The queues of a data group, with an index of when each has work for a tick.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use millrace_model::base::row;
use millrace_model::messaging::totals::Entrance;
use millrace_model::{Fault, QueueId, Tables, Timestamp};

use super::{Arrival, Conditions, DeadEntry, Queue, QueueRow, Receivable, Rules, Settings};
use crate::history::Exits;
use crate::storage::keys;
use crate::storage::scan::{damaged, each_tagged};

/// A changed queue with its receivable count, or `None` if it was removed.
pub(crate) type ChangedQueue = (QueueId, Option<Receivable>);

/// All queues that the group serves.
///
/// Invariants, between batches:
/// - Each queue is in `due` exactly at its due time.
/// - No queue is touched, and each matches its row.
/// - A queue is in `unused` exactly if it is in its initial state.
#[derive(Debug, Default)]
pub(crate) struct Queues {
    /// Boxed, because a queue is large and the nodes of the map are half empty.
    queues: BTreeMap<QueueId, Box<Queue>>,
    /// Only the rules of queues in their initial state, since there may be a million of them.
    unused: BTreeMap<QueueId, Box<Rules>>,
    due: BTreeSet<(Timestamp, QueueId)>,
    /// Queues that a command of this batch may have changed, in the order of the commands.
    touched: Vec<QueueId>,
}

/// A read-only queue, which is built on demand if it is unused.
pub(crate) enum QueueRef<'q> {
    Used(&'q Queue),
    Unused(Box<Queue>),
}

impl Deref for QueueRef<'_> {
    type Target = Queue;

    fn deref(&self) -> &Queue {
        match self {
            Self::Used(queue) => queue,
            Self::Unused(queue) => queue,
        }
    }
}

impl Queues {
    /// Loads all queues, except those that are moving away or have yet to move here.
    pub(crate) fn open(
        tables: &dyn Tables,
        conditions: Conditions,
        is_elsewhere: impl Fn(QueueId) -> bool,
    ) -> Result<Self, Fault> {
        let mut queues = Self::default();
        let unused_ids = unused_ids(tables)?;
        let mut unused_rules = Vec::new();
        each_tagged(tables, keys::QUEUE_CONFIG, |key, value| {
            let id = QueueId(keys::number(key).ok_or_else(|| damaged("a queue"))?);
            if is_elsewhere(id) {
                return Ok(());
            }
            let rules = Rules::new(&Settings::decode(value)?, conditions);
            if unused_ids.binary_search(&id).is_ok() {
                unused_rules.push((id, Box::new(rules)));
                return Ok(());
            }
            let queue = Queue::open(tables, id, rules)?;
            queues.queues.insert(id, Box::new(queue));
            queues.update_due(id);
            queues.shrink_if_unused(id);
            Ok(())
        })?;
        queues.unused.append(&mut BTreeMap::from_iter(unused_rules));
        Ok(queues)
    }

    /// Updates the rules of every queue. Changes no rows.
    pub(crate) fn set_conditions(&mut self, conditions: Conditions) {
        for queue in self.queues.values_mut() {
            let mut rules = queue.rules().clone();
            rules.set_conditions(conditions);
            queue.configure(rules);
        }
        for rules in self.unused.values_mut() {
            rules.set_conditions(conditions);
        }
        for id in Vec::from_iter(self.queues.keys().copied()) {
            self.update_due(id);
        }
    }

    pub(crate) fn get(&self, id: QueueId) -> Option<QueueRef<'_>> {
        match self.queues.get(&id) {
            Some(queue) => Some(QueueRef::Used(queue)),
            None => Some(build_unused(id, self.unused.get(&id)?)),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (QueueId, QueueRef<'_>)> {
        let used = self.queues.iter();
        let used = used.map(|(id, queue)| (*id, QueueRef::Used(queue)));
        let unused = self.unused.iter();
        used.chain(unused.map(|(id, rules)| (*id, build_unused(*id, rules))))
    }

    /// Returns a queue for a change, and marks it to be written at the end of the batch.
    pub(crate) fn edit(&mut self, id: QueueId) -> Option<&mut Queue> {
        if !self.queues.contains_key(&id) {
            let rules = self.unused.remove(&id)?;
            self.queues.insert(id, Box::new(Queue::new(id, *rules)));
        }
        let queue = self.queues.get_mut(&id)?;
        if !queue.is_touched {
            queue.is_touched = true;
            self.touched.push(id);
        }
        Some(queue)
    }

    pub(crate) fn insert(&mut self, id: QueueId, queue: Queue) {
        assert!(self.get(id).is_none(), "ids of queues are not used twice");
        self.queues.insert(id, Box::new(queue));
        self.edit(id);
    }

    pub(crate) fn remove(&mut self, id: QueueId) -> Option<Queue> {
        self.edit(id)?;
        let queue = self.queues.remove(&id)?;
        if let Some(due) = queue.listed_at {
            self.due.remove(&(due, id));
        }
        Some(*queue)
    }

    /// Reduces an unused queue to its rules.
    fn shrink_if_unused(&mut self, id: QueueId) {
        if self.queues.get(&id).is_some_and(|queue| queue.is_unused())
            && let Some(queue) = self.queues.remove(&id)
        {
            self.unused.insert(id, Box::new(queue.rules));
        }
    }

    /// Appends a dead letter, and returns its new sequence. Limits do not apply, because they must
    /// not lose an event. A dead-letter queue cannot be deleted while it is in use, but if it is
    /// missing, the entry returns to its source.
    pub(crate) fn append_dead_letter(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        dead: DeadEntry,
    ) -> Result<u64, Fault> {
        let (to, letter) = if self.get(dead.to).is_some() {
            (dead.to, Some(dead.letter))
        } else {
            (dead.from, None)
        };
        let arrival = Arrival {
            payload: dead.payload,
            delay_ms: Some(dead.delay_ms),
            letter,
            accepted_at: None,
            marks: dead.marks,
            entrance: Entrance::DeadLetter,
            is_repair: false,
        };
        let queue = self.edit(to).expect("the source queue is local");
        queue.append(tables, at, arrival)
    }

    /// Does the due work of one queue, as [`Queue::expire`] does.
    pub(crate) fn expire(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        id: QueueId,
        budget: usize,
    ) -> Result<(usize, Vec<DeadEntry>), Fault> {
        let queue = self.edit(id).expect("the index is up to date");
        let expired = queue.expire(tables, at, budget)?;
        self.update_due(id);
        Ok(expired)
    }

    /// Returns the queue whose work is due first.
    pub(crate) fn first_due(&self) -> Option<(Timestamp, QueueId)> {
        self.due.first().copied()
    }

    /// Updates the `due` index for the queues that this batch has touched.
    pub(crate) fn reindex_touched(&mut self) {
        for index in 0..self.touched.len() {
            self.update_due(self.touched[index]);
        }
    }

    fn update_due(&mut self, id: QueueId) {
        let Some(queue) = self.queues.get_mut(&id) else {
            return;
        };
        let due = queue.due();
        if due == queue.listed_at {
            return;
        }
        if let Some(old_due) = queue.listed_at {
            self.due.remove(&(old_due, id));
        }
        if let Some(due) = due {
            self.due.insert((due, id));
        }
        queue.listed_at = due;
    }

    /// Takes the exits of this batch, by queue.
    pub(crate) fn take_exits(&mut self) -> Vec<(QueueId, Exits)> {
        let mut exits = Vec::new();
        for id in &self.touched {
            if let Some(queue) = self.queues.get_mut(id)
                && !queue.exits.is_empty()
            {
                exits.push((*id, queue.take_exits()));
            }
        }
        exits
    }

    /// Ends a batch: writes the touched queues, and returns their receivable counts.
    pub(crate) fn finish(&mut self, tables: &mut dyn Tables) -> Result<Vec<ChangedQueue>, Fault> {
        for id in &self.touched {
            if let Some(queue) = self.queues.get_mut(id) {
                queue.refill_indexes(tables)?;
                queue.update_age(tables)?;
            }
        }
        self.reindex_touched();
        let mut receivable = Vec::with_capacity(self.touched.len());
        for id in std::mem::take(&mut self.touched) {
            let queue = self.queues.get_mut(&id);
            receivable.push((id, queue.as_ref().map(|queue| queue.receivable())));
            if let Some(queue) = queue {
                queue.write(tables);
                queue.is_touched = false;
                self.shrink_if_unused(id);
            }
        }
        Ok(receivable)
    }

    /// Whether the `due` index matches the queues, and all unused queues are in `unused`.
    pub(crate) fn is_consistent(&self) -> bool {
        let queues = self.iter();
        let expected_due = queues.filter_map(|(id, queue)| Some((queue.due()?, id)));
        expected_due.collect::<BTreeSet<_>>() == self.due
            && self.iter().all(|(_, queue)| queue.listed_at == queue.due())
            && self.queues.values().all(|queue| !queue.is_unused())
    }
}

/// Returns the sorted ids of unused queues. Two scans are much faster than two lookups per queue.
fn unused_ids(tables: &dyn Tables) -> Result<Vec<QueueId>, Fault> {
    let unused_row = row::encode(&QueueRow::default());
    let mut incoming = BTreeSet::new();
    let mut ids = Vec::new();
    each_tagged(tables, keys::INCOMING, |key, _| {
        incoming.extend(keys::number(key));
        Ok(())
    })?;
    each_tagged(tables, keys::QUEUE, |key, value| {
        if let Some(id) = keys::number(key)
            && value == unused_row
            && !incoming.contains(&id)
        {
            ids.push(QueueId(id));
        }
        Ok(())
    })?;
    Ok(ids)
}

fn build_unused(id: QueueId, rules: &Rules) -> QueueRef<'static> {
    QueueRef::Unused(Box::new(Queue::new(id, rules.clone())))
}
