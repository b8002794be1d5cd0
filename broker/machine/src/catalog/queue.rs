//! Validates, creates, updates and deletes queues.
//!
//! `before` is the queue as it was before the command. The catalog's `uses` is a reverse index from
//! a queue to the resources that refer to it.

use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_model::base::row;
use millrace_model::catalog::Queue;
use millrace_model::config::subscription::DestinationRef;
use millrace_model::log::command::{CatalogCommand, CatalogUpdate, Expect};
use millrace_model::{
    Feature, GroupId, Name, Outcome, QueueConfig, QueueId, Refusal, Timestamp, limit,
};

use super::account::LimitedKind;
use super::placement::choose_group;
use super::{CatalogEdit, ChangeResult, Versioned, check_precondition, settings_of};
use crate::storage::keys;

impl CatalogEdit<'_> {
    /// Creates or updates a queue. A new queue is placed in one of `candidate_groups`, or in
    /// `default_group` if there are none.
    pub(super) fn put_queue(
        &mut self,
        name: Name,
        config: QueueConfig,
        default_group: GroupId,
        candidate_groups: &[GroupId],
        expect: Expect,
    ) -> ChangeResult {
        let before = self.catalog.queues.get(&name).cloned();
        let config = with_secrets(config, before.as_deref());

        // `Unlike` requires that no queue has this name in any letter case.
        let precondition_subject = match expect {
            Expect::Unlike => before.as_ref().or_else(|| self.queue_ignoring_case(&name)),
            _ => before.as_ref(),
        };
        let current_version = precondition_subject.map(|queue| queue.settings.version);
        check_precondition(expect, current_version)?;

        if let Some(queue) = &before
            && self.is_unchanged(&queue.settings, &config)
        {
            let queue = queue.clone();
            return Ok(Outcome::Queue {
                queue,
                created: false,
            });
        }

        let group = match &before {
            Some(queue) => queue.group,
            None => self.place_queue(&name, &config, candidate_groups, default_group),
        };
        check_kind(&name, &config, before.as_deref())?;
        self.check_dead_letter_sources(&name, &config)?;
        self.check_dead_letter(&name, &config)?;
        self.check_feed(&name, &config)?;
        let partition_count = config.partitions.unwrap_or(1);
        self.check_partitions(&name, &config, before.as_deref(), partition_count)?;
        self.check_moves(&config, before.as_deref())?;
        // This check is last: if it alone fails, the service moves the queues and tries again.
        self.check_dead_letter_group(&config, group)?;

        let id = self.get_or_assign_queue_id(&name, before.as_deref())?;
        if let Some(before) = &before {
            self.note_former_queue(before, &config);
        }
        let settings = self.next_version(before.as_ref().map(|before| &before.settings), config);
        let mut queue = build_queue(id, group, name, settings, before.as_deref());
        if self.catalog.has(Feature::Pressure) {
            queue.tracked_since = before.as_ref().map(|before| tracked_since(before, &queue));
        }
        let is_new = before.is_none();
        let queue =
            Arc::new(self.with_partitions(queue, partition_count, candidate_groups, is_new));

        self.push_queue_updates(&queue);
        self.write_queue(&queue);
        self.insert_queue(&queue, before.as_deref());
        self.mark_fed_topic(&queue.settings.config);
        Ok(Outcome::Queue {
            queue,
            created: is_new,
        })
    }

    /// Replaces `before` in the catalog in memory, and in its indexes.
    fn insert_queue(&mut self, queue: &Arc<Queue>, before: Option<&Queue>) {
        let name = queue.name.clone();
        let id = queue.id;
        let group = queue.group;
        let catalog = Arc::make_mut(self.catalog);
        catalog.uses.add_queue(&name, &queue.settings.config);
        match &before {
            Some(before) => catalog.uses.remove_queue(&name, &before.settings.config),
            None => {
                catalog.placement.add_queue(id, group);
                catalog.queue_names.insert(id, name.clone());
                catalog.sizes.change(&name, |size| size.queues += 1);
            }
        }
        catalog.queues.insert(name, queue.clone());
        if before.is_none() {
            // Subscriptions may already name this queue as an optional destination.
            self.invalidate_plans_for_queue(&queue.name);
        }
    }

    /// Finds a queue by name, ignoring case.
    fn queue_ignoring_case(&self, name: &Name) -> Option<&Arc<Queue>> {
        let queues = &self.catalog.queues;
        let lowercase = name.in_small_letters();
        // The index lists the names with capital letters under their lowercase form.
        let mut other_spellings = self.catalog.uses.with_capitals(&lowercase);
        queues
            .get(&lowercase)
            .or_else(|| queues.get(other_spellings.next()?))
    }

    /// Chooses the group of a new queue. If the command offers candidates, a queue with a
    /// dead-letter queue joins that queue's group. Without candidates, it goes to `default_group`,
    /// or to the first data group if `default_group` is closed to new resources.
    fn place_queue(
        &self,
        name: &Name,
        config: &QueueConfig,
        candidate_groups: &[GroupId],
        default_group: GroupId,
    ) -> GroupId {
        if !candidate_groups.is_empty()
            && let Some(target) = self.dead_letter_queue(config)
        {
            return target.group;
        }
        match choose_group(self.catalog, name, candidate_groups) {
            Some(group) => group,
            None if self.catalog.layout.is_closed(default_group) => GroupId::DATA,
            None => default_group,
        }
    }

    /// Refuses a dead-letter queue in another group, because a message must move there atomically.
    fn check_dead_letter_group(&self, config: &QueueConfig, group: GroupId) -> Result<(), Refusal> {
        match self.dead_letter_queue(config) {
            Some(target) if target.group != group => Err(Refusal::AlreadyExists(format!(
                "dead-letter queue {:?} is placed in group {}: use one in the same group; a new \
                 queue that names it is placed there",
                target.name, target.group
            ))),
            _ => Ok(()),
        }
    }

    /// Checks the dead-letter queue that a configuration names.
    fn check_dead_letter(&self, name: &Name, config: &QueueConfig) -> Result<(), Refusal> {
        let Some(dead_letter) = &config.dead_letter else {
            return Ok(());
        };
        let target = &dead_letter.queue;
        self.check_cycle(name, target)?;

        let queue = self.queue(target)?;
        let sources = &queue.settings.config.dead_letter_sources;
        if sources
            .as_ref()
            .is_some_and(|allowed| !allowed.contains(name))
        {
            return Err(Refusal::DeadLetterNotAllowed {
                to: target.to_string(),
                from: name.to_string(),
            });
        }

        if queue.settings.config.kind != config.kind {
            let reason = format!(
                "queue {name:?} and its dead-letter queue {target:?} must be of the same `kind`"
            );
            return Err(Refusal::KindsDiffer(reason));
        }
        Ok(())
    }

    /// Refuses a `dead_letter_sources` that omits a queue which already dead-letters here.
    fn check_dead_letter_sources(&self, name: &Name, config: &QueueConfig) -> Result<(), Refusal> {
        let Some(sources) = &config.dead_letter_sources else {
            return Ok(());
        };
        let mut current_sources = self.catalog.uses.sources_of(name);
        match current_sources.find(|source| !sources.contains(source)) {
            None => Ok(()),
            Some(source) => Err(Refusal::DeadLetterNotAllowed {
                to: name.to_string(),
                from: source.to_string(),
            }),
        }
    }

    /// Refuses a cycle of dead-letter queues.
    fn check_cycle(&self, name: &Name, target: &Name) -> Result<(), Refusal> {
        let mut path = vec![name, target];
        while path.last() != Some(&name) {
            let queue = path.last().and_then(|last| self.catalog.queues.get(*last));
            let next = queue.and_then(|queue| queue.settings.config.dead_letter.as_ref());
            let Some(next) = next else {
                return Ok(());
            };
            path.push(&next.queue);
        }
        let path: Vec<_> = path.into_iter().map(Name::as_str).collect();
        Err(Refusal::DeadLetterCycle(path.join(" → ")))
    }

    /// Returns the id of an existing queue, or checks the limits and assigns a new id.
    fn get_or_assign_queue_id(
        &mut self,
        name: &Name,
        before: Option<&Queue>,
    ) -> Result<QueueId, Refusal> {
        if let Some(before) = before {
            return Ok(before.id);
        }
        LimitedKind::Queues.check(self.catalog, name)?;
        let count = self.catalog.queues.len();
        super::check_limit("queues", count, limit::CATALOG_ITEMS_MAX)?;
        self.state.last_queue_id += 1;
        Ok(QueueId(self.state.last_queue_id))
    }

    pub(super) fn write_queue(&mut self, queue: &Queue) {
        let key = keys::numbered(keys::CATALOG_QUEUE, queue.id.0);
        self.tables.put(&key, row::encode_json(queue));
    }

    /// Sends the settings of each partition to its group, and to the target group of its move.
    pub(super) fn push_queue_updates(&mut self, queue: &Queue) {
        for partition in queue.partitions() {
            let settings = settings_of(self.catalog, queue, partition.partitioning.index);
            let change = CatalogUpdate::Queue {
                id: partition.id,
                name: settings.name,
                config: settings.config,
                dead_letter: settings.dead_letter,
                partition: settings.partition,
            };
            if partition.target() != partition.group {
                self.push_update(partition.target(), change.clone());
            }
            self.push_update(partition.group, change);
        }
    }

    pub(super) fn dead_letter_queue(&self, config: &QueueConfig) -> Option<&Arc<Queue>> {
        self.catalog.queues.get(&config.dead_letter.as_ref()?.queue)
    }

    pub(super) fn delete_queue(&mut self, name: &Name, expect: Expect) -> ChangeResult {
        let queue = self.queue(name)?;
        check_precondition(expect, Some(queue.settings.version))?;
        self.check_unused(name)?;

        self.start_revision();
        for partition in queue.partitions() {
            self.delete_partition(partition);
        }
        let key = keys::numbered(keys::CATALOG_QUEUE, queue.id.0);
        self.tables.remove(&key);

        let catalog = Arc::make_mut(self.catalog);
        catalog.queues.remove(name);
        catalog.placement.partitions.remove(&queue.id);
        catalog.uses.remove_queue(name, &queue.settings.config);
        catalog.sizes.change(name, |size| size.queues -= 1);
        self.invalidate_plans_for_queue(name);
        Ok(Outcome::Deleted)
    }

    /// Deletes a partition from the indexes, and from each group that has or had its rows.
    fn delete_partition(&mut self, queue: &Queue) {
        // Both are `queue.group` unless the partition is moving.
        let move_source = queue.delivered_to();
        let move_target = queue.target();
        let mut groups = BTreeSet::from([queue.group, move_source, move_target]);
        // The groups that the partition has left still forward its late deliveries.
        groups.extend(&queue.left);
        for group in groups {
            self.push_update(group, CatalogUpdate::QueueDeleted { id: queue.id });
        }
        let catalog = Arc::make_mut(self.catalog);
        catalog.queue_names.remove(&queue.id);
        let placement = &mut catalog.placement;
        if let Some(moving) = queue.moving {
            placement.end_move(queue.id, moving, move_source);
        }
        placement.remove_queue(queue.id, move_source);
    }

    /// Returns the refusal of a deletion that missed its deadline: `StalePlan`, which invites a
    /// retry. A retry cannot help if the queue is in use, so that reason comes first.
    pub(super) fn deadline_refusal(&self, deletion: &CatalogCommand) -> Refusal {
        let in_use = match deletion {
            CatalogCommand::DeleteQueue { name, .. } => self.check_unused(name).err(),
            _ => None,
        };
        in_use.unwrap_or(Refusal::StalePlan(self.state.revision))
    }

    fn check_unused(&self, name: &Name) -> Result<(), Refusal> {
        let Some(user) = self.describe_queue_user(name) else {
            return Ok(());
        };
        let reason = format!("queue {name:?} is used by {user}: change or delete it first");
        Err(Refusal::InUse(reason))
    }

    /// Names a resource that refers to the queue, for an error message.
    fn describe_queue_user(&self, name: &Name) -> Option<String> {
        let uses = &self.catalog.uses;
        if let Some(source) = uses.sources_of(name).next() {
            return Some(format!("queue {source:?}"));
        }
        let to = DestinationRef::Queue(name);
        // `topics_blocking_deletion` lists the topics with a subscription that requires this queue.
        match uses.topics_blocking_deletion(name).next() {
            Some(topic) => Some(self.subscription_to(topic, to)),
            None => self.named_resource_to(to),
        }
    }
}

