//! Leaves one complete copy of each queue, in the group that the catalog names.

use std::collections::BTreeMap;
use std::ops::Range;

use millrace_model::log::command::{Change, Part};
use millrace_model::log::outcome::Taken;
use millrace_model::{Catalog, Fault, GroupId, Name, Outcome, QueueId, Revision, Tables};

use super::{Salvage, unexpected};
use crate::moves::queue::read_settings;
use crate::queue::{Queue, Settings};
use crate::storage::keys;
use crate::{Machine, MovePart, catalog};

/// One group's copy of a queue. More advanced copies sort last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    tail: u64,
    /// The sum of counters that consumers raise, and that a move carries along.
    consumed: u64,
    is_complete: bool,
    is_served: bool,
    adopted: Revision,
    group: GroupId,
    /// The move for which it was frozen.
    frozen_by: Option<Revision>,
    frozen_for: Option<GroupId>,
    /// The number of messages that it has dead-lettered or redriven.
    passed_on: u64,
}

impl Salvage<'_> {
    pub(super) fn place_queues(&mut self, catalog: &Catalog) -> Result<(), Fault> {
        let mut candidates = self.unfreeze_queues()?;
        for whole in catalog.queues.values() {
            for queue in whole.partitions() {
                let (id, home) = (queue.id, queue.group);
                let settings = catalog::settings_of(catalog, whole, queue.partitioning.index);
                match self.merge(id, &queue.name, candidates.remove(&id).unwrap_or_default())? {
                    Some(group) if group != home => self.move_queue(id, &settings, group, home)?,
                    Some(_) if read_settings(&self.machine(home).tables, id)? == settings => {}
                    found => {
                        if found.is_none() {
                            self.sweep(home)?;
                            let partition = settings
                                .partition
                                .as_ref()
                                .map(|it| format!(" (partition {})", it.index));
                            self.report(
                                "queue_empty",
                                1,
                                format!(
                                    "Queue {}{} has no surviving copy, and was restored empty.",
                                    queue.name,
                                    partition.unwrap_or_default()
                                ),
                            );
                        }
                        self.step(home, |machine| machine.set_queue(id, &settings))?;
                    }
                }
            }
        }
        for (id, deleted) in candidates {
            deleted
                .iter()
                .try_for_each(|it| self.drop_queue(id, it.group))?;
        }
        Ok(())
    }

    /// Cancels the moves in all groups, and returns the copies of each queue.
    fn unfreeze_queues(&mut self) -> Result<BTreeMap<QueueId, Vec<Candidate>>, Fault> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for (group, adopted) in self.groups.clone() {
            let frozen: BTreeMap<_, _> = self
                .machine(group)
                .departures()
                .map(|it| (it.queue, (it.revision, it.to)))
                .collect();
            self.step(group, unfreeze)?;
            for (id, queue) in self.machine(group).queues.iter() {
                let sums = queue.stats().totals;
                let (frozen_by, frozen_for) = frozen.get(&id).copied().unzip();
                all.entry(id).or_default().push(Candidate {
                    tail: queue.tail(),
                    consumed: [
                        sums.received,
                        sums.acked,
                        sums.expired,
                        sums.purged,
                        sums.dead_lettered,
                        sums.deleted,
                        sums.dropped,
                        sums.moved_on,
                    ]
                    .iter()
                    .sum(),
                    is_complete: queue.incoming().is_none(),
                    is_served: frozen_by.is_none(),
                    adopted,
                    group,
                    frozen_by,
                    frozen_for,
                    passed_on: sums.dead_lettered + sums.moved_on,
                });
            }
        }
        Ok(all)
    }

    /// Completes each copy from the one before it, and returns the group of the last.
    fn merge(
        &mut self,
        id: QueueId,
        name: &Name,
        mut copies: Vec<Candidate>,
    ) -> Result<Option<GroupId>, Fault> {
        copies.sort();
        let (mut older, mut uncertain) = (None::<Candidate>, None);
        for copy in copies {
            uncertain = if copy.is_complete {
                None
            } else {
                uncertain.max(self.complete(id, copy.group, older)?)
            };
            if let Some(older) = older.replace(copy) {
                // Between these two copies lies a part of a log that has not survived.
                if older.frozen_for != Some(copy.group)
                    && let count @ 1.. = copy.passed_on.saturating_sub(older.passed_on)
                {
                    self.report(
                        "moves_missed",
                        count,
                        format!(
                            "Queue {name} has passed {count} messages to other queues since its \
                             copy in group {}. They may be missing there.",
                            older.group
                        ),
                    );
                }
                self.drop_queue(id, older.group)?;
            }
        }
        if let Some(uncertain) = uncertain {
            self.report(
                "move_incomplete",
                uncertain,
                format!(
                    "Queue {name} was moving with {uncertain} messages in transit. Those \
                     that no older copy had are missing, and acked ones may come again. Its \
                     idempotency keys and rewindable messages may be missing."
                ),
            );
        }
        Ok(older.map(|it| it.group))
    }

    /// Completes an incoming queue. If its real source is lost, returns the number of messages that
    /// were in transit.
    fn complete(
        &mut self,
        id: QueueId,
        group: GroupId,
        source: Option<Candidate>,
    ) -> Result<Option<u64>, Fault> {
        let queue = self
            .machine(group)
            .queues
            .get(id)
            .expect("the queue is local");
        let (missing, mut incoming) = (
            queue.in_transit(),
            queue
                .incoming()
                .expect("the copy is incomplete")
                .without_entries(),
        );
        let revision = incoming.revision;
        if let Some(source) = source {
            self.step(source.group, |machine| {
                machine.freeze_queue(id, group, revision)
            })?;
            if source.frozen_by == Some(revision) {
                return self
                    .copy_queue(id, source.group, group, revision, false)
                    .map(|()| None);
            }
            let mut next = incoming.next;
            while let Some(part) =
                self.absent_entries(id, source.group, group, next..incoming.until)?
                && let Part::Entries { entries, until, .. } = part.take_over.part
                && until > next
            {
                entries
                    .iter()
                    .zip(part.payloads)
                    .for_each(|(entry, place)| incoming.add(entry, place));
                next = until;
            }
        }
        self.step(group, |machine| {
            let queue = machine.queues.touch(id).expect("the queue is local");
            queue.expect_instead(incoming);
            if source.is_none() {
                queue.note_keys_arrived(&mut machine.tables, None, true);
            }
            Ok(())
        })?;
        source.map_or(Ok(()), |source| {
            self.copy_queue(id, source.group, group, revision, true)
        })?;
        Ok(Some(missing))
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
        let mut part = self.machine(from).next_part(id, Taken::Entries { next })?;
        if let Some(part) = &mut part
            && let Part::Entries { entries, until, .. } = &mut part.take_over.part
        {
            let found = std::mem::take(entries).into_iter();
            for (entry, place) in found.zip(std::mem::take(&mut part.payloads)) {
                let key = keys::entry(id, entry.sequence);
                if entry.sequence < range.end && self.machine(to).tables.get(&key)?.is_none() {
                    entries.push(entry);
                    part.payloads.push(place);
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
        self.report(
            "relocated",
            1,
            format!(
                "The newest copy of queue {} was in group {from}. If that group is \
                 incomplete, the queue is too.",
                settings.name
            ),
        );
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
        let end = queue
            .as_deref()
            .and_then(Queue::incoming)
            .map_or(u64::MAX, |it| it.until);
        let mut taken = queue.map_or(Taken::Begin, |it| it.move_progress(revision));
        while let Some(part) = match taken {
            Taken::Entries { next } | Taken::Rest { next } if is_substitute => {
                self.absent_entries(id, from, to, next..end)?
            }
            _ => self.machine(from).next_part(id, taken)?,
        } {
            let payloads = self.survivors.copy(from, to, &part.payloads)?;
            taken = match self.step(to, |machine| machine.take_over(part.take_over, &payloads))? {
                Outcome::TakenOver(next)
                    if next.len() == 1 && ![taken, Taken::Waits].contains(&next[0]) =>
                {
                    next[0]
                }
                other => return Err(unexpected(other)),
            };
        }
        Ok(())
    }

    fn drop_queue(&mut self, id: QueueId, group: GroupId) -> Result<(), Fault> {
        self.step(group, |machine| machine.change(Change::QueueDeleted { id }))
    }
}

fn unfreeze(machine: &mut Machine<dyn Tables>) -> Result<(), Fault> {
    for id in Vec::from_iter(machine.moves.awaited().keys().copied()) {
        machine.cancel_awaited(id);
    }
    for id in Vec::from_iter(machine.moves.departed().keys().copied()) {
        machine.moves.remove_departed(&mut machine.tables, id);
    }
    // Without the row of its move, a frozen queue opens like any other.
    machine.reload()
}
