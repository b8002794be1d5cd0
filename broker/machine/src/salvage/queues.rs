//! Leaves one complete copy of each queue, in the group that the catalog names.
//!
//! A move *freezes* a queue in its source group, and copies it in parts to an *incoming* queue in
//! the target group. So the surviving groups can hold several copies, of different ages.

use std::collections::BTreeMap;
use std::ops::Range;

use millrace_model::log::command::{CatalogUpdate, MoveChunk};
use millrace_model::log::outcome::MoveProgress;
use millrace_model::{Catalog, Fault, GroupId, Name, Outcome, QueueId, Revision, Tables};

use super::{Salvage, unexpected};
use crate::moves::queue::read_settings;
use crate::queue::{Queue, Settings};
use crate::storage::keys;
use crate::{Machine, MovePart, catalog};

/// One group's copy of a queue. More advanced copies sort last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    /// The end of its sequences, which grows with each message.
    tail: u64,
    /// The sum of counters that consumers raise, and that a move carries along.
    consumed: u64,
    /// Whether all its rows have arrived.
    is_complete: bool,
    /// Whether it was not frozen.
    is_served: bool,
    /// The catalog revision of its group.
    adopted: Revision,
    group: GroupId,
    /// The move for which it was frozen.
    frozen_by: Option<Revision>,
    /// The target group of that move.
    frozen_for: Option<GroupId>,
    /// The number of messages that it has dead-lettered or redriven.
    passed_on: u64,
}

