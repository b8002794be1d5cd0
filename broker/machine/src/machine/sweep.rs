//! Removes dead rows in bounded steps.
//!
//! Purging a queue, or deleting a queue, subscription or topic, only declares a range of its rows
//! *dead*. A *sweep* removes that range during later ticks.

use std::collections::BTreeMap;
use std::ops::Range;

use millrace_model::base::row;
use millrace_model::messaging::exit::ExitOutcome;
use millrace_model::{Fault, Lane, QueueId, SubscriptionId, Tables, TopicId};
use serde::{Deserialize, Serialize};

use crate::history::Exits;
use crate::messaging::parked::ParkedRow;
use crate::plugin_state::values::{self, StateGaps};
use crate::queue::{AckedEntry, Entry, OpenLane};
use crate::storage::keys;
use crate::storage::scan::{damaged, each_tagged};
use crate::topic::{EventRow, ROW_WORK_MAX};

/// Removing a plugin's value, which can be large, counts as this many small rows.
const VALUE_WORK: usize = 16;

/// The sequences `next..until` of the dead rows of one queue, parked list or topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Sweep {
    next: u64,
    until: u64,
    /// The entries whose exits the history is to record. The others have moved to another group.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    purged: Vec<Range<u64>>,
}

/// The entries that a step of the sweeps has removed.
#[derive(Default)]
pub(crate) struct Swept {
    /// The queue and the sequence of each.
    pub(crate) entries: Vec<(QueueId, u64)>,
    pub(crate) exits: BTreeMap<QueueId, Exits>,
}

/// The pending sweeps, by row tag and owner id.
///
/// Invariants:
/// - Between batches, the sweep rows match this map.
/// - The dead rows of a queue or list precede its live rows, so a new sweep extends a pending one.
/// - A dead row holds its payload reference until it is removed.
#[derive(Debug, Default)]
pub(crate) struct Sweeps {
    sweeps: BTreeMap<SweepId, Sweep>,
}

/// The tag of the dead rows, and the id of their owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SweepId {
    kind: u8,
    id: u32,
}

impl SweepId {
    fn entries(queue: QueueId) -> Self {
        Self {
            kind: keys::ENTRY,
            id: queue.0,
        }
    }
}

impl Sweeps {
    pub(crate) fn open(tables: &dyn Tables) -> Result<Self, Fault> {
        let mut sweeps = BTreeMap::new();
        each_tagged(tables, keys::SWEEP, |key, value| {
            // After its own tag, the key of a sweep starts like the keys of the dead rows.
            let kind = *key.get(1).ok_or_else(|| damaged("a sweep"))?;
            let id = keys::number(&key[1..]).ok_or_else(|| damaged("a sweep"))?;
            sweeps.insert(SweepId { kind, id }, row::decode("a sweep", value)?);
            Ok(())
        })?;
        Ok(Self { sweeps })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.sweeps.is_empty()
    }

    pub(crate) fn add_entries(
        &mut self,
        tables: &mut dyn Tables,
        queue: QueueId,
        dead: Range<u64>,
    ) {
        self.add(tables, keys::ENTRY, queue.0, dead);
    }

    /// As [`Self::add_entries`], for entries whose exits the history is to record.
    pub(crate) fn add_purged(&mut self, tables: &mut dyn Tables, queue: QueueId, dead: Range<u64>) {
        if dead.is_empty() {
            return;
        }
        self.add_entries(tables, queue, dead.clone());

        let id = SweepId::entries(queue);
        let sweep = self.sweeps.get_mut(&id).expect("it was just added");
        match sweep.purged.last_mut() {
            Some(last) if last.end == dead.start => last.end = dead.end,
            _ => sweep.purged.push(dead),
        }
        tables.put(&keys::sweep(id.kind, id.id), row::encode(sweep));
    }

    /// Whether the history has yet to record the exits of purged entries.
    pub(crate) fn is_purging(&self, queue: QueueId) -> bool {
        let sweep = self.sweeps.get(&SweepId::entries(queue));
        sweep.is_some_and(|sweep| sweep.purged.iter().any(|purged| purged.end > sweep.next))
    }

    /// Adds turns: the rows that set the order in which a queue serves its lanes (message keys).
    pub(crate) fn add_turns(&mut self, tables: &mut dyn Tables, queue: QueueId, dead: Range<u64>) {
        self.add(tables, keys::TURN, queue.0, dead);
    }

    pub(crate) fn add_acked(&mut self, tables: &mut dyn Tables, queue: QueueId, dead: Range<u64>) {
        self.add(tables, keys::ACKED, queue.0, dead);
    }

    pub(crate) fn add_parked(
        &mut self,
        tables: &mut dyn Tables,
        subscription: SubscriptionId,
        dead: Range<u64>,
    ) {
        self.add(tables, keys::PARKED, subscription.0, dead);
    }

    pub(crate) fn add_retained(
        &mut self,
        tables: &mut dyn Tables,
        topic: TopicId,
        dead: Range<u64>,
    ) {
        self.add(tables, keys::RETAINED, topic.0, dead);
    }

    /// Adds all values of a plugin's state. They have no sequences, so the range is a placeholder.
    pub(crate) fn add_space(&mut self, tables: &mut dyn Tables, space: u32) {
        self.add(tables, keys::VALUE, space, 0..1);
    }

