//! The target's side of a queue move: applies each part once.
//!
//! The outcome of a part is each queue's progress ([`MoveProgress`]), which names the part to send
//! next.

use millrace_model::log::command::{MoveChunk, MovedAcked, QueueDeparture, StoredResult, TakeOver};
use millrace_model::log::outcome::MoveProgress;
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

        let is_urgent = matches!(take_over.part, MoveChunk::Urgent { .. });
        let progress = match take_over.part {
            MoveChunk::Ask(queues) => {
                let progress = queues.iter().map(|id| self.move_progress(revision, *id));
                progress.collect()
            }
            MoveChunk::Begin(queues) => {
                // An inbox also records that entries may have times from another group's clock.
                self.inboxes.edit(take_over.source);
                self.begin_queues(revision, &queues)?
            }
            MoveChunk::Entries {
                queue,
                from,
                until,
                entries,
            }
            | MoveChunk::Urgent {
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
            MoveChunk::Acked {
                queue,
                from,
                next,
                entries,
            } => vec![self.apply_acked(revision, queue, from, next, &entries, payloads)?],
            MoveChunk::Keys {
                queue,
                after,
                keys,
                is_last,
            } => vec![self.apply_keys(revision, queue, after, &keys, is_last)?],
        };
        Ok(Outcome::TakenOver(progress))
    }

    /// Opens all queues of a move, once none of them has old rows left in this group.
    fn begin_queues(
        &mut self,
        revision: Revision,
        queues: &[QueueDeparture],
    ) -> Result<Vec<MoveProgress>, Fault> {
        let is_awaited = |departure: &&QueueDeparture| {
            let awaited = self.moves.awaited().get(&departure.queue);
            awaited.is_some_and(|awaited| awaited.revision == revision)
        };
        let awaited_queues: Vec<_> = queues.iter().filter(is_awaited).collect();
        if !awaited_queues
            .iter()
            .all(|departure| self.is_swept(departure.queue))
        {
            return Ok(vec![MoveProgress::Waits; queues.len()]);
        }

        for departure in awaited_queues {
            let id = departure.queue;
            let settings = read_settings(&self.tables, id)?;
            self.moves.remove_awaited(&mut self.tables, id);
            self.moves.remove_outgoing(&mut self.tables, id);
            let queue = Queue::from_departure(
                departure,
                Rules::new(&settings, self.conditions()),
                revision,
            );
            self.queues.insert(id, queue);
            let history = departure.history.as_ref();
            if let Some(redrives) = history.and_then(QueueRedrives::from_history) {
                *self.redrives.edit(id) = redrives;
            }
        }

        let ids = queues.iter().map(|departure| departure.queue);
        Ok(ids.map(|id| self.move_progress(revision, id)).collect())
    }

    /// Whether the rows from an earlier time in this group are all deleted. Entries keep their
    /// sequences, so their keys would collide.
    fn is_swept(&self, id: QueueId) -> bool {
        let is_empty = |kind| self.sweeps.unswept_range(kind, id.0).is_none();
        is_empty(keys::ENTRY) && is_empty(keys::TURN) && is_empty(keys::ACKED)
    }

    /// Returns the progress of a queue in this move.
    fn move_progress(&self, revision: Revision, id: QueueId) -> MoveProgress {
        let awaited = self.moves.awaited().get(&id);
        if awaited.is_some_and(|awaited| awaited.revision == revision) {
            let is_ready = self.is_swept(id);
            return if is_ready {
                MoveProgress::Begin
            } else {
                MoveProgress::Waits
            };
        }
        let queue = self.queues.get(id);
        queue.map_or(MoveProgress::Done, |queue| queue.move_progress(revision))
    }

    /// Applies entries, unless they belong to the wrong pass. Urgent entries, which the queue needs
    /// before it can serve receives, may come in a pass of their own before the others.
    fn apply_entries(
        &mut self,
        revision: Revision,
        id: QueueId,
        is_urgent: bool,
        chunk: &Chunk<'_>,
    ) -> Result<MoveProgress, Fault> {
        check_payloads(chunk.entries.len(), chunk.payloads)?;
        let store = match (is_urgent, self.move_progress(revision, id)) {
            (true, MoveProgress::Urgent { .. }) => Queue::store_urgent_chunk,
            (false, MoveProgress::Entries { .. } | MoveProgress::Rest { .. }) => Queue::store_chunk,
            (_, progress) => return Ok(progress),
        };
        if let Some(queue) = self.queues.edit(id) {
            store(queue, &mut self.tables, self.state.time, chunk)?;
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
    ) -> Result<MoveProgress, Fault> {
        check_payloads(entries.len(), payloads)?;
        if self.move_progress(revision, id) == (MoveProgress::Acked { next: from })
            && let Some(queue) = self.queues.edit(id)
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
    ) -> Result<MoveProgress, Fault> {
        if self.move_progress(revision, id) == (MoveProgress::Keys { after })
            && let Some(queue) = self.queues.edit(id)
        {
            let scope = KeyScope::Queue(id);
            for record in keys {
                self.deduplications
                    .upsert(&mut self.tables, &self.state, scope, record)?;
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
