//! Redrives: moves dead letters back to their source queues, or to another queue.
//!
//! A *pass* scans the dead-letter queue once, in bounded steps, and a [`RedriveCursor`] holds its
//! position. `Redrive::group` is set if the target queue is in another group.

use millrace_model::jobs::redrive::{RedriveCursor, RedriveProgress};
use millrace_model::log::command::{OutboxTarget, Redrive, RedriveSelected, RedriveStep};
use millrace_model::messaging::totals::Entrance;
use millrace_model::{Fault, GroupId, Outcome, QueueId, Refusal, Tables, limit};

use crate::Machine;
use crate::messaging::outbox::OutboxRow;
use crate::queue::collection::Queues;
use crate::queue::{Arrival, Availability, Entry, Queue};

/// The minimum rows per scan, since some entries may have to stay.
const SCAN_MIN: u64 = 64;

/// The work of one step.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StepCounts {
    pub(crate) moved: u64,
    pub(crate) examined: u64,
}

/// Returns the queue that a checked redrive takes entries from, and marks it as changed.
fn dead_letter_queue<'q>(queues: &'q mut Queues, redrive: &Redrive) -> &'q mut Queue {
    queues.edit(redrive.queue).expect("the queue is local")
}

impl Machine<dyn Tables> {
    /// Moves ready entries of a queue, oldest first, from a cursor on.
    pub(crate) fn redrive_step(&mut self, step: RedriveStep) -> Result<Outcome, Fault> {
        let redrive = &step.redrive;
        if let Err(refusal) = self.check_redrive(redrive) {
            return Ok(Outcome::Refused(refusal));
        }
        let queue = self.queues.get(redrive.queue).expect("the queue is local");
        let mut cursor = step.cursor.unwrap_or(RedriveCursor::new(queue.tail()));
        let counts = self.redrive_from(redrive, &mut cursor, limit::REDRIVE_EXAMINED_MAX)?;
        Ok(Outcome::RedriveProgress(RedriveProgress {
            moved: counts.moved,
            next: (!cursor.is_at_end()).then_some(cursor),
        }))
    }

    /// Moves the selected entries that are ready. They may overtake unselected entries of their
    /// FIFO key, but never a leased entry, or a selected entry that stays.
    pub(crate) fn redrive_selected(&mut self, command: &RedriveSelected) -> Result<Outcome, Fault> {
        let redrive = &command.redrive;
        if let Err(refusal) = self.check_redrive(redrive) {
            return Ok(Outcome::Refused(refusal));
        }
        // This cursor has no range to scan. It only collects full targets, and may end the redrive.
        let mut cursor = RedriveCursor::new(u64::MAX);
        let mut moved = 0;
        let max = redrive.max.min(limit::REDRIVE_MESSAGES_MAX) as usize;
        for &sequence in command.sequences.iter().take(max) {
            let queue = self.queues.get(redrive.queue).expect("the queue is local");
            if !cursor.is_at_end()
                && let Ok(Some(entry)) = queue.find(&self.tables, sequence)?
            {
                // An entry that had to wait need not be remembered: within one command, whatever
                // held it back also holds back its successors.
                cursor.retry_from = None;
                moved += u64::from(self.redrive_entry(redrive, &mut cursor, sequence, &entry)?);
            }
        }
        dead_letter_queue(&mut self.queues, redrive).skip_removed(&self.tables)?;
        Ok(Outcome::Redriven(moved))
    }

    /// Advances the cursor of a validated redrive over at most `budget` entries.
    pub(crate) fn redrive_from(
        &mut self,
        redrive: &Redrive,
        cursor: &mut RedriveCursor,
        budget: u64,
    ) -> Result<StepCounts, Fault> {
        let max = u64::from(redrive.max.min(limit::REDRIVE_MESSAGES_MAX));
        let mut counts = StepCounts::default();
        let mut entries = Vec::new().into_iter();
        while counts.moved < max && counts.examined < budget && !cursor.is_at_end() {
            if entries.as_slice().is_empty() {
                let rows = (max - counts.moved).max(SCAN_MIN);
                let rows = usize::try_from(rows).expect("a redrive moves few entries");
                let queue = self.queues.get(redrive.queue).expect("the queue is local");
                let range = cursor.next..cursor.until;
                entries = queue.entries_in(&self.tables, range, rows)?.into_iter();
            }
            let Some((sequence, entry)) = entries.next() else {
                cursor.next = cursor.until;
                break;
            };
            cursor.next = sequence + 1;
            counts.examined += 1;
            counts.moved += u64::from(self.redrive_entry(redrive, cursor, sequence, &entry)?);
        }
        dead_letter_queue(&mut self.queues, redrive).skip_removed(&self.tables)?;
        Ok(counts)
    }

