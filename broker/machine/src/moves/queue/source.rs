//! The source's side of a queue move: reads the frozen rows in parts.

use millrace_model::log::command::{Moved, Part, QueueDeparture, TakeOver};
use millrace_model::log::outcome::Taken;
use millrace_model::{
    Fault, Feature, GroupId, KeyScope, PayloadRef, QueueId, Revision, Tables, limit,
};

use crate::Machine;
use crate::deduplication::{Deduplications, RecordPage};
use crate::queue::{Entry, Queue};
use crate::storage::keys;
use crate::storage::scan::damaged;

/// A frozen queue that is being copied to another group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Departure {
    /// The queue or partition.
    pub queue: QueueId,
    /// The target group.
    pub to: GroupId,
    /// The revision that began the move. Queues with the same revision move together.
    pub revision: Revision,
}

/// A part of a queue move, to be proposed in the target group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MovePart {
    /// The command, without its payloads.
    pub take_over: TakeOver,
    /// The locations of the payloads in this group's log.
    pub payloads: Vec<PayloadRef>,
}

impl Machine<dyn Tables> {
    /// Returns the frozen queues, sorted by id.
    pub fn departures(&self) -> impl Iterator<Item = Departure> {
        let departed = self.moves.departed().iter();
        departed
            .filter(|(_, departed)| departed.frozen.is_some())
            .map(|(queue, departed)| Departure {
                queue: *queue,
                to: departed.record.to,
                revision: departed.record.revision,
            })
    }

    /// Builds the part that asks the target whether it is ready for these queues.
    #[must_use]
    pub fn ask_part(&self, revision: Revision, queues: Vec<QueueId>) -> MovePart {
        self.part(revision, Part::Ask(queues), vec![])
    }

    /// Builds the first part of a move, which opens all of its queues in the target.
    #[must_use]
    pub fn begin_part(&self, revision: Revision) -> MovePart {
        let queues = self.moves.departed().iter();
        let queues = queues.filter(|(_, departed)| departed.record.revision == revision);
        let leaving = queues.filter_map(|(_, departed)| {
            Some(self.departure_with_history(departed.frozen.as_ref()?))
        });
        self.part(revision, Part::Begin(leaving.collect()), vec![])
    }

    fn departure_with_history(&self, frozen: &Queue) -> QueueDeparture {
        let mut leaving = frozen.departure();
        leaving.purged_to = self.purged_to_on_leaving(leaving.queue, leaving.purged_to);
        if self.format.has(Feature::CompleteMoves) {
            let redrives = self.redrives.get(leaving.queue).cloned();
            let redrives = redrives.unwrap_or_default();
            leaving.history = Some(redrives.into_history(frozen.first_acked()));
        }
        leaving
    }

    /// Reads the part that follows `taken`, or returns `None` after the last one. Bounded by
    /// [`limit::CARRY_ROWS_MAX`] and [`limit::CARRY_BYTES_MAX`].
    ///
    /// # Errors
    /// A [`Fault`] when a row cannot be read or is damaged.
    pub fn next_part(&self, queue: QueueId, taken: Taken) -> Result<Option<MovePart>, Fault> {
        let Some(departed) = self.moves.departed().get(&queue) else {
            return Ok(None);
        };
        let revision = departed.record.revision;
        let Some(frozen) = &departed.frozen else {
            return Ok(None);
        };
        Ok(match taken {
            Taken::Begin => Some(self.begin_part(revision)),
            Taken::Entries { next } | Taken::Urgent { next } | Taken::Rest { next } => {
                let is_urgent = matches!(taken, Taken::Urgent { .. });
                let urgent_pass = (taken != Taken::Entries { next }).then_some(is_urgent);
                let (part, payloads) = self.entries_part(queue, frozen, next, urgent_pass)?;
                Some(self.part(revision, part, payloads))
            }
            Taken::Acked { next } => {
                let (part, payloads) = frozen.acked_part(&self.tables, next)?;
                Some(self.part(revision, part, payloads))
            }
            Taken::Keys { after } => {
                let scope = KeyScope::Queue(queue);
                let RecordPage {
                    records: keys,
                    is_last,
                } = Deduplications::page(&self.tables, scope, after)?;
                let part = Part::Keys {
                    queue,
                    after,
                    keys,
                    is_last,
                };
                Some(self.part(revision, part, vec![]))
            }
            Taken::Waits | Taken::Done => None,
        })
    }

    fn part(&self, revision: Revision, part: Part, payloads: Vec<PayloadRef>) -> MovePart {
        let take_over = TakeOver {
            source: self.group,
            revision,
            part,
        };
        MovePart {
            take_over,
            payloads,
        }
    }

    /// Reads entries from `from` on. `urgent_pass` selects the urgent entries or the others, and
    /// `None` selects all.
    fn entries_part(
        &self,
        queue: QueueId,
        frozen: &Queue,
        from: u64,
        urgent_pass: Option<bool>,
    ) -> Result<(Part, Vec<PayloadRef>), Fault> {
        let tail = frozen.tail();
        let first =
            urgent_pass.map_or(Ok(from), |it| frozen.next_of_pass(&self.tables, from, it))?;
        let [first, end] = [first, tail].map(|it| keys::entry(queue, it));
        let rows = self.tables.scan(&first, &end, limit::CARRY_ROWS_MAX)?;
        let mut is_last = rows.len() < limit::CARRY_ROWS_MAX;
        let (mut entries, mut payloads) = (Vec::with_capacity(rows.len()), Vec::new());
        let (mut until, mut bytes) = (from, 0);
        for (key, value) in &rows {
            let sequence = keys::sequence(key).ok_or_else(|| damaged("an entry"))?;
            let entry = Entry::decode(value)?;
            if urgent_pass.is_none_or(|it| it == frozen.is_urgent(sequence, &entry)) {
                bytes += entry.payload.len as usize;
                if bytes > limit::CARRY_BYTES_MAX && !entries.is_empty() {
                    is_last = false;
                    break;
                }
                payloads.push(entry.payload);
                entries.push(frozen.to_moved(sequence, entry));
            }
            until = sequence + 1;
        }
        let part = match urgent_pass {
            Some(true) => Part::Urgent {
                queue,
                from,
                until: if is_last { u64::MAX } else { until },
                entries,
            },
            _ => Part::Entries {
                queue,
                from,
                until: if is_last { tail } else { until },
                entries,
            },
        };
        Ok((part, payloads))
    }
}

impl Queue {
    fn to_moved(&self, sequence: u64, entry: Entry) -> Moved {
        let (marks, is_delayed) = (entry.marks(), self.is_delayed(sequence));
        Moved {
            sequence,
            enqueued_at: entry.enqueued_at,
            receive_count: entry.receive_count,
            first_received_at: entry.first_received_at,
            due: entry.due.filter(|_| is_delayed),
            ready_at: self.ready_again_at(&entry).filter(|_| !is_delayed),
            lease: entry.lease.map(|term| (term.nonce, term.visible_at)),
            dead_letter: entry.letter,
            is_late: entry.is_late,
            marks,
        }
    }
}
