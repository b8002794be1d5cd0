//! Ends the catalog's moves, and recovers changes that only newer data groups have.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::config::queue::DeadLetter;
use millrace_model::log::command::{CatalogCommand, Change, Expect};
use millrace_model::rollout::deployment::Cause;
use millrace_model::{
    Command, Fault, GroupId, Name, Outcome, QueueConfig, QueueId, Revision, TopicConfig, TopicId,
    limit,
};

use super::{Salvage, unexpected};
use crate::queue::Settings;
use crate::storage::keys;
use crate::storage::scan::each_tagged;

const CATALOG_GROUP: GroupId = GroupId::CATALOG;

/// Detects resources that left a group and returned, whose stale copy there would look current.
#[derive(Default)]
struct MissedMoves {
    queues_left: BTreeSet<QueueId>,
    topics_left: BTreeSet<TopicId>,
    has_return: bool,
}

impl MissedMoves {
    fn note(&mut self, group: GroupId, change: &Change) {
        match change {
            Change::QueueLeaves { id, .. } => _ = self.queues_left.insert(*id),
            Change::QueueAwaited { id, .. } => self.has_return |= self.queues_left.contains(id),
            Change::TopicLeaves { id, to, .. } if *to != group => _ = self.topics_left.insert(*id),
            Change::TopicLeaves { id, .. } => self.has_return |= self.topics_left.contains(id),
            _ => {}
        }
    }
}

