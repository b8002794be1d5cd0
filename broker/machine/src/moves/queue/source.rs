//! The source's side of a queue move: reads the frozen rows in parts.
//!
//! A move is a series of [`TakeOver`] commands in the target group, each with one [`MoveChunk`].
//! The target responds to each with its progress, a [`MoveProgress`], which names the part that it
//! needs next.
//!
//! Entries are copied in one pass, or in two. The first of two passes has the *urgent* entries,
//! which the target needs before it can serve receives.

use millrace_model::log::command::{MoveChunk, Moved, QueueDeparture, TakeOver};
use millrace_model::log::outcome::MoveProgress;
use millrace_model::{
    Fault, Feature, GroupId, KeyScope, PayloadRef, QueueId, Revision, Tables, limit,
};

use crate::Machine;
use crate::deduplication::Deduplications;
use crate::queue::{Entry, Queue};
use crate::storage::keys;
use crate::storage::scan::damaged;

// The values of `urgent_pass`, which selects the entries of a pass.
const ALL_ENTRIES: Option<bool> = None;
const URGENT_ENTRIES: Option<bool> = Some(true);
const OTHER_ENTRIES: Option<bool> = Some(false);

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
        let outgoing_moves = self.moves.outgoing().iter();
        outgoing_moves
            .filter(|(_, outgoing)| outgoing.frozen.is_some())
            .map(|(queue, outgoing)| Departure {
                queue: *queue,
                to: outgoing.record.to,
                revision: outgoing.record.revision,
            })
    }

    /// Builds the part that asks the target whether it is ready for these queues.
    #[must_use]
    pub fn ask_part(&self, revision: Revision, queues: Vec<QueueId>) -> MovePart {
        self.build_part(revision, MoveChunk::Ask(queues), vec![])
    }

    /// Builds the first part of a move, which opens all of its queues in the target.
    #[must_use]
    pub fn begin_part(&self, revision: Revision) -> MovePart {
        let outgoing_moves = self.moves.outgoing().values();
        let descriptions = outgoing_moves
            .filter(|outgoing| outgoing.record.revision == revision)
            .filter_map(|outgoing| outgoing.frozen.as_ref())
            .map(|frozen| self.describe_with_history(frozen));
        self.build_part(revision, MoveChunk::Begin(descriptions.collect()), vec![])
    }

    /// Describes a frozen queue to the target, with its redrive tasks if the format moves them.
    fn describe_with_history(&self, frozen: &Queue) -> QueueDeparture {
        let mut description = frozen.describe_for_move();
        // Purged entries are not copied, so the target needs the sequence up to which they reach.
        description.purged_to =
            self.purge_watermark_for_move(description.queue, description.purged_to);
        if self.format.has(Feature::CompleteMoves) {
            let redrives = self.redrives.get(description.queue).cloned();
            let redrives = redrives.unwrap_or_default();
            description.history = Some(redrives.into_history(frozen.first_acked()));
        }
        description
    }

    /// Reads the part that the target needs next, or returns `None` if it needs none. A part has at
    /// most [`limit::CARRY_ROWS_MAX`] rows, and about [`limit::CARRY_BYTES_MAX`] bytes of payloads.
    ///
    /// # Errors
    /// A [`Fault`] when a row cannot be read or is damaged.
    pub fn next_part(
        &self,
        queue: QueueId,
        progress: MoveProgress,
    ) -> Result<Option<MovePart>, Fault> {
        let Some(outgoing) = self.moves.outgoing().get(&queue) else {
            return Ok(None);
        };
        let revision = outgoing.record.revision;
        let Some(frozen) = &outgoing.frozen else {
            return Ok(None);
        };
        let (part, payloads) = match progress {
            MoveProgress::Begin => return Ok(Some(self.begin_part(revision))),
            MoveProgress::Entries { next } => {
                self.entries_part(queue, frozen, next, ALL_ENTRIES)?
            }
            MoveProgress::Urgent { next } => {
                self.entries_part(queue, frozen, next, URGENT_ENTRIES)?
            }
            MoveProgress::Rest { next } => self.entries_part(queue, frozen, next, OTHER_ENTRIES)?,
            MoveProgress::Acked { next } => frozen.acked_part(&self.tables, next)?,
            MoveProgress::Keys { after } => {
                let page = Deduplications::page(&self.tables, KeyScope::Queue(queue), after)?;
                let part = MoveChunk::Keys {
                    queue,
                    after,
                    keys: page.records,
                    is_last: page.is_last,
                };
                (part, vec![])
            }
            // `Waits`: the target must first delete stale rows of this queue.
            MoveProgress::Waits | MoveProgress::Done => return Ok(None),
        };
        Ok(Some(self.build_part(revision, part, payloads)))
    }

    fn build_part(
        &self,
        revision: Revision,
        part: MoveChunk,
        payloads: Vec<PayloadRef>,
    ) -> MovePart {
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

    /// Reads the next entries of a pass. The part covers the sequences `from..until`, and the
    /// target asks for the next part from `until` on.
    fn entries_part(
        &self,
        queue: QueueId,
        frozen: &Queue,
        from: u64,
        urgent_pass: Option<bool>,
    ) -> Result<(MoveChunk, Vec<PayloadRef>), Fault> {
        let queue_end = frozen.tail();
        let first_sequence = match urgent_pass {
            Some(is_urgent) => frozen.next_of_pass(&self.tables, from, is_urgent)?,
            None => from,
        };
        let start_key = keys::entry(queue, first_sequence);
        let end_key = keys::entry(queue, queue_end);
        let rows = self
            .tables
            .scan(&start_key, &end_key, limit::CARRY_ROWS_MAX)?;

        let mut is_last_part = rows.len() < limit::CARRY_ROWS_MAX;
        let mut entries = Vec::with_capacity(rows.len());
        let mut payloads = Vec::new();
        let mut scanned_until = from;
        let mut bytes = 0;
        for (key, value) in &rows {
            let sequence = keys::sequence(key).ok_or_else(|| damaged("an entry"))?;
            let entry = Entry::decode(value)?;
            let is_in_pass =
                urgent_pass.is_none_or(|is_urgent| is_urgent == frozen.is_urgent(sequence, &entry));
            if is_in_pass {
                bytes += entry.payload.len as usize;
                if bytes > limit::CARRY_BYTES_MAX && !entries.is_empty() {
                    is_last_part = false;
                    break;
                }
                payloads.push(entry.payload);
                entries.push(frozen.to_moved(sequence, entry));
            }
            scanned_until = sequence + 1;
        }

        let part = match urgent_pass {
            URGENT_ENTRIES => MoveChunk::Urgent {
                queue,
                from,
                // `u64::MAX` ends the urgent pass.
                until: if is_last_part {
                    u64::MAX
                } else {
                    scanned_until
                },
                entries,
            },
            _ => MoveChunk::Entries {
                queue,
                from,
                until: if is_last_part {
                    queue_end
                } else {
                    scanned_until
                },
                entries,
            },
        };
        Ok((part, payloads))
    }
}

impl Queue {
    /// Converts an entry to the form in which it is sent to the target.
    fn to_moved(&self, sequence: u64, entry: Entry) -> Moved {
        // The marks are the lane, expiry and stamp of the entry.
        let marks = entry.marks();
        let is_delayed = self.is_delayed(sequence);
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
            lease: entry.lease.map(|lease| (lease.nonce, lease.visible_at)),
            dead_letter: entry.letter,
            // A late entry was accepted long before the entries in front of it.
            is_late: entry.is_late,
            marks,
        }
    }
}
