//! Validates and creates the partitions of queues.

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
        let target = self
            .dead_letter_queue(config)
            .filter(|it| it.settings.config.partitions_max() > 1);
        let is_target =
            config.partitions_max() > 1 && self.catalog.uses.sources_of(name).next().is_some();
        if let Some(name) = target.map(|it| &it.name).or(is_target.then_some(name)) {
            return refuse(format!(
                "queue {name:?} cannot both have `partitions` and take dead letters"
            ));
        }
        let Some(before) = before else { return Ok(()) };
        let present = before.partition_count();
        if config.partitions_max() < present {
            return refuse(format!(
                "queue {name:?} has {present} partitions, and `partitions` cannot be lowered"
            ));
        }
        let is_growing = count > present || before.partitioning.raised_from.is_some();
        if is_growing && config.kind == QueueKind::Fifo && config.rewind_seconds > 0 {
            // A rewind would restore messages in the old partition of their key.
            return refuse(format!(
                "FIFO queue {name:?} cannot have `rewind_seconds` while its partitions are raised"
            ));
        }
        if count > present {
            before.partitions().try_for_each(check_not_moving)?;
        }
        Ok(())
    }

    /// Adds partitions until the queue has `count`, and copies its settings to all of them.
    pub(super) fn with_partitions(
        &mut self,
        mut queue: Queue,
        count: u32,
        among: &[GroupId],
        is_new: bool,
    ) -> Queue {
        let present = queue.partition_count();
        if count > present && !is_new {
            queue.partitioning.raised_from.get_or_insert(present);
        }
        let mut others = std::mem::take(&mut queue.partitioning.others).into_vec();
        let catalog = Arc::make_mut(self.catalog);
        for index in present..count {
            let siblings = |group| {
                others
                    .iter()
                    .map(|it| it.group)
                    .chain([queue.group])
                    .filter(|it| *it == group)
                    .count()
            };
            let emptiest = among
                .iter()
                .copied()
                .filter(|it| !catalog.layout.is_closed(*it))
                .min_by_key(|it| (siblings(*it), catalog.placement.load(*it)));
            self.state.queue += 1;
            let (id, group) = (QueueId(self.state.queue), emptiest.unwrap_or(queue.group));
            catalog.placement.add_queue(id, group);
            catalog
                .placement
                .partitions
                .entry(queue.id)
                .or_default()
                .push(id);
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

    pub(super) fn raise_partitions(
        &mut self,
        name: &Name,
        count: u32,
        among: &[GroupId],
    ) -> ChangeResult {
        let queue = self.queue(name)?;
        let count = count.min(queue.settings.config.partitions_max());
        self.check_partitions(name, &queue.settings.config, Some(&queue), count)?;
        if count > queue.partition_count() {
            self.repartition(Queue::clone(&queue), count, among);
        }
        Ok(Outcome::Adopted(self.state.revision))
    }

    pub(super) fn end_raise(&mut self, id: QueueId, count: u32) -> Outcome {
        let queue = self
            .catalog
            .whole_queue(id)
            .filter(|it| it.partition_count() == count);
        if let Some(mut queue) = queue.map(|it| Queue::clone(it))
            && queue.partitioning.raised_from.take().is_some()
        {
            self.repartition(queue, count, &[]);
        }
        Outcome::Adopted(self.state.revision)
    }

    fn repartition(&mut self, queue: Queue, count: u32, among: &[GroupId]) {
        self.revise();
        let queue = self.with_partitions(queue, count, among, false);
        self.push_queue_updates(&queue);
        self.replace(queue);
    }
}

/// Returns the settings that the group of partition `index` stores.
pub(crate) fn settings_of(catalog: &Catalog, queue: &Queue, index: u32) -> Settings {
    let config = queue.settings.config.clone();
    let dead_letter = config
        .dead_letter
        .as_ref()
        .and_then(|it| catalog.queues.get(&it.queue));
    let partition = queue.is_partitioned().then(|| {
        Box::new(Partition {
            index,
            all: queue
                .partitions()
                .map(|it| (it.id, it.delivered_to()))
                .collect(),
            settled: queue
                .partitioning
                .raised_from
                .unwrap_or(queue.partition_count()),
            dead_letter_group: dead_letter.map(|it| it.delivered_to()),
        })
    });
    Settings {
        name: queue.name.clone(),
        config,
        dead_letter: dead_letter.map(|it| it.id),
        partition,
    }
}
