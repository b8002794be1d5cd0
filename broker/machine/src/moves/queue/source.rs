//! Hands over a queue that leaves: the frozen rows that were not taken over yet, in parts.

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

/// A queue that leaves the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Departure {
    /// The queue.
    pub queue: QueueId,
    /// Where it goes.
    pub to: GroupId,
    /// The revision that began the move; queues of one revision begin together.
    pub revision: Revision,
}

/// A part of a move that is ready to be taken over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Portion {
    /// The command for the other group; its payloads are still to be read.
    pub take_over: TakeOver,
    /// Where they are stored here.
    pub places: Vec<PayloadRef>,
}

impl Machine<dyn Tables> {
    /// The queues that leave, in order of their ids.
    pub fn departures(&self) -> impl Iterator<Item = Departure> {
        let away = self.moves.away().iter();
        away.filter(|(_, away)| away.frozen.is_some())
            .map(|(queue, away)| Departure {
                queue: *queue,
                to: away.onward.to,
                revision: away.onward.revision,
            })
    }

    /// Asks the other group whether it is ready for queues that are to leave.
    #[must_use]
    pub fn ask_part(&self, revision: Revision, queues: Vec<QueueId>) -> Portion {
        self.part(revision, Part::Ask(queues), vec![])
    }

    /// The beginning of a move: all of its queues that leave.
    #[must_use]
    pub fn begin_part(&self, revision: Revision) -> Portion {
        let queues = self.moves.away().iter();
        let queues = queues.filter(|(_, away)| away.onward.revision == revision);
        let leaving = queues.filter_map(|(_, away)| Some(self.leaving(away.frozen.as_ref()?)));
        self.part(revision, Part::Begin(leaving.collect()), vec![])
    }

    fn leaving(&self, frozen: &Queue) -> QueueDeparture {
        let mut leaving = frozen.cursors();
        leaving.purged_to = self.purged_to_on_leaving(leaving.queue, leaving.purged_to);
        if self.format.has(Feature::CompleteMoves) {
            let redrives = self.redrives.get(leaving.queue).cloned();
            let redrives = redrives.unwrap_or_default();
            leaving.history = Some(redrives.into_history(frozen.first_acked()));
        }
        leaving
    }

    /// The next part of a queue that leaves; `None` after the last one. Bounded by
    /// [`limit::CARRY_ROWS_MAX`] and [`limit::CARRY_BYTES_MAX`].
    ///
    /// # Errors
    /// A [`Fault`] when a row cannot be read or is damaged.
    pub fn next_part(&self, queue: QueueId, taken: Taken) -> Result<Option<Portion>, Fault> {
        let Some(away) = self.moves.away().get(&queue) else {
            return Ok(None);
        };
        let revision = away.onward.revision;
        let Some(frozen) = &away.frozen else {
            return Ok(None);
        };
        Ok(match taken {
            Taken::Begin => Some(self.begin_part(revision)),
            Taken::Entries { next } | Taken::Urgent { next } | Taken::Rest { next } => {
                let is_urgent = matches!(taken, Taken::Urgent { .. });
                let pass = (taken != Taken::Entries { next }).then_some(is_urgent);
                let (part, places) = self.entries_part(queue, frozen, next, pass)?;
                Some(self.part(revision, part, places))
            }
            Taken::Acked { next } => {
                let (part, places) = frozen.acked_part(&self.tables, next)?;
                Some(self.part(revision, part, places))
            }
            Taken::Keys { after } => {
                let scope = KeyScope::Queue(queue);
                let (keys, is_last) = Deduplications::portion(&self.tables, scope, after)?;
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

    fn part(&self, revision: Revision, part: Part, places: Vec<PayloadRef>) -> Portion {
        let take_over = TakeOver {
            source: self.group,
            revision,
            part,
        };
        Portion { take_over, places }
    }

    /// The entries from `from` on: all, or by `pass` the urgent ones or the others.
    fn entries_part(
        &self,
        queue: QueueId,
        frozen: &Queue,
        from: u64,
        pass: Option<bool>,
    ) -> Result<(Part, Vec<PayloadRef>), Fault> {
        let tail = frozen.tail();
        let first = pass.map_or(Ok(from), |it| frozen.next_of_pass(&self.tables, from, it))?;
        let [first, end] = [first, tail].map(|it| keys::entry(queue, it));
        let rows = self.tables.scan(&first, &end, limit::CARRY_ROWS_MAX)?;
        let mut is_last = rows.len() < limit::CARRY_ROWS_MAX;
        let (mut entries, mut places) = (Vec::with_capacity(rows.len()), Vec::new());
        let (mut until, mut bytes) = (from, 0);
        for (key, value) in &rows {
            let sequence = keys::sequence(key).ok_or_else(|| damaged("an entry"))?;
            let entry = Entry::decode(value)?;
            if pass.is_none_or(|it| it == frozen.is_urgent(sequence, &entry)) {
                bytes += entry.payload.len as usize;
                if bytes > limit::CARRY_BYTES_MAX && !entries.is_empty() {
                    is_last = false;
                    break;
                }
                places.push(entry.payload);
                entries.push(frozen.moved(sequence, entry));
            }
            until = sequence + 1;
        }
        let part = match pass {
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
        Ok((part, places))
    }
}

impl Queue {
    fn moved(&self, sequence: u64, entry: Entry) -> Moved {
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
