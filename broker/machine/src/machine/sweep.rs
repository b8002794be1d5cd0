//! Left-overs: rows of purged queues, and of deleted queues, subscriptions and topics, removed by
//! ticks in steps.

use std::collections::BTreeMap;
use std::ops::Range;

use millrace_model::base::row;
use millrace_model::{Fault, Lane, QueueId, SubscriptionId, Tables, TopicId};
use serde::{Deserialize, Serialize};

use crate::messaging::parked::Parked;
use crate::plugin_state::values::{self, StateGaps};
use crate::queue::{AckedEntry, Entry, Open};
use crate::storage::keys;
use crate::storage::scan::{damaged, each_tagged};
use crate::topic::{Kept, ROW_WORK_MAX};

/// A value that a plugin remembered is large, and takes as long to remove as so many small rows.
const VALUE_WORK: usize = 16;

/// Rows of one queue, parked list or topic that are dead: none of them is ever shown again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Sweep {
    /// The first sequence that is left.
    next: u64,
    /// Where the dead rows end.
    until: u64,
}

/// What is to be swept, by kind of row and by queue, subscription or topic.
///
/// Invariants:
/// - Between two batches the rows of sweeps are as this list is.
/// - The dead rows of one queue or list are below its head, so that sweeps of the same one join.
/// - A dead row holds its reference until it is removed.
#[derive(Debug, Default)]
pub(crate) struct Sweeps {
    sweeps: BTreeMap<(u8, u32), Sweep>,
}

impl Sweeps {
    pub(crate) fn open(tables: &dyn Tables) -> Result<Self, Fault> {
        let mut sweeps = BTreeMap::new();
        each_tagged(tables, keys::SWEEP, |key, value| {
            let kind = key.get(1).copied();
            let id = key.get(1..).and_then(keys::number);
            let id = kind.zip(id).ok_or_else(|| damaged("a sweep"))?;
            sweeps.insert(id, row::decode("a sweep", value)?);
            Ok(())
        })?;
        Ok(Self { sweeps })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.sweeps.is_empty()
    }

    /// The entries of these sequences are dead.
    pub(crate) fn entries(&mut self, tables: &mut dyn Tables, queue: QueueId, dead: Range<u64>) {
        self.add(tables, (keys::ENTRY, queue.0), dead);
    }

    /// These turns of lanes are over.
    pub(crate) fn turns(&mut self, tables: &mut dyn Tables, queue: QueueId, dead: Range<u64>) {
        self.add(tables, (keys::TURN, queue.0), dead);
    }

    /// The acked entries of these sequences are dead.
    pub(crate) fn acked(&mut self, tables: &mut dyn Tables, queue: QueueId, dead: Range<u64>) {
        self.add(tables, (keys::ACKED, queue.0), dead);
    }

    /// The parked events of these sequences are dead.
    pub(crate) fn parked(
        &mut self,
        tables: &mut dyn Tables,
        subscription: SubscriptionId,
        dead: Range<u64>,
    ) {
        self.add(tables, (keys::PARKED, subscription.0), dead);
    }

    /// The events of these sequences, which a topic kept, are dead.
    pub(crate) fn kept(&mut self, tables: &mut dyn Tables, topic: TopicId, dead: Range<u64>) {
        self.add(tables, (keys::KEPT, topic.0), dead);
    }

    /// What a plugin remembered in this space is forgotten.
    pub(crate) fn space(&mut self, tables: &mut dyn Tables, space: u32) {
        self.add(tables, (keys::VALUE, space), 0..1);
    }

    fn add(&mut self, tables: &mut dyn Tables, id: (u8, u32), dead: Range<u64>) {
        if dead.is_empty() {
            return;
        }
        let sweep = self.sweeps.entry(id).or_insert(Sweep {
            next: dead.start,
            until: dead.start,
        });
        assert!(sweep.until <= dead.start, "rows die in order");
        sweep.until = dead.end;
        tables.put(&keys::sweep(id.0, id.1), row::encode(sweep));
    }

    /// Removes dead rows, at most `budget` of them. Adds the entries among them to `swept`.
    pub(crate) fn run(
        &mut self,
        tables: &mut dyn Tables,
        gaps: &StateGaps,
        budget: usize,
        swept: &mut Vec<(QueueId, u64)>,
    ) -> Result<usize, Fault> {
        let mut work = 0;
        while work < budget
            && let Some((&id, sweep)) = self.sweeps.iter_mut().next()
        {
            let removed = sweep.step(tables, gaps, id, budget - work, swept)?;
            if sweep.next == sweep.until {
                self.sweeps.remove(&id);
                tables.remove(&keys::sweep(id.0, id.1));
            } else {
                tables.put(&keys::sweep(id.0, id.1), row::encode(sweep));
            }
            work += removed;
        }
        assert!(work <= budget, "a sweep is bounded");
        Ok(work)
    }

