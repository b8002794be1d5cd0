//! The queues of a data group, and when each has work for a tick.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use millrace_model::messaging::totals::Entrance;
use millrace_model::{Fault, QueueId, Tables, Timestamp};

use super::{Arrival, Conditions, Dead, Queue, Receivable, Rules, Settings};
use crate::storage::keys;
use crate::storage::scan::{damaged, each_tagged};

/// A queue with what can be received from it; `None` when it is gone.
pub(crate) type Changed = (QueueId, Option<Receivable>);

/// All queues of the group.
///
/// Invariants:
/// - Between two batches every queue is in `due` exactly at its own due time, and in no other
///   place.
/// - Between two batches no queue is touched, and the row of each is as it is in memory.
/// - Between two batches a queue is in `unused` exactly if nothing has happened to it yet.
#[derive(Debug, Default)]
pub(crate) struct Queues {
    /// Boxed: the nodes of the map would be half empty otherwise, and a queue is large.
    queues: BTreeMap<QueueId, Box<Queue>>,
    /// The rules of queues that nothing has happened to: there may be a million of them.
    unused: BTreeMap<QueueId, Box<Rules>>,
    due: BTreeSet<(Timestamp, QueueId)>,
    /// Queues that a command of this batch may have changed, in the order of the commands.
    touched: Vec<QueueId>,
}

/// A queue to look at.
pub(crate) enum Look<'q> {
    Used(&'q Queue),
    Unused(Box<Queue>),
}

impl Deref for Look<'_> {
    type Target = Queue;

    fn deref(&self) -> &Queue {
        match self {
            Self::Used(queue) => queue,
            Self::Unused(queue) => queue,
        }
    }
}

impl Queues {
    /// Opens all queues but those that have a configuration here and live elsewhere.
    pub(crate) fn open(
        tables: &dyn Tables,
        conditions: Conditions,
        is_elsewhere: impl Fn(QueueId) -> bool,
    ) -> Result<Self, Fault> {
        let mut queues = Self::default();
        let (blank, mut unused) = (unused_ids(tables)?, Vec::new());
        each_tagged(tables, keys::QUEUE_CONFIG, |key, value| {
            let id = QueueId(keys::number(key).ok_or_else(|| damaged("a queue"))?);
            if is_elsewhere(id) {
                return Ok(());
            }
            let rules = Rules::new(&Settings::decode(value)?, conditions);
            if blank.binary_search(&id).is_ok() {
                unused.push((id, Box::new(rules)));
                return Ok(());
            }
            let queue = Queue::open(tables, id, rules)?;
            queues.queues.insert(id, Box::new(queue));
            queues.list(id);
            queues.rest(id);
            Ok(())
        })?;
        queues.unused.append(&mut BTreeMap::from_iter(unused));
        Ok(queues)
    }

