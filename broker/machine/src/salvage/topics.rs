//! Leaves one copy of each topic, with the state of its subscriptions, in the catalog's group.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::catalog::TopicRoute;
use millrace_model::config::topic::Retention;
use millrace_model::log::command::{Change, TopicStage};
use millrace_model::{Catalog, Fault, GroupId, Outcome, Revision, SubscriptionId, Tables, TopicId};

use super::{Salvage, unexpected};
use crate::Machine;
use crate::moves::topic::{Phase, TopicMove};
use crate::storage::keys;

/// One group's copy of a topic. Better copies sort last.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    is_complete: bool,
    last: u64,
    is_served: bool,
    adopted: Revision,
    group: GroupId,
}

/// The moves that could not be completed.
type BrokenMoves = BTreeMap<(TopicId, GroupId), TopicMove>;

impl Salvage<'_> {
    pub(super) fn place_topics(&mut self, catalog: &Catalog) -> Result<(), Fault> {
        let broken = self.end_topic_moves()?;
        self.drop_unknown(catalog)?;
        for route in catalog.topics.values() {
            let (id, name, home) = (route.topic.id, &route.topic.name, route.topic.group);
            let best = self.best_copy(route, &broken)?;
            if best.is_none() && self.may_be_lost(route, &broken) {
                self.report(
                    "topic_empty",
                    1,
                    format!("Topic {name} has moved, and has no surviving copy."),
                );
            }
            if best != Some(home) {
                self.sweep(home)?;
            }
            if let Some(from) = best.filter(|it| *it != home) {
                for group in [from, home] {
                    self.step(group, |machine| {
                        machine.change(leave_change(route, home, catalog.revision))
                    })?;
                }
                self.copy_topic(id, from, home, catalog.revision)?;
                self.report(
                    "relocated",
                    1,
                    format!(
                        "The newest copy of topic {name} was in group {from}. If that group is \
                         incomplete, the topic is too."
                    ),
                );
            }
            self.step(home, |machine| configure(machine, route))?;
        }
        Ok(())
    }

    /// Whether a topic without rows may have lost them in a move, and is not merely unused.
    fn may_be_lost(&self, route: &TopicRoute, broken: &BrokenMoves) -> bool {
        let (id, home) = (route.topic.id, route.topic.group);
        let moves = Vec::from_iter(broken.iter().filter(|((topic, _), _)| *topic == id));
        let has_moved = !route.topic.left.is_empty() || !moves.is_empty();
        let has_arrived = self.groups.get(&home) == Some(&self.known)
            && moves
                .iter()
                .all(|((_, group), it)| *group != home && matches!(it.phase, Phase::Left(_)));
        has_moved && !has_arrived
    }

    /// Completes each move whose source and target both survived, and abandons the rest.
    fn end_topic_moves(&mut self) -> Result<BrokenMoves, Fault> {
        let mut moves = BrokenMoves::new();
        for group in self.ids() {
            moves.extend(
                self.machine(group)
                    .topic_moves
                    .iter()
                    .map(|(id, it)| ((*id, group), it.clone())),
            );
        }
        for ((id, to), target) in moves.clone() {
            if let Some(from) = self.unfrozen_source(id, to) {
                let source = TopicMove {
                    phase: Phase::Leaving(to),
                    ..target
                };
                moves.insert((id, from), source.clone());
                self.step(from, |machine| {
                    machine.topic_moves.put(&mut machine.tables, id, source);
                    Ok(())
                })?;
            }
        }
        for ((id, from), source) in moves.clone() {
            if let Phase::Leaving(to) = source.phase
                && moves
                    .get(&(id, to))
                    .is_some_and(|it| it.revision == source.revision)
            {
                self.sweep(to)?;
                self.copy_topic(id, from, to, source.revision)?;
                moves.remove(&(id, to));
                moves.remove(&(id, from));
            }
        }
        for (&(id, group), moving) in &moves {
            self.step(group, |machine| {
                if moving.phase.accepts_events() {
                    return machine.end_topic_move(id);
                }
                machine.topic_moves.remove(&mut machine.tables, id);
                Ok(())
            })?;
        }
        Ok(moves)
    }

    /// Finds a source replica from before the freeze that has all rows the target still needs.
    fn unfrozen_source(&mut self, id: TopicId, to: GroupId) -> Option<GroupId> {
        let positions = |machine: &Machine<dyn Tables>| {
            Vec::from_iter(
                machine
                    .cursors
                    .iter()
                    .filter(|it| it.1.topic == id)
                    .map(|(id, it)| (id, it.step)),
            )
        };
        let target = self.machine(to);
        let (stage, first, cursors) = (
            target.topic_moves.arrival(id)?.stage.clone(),
            target.topics.first(id),
            positions(target),
        );
        self.ids().into_iter().find(|group| {
            let (is_older, source) = (self.groups[group] < self.groups[&to], self.machine(*group));
            let end = source.topics.last(id) + 1;
            let has_the_rest = match stage {
                TopicStage::Keys(_) | TopicStage::Rows(_) => {
                    end == first && positions(source) == cursors
                }
                TopicStage::Events(before) => end >= before,
                _ => false,
            };
            is_older && end > 1 && source.topic_moves.get(id).is_none() && has_the_rest
        })
    }

    fn copy_topic(
        &mut self,
        id: TopicId,
        from: GroupId,
        to: GroupId,
        revision: Revision,
    ) -> Result<(), Fault> {
        while let Some(stage) = self
            .machine(to)
            .topic_moves
            .arrival(id)
            .map(|it| it.stage.clone())
        {
            let part = self.machine(from).topic_part(id, revision, stage.clone())?;
            let (part, payloads) = part.ok_or_else(|| unexpected(&stage))?;
            let payloads = self.survivors.copy(from, to, &payloads)?;
            match self.step(to, |machine| machine.apply_topic_move(part, &payloads))? {
                Outcome::TopicTaken(next) if next != stage => {}
                other => return Err(unexpected(other)),
            }
        }
        self.step(from, |machine| delete_frozen(machine, id))
    }

    /// Deletes the topics and subscriptions that the catalog does not have.
    fn drop_unknown(&mut self, catalog: &Catalog) -> Result<(), Fault> {
        let topics: BTreeSet<_> = catalog.topics.values().map(|it| it.topic.id).collect();
        let known: BTreeSet<_> = catalog
            .topics
            .values()
            .flat_map(|it| subscriptions(it))
            .collect();
        let mut parked = 0;
        for group in self.ids() {
            self.step(group, |machine| {
                let mut held: BTreeSet<_> = machine.cursors.iter().map(|(id, _)| id).collect();
                held.extend(machine.parked.iter().map(|(id, _)| id));
                held.extend(machine.redos.iter().map(|(id, _)| id));
                for id in &held - &known {
                    parked += machine.parked.count(id);
                    machine.change(Change::SubscriptionDeleted { id })?;
                }
                let unknown: Vec<_> = machine.topics().filter(|id| !topics.contains(id)).collect();
                unknown
                    .into_iter()
                    .try_for_each(|id| machine.change(Change::TopicDeleted { id }))
            })?;
        }
        if parked > 0 {
            self.report(
                "parked_missing",
                parked,
                format!(
                    "{parked} parked events were dropped, because the catalog does not have \
                     their subscriptions."
                ),
            );
        }
        Ok(())
    }

    /// Deletes all copies of a topic but the best, and returns its group. A complete copy beats a
    /// newer one that was still arriving, which may lack all plugin state and older events.
    fn best_copy(
        &mut self,
        route: &TopicRoute,
        broken: &BrokenMoves,
    ) -> Result<Option<GroupId>, Fault> {
        let (id, name, mut copies) = (route.topic.id, &route.topic.name, Vec::new());
        for (group, adopted) in self.groups.clone() {
            let (machine, phase) = (
                self.machine(group),
                broken.get(&(id, group)).map(|it| &it.phase),
            );
            let has_rows = |subscription| {
                machine.cursors.get(subscription).is_some()
                    || machine.parked.get(subscription).is_some()
                    || machine.redos.get(subscription).is_some()
            };
            if machine.topic_stats(id).is_some() || subscriptions(route).any(has_rows) {
                let is_complete =
                    !matches!(phase, Some(Phase::Arriving(it)) if it.stage != TopicStage::Finish);
                let is_served = !matches!(phase, Some(Phase::Leaving(_)));
                let last = machine.topics.last(id);
                copies.push(Candidate {
                    is_complete,
                    last,
                    is_served,
                    adopted,
                    group,
                });
            }
        }
        copies.sort_unstable();
        let Some(Candidate {
            is_complete,
            last,
            group: best,
            ..
        }) = copies.pop()
        else {
            return Ok(None);
        };
        if !is_complete {
            let first = self.machine(best).topics.first(id);
            self.report(
                "move_incomplete",
                first - 1,
                format!(
                    "Topic {name} was moving. Its retained events before {first} are \
                     missing, and parked events and plugin state may be."
                ),
            );
        }
        for Candidate {
            last: newest,
            adopted,
            group,
            ..
        } in copies
        {
            if newest > last {
                self.report(
                    "move_incomplete",
                    newest - last,
                    format!(
                        "Topic {name} was moving, and no longer retains or parks its events {} \
                     to {newest}.",
                        last + 1
                    ),
                );
            }
            self.step(group, |machine| {
                machine.change(leave_change(route, best, adopted))?;
                delete_frozen(machine, id)
            })?;
        }
        Ok(Some(best))
    }
}