    /// The dead rows of a queue or list: those to be found below its head.
    pub(crate) fn dead(&self, kind: u8, id: u32) -> Option<Range<u64>> {
        self.sweeps
            .get(&(kind, id))
            .map(|sweep| sweep.next..sweep.until)
    }

    /// Checks the rows against memory, and adds what is wrong to `violations`.
    pub(crate) fn audit(
        &self,
        tables: &dyn Tables,
        violations: &mut Vec<String>,
    ) -> Result<(), Fault> {
        let rows = Self::open(tables)?;
        if rows.sweeps != self.sweeps {
            violations.push(format!("sweeps are {self:?}, their rows {rows:?}"));
        }
        if self.sweeps.values().any(|sweep| sweep.next >= sweep.until) {
            violations.push(format!("a sweep is at its end: {self:?}"));
        }
        Ok(())
    }
}

impl Sweep {
    /// Removes rows with up to `budget` of work; moves `next` behind them, to the end when none is
    /// left.
    fn step(
        &mut self,
        tables: &mut dyn Tables,
        gaps: &StateGaps,
        (kind, id): (u8, u32),
        budget: usize,
        swept: &mut Vec<(QueueId, u64)>,
    ) -> Result<usize, Fault> {
        if kind == keys::VALUE {
            let most = budget.div_ceil(VALUE_WORK);
            let removed = values::sweep(tables, gaps, id, most)?;
            if removed < most {
                self.next = self.until;
            }
            return Ok(budget.min(removed * VALUE_WORK));
        }
        let from = keys::sequenced(kind, id, self.next);
        let until = keys::sequenced(kind, id, self.until);
        // A row of events takes as long as many others.
        let row_work = if kind == keys::KEPT { ROW_WORK_MAX } else { 1 };
        let most = budget.div_ceil(row_work);
        let rows = tables.scan(&from, &until, most)?;
        for (key, value) in &rows {
            let sequence = keys::sequence(key).ok_or_else(|| damaged("a sweep"))?;
            remove(tables, (kind, id), sequence, value)?;
            tables.remove(key);
            swept.extend((kind == keys::ENTRY).then_some((QueueId(id), sequence)));
            self.next = sequence + 1;
        }
        if rows.len() < most {
            self.next = self.until;
        }
        Ok(budget.min(rows.len() * row_work))
    }
}

/// Removes the row of a lane, unless the lane has another turn by now.
fn remove_lane(
    tables: &mut dyn Tables,
    queue: QueueId,
    turn: u64,
    value: &[u8],
) -> Result<(), Fault> {
    let lane = value.try_into().map_err(|_| damaged("a turn"))?;
    let key = keys::open_lane(queue, Lane(u64::from_be_bytes(lane)));
    let open = tables
        .get(&key)?
        .map(|row| Open::decode(&row))
        .transpose()?;
    if open.is_some_and(|open| open.turn == turn) {
        tables.remove(&key);
    }
    Ok(())
}

/// Removes what belongs to a dead row.
fn remove(
    tables: &mut dyn Tables,
    (kind, id): (u8, u32),
    sequence: u64,
    value: &[u8],
) -> Result<(), Fault> {
    if kind == keys::PARKED {
        tables.release(Parked::decode(value)?.payload, 1);
        return Ok(());
    }
    if kind == keys::ACKED {
        tables.release(AckedEntry::decode(value)?.payload, 1);
        return Ok(());
    }
    if kind == keys::KEPT {
        let kept = Kept::decode(value)?;
        kept.payloads().for_each(|it| tables.release(it, 1));
        return Ok(());
    }
    if kind == keys::TURN {
        return remove_lane(tables, QueueId(id), sequence, value);
    }
    let entry = Entry::decode(value)?;
    tables.release(entry.payload, 1);
    if let Some(at) = entry.expiry() {
        tables.remove(&keys::timed(keys::EXPIRES, QueueId(id), (at, sequence)));
    }
    if let Some(lane) = entry.lane {
        tables.remove(&keys::waiting(QueueId(id), lane, sequence));
        tables.remove(&keys::sequenced(keys::HELD, id, sequence));
    }
    if let Some(due) = entry.due {
        tables.remove(&keys::timed(keys::DELAY, QueueId(id), (due, sequence)));
    }
    if entry.is_late {
        let end = (entry.enqueued_at, sequence);
        tables.remove(&keys::timed(keys::LATE, QueueId(id), end));
    }
    Ok(())
}
