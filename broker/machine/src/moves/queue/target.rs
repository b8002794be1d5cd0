//! A queue that moves here is taken over, each part of it once.

use millrace_model::log::command::{MovedAcked, Part, QueueDeparture, StoredResult, TakeOver};
use millrace_model::log::outcome::Taken;
use millrace_model::{Fault, KeyScope, Outcome, PayloadRef, QueueId, Refusal, Revision, Tables};

use super::read_settings;
use crate::Machine;
use crate::jobs::redrive_task::QueueRedrives;
use crate::queue::{Chunk, Queue, Rules};
use crate::storage::keys;

impl Machine<dyn Tables> {
    /// Takes over one part of a move. Skips what arrived before, and ignores a part that follows a
    /// gap.
    pub(crate) fn take_over(
        &mut self,
        take_over: TakeOver,
        places: &[PayloadRef],
    ) -> Result<Outcome, Fault> {
        let revision = take_over.revision;
        if revision > self.state.revision {
            return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
        }
        let is_urgent = matches!(take_over.part, Part::Urgent { .. });
        let taken = match take_over.part {
            Part::Ask(queues) => {
                let taken = queues.iter().map(|id| self.taken(revision, *id));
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
                    places,
                };
                vec![self.take_entries(revision, queue, is_urgent, &chunk)?]
            }
            Part::Acked {
                queue,
                from,
                next,
                entries,
            } => vec![self.take_acked(revision, queue, (from, next, &entries), places)?],
            Part::Keys {
                queue,
                after,
                keys,
                is_last,
            } => vec![self.take_keys(revision, queue, after, (&keys, is_last))?],
        };
        Ok(Outcome::TakenOver(taken))
    }

    /// All queues of a move begin to live here; not before everything of an earlier stay is
    /// removed.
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
            self.moves.arrive(&mut self.tables, id);
            self.moves.take(&mut self.tables, id);
            let queue = Queue::begin(leaving, Rules::new(&settings, self.conditions()), revision);
            self.queues.insert(id, queue);
            let history = leaving.history.as_ref();
            if let Some(redrives) = history.and_then(QueueRedrives::from_history) {
                *self.redrives.touch(id) = redrives;
            }
        }
        let taken = queues.iter().map(|it| self.taken(revision, it.queue));
        Ok(taken.collect())
    }

    /// Whether nothing is left of an earlier stay: entries keep their sequences, and so their keys.
    fn is_swept(&self, id: QueueId) -> bool {
        let kinds = [keys::ENTRY, keys::TURN, keys::ACKED];
        kinds
            .iter()
            .all(|kind| self.sweeps.dead(*kind, id.0).is_none())
    }

    /// How far a queue is taken over by this move.
    fn taken(&self, revision: Revision, id: QueueId) -> Taken {
        let awaited = self.moves.awaited().get(&id);
        if awaited.is_some_and(|awaited| awaited.revision == revision) {
            let is_ready = self.is_swept(id);
            return if is_ready { Taken::Begin } else { Taken::Waits };
        }
        let queue = self.queues.get(id);
        queue.map_or(Taken::Done, |queue| queue.taken(revision))
    }

    /// Takes the entries of a pass, unless the queue is in the other pass.
    fn take_entries(
        &mut self,
        revision: Revision,
        id: QueueId,
        is_urgent: bool,
        chunk: &Chunk<'_>,
    ) -> Result<Taken, Fault> {
        check_payloads(chunk.entries.len(), chunk.places)?;
        let take = match (is_urgent, self.taken(revision, id)) {
            (true, Taken::Urgent { .. }) => Queue::take_urgent,
            (false, Taken::Entries { .. } | Taken::Rest { .. }) => Queue::take_over,
            (_, taken) => return Ok(taken),
        };
        if let Some(queue) = self.queues.touch(id) {
            take(queue, &mut self.tables, self.state.at, chunk)?;
        }
        Ok(self.taken(revision, id))
    }

    fn take_acked(
        &mut self,
        revision: Revision,
        id: QueueId,
        (from, next, entries): (u64, Option<u64>, &[MovedAcked]),
        places: &[PayloadRef],
    ) -> Result<Taken, Fault> {
        check_payloads(entries.len(), places)?;
        if self.taken(revision, id) == (Taken::Acked { next: from })
            && let Some(queue) = self.queues.touch(id)
        {
            queue.take_over_acked(&mut self.tables, entries, places, next);
        }
        Ok(self.taken(revision, id))
    }

    fn take_keys(
        &mut self,
        revision: Revision,
        id: QueueId,
        after: Option<[u8; 16]>,
        (keys, is_last): (&[StoredResult], bool),
    ) -> Result<Taken, Fault> {
        if self.taken(revision, id) == (Taken::Keys { after })
            && let Some(queue) = self.queues.touch(id)
        {
            for kept in keys {
                self.deduplications.keep(
                    &mut self.tables,
                    &self.state,
                    KeyScope::Queue(id),
                    kept,
                )?;
            }
            let last = keys.last().map(|kept| kept.key);
            queue.keys_came(&mut self.tables, last, is_last);
        }
        Ok(self.taken(revision, id))
    }
}

fn check_payloads(entries: usize, places: &[PayloadRef]) -> Result<(), Fault> {
    if places.len() == entries {
        return Ok(());
    }
    let reason = "it has not one payload for each entry";
    Err(Fault::new("take a queue over", reason))
}
