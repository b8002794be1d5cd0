//! Redrives: moves dead letters back to their source queues, or to another queue.

use millrace_model::jobs::redrive::{RedriveCursor, RedriveProgress};
use millrace_model::log::command::{CarriedTo, Redrive, RedriveSelected, RedriveStep};
use millrace_model::messaging::totals::Entrance;
use millrace_model::{Fault, GroupId, Outcome, PayloadRef, QueueId, Refusal, Tables, limit};

use crate::Machine;
use crate::messaging::outbox::OutboxRow;
use crate::queue::{Arrival, Availability, Entry};

/// The minimum rows per scan, since some entries may have to stay.
const SCAN_MIN: u64 = 64;

/// The work of one step.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StepCounts {
    pub(crate) moved: u64,
    pub(crate) examined: u64,
}

impl Machine<dyn Tables> {
    /// Moves ready entries of a queue, oldest first, from a cursor on.
    pub(crate) fn redrive_step(&mut self, step: RedriveStep) -> Result<Outcome, Fault> {
        let redrive = &step.redrive;
        if let Err(refusal) = self.check_redrive(redrive) {
            return Ok(Outcome::Refused(refusal));
        }
        let tail = self
            .queues
            .get(redrive.queue)
            .expect("the queue is local")
            .tail();
        let mut cursor = step.cursor.unwrap_or_else(|| RedriveCursor::new(tail));
        let scanned = self.redrive_from(redrive, &mut cursor, limit::REDRIVE_EXAMINED_MAX)?;
        Ok(Outcome::RedriveProgress(RedriveProgress {
            moved: scanned.moved,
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
        let (mut cursor, mut moved) = (RedriveCursor::new(u64::MAX), 0);
        let max = redrive.max.min(limit::REDRIVE_MESSAGES_MAX) as usize;
        for &sequence in command.sequences.iter().take(max) {
            let queue = self.queues.get(redrive.queue).expect("the queue is local");
            if !cursor.is_at_end()
                && let Ok(Some(entry)) = queue.find(&self.tables, sequence)?
            {
                // Within one command, an obstacle to an entry also blocks its successors.
                cursor.retry_from = None;
                moved += u64::from(self.redrive_entry(redrive, &mut cursor, sequence, &entry)?);
            }
        }
        let queue = self
            .queues
            .touch(redrive.queue)
            .expect("the queue is local");
        queue.skip_removed(&self.tables)?;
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
        let (mut done, mut entries) = (StepCounts::default(), Vec::new().into_iter());
        while done.moved < max && done.examined < budget && !cursor.is_at_end() {
            if entries.as_slice().is_empty() {
                let rows = (max - done.moved).max(SCAN_MIN);
                let rows = usize::try_from(rows).expect("a redrive moves few entries");
                let queue = self.queues.get(redrive.queue).expect("the queue is local");
                let found = queue.entries_in(&self.tables, cursor.next..cursor.until, rows)?;
                entries = found.into_iter();
            }
            let Some((sequence, entry)) = entries.next() else {
                cursor.next = cursor.until;
                break;
            };
            cursor.next = sequence + 1;
            done.examined += 1;
            done.moved += u64::from(self.redrive_entry(redrive, cursor, sequence, &entry)?);
        }
        let queue = self
            .queues
            .touch(redrive.queue)
            .expect("the queue is local");
        queue.skip_removed(&self.tables)?;
        Ok(done)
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
        let (at, retry_from) = (self.state.at, cursor.retry_from);
        match queue.availability(&self.tables, at, sequence, entry, retry_from)? {
            Availability::Unavailable => return Ok(false),
            Availability::Ready | Availability::Blocked
                if !self.has_target(redrive, cursor, entry) =>
            {
                self.leave_behind(redrive, cursor, entry);
                return Ok(false);
            }
            Availability::Held | Availability::Blocked => {
                cursor.retry_from.get_or_insert(sequence);
                return Ok(false);
            }
            Availability::Ready => {}
        }
        let queue = self
            .queues
            .touch(redrive.queue)
            .expect("the queue is local");
        queue.detach(&mut self.tables, sequence, entry)?;
        let moves = self.move_taken(redrive, sequence, entry)?;
        assert!(moves, "the target was checked");
        Ok(true)
    }

    fn has_target(&self, redrive: &Redrive, cursor: &RedriveCursor, entry: &Entry) -> bool {
        match redrive.group {
            Some(group) => self.remote_target(redrive, group, entry).is_some(),
            None => self
                .local_target(redrive, entry)
                .is_some_and(|to| !cursor.full.contains(&to)),
        }
    }

    /// Notes an entry whose target is missing or full. Ends the redrive if nothing else can move.
    fn leave_behind(&self, redrive: &Redrive, cursor: &mut RedriveCursor, entry: &Entry) {
        cursor.has_leftovers = true;
        let source = entry.letter.as_ref().map(|letter| letter.queue);
        let full = source.filter(|id| self.queues.get(*id).is_some() && !cursor.full.contains(id));
        let is_too_many = full.is_some() && cursor.full.len() >= limit::REDRIVE_FULL_QUEUES_MAX;
        if redrive.to.is_some() || is_too_many {
            (cursor.next, cursor.retry_from) = (cursor.until, None);
        } else {
            cursor.full.extend(full);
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
            let queue = self
                .queues
                .touch(redrive.queue)
                .expect("the queue is local");
            let Some((sequence, entry)) = queue.take_ready(&mut self.tables)? else {
                break;
            };
            examined += 1;
            let moves = self.move_taken(redrive, sequence, &entry)?;
            moved += u64::from(moves);
            left_behind.extend((!moves).then_some((sequence, entry.lane)));
        }
        let queue = self
            .queues
            .touch(redrive.queue)
            .expect("the queue is local");
        for (sequence, lane) in left_behind {
            queue.make_ready(&mut self.tables, sequence, lane)?;
        }
        Ok(Outcome::Redriven(moved))
    }

    pub(crate) fn check_redrive(&self, redrive: &Redrive) -> Result<(), Refusal> {
        // This group can only check a local target.
        let local_target = redrive.to.filter(|_| redrive.group.is_none());
        let queues = [Some(redrive.queue), local_target];
        for id in queues.into_iter().flatten() {
            if self.queues.get(id).is_none() {
                return Err(self.missing_queue(id));
            }
        }
        // The order within lanes is unknown until all entries have arrived.
        let queue = self.queues.get(redrive.queue);
        if queue.is_some_and(|it| it.in_transit() > 0 && it.rules().kind.has_lanes()) {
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
        let vacancy = self.queues.get(target)?.vacancy();
        let fits = vacancy.takes(self.repair_intake(&[entry.payload]), 1);
        (fits && target != redrive.queue).then_some(target)
    }

    /// Returns an entry's remote target queue, if it and the outbox have capacity.
    fn remote_target(&self, redrive: &Redrive, group: GroupId, entry: &Entry) -> Option<QueueId> {
        self.outboxes.check_capacity([group]).ok()?;
        let intake = self.repair_intake(&[entry.payload]);
        redrive
            .to
            .filter(|to| self.vacancies.is_empty() || self.admit(*to, intake, 1).is_ok())
    }

    /// Moves a detached entry. Returns whether its target accepted it.
    fn move_taken(
        &mut self,
        redrive: &Redrive,
        sequence: u64,
        entry: &Entry,
    ) -> Result<bool, Fault> {
        match redrive.group {
            Some(group) => Ok(self.move_remote(redrive, group, sequence, entry)),
            None => self.move_local(redrive, sequence, entry),
        }
    }

    /// Moves an entry, with its payload reference, to a local queue as a new entry.
    fn move_local(
        &mut self,
        redrive: &Redrive,
        sequence: u64,
        entry: &Entry,
    ) -> Result<bool, Fault> {
        let Some(to) = self.local_target(redrive, entry) else {
            return Ok(false);
        };
        let queue = self
            .queues
            .touch(redrive.queue)
            .expect("the queue is local");
        let payload: PayloadRef = queue.remove_redriven(&mut self.tables, sequence, entry);
        let arrival = Arrival {
            payload,
            delay_ms: Some(0),
            letter: None,
            accepted_at: None,
            marks: entry.marks().without_expiry(),
            entrance: Entrance::Redriven,
            is_repair: self.repair_intake(&[payload]).is_repair(),
        };
        self.enqueue(to, arrival)?;
        Ok(true)
    }

    /// Moves an entry to the outbox for `group`, unless that is full.
    fn move_remote(
        &mut self,
        redrive: &Redrive,
        group: GroupId,
        sequence: u64,
        entry: &Entry,
    ) -> bool {
        let Some(to) = self.remote_target(redrive, group, entry) else {
            return false;
        };
        let is_repair = self.repair_intake(&[entry.payload]).is_repair();
        self.fill_vacancy(to, entry.payload);
        let queue = self
            .queues
            .touch(redrive.queue)
            .expect("the queue is local");
        let outgoing = OutboxRow {
            payload: queue.remove_redriven(&mut self.tables, sequence, entry),
            revision: redrive.revision,
            accepted_at: self.state.at,
            to: CarriedTo::entry(to, Some(0), entry.marks().without_expiry(), is_repair),
        };
        self.outboxes.push(&mut self.tables, group, &outgoing);
        true
    }
}
