//! The catalog's side of a queue move. `moves/queue` has the side of the data groups.
//!
//! A move takes three revisions. The first announces the queue to the target group. When the target
//! is ready, the second freezes the queue in the source. When all rows have arrived, the third ends
//! the move. The second revision begins the *handover*, and sets `Moving::handover_started`.
//!
//! Queues that are linked by dead-lettering form a *family* and move together, because an entry
//! goes to its dead-letter queue within one log entry.

use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_model::catalog::{Movable, Moving, Placement, Queue};
use millrace_model::log::command::CatalogUpdate;
use millrace_model::{
    Catalog, GroupId, Name, Outcome, QueueConfig, QueueKind, Refusal, Revision, limit,
};

use super::{CatalogEdit, ChangeResult, settings_of};

impl CatalogEdit<'_> {
    /// Starts to move a queue and its family. Does nothing if it is in `to`, or moving there.
    pub(super) fn move_queue(&mut self, name: &Name, to: GroupId) -> ChangeResult {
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
        let partition = queue.partition(index);
        if partition.target() == to {
            return Ok(());
        }
        match partition.moving {
            Some(moving) if is_cancelled_by(moving, to) => self.cancel_move(moving.revision),
            _ => self.begin_move(name, index, to)?,
        }
        Ok(())
    }

    /// Starts all of these moves, or none.
    pub(super) fn move_all(&mut self, resources: &[Movable], to: GroupId) -> ChangeResult {
        self.check_open(to)?;
        for resource in resources {
            let (group, moving) = resource.place(self.catalog)?;
            if let Some(moving) = moving {
                if moving.to != to && !is_cancelled_by(moving, to) {
                    return Err(Refusal::MoveInProgress(format!(
                        "{resource} is moving to group {}: wait for the move to finish",
                        moving.to
                    )));
                }
            } else if group != to {
                match resource {
                    Movable::Topic(_) => {}
                    Movable::Queue(name) => _ = self.movable_family(name, 0)?,
                    Movable::Partition(name, index) => _ = self.movable_family(name, *index)?,
                }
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

    /// Returns the queues that move with a partition, or refuses if one of them cannot move. Only
    /// partition 0 is tied to the dead-letter queue.
    fn movable_family(&self, name: &Name, index: u32) -> Result<Vec<Arc<Queue>>, Refusal> {
        if index > 0 {
            let partition = Arc::new(self.queue(name)?.partition(index).clone());
            return check_movable(&partition).map(|()| vec![partition]);
        }
        let family = dead_letter_family(self.catalog, name);
        if family.len() > limit::MOVE_QUEUES_MAX {
            let what = "queues linked by dead letters that move together";
            let max = limit::MOVE_QUEUES_MAX as u64;
            return Err(Refusal::LimitReached(what.to_owned(), max));
        }
        let queues = family.iter().map(|name| self.queue(name));
        let queues = queues.collect::<Result<Vec<_>, _>>()?;
        queues.iter().try_for_each(|queue| check_movable(queue))?;
        Ok(queues)
    }

    fn begin_move(&mut self, name: &Name, index: u32, to: GroupId) -> Result<(), Refusal> {
        let queues = self.movable_family(name, index)?;
        let revision = self.start_revision();
        for queue in &queues {
            let moving = Moving {
                from: queue.group,
                to,
                revision,
                handover_started: false,
            };
            self.announce_move(queue, moving);
        }
        Ok(())
    }

    pub(super) fn queue(&self, name: &Name) -> Result<Arc<Queue>, Refusal> {
        let queue = self.catalog.queues.get(name).cloned();
        queue.ok_or_else(|| Refusal::QueueNotFound(name.into()))
    }

    fn announce_move(&mut self, queue: &Queue, moving: Moving) {
        let whole_queue = &self.catalog.queues[&queue.name];
        let settings = settings_of(self.catalog, whole_queue, queue.partitioning.index);
        let change = CatalogUpdate::QueueAwaited {
            id: queue.id,
            name: settings.name,
            dead_letter: settings.dead_letter,
            config: settings.config,
            from: moving.from,
            revision: moving.revision,
            partition: settings.partition,
        };
        self.push_update(moving.to, change);
        self.store_queue(Queue {
            moving: Some(moving),
            ..queue.clone()
        });
        self.placement().begin_move(queue.id, moving);
    }

    /// Returns the queues of the move that `revision` began.
    fn moving_queues(&self, revision: Revision) -> Vec<(Arc<Queue>, Moving)> {
        let queues = self.catalog.placement.moving(revision);
        let queues = queues.filter_map(|id| self.catalog.queue(id));
        let moving = queues.filter_map(|queue| Some((Arc::clone(queue), queue.moving?)));
        moving.collect()
    }

    /// Cancels a move whose queues are not frozen yet.
    fn cancel_move(&mut self, revision: Revision) {
        self.start_revision();
        for (queue, moving) in self.moving_queues(revision) {
            let id = queue.id;
            self.push_update(moving.to, CatalogUpdate::QueueStays { id });
            self.placement().end_move(id, moving, moving.from);
            self.store_queue(Queue {
                moving: None,
                ..(*queue).clone()
            });
        }
    }

    /// Freezes the resources of a move. From now on, the target group serves their requests.
    pub(super) fn begin_handover(&mut self, revision: Revision) -> Outcome {
        self.freeze_topic(revision);

        let mut queues = self.moving_queues(revision);
        queues.retain(|(_, moving)| !moving.handover_started);
        if !queues.is_empty() {
            self.start_revision();
        }

        for (queue, moving) in queues {
            let id = queue.id;
            let to = moving.to;
            self.push_update(moving.from, CatalogUpdate::QueueLeaves { id, to, revision });
            self.placement().leave(id, revision);
            let former_groups = queue.left.iter().copied().filter(|group| *group != to);
            self.store_queue(Queue {
                group: to,
                moving: Some(Moving {
                    handover_started: true,
                    ..moving
                }),
                left: former_groups.collect(),
                ..(*queue).clone()
            });
        }
        Outcome::Adopted(self.state.revision)
    }

    /// Ends a move whose rows have all arrived. From now on, deliveries go to the target group.
    pub(super) fn end_move(&mut self, revision: Revision) -> Outcome {
        self.end_topic_move(revision);

        let mut queues = self.moving_queues(revision);
        queues.retain(|(_, moving)| moving.handover_started);
        if !queues.is_empty() {
            self.start_revision();
        }

        let names: Vec<_> = queues.iter().map(|(queue, _)| queue.name.clone()).collect();
        for (queue, moving) in queues {
            let id = queue.id;
            self.push_update(moving.from, CatalogUpdate::QueueLeft { id, revision });
            self.placement().end_move(id, moving, moving.to);
            let mut queue = Queue::clone(&queue);
            queue.moving = None;
            queue.left.push(moving.from);
            self.store_queue(queue);
        }

        // Partitions deliver to each other and to their dead-letter queue, which moves with
        // them. They must not depend on the old group, since that may be dissolved.
        for name in names {
            let queue = Arc::clone(&self.catalog.queues[&name]);
            if queue.is_partitioned() {
                self.push_queue_updates(&queue);
            }
        }
        Outcome::Adopted(self.state.revision)
    }

    fn placement(&mut self) -> &mut Placement {
        &mut Arc::make_mut(self.catalog).placement
    }

    /// Stores a changed queue or partition. Partitions other than 0 are stored inside their queue.
    pub(super) fn store_queue(&mut self, mut queue: Queue) {
        if let Some(at) = queue.partitioning.index.checked_sub(1) {
            let mut whole = Queue::clone(&self.catalog.queues[&queue.name]);
            whole.partitioning.others[at as usize] = Arc::new(queue);
            queue = whole;
        }
        self.write_queue(&queue);
        let queues = &mut Arc::make_mut(self.catalog).queues;
        queues.insert(queue.name.clone(), Arc::new(queue));
    }

    /// Refuses to change a dead-letter link while the queue or its new dead-letter queue is moving.
    pub(super) fn check_moves(
        &self,
        config: &QueueConfig,
        before: Option<&Queue>,
    ) -> Result<(), Refusal> {
        let old_target = before.and_then(|before| before.settings.config.dead_letter.as_ref());
        let old_target = old_target.map(|dead_letter| &dead_letter.queue);
        let new_target = config
            .dead_letter
            .as_ref()
            .map(|dead_letter| &dead_letter.queue);
        if old_target == new_target {
            return Ok(());
        }

        before.map_or(Ok(()), check_not_moving)?;
        let target = new_target.and_then(|name| self.catalog.queues.get(name));
        target.map_or(Ok(()), |queue| check_not_moving(queue))
    }
}

/// Returns whether a request to move to `to` cancels `moving`: it names the source group, and the
/// handover has not begun.
fn is_cancelled_by(moving: Moving, to: GroupId) -> bool {
    !moving.handover_started && moving.from == to
}

/// Refuses a second move, and a move while FIFO keys are redistributed: a partition that is still
/// arriving does not know which keys it has.
fn check_movable(queue: &Queue) -> Result<(), Refusal> {
    if queue.partitioning.raised_from.is_some() && queue.settings.config.kind == QueueKind::Fifo {
        return Err(Refusal::MoveInProgress(format!(
            "the keys of queue {:?} are moving to new partitions: wait until that has ended",
            queue.name
        )));
    }
    check_not_moving(queue)
}

pub(super) fn check_not_moving(queue: &Queue) -> Result<(), Refusal> {
    let Some(moving) = queue.moving else {
        return Ok(());
    };
    let name = &queue.name;
    let from = moving.from;
    let to = moving.to;
    Err(Refusal::MoveInProgress(format!(
        "queue {name:?} is moving from group {from} to group {to}: wait for the move to finish"
    )))
}

/// Returns the queue and all queues linked to it by dead-lettering. Stops early once there are more
/// than may move together.
fn dead_letter_family(catalog: &Catalog, name: &Name) -> BTreeSet<Name> {
    const TOO_MANY: usize = limit::MOVE_QUEUES_MAX + 1;
    let mut family = BTreeSet::from([name.clone()]);
    let mut unvisited = vec![name];
    while family.len() < TOO_MANY
        && let Some(name) = unvisited.pop()
    {
        let queue = catalog.queues.get(name);
        let target = queue.and_then(|queue| queue.settings.config.dead_letter.as_ref());
        let target = target.map(|dead_letter| &dead_letter.queue).into_iter();
        let sources = catalog.uses.sources_of(name);
        for linked_queue in target.chain(sources).take(TOO_MANY) {
            if family.insert(linked_queue.clone()) {
                unvisited.push(linked_queue);
            }
        }
    }
    family
}
