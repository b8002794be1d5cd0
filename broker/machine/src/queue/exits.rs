//! Counts the entries that leave a queue, and collects them for its history.

use millrace_model::Stamp;
use millrace_model::messaging::exit::{Exit, ExitLinks, ExitOutcome, ExitPosition, ExitRecord};

use super::{Entry, Queue};
use crate::history::Exits;

impl Entry {
    /// Describes the exit of this entry, without its position and its next queue.
    #[inline]
    pub(crate) fn exit_record(&self, sequence: u64, outcome: ExitOutcome) -> ExitRecord {
        let letter = self.letter.as_ref();
        ExitRecord {
            position: ExitPosition::default(),
            sequence,
            outcome,
            receive_count: self.receive_count,
            enqueued_at: self.enqueued_at,
            origin: self.origin,
            stamp: match self.stamp {
                Stamp::Random(value) | Stamp::Received(value, _) => Some(value),
                _ => None,
            },
            links: ExitLinks {
                from: letter.map(|letter| (letter.queue, letter.sequence)),
                ..ExitLinks::default()
            },
        }
    }
}

impl Queue {
    /// Accounts for an entry that leaves. Only a purge removes entries without this.
    #[inline]
    pub(super) fn note_exit(&mut self, sequence: u64, entry: &Entry, exit: Exit) {
        self.row.totals.leave(exit);
        if !self.rules.records_exits() {
            return;
        }
        let Some(outcome) = exit.outcome() else {
            return;
        };

        let mut record = entry.exit_record(sequence, outcome);
        match exit {
            Exit::DeadLettered(reason) => {
                record.links.to = self.rules.dead_letter.map(|rule| rule.queue);
                record.links.reason = Some(reason);
            }
            Exit::Redriven(target) => record.links.to = Some(target),
            _ => {}
        }
        self.exits.push(record);
    }

    /// Takes the exits that the history has yet to record.
    pub(crate) fn take_exits(&mut self) -> Exits {
        std::mem::take(&mut self.exits)
    }
}