    /// Moves an entry, or notes in the cursor why it stays. Returns whether it moved.
    fn redrive_entry(
        &mut self,
        redrive: &Redrive,
        cursor: &mut RedriveCursor,
        sequence: u64,
        entry: &Entry,
    ) -> Result<bool, Fault> {
        let queue = self.queues.get(redrive.queue).expect("the queue is local");
        let at = self.state.time;
        let retry_from = cursor.retry_from;
        match queue.availability(&self.tables, at, sequence, entry, retry_from)? {
            Availability::Unavailable => return Ok(false),
            Availability::Ready | Availability::Blocked
                if !self.has_target(redrive, cursor, entry) =>
            {
                self.skip_unmovable(redrive, cursor, sequence, entry);
                return Ok(false);
            }
            Availability::Held | Availability::Blocked => {
                cursor.retry_from.get_or_insert(sequence);
                return Ok(false);
            }
            Availability::Ready => {}
        }

        let queue = dead_letter_queue(&mut self.queues, redrive);
        queue.detach(&mut self.tables, sequence, entry)?;
        let is_moved = self.move_detached(redrive, sequence, entry)?;
        assert!(is_moved, "the target was checked");
        Ok(true)
    }

    /// Whether an entry's target queue exists and has capacity.
    fn has_target(&self, redrive: &Redrive, cursor: &RedriveCursor, entry: &Entry) -> bool {
        match redrive.group {
            Some(group) => self.remote_target(redrive, group, entry).is_some(),
            None => self
                .local_target(redrive, entry)
                .is_some_and(|to| !cursor.full.contains(&to)),
        }
    }

    /// Whether a task waits for capacity in this queue. What has overflowed from it is usually more
    /// than it can hold.
    pub(super) fn is_awaited_target(&self, id: QueueId) -> bool {
        let target = self.queues.get(id);
        target.is_some_and(|queue| queue.can_overflow())
    }

    /// Notes an entry whose target is missing or full. Ends the pass if nothing else can move.
    fn skip_unmovable(
        &self,
        redrive: &Redrive,
        cursor: &mut RedriveCursor,
        sequence: u64,
        entry: &Entry,
    ) {
        let source = entry.letter.as_ref().map(|letter| letter.queue);
        let target = redrive.to.or(source);
        let is_awaited = target.is_some_and(|id| self.is_awaited_target(id));
        if is_awaited {
            cursor.retry_from.get_or_insert(sequence);
        } else {
            cursor.has_leftovers = true;
        }

        let newly_full =
            source.filter(|id| self.queues.get(*id).is_some() && !cursor.full.contains(id));
        let can_list_more = cursor.full.len() < limit::REDRIVE_FULL_QUEUES_MAX;
        let has_single_target = redrive.to.is_some();
        if has_single_target || (newly_full.is_some() && !can_list_more) {
            cursor.next = cursor.until;
            if !is_awaited {
                cursor.retry_from = None;
            }
        } else if let Some(queue) = newly_full {
            cursor.full.push(queue);
        }
    }

    /// Runs the redrive of format 1, which takes entries from the front as a receive would, and
    /// puts back those whose target is missing or full.
    pub(crate) fn redrive(&mut self, redrive: &Redrive) -> Result<Outcome, Fault> {
        if let Err(refusal) = self.check_redrive(redrive) {
            return Ok(Outcome::Refused(refusal));
        }
        let max = u64::from(redrive.max.min(limit::REDRIVE_MESSAGES_MAX));
        let (mut moved, mut examined) = (0, 0);
        let mut left_behind = Vec::new();
        while moved < max && examined < limit::REDRIVE_EXAMINED_MAX {
            let queue = dead_letter_queue(&mut self.queues, redrive);
            let Some((sequence, entry)) = queue.take_ready(&mut self.tables)? else {
                break;
            };
            examined += 1;
            if self.move_detached(redrive, sequence, &entry)? {
                moved += 1;
            } else {
                left_behind.push((sequence, entry.lane));
            }
        }
        let queue = dead_letter_queue(&mut self.queues, redrive);
        for (sequence, lane) in left_behind {
            queue.make_ready(&mut self.tables, sequence, lane)?;
        }
        Ok(Outcome::Redriven(moved))
    }