    fn add(&mut self, tables: &mut dyn Tables, kind: u8, id: u32, dead: Range<u64>) {
        if dead.is_empty() {
            return;
        }
        let sweep = self.sweeps.entry(SweepId { kind, id }).or_insert(Sweep {
            next: dead.start,
            until: dead.start,
            purged: Vec::new(),
        });
        assert!(sweep.until <= dead.start, "dead ranges are added in order");
        sweep.until = dead.end;
        tables.put(&keys::sweep(kind, id), row::encode(sweep));
    }

    /// Removes dead rows within `budget`, and returns the work done.
    pub(crate) fn run(
        &mut self,
        tables: &mut dyn Tables,
        gaps: &StateGaps,
        budget: usize,
        swept: &mut Swept,
    ) -> Result<usize, Fault> {
        let mut work = 0;
        while work < budget
            && let Some((&id, sweep)) = self.sweeps.iter_mut().next()
        {
            work += sweep.step(tables, gaps, id, budget - work, swept)?;
            if sweep.next == sweep.until {
                self.sweeps.remove(&id);
                tables.remove(&keys::sweep(id.kind, id.id));
            } else {
                tables.put(&keys::sweep(id.kind, id.id), row::encode(sweep));
            }
        }
        assert!(work <= budget, "a sweep is bounded");
        Ok(work)
    }

    /// Returns the sequences that are still to be swept.
    pub(crate) fn unswept_range(&self, kind: u8, id: u32) -> Option<Range<u64>> {
        let sweep = self.sweeps.get(&SweepId { kind, id })?;
        Some(sweep.next..sweep.until)
    }

    /// Checks the sweeps against their rows.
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
            violations.push(format!("a finished sweep was not removed: {self:?}"));
        }
        Ok(())
    }
}

impl Sweep {
    /// Removes rows within `budget`, and advances `next` past them. Returns the work done.
    fn step(
        &mut self,
        tables: &mut dyn Tables,
        gaps: &StateGaps,
        sweep_id: SweepId,
        budget: usize,
        swept: &mut Swept,
    ) -> Result<usize, Fault> {
        let SweepId { kind, id } = sweep_id;
        if kind == keys::VALUE {
            let max = budget.div_ceil(VALUE_WORK);
            let removed = values::sweep(tables, gaps, id, max)?;
            if removed < max {
                self.next = self.until;
            }
            return Ok(budget.min(removed * VALUE_WORK));
        }

        let from = keys::sequenced(kind, id, self.next);
        let until = keys::sequenced(kind, id, self.until);
        // A row of events costs as much as many other rows.
        let row_work = if kind == keys::RETAINED {
            ROW_WORK_MAX
        } else {
            1
        };
        let max = budget.div_ceil(row_work);
        let rows = tables.scan(&from, &until, max)?;

        for (key, value) in &rows {
            let sequence = keys::sequence(key).ok_or_else(|| damaged("a sweep"))?;
            remove_dependents(tables, kind, id, sequence, value)?;
            tables.remove(key);
            if kind == keys::ENTRY {
                swept.entries.push((QueueId(id), sequence));
            }
            if self.purged.iter().any(|purged| purged.contains(&sequence)) {
                let exit = Entry::decode(value)?.exit_record(sequence, ExitOutcome::Purged);
                swept.exits.entry(QueueId(id)).or_default().push(exit);
            }
            self.next = sequence + 1;
        }

        if rows.len() < max {
            self.next = self.until;
        }
        Ok(budget.min(rows.len() * row_work))
    }
}

/// Removes the row of the lane that a dead turn names, unless the lane has a newer turn.
fn remove_lane(
    tables: &mut dyn Tables,
    queue: QueueId,
    turn: u64,
    value: &[u8],
) -> Result<(), Fault> {
    let lane = value.try_into().map_err(|_| damaged("a turn"))?;
    let key = keys::open_lane(queue, Lane(u64::from_be_bytes(lane)));
    if let Some(row) = tables.get(&key)?
        && OpenLane::decode(&row)?.turn == turn
    {
        tables.remove(&key);
    }
    Ok(())
}

/// Releases the payloads of a dead row, and removes its index rows.
fn remove_dependents(
    tables: &mut dyn Tables,
    kind: u8,
    id: u32,
    sequence: u64,
    value: &[u8],
) -> Result<(), Fault> {
    match kind {
        keys::PARKED => tables.release(ParkedRow::decode(value)?.payload, 1),
        keys::ACKED => tables.release(AckedEntry::decode(value)?.payload, 1),
        keys::RETAINED => {
            let events = EventRow::decode(value)?;
            for payload in events.payloads() {
                tables.release(payload, 1);
            }
        }
        keys::TURN => remove_lane(tables, QueueId(id), sequence, value)?,
        _ => release_entry(tables, id, sequence, &Entry::decode(value)?),
    }
    Ok(())
}

fn release_entry(tables: &mut dyn Tables, id: u32, sequence: u64, entry: &Entry) {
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
        let position = (entry.enqueued_at, sequence);
        tables.remove(&keys::timed(keys::LATE, QueueId(id), position));
    }
}
