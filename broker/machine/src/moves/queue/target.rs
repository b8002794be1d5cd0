//! The target's side of a queue move: applies each part once.

use millrace_model::log::command::{MovedAcked, Part, QueueDeparture, StoredResult, TakeOver};
use millrace_model::log::outcome::Taken;
use millrace_model::{Fault, KeyScope, Outcome, PayloadRef, QueueId, Refusal, Revision, Tables};

use super::read_settings;
use crate::Machine;
use crate::jobs::redrive_task::QueueRedrives;
use crate::queue::{Chunk, Queue, Rules};
use crate::storage::keys;

impl Machine<dyn Tables> {
    /// Applies one part of a move. Skips duplicates, and ignores a part that follows a gap.
    pub(crate) fn take_over(
        &mut self,
        take_over: TakeOver,
        payloads: &[PayloadRef],
    ) -> Result<Outcome, Fault> {
        let revision = take_over.revision;
        if revision > self.state.revision {
            return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
        }
        let is_urgent = matches!(take_over.part, Part::Urgent { .. });
        let taken = match take_over.part {
            Part::Ask(queues) => {
                let taken = queues.iter().map(|id| self.move_progress(revision, *id));
                taken.collect()
            }
            Part::Begin(queues) => {
                // From here on, entries of this group may have times from another group's clock.
                self.inboxes.touch(take_over.source);
                self.begin_queues(revision, &queues)?
            }
            Part::Entries {
                queue,
                from,
                until,
                entries,
            }
            | Part::Urgent {
                queue,
                from,
                until,
                entries,
            } => {
                let chunk = Chunk {
                    from,
                    until,
                    entries: &entries,
                    payloads,
                };
                vec![self.apply_entries(revision, queue, is_urgent, &chunk)?]
            }
            Part::Acked {
                queue,
                from,
                next,
                entries,
            } => vec![self.apply_acked(revision, queue, from, next, &entries, payloads)?],
            Part::Keys {
                queue,
                after,
                keys,
                is_last,
            } => vec![self.apply_keys(revision, queue, after, &keys, is_last)?],
        };
        Ok(Outcome::TakenOver(taken))
    }

    /// Opens all queues of a move, once the rows of any earlier stay here are swept.
    fn begin_queues(
        &mut self,
        revision: Revision,
        queues: &[QueueDeparture],
    ) -> Result<Vec<Taken>, Fault> {
        let is_due = |leaving: &&QueueDeparture| {
            let awaited = self.moves.awaited().get(&leaving.queue);
            awaited.is_some_and(|awaited| awaited.revision == revision)
        };
        let due: Vec<_> = queues.iter().filter(is_due).collect();
        if !due.iter().all(|it| self.is_swept(it.queue)) {
            return Ok(vec![Taken::Waits; queues.len()]);
        }
        for leaving in due {
            let id = leaving.queue;
            let settings = read_settings(&self.tables, id)?;
            self.moves.remove_awaited(&mut self.tables, id);
            self.moves.remove_departed(&mut self.tables, id);
            let queue =
                Queue::from_departure(leaving, Rules::new(&settings, self.conditions()), revision);
            self.queues.insert(id, queue);
            let history = leaving.history.as_ref();
            if let Some(redrives) = history.and_then(QueueRedrives::from_history) {
                *self.redrives.touch(id) = redrives;
            }
        }
        let taken = queues
            .iter()
            .map(|it| self.move_progress(revision, it.queue));
        Ok(taken.collect())
    }

    /// Whether no rows of an earlier stay remain. Entries keep their sequences, so keys would
    /// collide.
    fn is_swept(&self, id: QueueId) -> bool {
        let kinds = [keys::ENTRY, keys::TURN, keys::ACKED];
        kinds
            .iter()
            .all(|kind| self.sweeps.dead(*kind, id.0).is_none())
    }

    /// Returns the progress of a queue in this move.
    fn move_progress(&self, revision: Revision, id: QueueId) -> Taken {
        let awaited = self.moves.awaited().get(&id);
        if awaited.is_some_and(|awaited| awaited.revision == revision) {
            let is_ready = self.is_swept(id);
            return if is_ready { Taken::Begin } else { Taken::Waits };
        }
        let queue = self.queues.get(id);
        queue.map_or(Taken::Done, |queue| queue.move_progress(revision))
    }

    /// Applies the entries of one pass, unless the queue is in the other pass.
    fn apply_entries(
        &mut self,
        revision: Revision,
        id: QueueId,
        is_urgent: bool,
        chunk: &Chunk<'_>,
    ) -> Result<Taken, Fault> {
        check_payloads(chunk.entries.len(), chunk.payloads)?;
        let take = match (is_urgent, self.move_progress(revision, id)) {
            (true, Taken::Urgent { .. }) => Queue::store_urgent_chunk,
            (false, Taken::Entries { .. } | Taken::Rest { .. }) => Queue::store_chunk,
            (_, taken) => return Ok(taken),
        };
        if let Some(queue) = self.queues.touch(id) {
            take(queue, &mut self.tables, self.state.at, chunk)?;
        }
        Ok(self.move_progress(revision, id))
    }

    fn apply_acked(
        &mut self,
        revision: Revision,
        id: QueueId,
        from: u64,
        next: Option<u64>,
        entries: &[MovedAcked],
        payloads: &[PayloadRef],
    ) -> Result<Taken, Fault> {
        check_payloads(entries.len(), payloads)?;
        if self.move_progress(revision, id) == (Taken::Acked { next: from })
            && let Some(queue) = self.queues.touch(id)
        {
            queue.store_moved_acked(&mut self.tables, entries, payloads, next);
        }
        Ok(self.move_progress(revision, id))
    }

    fn apply_keys(
        &mut self,
        revision: Revision,
        id: QueueId,
        after: Option<[u8; 16]>,
        keys: &[StoredResult],
        is_last: bool,
    ) -> Result<Taken, Fault> {
        if self.move_progress(revision, id) == (Taken::Keys { after })
            && let Some(queue) = self.queues.touch(id)
        {
            for record in keys {
                self.deduplications.upsert(
                    &mut self.tables,
                    &self.state,
                    KeyScope::Queue(id),
                    record,
                )?;
            }
            let last = keys.last().map(|record| record.key);
            queue.note_keys_arrived(&mut self.tables, last, is_last);
        }
        Ok(self.move_progress(revision, id))
    }
}

fn check_payloads(entries: usize, payloads: &[PayloadRef]) -> Result<(), Fault> {
    if payloads.len() == entries {
        return Ok(());
    }
    let reason = "it has not one payload for each entry";
    Err(Fault::new("take a queue over", reason))
}