impl Salvage<'_> {
    /// Applies the missed changes that cannot be derived from the final catalog. The others are
    /// skipped, since the end of a move may delete the only surviving copy.
    pub(super) fn adopt_state_changes(&mut self) -> Result<(), Fault> {
        let newest = self.groups.values().copied().max().unwrap_or_default();
        for (group, mut revision) in self.groups.clone() {
            let mut moves = MissedMoves::default();
            while revision < self.machine(CATALOG_GROUP).revision() {
                let mut updates = self.machine(CATALOG_GROUP).updates(revision, group)?;
                revision = updates.revision;
                updates.changes.iter().for_each(|it| moves.note(group, it));
                updates.changes.retain(changes_plugin_state);
                self.step(group, |machine| {
                    updates
                        .changes
                        .into_iter()
                        .try_for_each(|change| machine.change(change))
                })?;
            }
            // A lost group is reported as a whole.
            if self.groups[&group] > Revision(0) && (moves.has_return || revision < newest) {
                self.report(
                    "moves_missed",
                    1,
                    format!(
                        "Group {group} has missed changes that may have moved its queues and \
                         topics. They then lack what they received in other groups."
                    ),
                );
            }
        }
        Ok(())
    }

    pub(super) fn repair_catalog(&mut self) -> Result<(), Fault> {
        let known = self.machine(CATALOG_GROUP).state.clone();
        let mut ahead = self.ids();
        ahead.retain(|it| self.groups[it] > known.revision);
        ahead.sort_by_key(|it| self.groups[it]);
        let revision = ahead.last().map_or(known.revision, |it| self.groups[it]);
        let (mut at, mut to) = (known.at, self.machine(CATALOG_GROUP).format);
        for group in self.ids() {
            let machine = self.machine(group);
            (at, to) = (at.max(machine.at()), to.max(machine.format));
        }
        self.step(CATALOG_GROUP, |machine| {
            (machine.state.revision, machine.state.at) = (revision, at);
            machine.state.write(&mut machine.tables);
            machine.reload()
        })?;
        self.require(CatalogCommand::RaiseVersion { to })?;
        self.end_moves()?;
        self.recover_topics(&ahead, TopicId(known.topic))?;
        let lost = revision.0 - known.revision.0;
        if lost > 0 {
            self.report(
                "configuration_missing",
                lost,
                format!(
                    "At least {lost} configuration changes are missing, which may include \
                     deleted users and keys."
                ),
            );
            self.recover_queues(&ahead, QueueId(known.queue))?;

            // Rows may still name ids that the lost changes assigned.
            let lost = u32::try_from(lost).map_err(unexpected)?;
            self.step(CATALOG_GROUP, |machine| {
                machine.state.queue += lost * limit::PARTITIONS_MAX;
                machine.state.topic += lost;
                machine.state.subscription += lost;
                Ok(())
            })?;
        }
        let upto = self.machine(CATALOG_GROUP).revision();
        self.require(CatalogCommand::Forget { upto })
    }

    fn attempt(&mut self, command: CatalogCommand) -> Result<Outcome, Fault> {
        self.step(CATALOG_GROUP, |machine| {
            machine.run(Command::from(command), &[], &[])
        })
    }

    fn require(&mut self, command: CatalogCommand) -> Result<(), Fault> {
        match self.attempt(command)? {
            Outcome::Refused(refusal) => Err(unexpected(refusal)),
            _ => Ok(()),
        }
    }

    fn end_moves(&mut self) -> Result<(), Fault> {
        let catalog = self.machine(CATALOG_GROUP).catalog();
        let queues = catalog
            .queues
            .values()
            .flat_map(|it| it.partitions())
            .filter_map(|it| Some(it.moving?.revision));
        for revision in
            BTreeSet::from_iter(queues.chain(catalog.placement.topic_moves().keys().copied()))
        {
            self.require(CatalogCommand::Leave { revision })?;
            self.require(CatalogCommand::EndMove { revision })?;
        }
        Ok(())
    }

    /// Returns the newest settings of each queue and partition in these groups.
    fn newer_queues(&mut self, ahead: &[GroupId]) -> Result<BTreeMap<QueueId, Settings>, Fault> {
        let mut found = BTreeMap::new();
        for group in ahead {
            each_tagged(
                &self.machine(*group).tables,
                keys::QUEUE_CONFIG,
                |key, value| {
                    let settings = Settings::decode(value)?;
                    let siblings = settings
                        .partition
                        .iter()
                        .flat_map(|it| &it.all)
                        .map(|it| it.0);
                    let ids = siblings.chain(keys::number(key).map(QueueId));
                    found.extend(ids.map(|id| (id, settings.clone())));
                    Ok(())
                },
            )?;
        }
        Ok(found)
    }

    /// Creates the queues and partitions after `last` again, under their old ids.
    fn recover_queues(&mut self, ahead: &[GroupId], last: QueueId) -> Result<(), Fault> {
        let mut unfinished = BTreeMap::new();
        let mut known = self.newer_queues(ahead)?;
        for (id, settings) in known.split_off(&QueueId(last.0 + 1)) {
            self.step(CATALOG_GROUP, |machine| {
                machine.state.queue = id.0 - 1;
                Ok(())
            })?;
            let catalog = self.machine(CATALOG_GROUP).catalog();
            let whole = settings
                .partition
                .as_ref()
                .and_then(|it| catalog.queue(it.all[0].0));
            // The settings that depend on other queues or on the partitions come last.
            let has_target = |it: &DeadLetter| catalog.queues.contains_key(&it.queue);
            let plain = QueueConfig {
                dead_letter: settings.config.dead_letter.clone().filter(has_target),
                push: settings
                    .config
                    .push
                    .clone()
                    .filter(|_| whole.is_none_or(|it| it.name == settings.name)),
                dead_letter_sources: None,
                rewind_seconds: 0,
                max_partitions: None,
                partitions: whole.map(|it| it.partition_count() + 1),
                ..settings.config.clone()
            };
            let (name, expect) = whole.map_or((&settings.name, Expect::Absent), |queue| {
                (&queue.name, Expect::Present)
            });
            if let Outcome::Refused(_) = self.attempt(put_queue(name, plain.clone(), expect))? {
                let account = name.account().filter(|it| catalog.account(*it).is_some());
                let other = recovered_name(id.0).full(account.unwrap_or_default());
                self.require(put_queue(
                    &other,
                    QueueConfig {
                        partitions: None,
                        push: None,
                        dead_letter: None,
                        ..plain
                    },
                    Expect::Absent,
                ))?;
                self.report(
                    "queue_recovered",
                    1,
                    format!("Queue {name} is newer than the catalog, and was restored as {other}."),
                );
            } else if *name == settings.name {
                unfinished.insert(name.clone(), settings.config);
            }
        }
        self.update_queues(known)?;
        for (name, config) in unfinished {
            let lacks = match self.attempt(put_queue(&name, config, Expect::Present))? {
                Outcome::Refused(_) => "settings, policy and subscriptions",
                _ => "policy and subscriptions",
            };
            self.report(
                "queue_recovered",
                1,
                format!(
                    "Queue {name} is newer than the catalog, and was restored. Check its {lacks}."
                ),
            );
        }
        Ok(())
    }

    /// Keeps the newer settings of known queues: an older retention or limit would delete messages.
    fn update_queues(&mut self, known: BTreeMap<QueueId, Settings>) -> Result<(), Fault> {
        let catalog = self.machine(CATALOG_GROUP).catalog();
        for (id, Settings { name, config, .. }) in known {
            if catalog
                .queue(id)
                .is_some_and(|it| it.settings.config != config)
                && let Outcome::Refused(refusal) =
                    self.attempt(put_queue(&name, config, Expect::Present))?
            {
                self.report(
                    "configuration_missing",
                    1,
                    format!("Queue {name} has its earlier settings: {refusal}."),
                );
            }
        }
        Ok(())
    }

    /// Keeps the newer retention of topics. Data groups do not know their names, so those after
    /// `last` get new ones.
    fn recover_topics(&mut self, ahead: &[GroupId], last: TopicId) -> Result<(), Fault> {
        let mut newer = BTreeMap::new();
        // A group accepts events for a new topic before it has adopted that revision.
        for group in self.ids() {
            newer.extend(
                self.machine(group)
                    .topics
                    .retentions()
                    .filter(|it| it.0 > last),
            );
        }
        for group in ahead {
            newer.extend(self.machine(*group).topics.retentions());
        }
        let catalog = self.machine(CATALOG_GROUP).catalog();
        let known = BTreeMap::from_iter(catalog.topics.values().map(|it| (it.topic.id, &it.topic)));
        for (id, retention) in newer {
            let put = |name, config| CatalogCommand::PutTopic {
                name,
                config: TopicConfig {
                    retention_seconds: retention.ms.map(|it| it / 1_000),
                    retention_bytes: retention.bytes,
                    ..config
                },
                cause: Cause::default(),
                among: Vec::new(),
                expect: if id > last {
                    Expect::Absent
                } else {
                    Expect::Present
                },
            };
            if let Some(topic) = known.get(&id) {
                // Refused only if it would retain nothing.
                self.attempt(put(topic.name.clone(), topic.settings.config.clone()))?;
            } else if id > last {
                self.step(CATALOG_GROUP, |machine| {
                    machine.state.topic = id.0 - 1;
                    Ok(())
                })?;
                let name = recovered_name(id.0);
                self.report(
                    "topic_recovered",
                    1,
                    format!("A topic that is newer than the catalog was restored as {name}."),
                );
                self.require(put(name, TopicConfig::default()))?;
            }
        }
        Ok(())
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

fn changes_plugin_state(change: &Change) -> bool {
    match change {
        Change::OfMovingTopic { change, .. } => changes_plugin_state(change),
        _ => matches!(
            change,
            Change::SubscriptionForgets { .. } | Change::SubscriptionMigrated { .. }
        ),
    }
}