    /// Refuses a redrive that cannot run in this group now.
    pub(crate) fn check_redrive(&self, redrive: &Redrive) -> Result<(), Refusal> {
        let Some(queue) = self.queues.get(redrive.queue) else {
            return Err(self.missing_queue(redrive.queue));
        };
        // This group can only check a local target.
        if let Some(to) = redrive.to
            && redrive.group.is_none()
            && self.queues.get(to).is_none()
        {
            return Err(self.missing_queue(to));
        }
        // While the queue moves here, the order of a key's entries is not yet known.
        if queue.in_transit_count() > 0 && queue.rules().kind.has_lanes() {
            return Err(Refusal::QueueMoving(redrive.queue.into()));
        }
        if redrive.to == Some(redrive.queue) {
            let reason = "a queue cannot be redriven into itself: name another queue";
            return Err(Refusal::CannotRedrive(reason.to_owned()));
        }
        // The target may have moved since the request was planned, perhaps to this group.
        let is_stale = redrive.revision < self.state.revision || redrive.group == Some(self.group);
        if redrive.group.is_some() && is_stale {
            return Err(Refusal::StalePlan(self.state.revision));
        }
        Ok(())
    }

    /// Returns an entry's local target queue, if it exists and has capacity.
    fn local_target(&self, redrive: &Redrive, entry: &Entry) -> Option<QueueId> {
        let source = entry.letter.as_ref().map(|letter| letter.queue);
        let target = redrive.to.or(source)?;
        let capacity = self.queues.get(target)?.vacancy();
        let fits = capacity.takes(self.intake_for_repair(&[entry.payload]), 1);
        (fits && target != redrive.queue).then_some(target)
    }

    /// Returns an entry's remote target queue, if it and the outbox have capacity.
    fn remote_target(&self, redrive: &Redrive, group: GroupId, entry: &Entry) -> Option<QueueId> {
        self.outboxes.check_capacity([group]).ok()?;
        let intake = self.intake_for_repair(&[entry.payload]);
        let to = redrive.to?;
        let fits = self.vacancies.is_empty() || self.admit(to, intake, 1).is_ok();
        fits.then_some(to)
    }

    /// Moves an entry that was detached from its queue, with its payload reference, to a local
    /// queue or to the outbox for the target's group. Returns `false` if there is no capacity.
    fn move_detached(
        &mut self,
        redrive: &Redrive,
        sequence: u64,
        entry: &Entry,
    ) -> Result<bool, Fault> {
        let target = match redrive.group {
            Some(group) => self.remote_target(redrive, group, entry),
            None => self.local_target(redrive, entry),
        };
        let Some(to) = target else {
            return Ok(false);
        };

        let is_repair = self.intake_for_repair(&[entry.payload]).is_repair();
        let marks = entry.marks().without_expiry();
        let queue = dead_letter_queue(&mut self.queues, redrive);
        let payload = queue.remove_redriven(&mut self.tables, sequence, entry, to);

        if let Some(group) = redrive.group {
            self.fill_vacancy(to, entry.payload);
            let outgoing = OutboxRow {
                payload,
                revision: redrive.revision,
                accepted_at: self.state.time,
                to: OutboxTarget::entry(to, Some(0), marks, is_repair),
            };
            self.outboxes.push(&mut self.tables, group, &outgoing);
        } else {
            let arrival = Arrival {
                payload,
                delay_ms: Some(0),
                letter: None,
                accepted_at: None,
                marks,
                entrance: Entrance::Redriven,
                is_repair,
            };
            self.enqueue(to, arrival)?;
        }
        Ok(true)
    }
}
