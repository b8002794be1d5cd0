//! A catalog and data groups between which queues move, with a mover that can stall at any point.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_machine::Departure;
use millrace_model::log::command::{CatalogCommand, MoveChunk};
use millrace_model::log::outcome::MoveProgress;
use millrace_model::{
    Catalog, Command, GroupId, Outcome, Proposal, QueueId, Refusal, Revision, Timestamp,
};

use crate::world::Group;

pub(crate) struct Groups {
    pub(crate) at: Timestamp,
    pub(crate) meta: Group,
    pub(crate) groups: BTreeMap<GroupId, Group>,
    /// The catalog before its last change.
    pub(crate) before: Arc<Catalog>,
    /// Whether requests are routed by the outdated catalog `before`.
    pub(crate) lags: bool,
    /// The progress of each move, as the mover knows it.
    pub(crate) taken: BTreeMap<(QueueId, Revision), MoveProgress>,
    /// The last part that was sent for each queue, with its target group.
    last: BTreeMap<QueueId, (GroupId, Proposal)>,
    /// The next sequence to copy for each moving queue. Absent during a second pass.
    pub(crate) first_pass: BTreeMap<QueueId, u64>,
}

impl Groups {
    pub(crate) fn new(groups: u32) -> Self {
        let group = |id| (GroupId(id), Group::new(GroupId(id)));
        Self {
            at: Timestamp(1_000_000),
            meta: Group::new(GroupId::CATALOG),
            groups: (1..=groups).map(group).collect(),
            before: Arc::default(),
            lags: false,
            taken: BTreeMap::new(),
            last: BTreeMap::new(),
            first_pass: BTreeMap::new(),
        }
    }

    /// Returns the catalog by which requests are routed.
    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        if self.lags {
            self.before.clone()
        } else {
            self.meta.machine.catalog()
        }
    }

    pub(crate) fn change(&mut self, command: CatalogCommand) -> Outcome {
        let before = self.meta.machine.catalog();
        let outcome = self.meta.run(self.at, Command::from(command));
        if self.meta.machine.revision() > before.revision {
            self.before = before;
        }
        outcome
    }

    /// Makes a group adopt its pending catalog updates.
    pub(crate) fn adopt(&mut self, group: u32) {
        let group = self.groups.get_mut(&GroupId(group)).unwrap();
        let updates = self
            .meta
            .machine
            .updates(group.machine.revision(), group.id);
        group.run(self.at, Command::Adopt(updates.unwrap()));
    }

    /// Ticks all groups until nothing is due.
    pub(crate) fn tick(&mut self) {
        for group in self.groups.values_mut() {
            group.run(self.at, Command::Tick);
            while group.machine.next_due().is_some_and(|due| due <= self.at) {
                group.run(self.at, Command::Tick);
            }
        }
    }

    /// Sends the next part of a queue, with at most `max` entries. With `again`, repeats the last
    /// part instead.
    pub(crate) fn hand_over(&mut self, queue: QueueId, max: usize, again: bool) {
        if again {
            if let Some((to, part)) = self.last.get(&queue).cloned() {
                self.send_part(queue, to, part);
            }
            return;
        }
        self.may_leave(queue);
        let Some((home, departure)) = self.departure(queue) else {
            return;
        };
        let of = (queue, departure.revision);
        let taken = self.taken.get(&of).copied().unwrap_or(MoveProgress::Begin);
        let Some(part) = self.groups[&home].move_part(queue, taken, max) else {
            return self.may_end(home, departure.revision);
        };
        self.last.insert(queue, (departure.to, part.clone()));
        for (queue, taken) in self.send_part(queue, departure.to, part) {
            self.taken.insert((queue, departure.revision), taken);
        }
    }

    /// Applies one part of a move in the target group and returns each queue's progress.
    fn send_part(
        &mut self,
        queue: QueueId,
        to: GroupId,
        part: Proposal,
    ) -> Vec<(QueueId, MoveProgress)> {
        let queues = match &part.command {
            Command::TakeOver(it) => match &it.part {
                MoveChunk::Begin(queues) => queues.iter().map(|it| it.queue).collect(),
                _ => vec![queue],
            },
            other => panic!("{other:?}"),
        };
        let group = self.groups.get_mut(&to).unwrap();
        let needs = match group.apply(self.at, &[part]).outcomes.remove(0) {
            Outcome::TakenOver(taken) => Vec::from_iter(queues.into_iter().zip(taken)),
            Outcome::Refused(Refusal::StalePlan(_)) => vec![],
            other => panic!("{other:?}"),
        };
        for &(queue, taken) in &needs {
            match taken {
                MoveProgress::Urgent { next } | MoveProgress::Entries { next } => {
                    self.first_pass.insert(queue, next)
                }
                _ => self.first_pass.remove(&queue),
            };
        }
        needs
    }

    /// Finds the group in which a queue is frozen.
    fn departure(&self, queue: QueueId) -> Option<(GroupId, Departure)> {
        let mut groups = self.groups.iter();
        groups.find_map(|(id, group)| {
            let mut departures = group.machine.departures();
            Some((*id, departures.find(|it| it.queue == queue)?))
        })
    }

    /// Ends a move if all of its queues have arrived.
    fn may_end(&mut self, home: GroupId, revision: Revision) {
        let mut of_move = self.groups[&home].machine.departures();
        let is_done = |it: Departure| {
            let taken = self.taken.get(&(it.queue, revision));
            it.revision != revision || taken == Some(&MoveProgress::Done)
        };
        let is_over = of_move.all(is_done);
        drop(of_move);
        if is_over {
            self.change(CatalogCommand::EndMove { revision });
        }
    }

    /// Freezes the queues of a move if the target group is ready.
    fn may_leave(&mut self, queue: QueueId) {
        let catalog = self.meta.machine.catalog();
        let mut bound = catalog.placement.bound();
        let Some((_, moving)) = bound.find(|(id, _)| *id == queue) else {
            return;
        };
        let bound = catalog.placement.bound();
        let together = bound.filter(|(_, it)| it.revision == moving.revision);
        let together = together.map(|(id, _)| id).collect();
        let home = &self.groups[&moving.from].machine;
        let ask = home.ask_part(moving.revision, together);
        let ask = Command::TakeOver(ask.take_over);
        let to = self.groups.get_mut(&moving.to).unwrap();
        match to.run(self.at, ask) {
            Outcome::TakenOver(taken) if !taken.contains(&MoveProgress::Waits) => {
                assert!(
                    taken.iter().all(|it| *it == MoveProgress::Begin),
                    "{taken:?}"
                );
                let revision = moving.revision;
                self.change(CatalogCommand::Leave { revision });
            }
            Outcome::TakenOver(_) | Outcome::Refused(Refusal::StalePlan(_)) => {}
            other => panic!("{other:?}"),
        }
    }
}
