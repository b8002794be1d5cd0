//! The source's side of a queue move: reads the frozen rows in parts.
//!
//! Entries are copied in one pass, or in two. The first of two passes has the *urgent* entries,
//! which the target needs before it can serve receives.

use millrace_model::log::command::{Moved, Part, QueueDeparture, TakeOver};
use millrace_model::log::outcome::Taken;
use millrace_model::{
    Fault, Feature, GroupId, KeyScope, PayloadRef, QueueId, Revision, Tables, limit,
};

use crate::Machine;
use crate::deduplication::Deduplications;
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
        let departures = self.moves.departed().values();
        let departures = departures
            .filter(|departed| departed.record.revision == revision)
            .filter_map(|departed| departed.frozen.as_ref())
            .map(|frozen| self.departure_with_history(frozen));
        self.part(revision, Part::Begin(departures.collect()), vec![])
    }

    /// Describes a frozen queue to the target, with its redrive tasks if the format moves them.
    fn departure_with_history(&self, frozen: &Queue) -> QueueDeparture {
        let mut departure = frozen.departure();
        departure.purged_to = self.purged_to_on_leaving(departure.queue, departure.purged_to);
        if self.format.has(Feature::CompleteMoves) {
            let redrives = self.redrives.get(departure.queue).cloned();
            let redrives = redrives.unwrap_or_default();
            departure.history = Some(redrives.into_history(frozen.first_acked()));
        }
        departure
    }

    /// Reads the part that the target needs next, or returns `None` if it needs none. Bounded by
    /// [`limit::CARRY_ROWS_MAX`] and [`limit::CARRY_BYTES_MAX`].
    ///
    /// # Errors
    /// A [`Fault`] when a row cannot be read or is damaged.
    pub fn next_part(&self, queue: QueueId, progress: Taken) -> Result<Option<MovePart>, Fault> {
        let Some(departed) = self.moves.departed().get(&queue) else {
            return Ok(None);
        };
        let revision = departed.record.revision;
        let Some(frozen) = &departed.frozen else {
            return Ok(None);
        };
        let (part, payloads) = match progress {
            Taken::Begin => return Ok(Some(self.begin_part(revision))),
            Taken::Entries { next } => self.entries_part(queue, frozen, next, None)?,
            Taken::Urgent { next } => self.entries_part(queue, frozen, next, Some(true))?,
            Taken::Rest { next } => self.entries_part(queue, frozen, next, Some(false))?,
            Taken::Acked { next } => frozen.acked_part(&self.tables, next)?,
            Taken::Keys { after } => {
                let page = Deduplications::page(&self.tables, KeyScope::Queue(queue), after)?;
                let part = Part::Keys {
                    queue,
                    after,
                    keys: page.records,
                    is_last: page.is_last,
                };
                (part, vec![])
            }
            Taken::Waits | Taken::Done => return Ok(None),
        };
        Ok(Some(self.part(revision, part, payloads)))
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
        let first = match urgent_pass {
            Some(is_urgent) => frozen.next_of_pass(&self.tables, from, is_urgent)?,
            None => from,
        };
        let [first, end] = [first, tail].map(|it| keys::entry(queue, it));
        let rows = self.tables.scan(&first, &end, limit::CARRY_ROWS_MAX)?;
        let mut is_last = rows.len() < limit::CARRY_ROWS_MAX;
        let (mut entries, mut payloads) = (Vec::with_capacity(rows.len()), Vec::new());
        let (mut until, mut bytes) = (from, 0);
        for (key, value) in &rows {
            let sequence = keys::sequence(key).ok_or_else(|| damaged("an entry"))?;
            let entry = Entry::decode(value)?;
            let is_in_pass = urgent_pass.is_none_or(|it| it == frozen.is_urgent(sequence, &entry));
            if is_in_pass {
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
                // `u64::MAX` ends the urgent pass.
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
            due: if is_delayed { entry.due } else { None },
            ready_at: if is_delayed {
                None
            } else {
                self.ready_again_at(&entry)
            },
            lease: entry.lease.map(|term| (term.nonce, term.visible_at)),
            dead_letter: entry.letter,
            is_late: entry.is_late,
            marks,
        }
    }
}
