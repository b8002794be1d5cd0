//! Ends the catalog's moves, and recovers changes that only newer data groups have.
//!
//! A data group is *ahead* if it has adopted a revision that the surviving catalog lacks.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::config::queue::DeadLetter;
use millrace_model::config::topic::Retention;
use millrace_model::log::command::{CatalogCommand, CatalogUpdate, Expect};
use millrace_model::rollout::deployment::DeploymentDetails;
use millrace_model::{
    Command, Fault, Feature, GroupId, Name, Outcome, QueueConfig, QueueId, Revision, TopicConfig,
    TopicId, limit,
};

use super::{Salvage, unexpected};
use crate::queue::Settings;
use crate::storage::keys;
use crate::storage::scan::each_tagged;

const CATALOG_GROUP: GroupId = GroupId::CATALOG;

/// The most ids that are skipped for the members of lost changes, so that enough remain.
const LOST_MEMBERS_MAX: u32 = 1 << 24;

/// Detects resources that left a group and returned, whose stale copy there would look current.
#[derive(Default)]
struct MissedMoves {
    queues_left: BTreeSet<QueueId>,
    topics_left: BTreeSet<TopicId>,
    has_return: bool,
}

impl MissedMoves {
    fn note(&mut self, group: GroupId, change: &CatalogUpdate) {
        match change {
            CatalogUpdate::QueueLeaves { id, .. } => _ = self.queues_left.insert(*id),
            CatalogUpdate::QueueAwaited { id, .. } => {
                self.has_return |= self.queues_left.contains(id);
            }
            CatalogUpdate::TopicLeaves { id, to, .. } if *to != group => {
                _ = self.topics_left.insert(*id);
            }
            CatalogUpdate::TopicLeaves { id, .. } => {
                self.has_return |= self.topics_left.contains(id);
            }
            _ => {}
        }
    }
}

