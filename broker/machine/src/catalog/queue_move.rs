//! Queues of the catalog that move to another group.
//!
//! Queues that dead letters tie together move together, by one revision: an entry that dies goes
//! from one to the other within an entry of the log. Three revisions make a move. One tells the new
//! group what to await; when that is ready, one lets the queues leave; when all has arrived, one
//! ends it. How they get there is told in `machine/src/moves`.

use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_model::catalog::{Movable, Moving, Placement, Queue};
use millrace_model::log::command::Change;
use millrace_model::{
    Catalog, GroupId, Name, Outcome, QueueConfig, QueueKind, Refusal, Revision, limit,
};

use super::settings_of;
use super::{Changed, Changing};
use crate::queue::Settings;

impl Changing<'_> {
    /// Begins to move a queue and its family; confirms when it is there, or on the way there.
    pub(super) fn move_queue(&mut self, name: &Name, to: GroupId) -> Changed {
        self.check_open(to)?;
        self.move_partition(name, 0, to)?;
        let queue = self.queue(name)?;
        Ok(Outcome::Queue {
            queue,
            created: false,
        })
    }

    fn check_open(&self, group: GroupId) -> Result<(), Refusal> {
        if self.catalog.layout.is_closed(group) {
            return Err(Refusal::MoveInProgress(format!(
                "group {group} is being dissolved: choose another group"
            )));
        }
        Ok(())
    }

    fn move_partition(&mut self, name: &Name, index: u32, to: GroupId) -> Result<(), Refusal> {
        let queue = self.queue(name)?;
        let queue = queue.partition(index);
        match queue.moving {
            _ if queue.target() == to => {}
            Some(moving) if !moving.leaves && moving.from == to => self.stay(moving.revision),
            _ => self.begin(name, index, to)?,
        }
        Ok(())
    }

    /// Begins all of these moves, or none.
    pub(super) fn move_all(&mut self, resources: &[Movable], to: GroupId) -> Changed {
        self.check_open(to)?;
        for resource in resources {
            match (resource.place(self.catalog)?, resource) {
                ((_, Some(it)), _) if it.to != to && (it.leaves || it.from != to) => {
                    return Err(Refusal::MoveInProgress(format!(
                        "{resource} is moving to group {}: wait for the move to finish",
                        it.to
                    )));
                }
                ((group, None), Movable::Queue(name)) if group != to => {
                    self.movable_family(name, 0)?;
                }
                ((group, None), Movable::Partition(name, index)) if group != to => {
                    self.movable_family(name, *index)?;
                }
                _ => {}
            }
        }
        for resource in resources {
            match resource {
                Movable::Topic(name) => self.move_topic(name, to),
                Movable::Queue(name) => self.move_partition(name, 0, to)?,
                Movable::Partition(name, index) => self.move_partition(name, *index, to)?,
            }
        }
        Ok(Outcome::Adopted(self.state.revision))
    }

    /// What moves together with a partition. Only the first one stays with the dead-letter queue.
    fn movable_family(&self, name: &Name, index: u32) -> Result<Vec<Arc<Queue>>, Refusal> {
        if index > 0 {
            let partition = Arc::new(self.queue(name)?.partition(index).clone());
            return may_move(&partition).map(|()| vec![partition]);
        }
        let family = family(self.catalog, name);
        if family.len() > limit::MOVE_QUEUES_MAX {
            let what = "queues linked by dead letters that move together";
            let most = limit::MOVE_QUEUES_MAX as u64;
            return Err(Refusal::LimitReached(what.to_owned(), most));
        }
        let queues = family.iter().map(|name| self.queue(name));
        let queues = queues.collect::<Result<Vec<_>, _>>()?;
        queues.iter().try_for_each(|queue| may_move(queue))?;
        Ok(queues)
    }

    fn begin(&mut self, name: &Name, index: u32, to: GroupId) -> Result<(), Refusal> {
        let queues = self.movable_family(name, index)?;
        let revision = self.revise();
        for queue in &queues {
            let moving = Moving {
                from: queue.group,
                to,
                revision,
                leaves: false,
            };
            self.begin_one(queue, moving);
        }
        Ok(())
    }

    pub(super) fn queue(&self, name: &Name) -> Result<Arc<Queue>, Refusal> {
        let queue = self.catalog.queues.get(name).cloned();
        queue.ok_or_else(|| Refusal::QueueNotFound(name.into()))
    }

    fn begin_one(&mut self, queue: &Queue, moving: Moving) {
        let Settings {
            name,
            config,
            dead_letter,
            partition,
        } = settings_of(
            self.catalog,
            &self.catalog.queues[&queue.name],
            queue.partitioning.index,
        );
        let awaited = Change::QueueAwaited {
            id: queue.id,
            name,
            dead_letter,
            config,
            from: moving.from,
            revision: moving.revision,
            partition,
        };
        self.tell(moving.to, awaited);
        self.replace(Queue {
            moving: Some(moving),
            ..queue.clone()
        });
        self.placement().begin_move(queue.id, moving);
    }

    /// The queues of a move, with what is known of it.
    fn moving(&self, of: Revision) -> Vec<(Arc<Queue>, Moving)> {
        let queues = self.catalog.placement.moving(of);
        let queues = queues.filter_map(|id| self.catalog.queue(id));
        let moving = queues.filter_map(|queue| Some((Arc::clone(queue), queue.moving?)));
        moving.collect()
    }

    /// Queues that do not leave yet stay.
    fn stay(&mut self, of: Revision) {
        self.revise();
        for (queue, moving) in self.moving(of) {
            let id = queue.id;
            self.tell(moving.to, Change::QueueStays { id });
            self.placement().end_move(id, moving, moving.from);
            self.replace(Queue {
                moving: None,
                ..(*queue).clone()
            });
        }
    }

    /// Queues leave: from here on their new group takes all requests.
    pub(super) fn leave(&mut self, of: Revision) -> Outcome {
        self.topic_leaves(of);
        let mut queues = self.moving(of);
        queues.retain(|(_, moving)| !moving.leaves);
        if !queues.is_empty() {
            self.revise();
        }
        for (queue, moving) in queues {
            let (id, to, revision) = (queue.id, moving.to, of);
            self.tell(moving.from, Change::QueueLeaves { id, to, revision });
            self.placement().leave(id, of);
            let left = queue.left.iter().copied().filter(|it| *it != to);
            self.replace(Queue {
                group: to,
                moving: Some(Moving {
                    leaves: true,
                    ..moving
                }),
                left: left.collect(),
                ..(*queue).clone()
            });
        }
        Outcome::Adopted(self.state.revision)
    }

    /// All queues of a move are there: deliveries go to their new group from here on.
    pub(super) fn end_move(&mut self, of: Revision) -> Outcome {
        self.end_topic_move(of);
        let mut queues = self.moving(of);
        queues.retain(|(_, moving)| moving.leaves);
        if !queues.is_empty() {
            self.revise();
        }
        let names: Vec<_> = queues.iter().map(|(it, _)| it.name.clone()).collect();
        for (queue, moving) in queues {
            let (id, revision) = (queue.id, of);
            self.tell(moving.from, Change::QueueLeft { id, revision });
            self.placement().end_move(id, moving, moving.to);
            let mut left = queue.left.clone();
            left.push(moving.from);
            self.replace(Queue {
                moving: None,
                left,
                ..(*queue).clone()
            });
        }
        // Partitions deliver to each other and to their dead-letter queue, which moves with
        // them. They must not depend on the old group, since that may be dissolved.
        for name in names {
            let queue = Arc::clone(&self.catalog.queues[&name]);
            if queue.is_partitioned() {
                self.tell_queue(&queue);
            }
        }
        Outcome::Adopted(self.state.revision)
    }

    fn placement(&mut self) -> &mut Placement {
        &mut Arc::make_mut(self.catalog).placement
    }

    /// Stores a changed queue or partition.
    pub(super) fn replace(&mut self, mut queue: Queue) {
        if let Some(at) = queue.partitioning.index.checked_sub(1) {
            let mut whole = Queue::clone(&self.catalog.queues[&queue.name]);
            whole.partitioning.others[at as usize] = Arc::new(queue);
            queue = whole;
        }
        self.write_queue(&queue);
        let queues = &mut Arc::make_mut(self.catalog).queues;
        queues.insert(queue.name.clone(), Arc::new(queue));
    }

    /// Refuses to tie a queue to another by dead letters while one of them moves, or to part them.
    pub(super) fn check_moves(
        &self,
        config: &QueueConfig,
        before: Option<&Queue>,
    ) -> Result<(), Refusal> {
        let was = before.and_then(|before| before.settings.config.dead_letter.as_ref());
        let was = was.map(|dead_letter| &dead_letter.queue);
        let is = config.dead_letter.as_ref().map(|it| &it.queue);
        if was == is {
            return Ok(());
        }
        before.map_or(Ok(()), settled)?;
        let target = is.and_then(|name| self.catalog.queues.get(name));
        target.map_or(Ok(()), |queue| settled(queue))
    }
}

