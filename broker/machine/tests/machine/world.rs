//! A catalog and a data group with their logs.

use std::collections::BTreeMap;

use bytes::Bytes;
use millrace_machine::{Applied, Machine, MemoryTables, MovePart, references};
use millrace_model::log::command::MoveChunk;
use millrace_model::log::outcome::MoveProgress;
use millrace_model::{
    Batch, Command, GroupId, Outcome, PayloadRef, Proposal, QueueId, Revision, Timestamp,
};

/// One group: a machine and the bodies that it applied.
pub(crate) struct Group {
    pub(crate) id: GroupId,
    pub(crate) machine: Machine<MemoryTables>,
    pub(crate) log: BTreeMap<u64, Bytes>,
}

impl Group {
    pub(crate) fn new(id: GroupId) -> Self {
        let machine = Machine::open(id, MemoryTables::default()).unwrap();
        let log = BTreeMap::new();
        Self { id, machine, log }
    }

    /// Applies one batch, and checks all invariants.
    pub(crate) fn apply(&mut self, at: Timestamp, proposals: &[Proposal]) -> Applied {
        let applied = self.apply_unchecked(at, proposals);
        self.check();
        applied
    }

    pub(crate) fn apply_unchecked(&mut self, at: Timestamp, proposals: &[Proposal]) -> Applied {
        let index = self.log.len() as u64 + 1;
        let count = proposals.len();
        let body = Batch::encode(at, proposals);
        let applied = self.machine.apply(index, &body).unwrap();
        assert_eq!(applied.outcomes.len(), count);
        self.log.insert(index, body);
        for (queue, receivable) in &applied.receivable {
            assert_eq!(self.machine.receivable(*queue), *receivable);
        }
        applied
    }

    /// Applies one command without payloads.
    pub(crate) fn run(&mut self, at: Timestamp, command: Command) -> Outcome {
        let mut applied = self.apply(at, &[Proposal::bare(command)]);
        applied.outcomes.remove(0)
    }

    /// Asserts that all invariants hold, and that the rows hold exactly the counted references.
    pub(crate) fn check(&self) {
        assert_eq!(self.machine.audit().unwrap(), Vec::<String>::new());
        let mut held = 0;
        for (key, value) in self.machine.tables().rows() {
            references(key, value, &mut |_| held += 1).unwrap();
        }
        let references: u64 = self.machine.tables().references().values().sum();
        assert_eq!(references, held, "references and their holders");
    }

    /// Reads the next part of a frozen queue, cut to at most `max` entries.
    pub(crate) fn move_part(
        &self,
        queue: QueueId,
        taken: MoveProgress,
        max: usize,
    ) -> Option<Proposal> {
        let part = self.machine.next_part(queue, taken).unwrap()?;
        let MovePart {
            mut take_over,
            mut payloads,
        } = part;
        if let MoveChunk::Entries { until, entries, .. } | MoveChunk::Urgent { until, entries, .. } =
            &mut take_over.part
            && entries.len() > max
        {
            *until = entries[max].sequence;
            entries.truncate(max);
            payloads.truncate(max);
        }
        if let MoveChunk::Acked { next, entries, .. } = &mut take_over.part
            && entries.len() > max
        {
            *next = Some(entries[max].sequence);
            entries.truncate(max);
            payloads.truncate(max);
        }
        if let MoveChunk::Keys { keys, is_last, .. } = &mut take_over.part
            && keys.len() > max
        {
            *is_last = false;
            keys.truncate(max);
        }
        let texts = payloads.iter().map(|place| self.text(*place).into());
        Some(Proposal {
            payloads: texts.collect(),
            command: Command::TakeOver(take_over),
        })
    }

    /// Opens the machine again from its rows.
    pub(crate) fn reopen(&mut self) {
        let tables = self.machine.tables().clone();
        let before = (self.machine.digest().unwrap(), self.machine.next_due());
        self.machine = Machine::open(self.id, tables).unwrap();
        let after = (self.machine.digest().unwrap(), self.machine.next_due());
        assert_eq!(before, after, "opening changes nothing");
        self.check();
    }