/// Builds a queue with new settings. Its move, former groups (`left`), policy, owner and partitions
/// are those of `before`.
fn build_queue(
    id: QueueId,
    group: GroupId,
    name: Name,
    settings: Versioned<QueueConfig>,
    before: Option<&Queue>,
) -> Queue {
    Queue {
        id,
        group,
        name,
        settings,
        moving: before.and_then(|before| before.moving),
        left: before.map_or_else(Vec::new, |before| before.left.clone()),
        policy: before.and_then(|before| before.policy.clone()),
        owner: before.and_then(|before| before.owner.clone()),
        partitioning: before
            .map(|before| before.partitioning.clone())
            .unwrap_or_default(),
        tracked_since: None,
    }
}

/// Only leaving a dead-letter queue loses track of messages. Other updates do not.
fn tracked_since(before: &Queue, after: &Queue) -> Timestamp {
    let target = |queue: &Queue| Some(queue.settings.config.dead_letter.as_ref()?.queue.clone());
    if target(before).is_none() || target(before) == target(after) {
        before.dead_letters_tracked_since()
    } else {
        after.settings.updated_at
    }
}

/// Keeps the stored signing secrets of a push queue. Reads omit them, so a client that puts back a
/// configuration does not have them.
fn with_secrets(mut config: QueueConfig, before: Option<&Queue>) -> QueueConfig {
    let before = before.and_then(|before| before.settings.config.push.as_deref());
    config.push = config
        .push
        .map(|push| Box::new(push.with_secrets_of(before)));
    config
}

/// Refuses to change a queue's kind, on which the layout of its entries depends.
fn check_kind(name: &Name, config: &QueueConfig, before: Option<&Queue>) -> Result<(), Refusal> {
    if before.is_none_or(|before| before.settings.config.kind == config.kind) {
        return Ok(());
    }
    let reason = format!("queue {name:?} cannot change its `kind`: create another queue");
    Err(Refusal::AlreadyExists(reason))
}