impl Salvage<'_> {
    pub(super) fn place_queues(&mut self, catalog: &Catalog) -> Result<(), Fault> {
        let mut candidates = self.unfreeze_queues()?;
        for queue in catalog.queues.values() {
            for partition in queue.partitions() {
                let id = partition.id;
                let home = partition.group;
                let settings = catalog::settings_of(catalog, queue, partition.partitioning.index);
                let copies = candidates.remove(&id).unwrap_or_default();
                match self.merge(id, &partition.name, copies)? {
                    Some(group) if group != home => self.move_queue(id, &settings, group, home)?,
                    Some(_) if read_settings(&self.machine(home).tables, id)? == settings => {}
                    Some(_) => self.step(home, |machine| machine.set_queue(id, &settings))?,
                    None => self.restore_empty(id, &settings, home)?,
                }
            }
        }

        // The remaining copies belong to deleted queues.
        for (id, copies) in candidates {
            for copy in copies {
                self.drop_queue(id, copy.group)?;
            }
        }
        Ok(())
    }

    fn restore_empty(
        &mut self,
        id: QueueId,
        settings: &Settings,
        home: GroupId,
    ) -> Result<(), Fault> {
        self.sweep(home)?;
        let name = match &settings.partition {
            Some(partition) => format!("{} (partition {})", settings.name, partition.index),
            None => settings.name.to_string(),
        };
        let text = format!("Queue {name} has no surviving copy, and was restored empty.");
        self.report("queue_empty", 1, text);
        self.step(home, |machine| machine.set_queue(id, settings))
    }

    /// Cancels the moves in all groups, and returns the copies of each queue.
    fn unfreeze_queues(&mut self) -> Result<BTreeMap<QueueId, Vec<Candidate>>, Fault> {
        let mut copies = BTreeMap::<_, Vec<_>>::new();
        for (group, adopted) in self.groups.clone() {
            let departures = self.machine(group).departures();
            let frozen = BTreeMap::from_iter(
                departures.map(|departure| (departure.queue, (departure.revision, departure.to))),
            );
            self.step(group, unfreeze)?;

            for (id, queue) in self.machine(group).queues.iter() {
                let totals = queue.stats().totals;
                let (frozen_by, frozen_for) = frozen.get(&id).copied().unzip();
                copies.entry(id).or_default().push(Candidate {
                    tail: queue.tail(),
                    consumed: totals.received
                        + totals.acked
                        + totals.expired
                        + totals.purged
                        + totals.dead_lettered
                        + totals.deleted
                        + totals.dropped
                        + totals.moved_on,
                    is_complete: queue.incoming().is_none(),
                    is_served: frozen_by.is_none(),
                    adopted,
                    group,
                    frozen_by,
                    frozen_for,
                    passed_on: totals.dead_lettered + totals.moved_on,
                });
            }
        }
        Ok(copies)
    }

    /// Completes each copy from the next older one, which it then deletes. Returns the group of the
    /// newest copy.
    fn merge(
        &mut self,
        id: QueueId,
        name: &Name,
        mut copies: Vec<Candidate>,
    ) -> Result<Option<GroupId>, Fault> {
        copies.sort();
        let mut previous_copy = None;
        // The most messages in transit of any broken move since the last complete copy.
        let mut in_transit = None;

        for copy in copies {
            if copy.is_complete {
                in_transit = None;
            } else if let Some(count) = self.complete(id, copy.group, previous_copy)? {
                in_transit = Some(count.max(in_transit.unwrap_or(0)));
            }

            if let Some(older) = previous_copy.replace(copy) {
                // Unless the queue moved directly between the copies, part of its history is lost.
                let count = copy.passed_on.saturating_sub(older.passed_on);
                if older.frozen_for != Some(copy.group) && count > 0 {
                    let text = format!(
                        "Queue {name} has passed {count} messages to other queues since its \
                         copy in group {}. They may be missing there.",
                        older.group
                    );
                    self.report("moves_missed", count, text);
                }
                self.drop_queue(id, older.group)?;
            }
        }

        if let Some(count) = in_transit {
            let text = format!(
                "Queue {name} was moving with {count} messages in transit. Those \
                 that no older copy had are missing, and acked ones may come again. Its \
                 idempotency keys and rewindable messages may be missing."
            );
            self.report("move_incomplete", count, text);
        }
        Ok(previous_copy.map(|copy| copy.group))
    }

    /// Completes an incoming queue from `source`. If that is not the copy that the move froze,
    /// returns the number of messages that were in transit.
    fn complete(
        &mut self,
        id: QueueId,
        group: GroupId,
        source: Option<Candidate>,
    ) -> Result<Option<u64>, Fault> {
        let queues = &self.machine(group).queues;
        let queue = queues.get(id).expect("the queue is local");
        let in_transit = queue.in_transit_count();
        let incoming = queue.incoming().expect("the copy is incomplete");
        let mut incoming = incoming.without_entries();
        let revision = incoming.revision;

        if let Some(source) = source {
            self.step(source.group, |machine| {
                machine.freeze_queue(id, group, revision)
            })?;
            if source.frozen_by == Some(revision) {
                self.copy_queue(id, source.group, group, revision, false)?;
                return Ok(None);
            }

            // The source is only a substitute. Count the entries that it can supply.
            let mut next = incoming.next;
            while let Some(part) =
                self.absent_entries(id, source.group, group, next..incoming.until)?
                && let MoveChunk::Entries { entries, until, .. } = part.take_over.part
                && until > next
            {
                for (entry, payload) in entries.iter().zip(part.payloads) {
                    incoming.add(entry, payload);
                }
                next = until;
            }
        }

        self.step(group, |machine| {
            let queue = machine.queues.edit(id).expect("the queue is local");
            queue.replace_incoming(incoming);
            // Without a source nothing more can arrive, so end the move.
            if source.is_none() {
                queue.note_keys_arrived(&mut machine.tables, None, true);
            }
            Ok(())
        })?;
        if let Some(source) = source {
            self.copy_queue(id, source.group, group, revision, true)?;
        }
        Ok(Some(in_transit))
    }

    /// Reads the next entries of a frozen queue within `range`, without those that `to` has
    /// already.
    fn absent_entries(
        &mut self,
        id: QueueId,
        from: GroupId,
        to: GroupId,
        range: Range<u64>,
    ) -> Result<Option<MovePart>, Fault> {
        let next = range.start;
        let mut part = self
            .machine(from)
            .next_part(id, MoveProgress::Entries { next })?;
        if let Some(part) = &mut part
            && let MoveChunk::Entries { entries, until, .. } = &mut part.take_over.part
        {
            let source_entries = std::mem::take(entries).into_iter();
            for (entry, payload) in source_entries.zip(std::mem::take(&mut part.payloads)) {
                let key = keys::entry(id, entry.sequence);
                if entry.sequence < range.end && self.machine(to).tables.get(&key)?.is_none() {
                    entries.push(entry);
                    part.payloads.push(payload);
                }
            }
            *until = range.end.min(*until);
        }
        Ok(part)
    }

    fn move_queue(
        &mut self,
        id: QueueId,
        settings: &Settings,
        from: GroupId,
        to: GroupId,
    ) -> Result<(), Fault> {
        let revision = self.machine(to).revision();
        self.sweep(to)?;
        self.step(to, |machine| {
            machine.await_queue(id, settings, from, revision);
            Ok(())
        })?;
        self.step(from, |machine| machine.freeze_queue(id, to, revision))?;
        self.copy_queue(id, from, to, revision, false)?;
        let text = format!(
            "The newest copy of queue {} was in group {from}. If that group is \
             incomplete, the queue is too.",
            settings.name
        );
        self.report("relocated", 1, text);
        self.drop_queue(id, from)
    }

    /// Copies the rest of a queue. With `is_substitute`, `from` has a different copy than the one
    /// that began the move.
    fn copy_queue(
        &mut self,
        id: QueueId,
        from: GroupId,
        to: GroupId,
        revision: Revision,
        is_substitute: bool,
    ) -> Result<(), Fault> {
        let queue = self.machine(to).queues.get(id);
        let incoming = queue.as_deref().and_then(Queue::incoming);
        let end = incoming.map_or(u64::MAX, |incoming| incoming.until);
        let mut progress = queue.map_or(MoveProgress::Begin, |queue| queue.move_progress(revision));

        loop {
            let part = match progress {
                MoveProgress::Entries { next } | MoveProgress::Rest { next } if is_substitute => {
                    self.absent_entries(id, from, to, next..end)?
                }
                _ => self.machine(from).next_part(id, progress)?,
            };

            let Some(part) = part else { return Ok(()) };
            let payloads = self.survivors.copy(from, to, &part.payloads)?;
            let outcome = self.step(to, |machine| machine.take_over(part.take_over, &payloads))?;

            // Each part must advance the move, or this loop would not end.
            if let Outcome::TakenOver(positions) = &outcome
                && let [position] = positions[..]
                && position != progress
                && position != MoveProgress::Waits
            {
                progress = position;
            } else {
                return Err(unexpected(outcome));
            }
        }
    }

    fn drop_queue(&mut self, id: QueueId, group: GroupId) -> Result<(), Fault> {
        self.step(group, |machine| {
            machine.change(CatalogUpdate::QueueDeleted { id })
        })
    }
}

/// Cancels the queue moves that a group awaits, and makes its frozen queues ordinary ones again.
fn unfreeze(machine: &mut Machine<dyn Tables>) -> Result<(), Fault> {
    for id in Vec::from_iter(machine.moves.awaited().keys().copied()) {
        machine.cancel_awaited(id);
    }
    for id in Vec::from_iter(machine.moves.outgoing().keys().copied()) {
        machine.moves.remove_outgoing(&mut machine.tables, id);
    }
    // Without the row of its move, a frozen queue opens like any other.
    machine.reload()
}