/// A partition that is still arriving could not tell which FIFO keys it has.
fn may_move(queue: &Queue) -> Result<(), Refusal> {
    if queue.partitioning.raised_from.is_some() && queue.settings.config.kind == QueueKind::Fifo {
        return Err(Refusal::MoveInProgress(format!(
            "the keys of queue {:?} are moving to new partitions: wait until that has ended",
            queue.name
        )));
    }
    settled(queue)
}

/// Refuses what a queue that moves cannot have done to it.
pub(super) fn settled(queue: &Queue) -> Result<(), Refusal> {
    let Some(moving) = queue.moving else {
        return Ok(());
    };
    let (name, from, to) = (&queue.name, moving.from, moving.to);
    Err(Refusal::MoveInProgress(format!(
        "queue {name:?} is moving from group {from} to group {to}: wait for the move to finish"
    )))
}

/// The queue and all queues that dead letters tie to it; only some of them, if they are more than
/// may move at once.
fn family(catalog: &Catalog, name: &Name) -> BTreeSet<Name> {
    const ENOUGH: usize = limit::MOVE_QUEUES_MAX + 1;
    let mut family = BTreeSet::from([name.clone()]);
    let mut next = vec![name];
    while family.len() < ENOUGH
        && let Some(name) = next.pop()
    {
        let queue = catalog.queues.get(name);
        let target = queue.and_then(|queue| queue.settings.config.dead_letter.as_ref());
        let target = target.map(|dead_letter| &dead_letter.queue).into_iter();
        let sources = catalog.uses.sources_of(name);
        for tied in target.chain(sources).take(ENOUGH) {
            if family.insert(tied.clone()) {
                next.push(tied);
            }
        }
    }
    family
}
