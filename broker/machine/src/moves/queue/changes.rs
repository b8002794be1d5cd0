//! A queue leaves this group, is awaited, or stays: [`crate::moves::queue`] tells the steps of a move.

use millrace_model::log::command::CarriedTo;
use millrace_model::{
    Fault, Feature, GroupId, Outcome, PayloadRef, QueueId, Refusal, Revision, Tables, Timestamp,
};

use super::{Awaited, Away, Onward};
use crate::Machine;
use crate::messaging::outbox::Outgoing;
use crate::queue::{Queue, Settings};
use crate::storage::keys;

impl Machine<dyn Tables> {
    /// A queue leaves: from here on it is frozen.
    pub(crate) fn queue_leaves(
        &mut self,
        id: QueueId,
        to: GroupId,
        revision: Revision,
    ) -> Result<(), Fault> {
        let Some(mut queue) = self.queues.remove(id) else {
            return Ok(());
        };
        queue.freeze(&mut self.tables)?;
        if !self.format.has(Feature::CompleteMoves) {
            self.redrives.remove(&mut self.tables, id);
        }
        let onward = Onward {
            to,
            revision,
            leaves: true,
        };
        let frozen = Some(queue);
        self.moves
            .put(&mut self.tables, id, Away { onward, frozen });
        Ok(())
    }

    /// A queue will be handed over to this group, where it may have been before.
    pub(crate) fn queue_awaited(
        &mut self,
        id: QueueId,
        settings: &Settings,
        from: GroupId,
        revision: Revision,
    ) {
        assert!(
            !self.moves.is_elsewhere(id) && self.queues.get(id).is_none(),
            "queue {id} is in one place"
        );
        let key = keys::numbered(keys::QUEUE_CONFIG, id.0);
        self.tables.put(&key, settings.encode());
        let awaited = Awaited { from, revision };
        self.moves.expect(&mut self.tables, id, awaited);
    }

    /// A queue that was awaited stays where it is.
    pub(crate) fn queue_stays(&mut self, id: QueueId) {
        if self.moves.arrive(&mut self.tables, id).is_some() {
            self.tables
                .remove(&keys::numbered(keys::QUEUE_CONFIG, id.0));
        }
    }

    /// A queue was handed over: its rows go, and what still comes is sent on.
    pub(crate) fn queue_left(&mut self, id: QueueId, revision: Revision) {
        let Some(mut away) = self.moves.take(&mut self.tables, id) else {
            return;
        };
        if away.onward.revision == revision
            && let Some(frozen) = away.frozen.take()
        {
            self.sweep_queue(id, frozen);
            away.onward.leaves = false;
        }
        self.moves.put(&mut self.tables, id, away);
    }

    /// Cleans up after a deleted queue that has left this group or is awaited here.
    pub(crate) fn forget_move(&mut self, id: QueueId) {
        let away = self.moves.take(&mut self.tables, id);
        if let Some(frozen) = away.and_then(|away| away.frozen) {
            self.sweep_queue(id, frozen);
        }
        self.queue_stays(id);
    }

    /// Lets all rows of a queue be swept.
    pub(crate) fn sweep_queue(&mut self, id: QueueId, mut queue: Queue) {
        self.redrives.remove(&mut self.tables, id);
        let purged = queue.purge();
        self.sweeps.entries(&mut self.tables, id, purged.rows);
        self.sweeps.turns(&mut self.tables, id, purged.turns);
        self.sweeps.acked(&mut self.tables, id, purged.acked);
        for tag in [keys::QUEUE_CONFIG, keys::QUEUE, keys::COMING] {
            self.tables.remove(&keys::numbered(tag, id.0));
        }
    }

    /// The refusal of a command for a queue that does not live here.
    pub(crate) fn no_queue(&self, id: QueueId) -> Refusal {
        if self.moves.onward(id).is_some() || self.moves.awaited_from(id).is_some() {
            Refusal::QueueMoving(id.into())
        } else {
            Refusal::QueueNotFound(id.into())
        }
    }

    /// [`Machine::no_queue`], as the outcome of a command.
    pub(crate) fn refuse_queue(&self, id: QueueId) -> Outcome {
        Outcome::Refused(self.no_queue(id))
    }

    /// Sends an event on to the group where its queue is, or comes from. The reference to the
    /// payload is the caller's to count.
    pub(crate) fn send_on(
        &mut self,
        to: GroupId,
        payload: PayloadRef,
        accepted_at: Timestamp,
        place: CarriedTo,
    ) {
        let outgoing = Outgoing {
            payload,
            // The target group must have adopted this revision, so that it knows the queue.
            revision: self.state.revision,
            accepted_at,
            to: place,
        };
        self.outboxes.push(&mut self.tables, to, &outgoing);
    }
}