    /// The text of a payload.
    pub(crate) fn text(&self, place: PayloadRef) -> String {
        if place.len == 0 {
            return String::new();
        }
        let from = place.offset as usize;
        let bytes = self.log[&place.index].slice(from..from + place.len as usize);
        String::from_utf8(bytes.to_vec()).unwrap()
    }
}

/// A catalog and data groups. Commands go to the selected one, `data`.
pub(crate) struct World {
    pub(crate) meta: Group,
    pub(crate) data: Group,
    pub(crate) at: Timestamp,
    /// The data groups that are not selected.
    others: BTreeMap<GroupId, Group>,
    /// The progress of each move, as the mover knows it.
    taken: BTreeMap<QueueId, MoveProgress>,
}

impl World {
    pub(crate) fn new() -> Self {
        Self {
            meta: Group::new(GroupId::CATALOG),
            data: Group::new(GroupId::DATA),
            at: Timestamp(0),
            others: BTreeMap::new(),
            taken: BTreeMap::new(),
        }
    }

    /// Selects another data group, and creates it if it is new.
    pub(crate) fn focus(&mut self, id: GroupId) {
        let group = self.others.remove(&id).unwrap_or_else(|| Group::new(id));
        let before = std::mem::replace(&mut self.data, group);
        self.others.insert(before.id, before);
    }

    /// Delivers the first batch of the outbox for `to`, without confirming it.
    pub(crate) fn carry(&mut self, to: GroupId, sent_at: Option<Timestamp>) -> (&Group, Applied) {
        let batch = self.data.machine.next_outbox_batch(to, 0).unwrap();
        let mut batch = batch.expect("something waits");
        batch.deliver.sent_at = sent_at;
        let texts = batch
            .payloads
            .iter()
            .map(|place| self.data.text(*place).into());
        let proposal = Proposal {
            payloads: texts.collect(),
            command: Command::Deliver(batch.deliver),
        };
        let target = self.others.entry(to).or_insert_with(|| Group::new(to));
        let applied = target.apply(self.at, &[proposal]);
        (target, applied)
    }

    /// Sends the next part of a frozen queue, with at most `max` entries.
    pub(crate) fn hand_over(&mut self, queue: QueueId, max: usize) -> (&Group, Applied) {
        let mut departures = self.data.machine.departures();
        let departure = departures.find(|it| it.queue == queue).expect("it leaves");
        let taken = self
            .taken
            .get(&queue)
            .copied()
            .unwrap_or(MoveProgress::Begin);
        let part = self.data.move_part(queue, taken, max).expect("a part");
        let target = self.others.entry(departure.to);
        let target = target.or_insert_with(|| Group::new(departure.to));
        let applied = target.apply(self.at, &[part]);
        if let Outcome::TakenOver(taken) = &applied.outcomes[0] {
            self.taken.insert(queue, taken[0]);
        }
        (target, applied)
    }

    /// Asks another group whether it is ready for a queue.
    pub(crate) fn ask(
        &mut self,
        queue: QueueId,
        revision: Revision,
        to: GroupId,
    ) -> (&Group, Applied) {
        let part = self.data.machine.ask_part(revision, vec![queue]);
        let ask = Proposal::bare(Command::TakeOver(part.take_over));
        let target = self.others.entry(to).or_insert_with(|| Group::new(to));
        let applied = target.apply(self.at, &[ask]);
        (target, applied)
    }

    /// Makes the mover lose its progress, so that it starts again.
    pub(crate) fn forget_taken(&mut self, queue: QueueId) {
        self.taken.remove(&queue);
    }

    /// Makes the selected group adopt its catalog updates.
    pub(crate) fn adopt(&mut self) -> Applied {
        self.adopt_after(self.data.machine.revision())
    }

    /// Like `adopt`, for a proposer that believes the group to be at the revision `after`.
    pub(crate) fn adopt_after(&mut self, after: Revision) -> Applied {
        let updates = self.meta.machine.updates(after, self.data.id).unwrap();
        let adopt = Proposal::bare(Command::Adopt(updates));
        self.data.apply(self.at, &[adopt])
    }
}
