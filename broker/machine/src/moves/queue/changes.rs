//! Applies the catalog updates that begin, cancel and end a queue move.
//!
//! The source group *freezes* the queue, and the target group *awaits* it. Rows that are no longer
//! needed are *swept*: deleted a few at a time by later ticks.

use millrace_model::log::command::OutboxTarget;
use millrace_model::{
    Fault, Feature, GroupId, Outcome, PayloadRef, QueueId, Refusal, Revision, Tables, Timestamp,
};

use super::{AwaitedQueue, OutgoingMove, OutgoingMoveRow};
use crate::Machine;
use crate::messaging::outbox::OutboxRow;
use crate::queue::{Queue, Settings};
use crate::storage::keys;

impl Machine<dyn Tables> {
    /// Freezes a queue in the source group.
    pub(crate) fn freeze_queue(
        &mut self,
        id: QueueId,
        to: GroupId,
        revision: Revision,
    ) -> Result<(), Fault> {
        let Some(mut queue) = self.queues.remove(id) else {
            return Ok(());
        };
        queue.freeze(&mut self.tables)?;
        self.histories
            .record(&mut self.tables, self.state.time, id, queue.take_exits())?;
        if !self.format.has(Feature::CompleteMoves) {
            self.redrives.remove(&mut self.tables, id);
        }
        let record = OutgoingMoveRow {
            to,
            revision,
            is_frozen: true,
        };
        let frozen = Some(queue);
        self.moves
            .insert_outgoing(&mut self.tables, id, OutgoingMove { record, frozen });
        Ok(())
    }

    /// Prepares the target group for a queue, which may have been here before.
    pub(crate) fn await_queue(
        &mut self,
        id: QueueId,
        settings: &Settings,
        from: GroupId,
        revision: Revision,
    ) {
        assert!(
            !self.moves.is_elsewhere(id) && self.queues.get(id).is_none(),
            "queue {id} must not be in this group already"
        );
        let key = keys::numbered(keys::QUEUE_CONFIG, id.0);
        self.tables.put(&key, settings.encode());
        let awaited = AwaitedQueue { from, revision };
        self.moves.insert_awaited(&mut self.tables, id, awaited);
    }

    /// Cancels the wait for a queue.
    pub(crate) fn cancel_awaited(&mut self, id: QueueId) {
        if self.moves.remove_awaited(&mut self.tables, id).is_some() {
            self.tables
                .remove(&keys::numbered(keys::QUEUE_CONFIG, id.0));
        }
    }

    /// Sweeps the source's rows after a move. Later deliveries are still forwarded.
    pub(crate) fn finish_departure(&mut self, id: QueueId, revision: Revision) {
        let Some(mut departed) = self.moves.remove_outgoing(&mut self.tables, id) else {
            return;
        };
        if departed.record.revision == revision
            && let Some(frozen) = departed.frozen.take()
        {
            self.sweep_queue(id, frozen);
            departed.record.is_frozen = false;
        }
        self.moves.insert_outgoing(&mut self.tables, id, departed);
    }

    /// Cleans up after a deleted queue that has left this group or is awaited here.
    pub(crate) fn drop_move(&mut self, id: QueueId) {
        let departed = self.moves.remove_outgoing(&mut self.tables, id);
        if let Some(frozen) = departed.and_then(|departed| departed.frozen) {
            self.sweep_queue(id, frozen);
        }
        self.cancel_awaited(id);
    }

    /// Removes a queue's own rows, and schedules the sweep of its entries.
    pub(crate) fn sweep_queue(&mut self, id: QueueId, mut queue: Queue) {
        self.redrives.remove(&mut self.tables, id);
        let purged = queue.purge();
        self.sweeps.add_entries(&mut self.tables, id, purged.rows);
        self.sweeps.add_turns(&mut self.tables, id, purged.turns);
        self.sweeps.add_acked(&mut self.tables, id, purged.acked);
        for tag in [keys::QUEUE_CONFIG, keys::QUEUE, keys::INCOMING] {
            self.tables.remove(&keys::numbered(tag, id.0));
        }
    }

    /// Returns the refusal for a queue that this group does not serve.
    pub(crate) fn missing_queue(&self, id: QueueId) -> Refusal {
        if self.moves.forward_to(id).is_some() || self.moves.awaited_from(id).is_some() {
            Refusal::QueueMoving(id.into())
        } else {
            Refusal::QueueNotFound(id.into())
        }
    }

    /// Returns [`Machine::missing_queue`] as the outcome of a command.
    pub(crate) fn refuse_queue(&self, id: QueueId) -> Outcome {
        Outcome::Refused(self.missing_queue(id))
    }

    /// Puts an event into the outbox for `group`. The caller must retain its payload.
    pub(crate) fn send_to_group(
        &mut self,
        group: GroupId,
        payload: PayloadRef,
        accepted_at: Timestamp,
        to: OutboxTarget,
    ) {
        let outgoing = OutboxRow {
            payload,
            // The target group must have adopted this revision, so that it knows the queue.
            revision: self.state.revision,
            accepted_at,
            to,
        };
        self.outboxes.push(&mut self.tables, group, &outgoing);
    }
}