    /// Updates the rules of every queue. This changes memory only, at an upgrade or a hold.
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
            self.list(id);
        }
    }

    pub(crate) fn get(&self, id: QueueId) -> Option<Look<'_>> {
        let unused = || Some(look(id, self.unused.get(&id)?));
        let used = self.queues.get(&id).map(|queue| Look::Used(queue));
        used.or_else(unused)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (QueueId, Look<'_>)> {
        let used = self.queues.iter();
        let used = used.map(|(id, queue)| (*id, Look::Used(queue)));
        let unused = self.unused.iter();
        used.chain(unused.map(|(id, rules)| (*id, look(*id, rules))))
    }

    /// The queue, to be changed.
    pub(crate) fn touch(&mut self, id: QueueId) -> Option<&mut Queue> {
        if !self.queues.contains_key(&id) {
            let rules = self.unused.remove(&id)?;
            self.queues.insert(id, Box::new(Queue::new(id, *rules)));
        }
        let queue = self.queues.get_mut(&id)?;
        if !queue.touched {
            queue.touched = true;
            self.touched.push(id);
        }
        Some(queue)
    }

    pub(crate) fn insert(&mut self, id: QueueId, queue: Queue) {
        assert!(self.get(id).is_none(), "ids of queues are not used twice");
        self.queues.insert(id, Box::new(queue));
        self.touch(id);
    }

    pub(crate) fn remove(&mut self, id: QueueId) -> Option<Queue> {
        self.touch(id)?;
        let queue = self.queues.remove(&id)?;
        if let Some(due) = queue.listed {
            self.due.remove(&(due, id));
        }
        Some(*queue)
    }

    /// Keeps nothing but the rules of a queue that nothing has happened to.
    fn rest(&mut self, id: QueueId) {
        if self.queues.get(&id).is_some_and(|queue| queue.is_unused())
            && let Some(queue) = self.queues.remove(&id)
        {
            self.unused.insert(id, Box::new(queue.into_rules()));
        }
    }

    /// Moves an entry that has died, and returns its new sequence. The dead-letter queue takes it
    /// whatever it holds: a limit must not lose an event. Without one (it cannot be deleted while
    /// it is used) the entry starts anew.
    pub(crate) fn bury(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        dead: Dead,
    ) -> Result<u64, Fault> {
        let (to, letter) = if self.get(dead.to).is_some() {
            (dead.to, Some(dead.letter))
        } else {
            (dead.from, None)
        };
        let arrival = Arrival {
            payload: dead.payload,
            delay_ms: Some(0),
            letter,
            accepted_at: None,
            marks: dead.marks,
            how: Entrance::DeadLetter,
            is_repair: false,
        };
        let queue = self
            .touch(to)
            .expect("the source is there, if nothing else");
        queue.append(tables, at, arrival)
    }

    /// Does what is due of one queue, at most `budget` entries of it. Returns the number of
    /// entries handled, and the dead letters.
    pub(crate) fn expire(
        &mut self,
        tables: &mut dyn Tables,
        at: Timestamp,
        id: QueueId,
        budget: usize,
    ) -> Result<(usize, Vec<Dead>), Fault> {
        let queue = self.touch(id).expect("what is listed is there");
        let expired = queue.expire(tables, at, budget)?;
        self.list(id);
        Ok(expired)
    }

    /// The queue whose work is due first, and when.
    pub(crate) fn first_due(&self) -> Option<(Timestamp, QueueId)> {
        self.due.first().copied()
    }

    /// Brings the index of what is due up to date with what this batch touched.
    pub(crate) fn list_touched(&mut self) {
        for at in 0..self.touched.len() {
            self.list(self.touched[at]);
        }
    }

    fn list(&mut self, id: QueueId) {
        let Some(queue) = self.queues.get_mut(&id) else {
            return;
        };
        let due = queue.due();
        if due == queue.listed {
            return;
        }
        if let Some(before) = queue.listed {
            self.due.remove(&(before, id));
        }
        if let Some(due) = due {
            self.due.insert((due, id));
        }
        queue.listed = due;
    }

    /// Ends a batch: writes the cursors of touched queues, and says what can be received from
    /// each.
    pub(crate) fn finish(&mut self, tables: &mut dyn Tables) -> Result<Vec<Changed>, Fault> {
        for id in &self.touched {
            if let Some(queue) = self.queues.get_mut(id) {
                queue.look_ahead(tables)?;
                queue.note_next(tables)?;
            }
        }
        self.list_touched();
        let mut receivable = Vec::with_capacity(self.touched.len());
        for id in std::mem::take(&mut self.touched) {
            let queue = self.queues.get_mut(&id);
            receivable.push((id, queue.as_ref().map(|queue| queue.receivable())));
            if let Some(queue) = queue {
                queue.write(tables);
                queue.touched = false;
                self.rest(id);
            }
        }
        Ok(receivable)
    }

    /// Whether the index of what is due says what the queues say, and unused queues are with
    /// theirs.
    pub(crate) fn agree(&self) -> bool {
        let expected = self
            .iter()
            .filter_map(|(id, queue)| Some((queue.due()?, id)));
        expected.collect::<BTreeSet<_>>() == self.due
            && self.iter().all(|(_, queue)| queue.listed == queue.due())
            && self.queues.values().all(|queue| !queue.is_unused())
    }
}

/// The queues that nothing has happened to, in order. Two scans are much faster than two lookups
/// for each queue.
fn unused_ids(tables: &dyn Tables) -> Result<Vec<QueueId>, Fault> {
    let (blank, mut coming, mut ids) = (Queue::unused_row(), BTreeSet::new(), Vec::new());
    each_tagged(tables, keys::COMING, |key, _| {
        coming.extend(keys::number(key));
        Ok(())
    })?;
    each_tagged(tables, keys::QUEUE, |key, value| {
        ids.extend(
            keys::number(key)
                .filter(|id| value == blank && !coming.contains(id))
                .map(QueueId),
        );
        Ok(())
    })?;
    Ok(ids)
}

/// A queue that nothing has happened to, as its rules say.
fn look(id: QueueId, rules: &Rules) -> Look<'static> {
    Look::Unused(Box::new(Queue::new(id, rules.clone())))
}