impl Salvage<'_> {
    /// Applies the missed changes that cannot be derived from the final catalog. The others are
    /// skipped, since the end of a move may delete the only surviving copy.
    pub(super) fn adopt_state_changes(&mut self) -> Result<(), Fault> {
        let newest_revision = self.groups.values().copied().max().unwrap_or_default();
        for (group, mut revision) in self.groups.clone() {
            let mut moves = MissedMoves::default();
            while revision < self.machine(CATALOG_GROUP).revision() {
                let mut updates = self.machine(CATALOG_GROUP).updates(revision, group)?;
                revision = updates.revision;
                for change in &updates.changes {
                    moves.note(group, change);
                }

                updates.changes.retain(changes_plugin_state);
                let mut changes = updates.changes.into_iter();
                self.step(group, |machine| {
                    changes.try_for_each(|change| machine.change(change))
                })?;
            }

            // The loss of a whole group is reported elsewhere.
            let has_survived = self.groups[&group] > Revision(0);
            if has_survived && (moves.has_return || revision < newest_revision) {
                let text = format!(
                    "Group {group} has missed changes that may have moved its queues and \
                     topics. They then lack what they received in other groups."
                );
                self.report("moves_missed", 1, text);
            }
        }
        Ok(())
    }

    /// Brings the catalog up to the newest revision, time and format of any group, ends its moves,
    /// and recovers the topics and queues that it lacks.
    pub(super) fn repair_catalog(&mut self) -> Result<(), Fault> {
        let old_state = self.machine(CATALOG_GROUP).state.clone();

        // The groups that are ahead, the newest last.
        let mut ahead = self.data_groups();
        ahead.retain(|group| self.groups[group] > old_state.revision);
        ahead.sort_by_key(|group| self.groups[group]);
        let revision = ahead
            .last()
            .map_or(old_state.revision, |newest| self.groups[newest]);

        let mut time = old_state.time;
        let mut format = self.machine(CATALOG_GROUP).format;
        for group in self.data_groups() {
            time = time.max(self.machine(group).at());
            format = format.max(self.machine(group).format);
        }
        self.step(CATALOG_GROUP, |machine| {
            machine.state.revision = revision;
            machine.state.time = time;
            machine.state.write(&mut machine.tables);
            machine.reload()
        })?;
        self.require_catalog_command(CatalogCommand::RaiseVersion { to: format })?;

        self.end_moves()?;
        self.recover_topics(&ahead, TopicId(old_state.last_topic_id))?;

        let lost_count = revision.0 - old_state.revision.0;
        if lost_count > 0 {
            let text = format!(
                "At least {lost_count} configuration changes are missing, which may include \
                 deleted users and keys."
            );
            self.report("configuration_missing", lost_count, text);
            self.recover_queues(&ahead, QueueId(old_state.last_queue_id))?;
            self.skip_lost_ids(lost_count, format.has(Feature::Changes))?;
        }

        let upto = self.machine(CATALOG_GROUP).revision();
        self.require_catalog_command(CatalogCommand::Forget { upto })
    }

    /// Skips all ids that `lost_count` lost revisions may have assigned, since rows may still name
    /// them. With `has_changes`, one revision may have created many topics and subscriptions.
    fn skip_lost_ids(&mut self, lost_count: u64, has_changes: bool) -> Result<(), Fault> {
        let lost_count = u32::try_from(lost_count).map_err(unexpected)?;
        let mut lost_ids = lost_count;
        if has_changes {
            let members = lost_count.saturating_mul(limit::CHANGE_MEMBERS_MAX as u32);
            lost_ids += members.min(LOST_MEMBERS_MAX);
        }

        self.step(CATALOG_GROUP, |machine| {
            machine.state.last_queue_id += lost_count * limit::PARTITIONS_MAX;
            machine.state.last_topic_id += lost_ids;
            machine.state.last_subscription_id += lost_ids;
            Ok(())
        })
    }

    /// Runs a catalog command that may be refused.
    fn try_catalog_command(&mut self, command: CatalogCommand) -> Result<Outcome, Fault> {
        self.step(CATALOG_GROUP, |machine| {
            machine.run(Command::from(command), &[], &[])
        })
    }

    /// Runs a catalog command, and fails if it is refused.
    fn require_catalog_command(&mut self, command: CatalogCommand) -> Result<(), Fault> {
        match self.try_catalog_command(command)? {
            Outcome::Refused(refusal) => Err(unexpected(refusal)),
            _ => Ok(()),
        }
    }

    /// Completes all moves in the catalog, oldest first.
    fn end_moves(&mut self) -> Result<(), Fault> {
        let catalog = self.machine(CATALOG_GROUP).catalog();
        let partitions = catalog.queues.values().flat_map(|queue| queue.partitions());
        let queue_moves = partitions.filter_map(|partition| Some(partition.moving?.revision));
        let topic_moves = catalog.placement.topic_moves().keys().copied();
        for revision in BTreeSet::from_iter(queue_moves.chain(topic_moves)) {
            self.require_catalog_command(CatalogCommand::Leave { revision })?;
            self.require_catalog_command(CatalogCommand::EndMove { revision })?;
        }
        Ok(())
    }

    /// Returns the newest settings of each queue and partition in these groups.
    fn newer_queues(&mut self, ahead: &[GroupId]) -> Result<BTreeMap<QueueId, Settings>, Fault> {
        let mut queues = BTreeMap::new();
        for group in ahead {
            let tables = &self.machine(*group).tables;
            each_tagged(tables, keys::QUEUE_CONFIG, |key, value| {
                let settings = Settings::decode(value)?;
                let partitions = settings
                    .partition
                    .iter()
                    .flat_map(|partition| &partition.all);
                let partition_ids = partitions.map(|(id, _)| *id);
                let ids = partition_ids.chain(keys::number(key).map(QueueId));
                queues.extend(ids.map(|id| (id, settings.clone())));
                Ok(())
            })?;
        }
        Ok(queues)
    }

    /// Creates the queues and partitions with ids above `last` again, under their old ids.
    fn recover_queues(&mut self, ahead: &[GroupId], last: QueueId) -> Result<(), Fault> {
        let mut known_queues = self.newer_queues(ahead)?;
        let unknown_queues = known_queues.split_off(&QueueId(last.0 + 1));

        let mut full_configs = BTreeMap::new();
        for (id, settings) in unknown_queues {
            if self.recreate_queue(id, &settings)? {
                full_configs.insert(settings.name, settings.config);
            }
        }
        self.update_queues(known_queues)?;

        // All queues and partitions exist, so each can get the settings that were left out.
        for (name, config) in full_configs {
            let missing_parts =
                match self.try_catalog_command(put_queue(&name, config, Expect::Present))? {
                    Outcome::Refused(_) => "settings, policy and subscriptions",
                    _ => "policy and subscriptions",
                };
            let text = format!(
                "Queue {name} is newer than the catalog, and was restored. Check its \
                 {missing_parts}."
            );
            self.report("queue_recovered", 1, text);
        }
        Ok(())
    }

    /// Creates a queue or adds a partition, without the settings that depend on other queues or on
    /// the final partition count. Returns whether the queue could keep its name.
    fn recreate_queue(&mut self, id: QueueId, settings: &Settings) -> Result<bool, Fault> {
        // The next put then assigns `id`.
        self.step(CATALOG_GROUP, |machine| {
            machine.state.last_queue_id = id.0 - 1;
            Ok(())
        })?;

        let catalog = self.machine(CATALOG_GROUP).catalog();
        // A partition is added to its parent, which is the queue with the id of partition 0.
        let first_partition = settings
            .partition
            .as_ref()
            .map(|partition| partition.all[0]);
        let parent = first_partition.and_then(|(id, _)| catalog.queue(id));
        let (name, expect) = match parent {
            Some(parent) => (&parent.name, Expect::Present),
            None => (&settings.name, Expect::Absent),
        };
        let keeps_name = *name == settings.name;

        let has_target = |rule: &DeadLetter| catalog.queues.contains_key(&rule.queue);
        let mut config = QueueConfig {
            dead_letter: settings.config.dead_letter.clone().filter(has_target),
            dead_letter_sources: None,
            rewind_seconds: 0,
            max_partitions: None,
            partitions: parent.map(|parent| parent.partition_count() + 1),
            ..settings.config.clone()
        };
        let fed_topic = config.fed_topic();
        if !keeps_name || fed_topic.is_some_and(|topic| !catalog.topics.contains_key(topic)) {
            config.push = None;
        }

        let outcome = self.try_catalog_command(put_queue(name, config.clone(), expect))?;
        if !matches!(outcome, Outcome::Refused(_)) {
            return Ok(keeps_name);
        }

        // Fall back to a standalone queue with a generated name.
        config.partitions = None;
        config.push = None;
        config.dead_letter = None;
        let account = name
            .account()
            .filter(|account| catalog.account(*account).is_some());
        let new_name = recovered_name(id.0).full(account.unwrap_or_default());
        self.require_catalog_command(put_queue(&new_name, config, Expect::Absent))?;
        let text =
            format!("Queue {name} is newer than the catalog, and was restored as {new_name}.");
        self.report("queue_recovered", 1, text);
        Ok(false)
    }

    /// Keeps the newer settings of known queues: an older retention or limit would delete messages.
    fn update_queues(&mut self, queues: BTreeMap<QueueId, Settings>) -> Result<(), Fault> {
        let catalog = self.machine(CATALOG_GROUP).catalog();
        for (id, Settings { name, config, .. }) in queues {
            if let Some(queue) = catalog.queue(id)
                && queue.settings.config != config
                && let Outcome::Refused(refusal) =
                    self.try_catalog_command(put_queue(&name, config, Expect::Present))?
            {
                let text = format!("Queue {name} has its earlier settings: {refusal}.");
                self.report("configuration_missing", 1, text);
            }
        }
        Ok(())
    }

    /// Keeps the newer retention of known topics, and creates those with ids above `last` again.
    /// These get generated names, because data groups do not store the names of topics.
    fn recover_topics(&mut self, ahead: &[GroupId], last: TopicId) -> Result<(), Fault> {
        let mut retentions = BTreeMap::new();
        // A group accepts events for a new topic before it has adopted that revision.
        for group in self.data_groups() {
            let topics = &self.machine(group).topics;
            retentions.extend(topics.retentions().filter(|(id, _)| *id > last));
        }

        for group in ahead {
            retentions.extend(self.machine(*group).topics.retentions());
        }

        let catalog = self.machine(CATALOG_GROUP).catalog();
        let routes = catalog.topics.values();
        let known_topics = BTreeMap::from_iter(routes.map(|route| (route.topic.id, &route.topic)));
        for (id, retention) in retentions {
            let is_new = id > last;
            let expect = if is_new {
                Expect::Absent
            } else {
                Expect::Present
            };

            if let Some(topic) = known_topics.get(&id) {
                // This is refused only if it turns off retention that a subscription needs.
                let config = topic.settings.config.clone();
                self.try_catalog_command(put_topic(topic.name.clone(), config, retention, expect))?;
            } else if is_new {
                // The next put then assigns `id`.
                self.step(CATALOG_GROUP, |machine| {
                    machine.state.last_topic_id = id.0 - 1;
                    Ok(())
                })?;

                let name = recovered_name(id.0);
                let text =
                    format!("A topic that is newer than the catalog was restored as {name}.");
                self.report("topic_recovered", 1, text);
                self.require_catalog_command(put_topic(
                    name,
                    TopicConfig::default(),
                    retention,
                    expect,
                ))?;
            }
        }
        Ok(())
    }
}

/// Builds the put of a topic that has `config`, but with `retention`.
fn put_topic(
    name: Name,
    config: TopicConfig,
    retention: Retention,
    expect: Expect,
) -> CatalogCommand {
    CatalogCommand::PutTopic {
        name,
        config: TopicConfig {
            retention_seconds: retention.ms.map(|ms| ms / 1_000),
            retention_bytes: retention.bytes,
            ..config
        },
        cause: DeploymentDetails::default(),
        among: Vec::new(),
        expect,
    }
}

fn put_queue(name: &Name, config: QueueConfig, expect: Expect) -> CatalogCommand {
    CatalogCommand::PutQueue {
        name: name.clone(),
        config,
        group: GroupId::DATA,
        among: vec![GroupId::DATA],
        expect,
    }
}

fn recovered_name(id: u32) -> Name {
    Name::new(&format!("recovered-{id}")).expect("letters, a hyphen and digits")
}

fn changes_plugin_state(change: &CatalogUpdate) -> bool {
    match change {
        CatalogUpdate::OfMovingTopic { change, .. } => changes_plugin_state(change),
        _ => matches!(
            change,
            CatalogUpdate::SubscriptionForgets { .. } | CatalogUpdate::SubscriptionMigrated { .. }
        ),
    }
}
