//! The commands of consumers on one queue: receive, settle, rewind, retry and purge.

use millrace_model::log::command::{Purge, Receive, RetryNow, Rewind, Settle};
use millrace_model::messaging::exit::Exit;
use millrace_model::{Fault, Outcome, QueueId, Refusal, Tables};

use crate::Machine;
use crate::queue::Wanted;

impl Machine<dyn Tables> {
    /// Leases ready entries. Those that turn out to have expired may become dead letters.
    pub(crate) fn receive(&mut self, receive: &Receive, wanted: Wanted) -> Result<Outcome, Fault> {
        let Some(queue) = self.queues.edit(receive.queue) else {
            return Ok(self.refuse_queue(receive.queue));
        };
        if queue.is_closed_to_receives() {
            return Ok(super::close::refuse_closed(receive.queue));
        }

        let at = self.state.time;
        let (leases, mut dead_entries) = queue.receive(&mut self.tables, at, receive, wanted)?;

        // A lease of zero length ends at once.
        let zero_leases = leases.iter().filter(|lease| lease.visible_at <= at);
        let sequences = zero_leases.map(|lease| lease.receipt.sequence);
        dead_entries.extend(queue.end_zero_leases(&mut self.tables, at, sequences)?);

        self.move_dead_letters(dead_entries)?;
        Ok(Outcome::Received(leases))
    }

    /// Settles leases, and moves the resulting dead letters.
    pub(crate) fn settle(&mut self, settle: &Settle) -> Result<Outcome, Fault> {
        let Some(queue) = self.queues.edit(settle.queue) else {
            return Ok(self.refuse_queue(settle.queue));
        };

        let result = queue.settle(&mut self.tables, self.state.time, settle)?;
        let mut settled = result.settled;
        self.move_dead_letters(result.dead)?;

        // An acked entry that is gone may have become a dead letter, which the ack then deletes.
        for (ordinal, receipt) in result.gone {
            if let Err(refusal) = self.ack_dead_letter(&receipt)? {
                settled.done -= 1;
                settled.failed.push((ordinal, refusal));
            }
        }

        settled.failed.sort_by_key(|(ordinal, _)| *ordinal);
        Ok(Outcome::Settled(settled))
    }

    /// Restores acked entries.
    pub(crate) fn rewind(&mut self, rewind: &Rewind) -> Result<Outcome, Fault> {
        let Some(queue) = self.queues.edit(rewind.queue) else {
            return Ok(self.refuse_queue(rewind.queue));
        };
        if queue.awaits_acked() {
            return Ok(Outcome::Refused(Refusal::QueueMoving(rewind.queue.into())));
        }
        let rewound = queue.rewind(&mut self.tables, self.state.time, rewind)?;
        Ok(Outcome::Rewound(rewound))
    }

    /// Ends the delays of retries. Refuses while some of them may be in transit.
    pub(crate) fn retry_now(&mut self, retry: RetryNow) -> Result<Outcome, Fault> {
        let Some(queue) = self.queues.edit(retry.queue) else {
            return Ok(self.refuse_queue(retry.queue));
        };
        if queue.incoming().is_some() {
            return Ok(Outcome::Refused(Refusal::QueueMoving(retry.queue.into())));
        }
        let retried = queue.retry_now(&mut self.tables, self.state.time, retry)?;
        Ok(Outcome::Rewound(retried))
    }

    /// Deletes one entry, or all of them. In the second case, later ticks sweep the rows.
    pub(crate) fn purge(&mut self, purge: Purge) -> Result<Outcome, Fault> {
        let id = purge.queue;
        if let Some(sequence) = purge.sequence {
            return self.delete_entry(id, sequence, Exit::Deleted);
        }
        let Some(queue) = self.queues.edit(id) else {
            return Ok(self.refuse_queue(id));
        };

        let records_exits = queue.rules().records_exits();
        let has_entries_in_transit = queue.in_transit_count() > 0;
        let purged = queue.purge();

        // The entries in transit never arrive, so nothing can record them.
        if records_exits && has_entries_in_transit {
            self.histories
                .begin(&mut self.tables, self.state.time, id)?;
        }
        if records_exits {
            self.sweeps.add_purged(&mut self.tables, id, purged.rows);
        } else {
            self.sweeps.add_entries(&mut self.tables, id, purged.rows);
        }
        self.sweeps.add_turns(&mut self.tables, id, purged.turns);
        self.sweeps.add_acked(&mut self.tables, id, purged.acked);
        Ok(Outcome::Purged(purged.entries))
    }

    /// Deletes one entry, unless it is leased.
    pub(crate) fn delete_entry(
        &mut self,
        id: QueueId,
        sequence: u64,
        exit: Exit,
    ) -> Result<Outcome, Fault> {
        let Some(queue) = self.queues.edit(id) else {
            return Ok(self.refuse_queue(id));
        };
        Ok(
            match queue.cancel(&mut self.tables, sequence, false, exit)? {
                Ok(was_there) => Outcome::Purged(was_there.into()),
                Err(refusal) => Outcome::Refused(refusal),
            },
        )
    }
}