fn subscriptions(route: &TopicRoute) -> impl Iterator<Item = SubscriptionId> {
    route.subscriptions.values().map(|it| it.id)
}

fn leave_change(route: &TopicRoute, to: GroupId, revision: Revision) -> Change {
    Change::TopicLeaves {
        id: route.topic.id,
        subscriptions: subscriptions(route).collect(),
        to,
        revision,
    }
}

fn delete_frozen(machine: &mut Machine<dyn Tables>, id: TopicId) -> Result<(), Fault> {
    machine.change(Change::TopicLeft { id })?;
    machine.topic_moves.remove(&mut machine.tables, id);
    Ok(())
}

/// Gives a topic the retention, cursors and migrations that the catalog says it has.
fn configure(machine: &mut Machine<dyn Tables>, route: &TopicRoute) -> Result<(), Fault> {
    let (topic, retention) = (route.topic.id, route.topic.settings.config.retention());
    if retention != Retention::default() || machine.topic_stats(topic).is_some() {
        machine.change(Change::TopicKeeps {
            id: topic,
            retention,
        })?;
    }
    for subscription in route.subscriptions.values() {
        let (id, settings) = (subscription.id, &subscription.settings);
        let deleted = keys::numbered(keys::DELETED_SUBSCRIPTION, id.0);
        if machine.tables.get(&deleted)?.is_some() {
            machine.tables.remove(&deleted);
        }
        if !subscription.is_follower() {
            machine.drop_cursor(id);
        } else if machine.cursors.get(id).is_none() {
            machine.begin_cursor(id, topic, settings.config.start)?;
        }
        if settings.config.migration().is_none() {
            machine.end_migration(id, false)?;
        } else if machine
            .cursors
            .get(id)
            .is_some_and(|it| it.migration.is_none())
        {
            machine.begin_migration(id, settings.version)?;
        }
    }
    Ok(())
}
