//! Validates and creates the partitions of queues.
//!
//! A [`Queue`] is its own partition 0, and holds the others. A *raise* increases their number, and
//! ends when the old partitions have handed over the keys that belong to the new ones.

use std::sync::Arc;

use millrace_model::catalog::{Partitioning, Queue};
use millrace_model::messaging::partition::Partition;
use millrace_model::{Catalog, GroupId, Name, Outcome, QueueConfig, QueueId, QueueKind, Refusal};

use super::queue_move::check_not_moving;
use super::{CatalogEdit, ChangeResult};
use crate::queue::Settings;

impl CatalogEdit<'_> {
    /// Checks that a queue may have this configuration with at least `count` partitions.
    pub(super) fn check_partitions(
        &self,
        name: &Name,
        config: &QueueConfig,
        before: Option<&Queue>,
        count: u32,
    ) -> Result<(), Refusal> {
        let refuse = |reason: String| Err(Refusal::Partitioned(reason));
        let refuse_dead_letters = |name: &Name| {
            refuse(format!(
                "queue {name:?} cannot both have `partitions` and take dead letters"
            ))
        };

        // A dead-letter queue has no partitions, whichever of the two settings comes first.
        if let Some(target) = self.dead_letter_queue(config)
            && target.settings.config.partitions_max() > 1
        {
            return refuse_dead_letters(&target.name);
        }
        if config.partitions_max() > 1 && self.catalog.uses.sources_of(name).next().is_some() {
            return refuse_dead_letters(name);
        }

        let Some(before) = before else { return Ok(()) };
        let old_count = before.partition_count();
        if config.partitions_max() < old_count {
            return refuse(format!(
                "queue {name:?} has {old_count} partitions, and `partitions` cannot be lowered"
            ));
        }

        let is_growing = count > old_count || before.partitioning.raised_from.is_some();
        if is_growing && config.kind == QueueKind::Fifo && config.rewind_seconds > 0 {
            // A rewind would restore messages in the old partition of their key.
            return refuse(format!(
                "FIFO queue {name:?} cannot have `rewind_seconds` while its partitions are raised"
            ));
        }

        if count > old_count {
            before.partitions().try_for_each(check_not_moving)?;
        }
        Ok(())
    }

    /// Adds partitions until the queue has `count`, and copies its settings to all of them.
    /// Each new one goes to the candidate with the fewest of them, on a tie to the least loaded.
    pub(super) fn with_partitions(
        &mut self,
        mut queue: Queue,
        count: u32,
        candidates: &[GroupId],
        is_new: bool,
    ) -> Queue {
        let old_count = queue.partition_count();
        if count > old_count && !is_new {
            queue.partitioning.raised_from.get_or_insert(old_count);
        }

        let mut others = std::mem::take(&mut queue.partitioning.others).into_vec();
        let catalog = Arc::make_mut(self.catalog);
        for index in old_count..count {
            let partitions_in = |group: GroupId| {
                let used_groups = others.iter().map(|other| other.group).chain([queue.group]);
                used_groups.filter(|used| *used == group).count()
            };
            let group = candidates
                .iter()
                .copied()
                .filter(|group| !catalog.layout.is_closed(*group))
                .min_by_key(|group| (partitions_in(*group), catalog.placement.load(*group)))
                .unwrap_or(queue.group);

            self.state.last_queue_id += 1;
            let id = QueueId(self.state.last_queue_id);
            let placement = &mut catalog.placement;
            placement.add_queue(id, group);
            placement.partitions.entry(queue.id).or_default().push(id);
            catalog.queue_names.insert(id, queue.name.clone());
            others.push(Arc::new(Queue {
                id,
                group,
                left: Vec::new(),
                policy: None,
                partitioning: Partitioning {
                    index,
                    ..Partitioning::default()
                },
                ..queue.clone()
            }));
        }

        for other in others.iter_mut().map(Arc::make_mut) {
            other.settings = queue.settings.clone();
            other.partitioning.raised_from = queue.partitioning.raised_from;
        }
        queue.partitioning.others = others.into();
        queue
    }

    /// Raises a queue's partitions to `count`, as far as its configuration allows.
    pub(super) fn raise_partitions(
        &mut self,
        name: &Name,
        count: u32,
        candidates: &[GroupId],
    ) -> ChangeResult {
        let queue = self.queue(name)?;
        let count = count.min(queue.settings.config.partitions_max());
        self.check_partitions(name, &queue.settings.config, Some(&queue), count)?;
        if count > queue.partition_count() {
            self.repartition(Queue::clone(&queue), count, candidates);
        }
        Ok(Outcome::Adopted(self.state.revision))
    }

    /// Ends the raise to `count` partitions. Does nothing if another raise has followed it.
    pub(super) fn end_raise(&mut self, id: QueueId, count: u32) -> Outcome {
        if let Some(queue) = self.catalog.whole_queue(id)
            && queue.partition_count() == count
            && queue.partitioning.raised_from.is_some()
        {
            let mut queue = Queue::clone(queue);
            queue.partitioning.raised_from = None;
            self.repartition(queue, count, &[]);
        }
        Outcome::Adopted(self.state.revision)
    }

    fn repartition(&mut self, queue: Queue, count: u32, candidates: &[GroupId]) {
        self.start_revision();
        let queue = self.with_partitions(queue, count, candidates, false);
        self.push_queue_updates(&queue);
        self.store_queue(queue);
    }
}

/// Returns the settings that the group of partition `index` stores.
pub(crate) fn settings_of(catalog: &Catalog, queue: &Queue, index: u32) -> Settings {
    let config = queue.settings.config.clone();
    let rule = config.dead_letter.as_ref();
    let dead_letter_queue = rule.and_then(|rule| catalog.queues.get(&rule.queue));

    let partition = queue.is_partitioned().then(|| {
        let locations = queue
            .partitions()
            .map(|partition| (partition.id, partition.delivered_to()));
        let count_before_raise = queue.partitioning.raised_from;
        Box::new(Partition {
            index,
            all: locations.collect(),
            settled: count_before_raise.unwrap_or(queue.partition_count()),
            dead_letter_group: dead_letter_queue.map(|target| target.delivered_to()),
        })
    });

    Settings {
        name: queue.name.clone(),
        config,
        dead_letter: dead_letter_queue.map(|target| target.id),
        partition,
    }
}
