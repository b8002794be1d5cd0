//! Leaves one copy of each topic, with the state of its subscriptions, in the catalog's group.
//!
//! A move *freezes* a topic in its source group, and copies it in stages to the target group. A
//! topic's *home* is the group that the catalog names.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::catalog::TopicRoute;
use millrace_model::config::topic::Retention;
use millrace_model::log::command::{CatalogUpdate, TopicStage};
use millrace_model::{Catalog, Fault, GroupId, Outcome, Revision, SubscriptionId, Tables, TopicId};

use super::{Salvage, unexpected};
use crate::Machine;
use crate::moves::topic::{Phase, TopicMove};
use crate::storage::keys;

/// One group's copy of a topic. Better copies sort last.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    is_complete: bool,
    last_sequence: u64,
    /// Whether it was not frozen.
    is_served: bool,
    /// The catalog revision of its group.
    adopted: Revision,
    group: GroupId,
}

/// The moves that could not be completed, by topic and by the group that stores this side of it.
type BrokenMoves = BTreeMap<(TopicId, GroupId), TopicMove>;

impl Salvage<'_> {
    /// Keeps the best copy of each topic, moves it home, and configures it as the catalog says.
    pub(super) fn place_topics(&mut self, catalog: &Catalog) -> Result<(), Fault> {
        let broken = self.end_topic_moves()?;
        self.drop_unknown(catalog)?;

        for route in catalog.topics.values() {
            let id = route.topic.id;
            let name = &route.topic.name;
            let home = route.topic.group;

            let best = self.best_copy(route, &broken)?;
            if best.is_none() && self.may_be_lost(route, &broken) {
                let text = format!("Topic {name} has moved, and has no surviving copy.");
                self.report("topic_empty", 1, text);
            }

            if best != Some(home) {
                self.sweep(home)?;
            }
            if let Some(from) = best
                && from != home
            {
                for group in [from, home] {
                    self.step(group, |machine| {
                        machine.change(topic_freeze_change(route, home, catalog.revision))
                    })?;
                }
                self.copy_topic(id, from, home, catalog.revision)?;
                let text = format!(
                    "The newest copy of topic {name} was in group {from}. If that group is \
                     incomplete, the topic is too."
                );
                self.report("relocated", 1, text);
            }

            self.step(home, |machine| configure(machine, route))?;
        }
        Ok(())
    }

    /// Whether a topic without rows may have lost them in a move, and is not merely unused.
    fn may_be_lost(&self, route: &TopicRoute, broken: &BrokenMoves) -> bool {
        let id = route.topic.id;
        let home = route.topic.group;
        let moves = Vec::from_iter(broken.iter().filter(|((topic, _), _)| *topic == id));
        let has_moved = !route.topic.left.is_empty() || !moves.is_empty();

        let is_home_current = self.groups.get(&home) == Some(&self.catalog_revision);
        let have_all_sources_finished = moves.iter().all(|((_, group), topic_move)| {
            *group != home && matches!(topic_move.phase, Phase::Left(_))
        });
        has_moved && !(is_home_current && have_all_sources_finished)
    }

    /// Completes each move whose source and target both survived, and abandons the rest.
    fn end_topic_moves(&mut self) -> Result<BrokenMoves, Fault> {
        let mut moves = BrokenMoves::new();
        for group in self.data_groups() {
            for (id, moving) in self.machine(group).topic_moves.iter() {
                moves.insert((*id, group), moving.clone());
            }
        }

        // Freeze the sources whose replicas end before the move, but can still complete it.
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

        // Complete the moves that have both sides.
        for ((id, from), source) in moves.clone() {
            if let Phase::Leaving(to) = source.phase
                && let Some(target) = moves.get(&(id, to))
                && target.revision == source.revision
            {
                self.sweep(to)?;
                self.copy_topic(id, from, to, source.revision)?;
                moves.remove(&(id, to));
                moves.remove(&(id, from));
            }
        }

        // Abandon the others. A target that has accepted events keeps its copy.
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
        let cursor_steps = |machine: &Machine<dyn Tables>| {
            let cursors = machine
                .cursors
                .iter()
                .filter(|(_, cursor)| cursor.topic == id);
            Vec::from_iter(cursors.map(|(subscription, cursor)| (subscription, cursor.step)))
        };

        let target = self.machine(to);
        let stage = target.topic_moves.arrival(id)?.stage.clone();
        let target_first = target.topics.first(id);
        let target_steps = cursor_steps(target);

        self.data_groups().into_iter().find(|group| {
            let is_older = self.groups[group] < self.groups[&to];
            let source = self.machine(*group);
            let source_end = source.topics.last(id) + 1;
            let has_missing_rows = match stage {
                // Keys and plugin state fit only if the source stopped where the target began.
                TopicStage::Keys(_) | TopicStage::Rows(_) => {
                    source_end == target_first && cursor_steps(source) == target_steps
                }
                TopicStage::Events(needed_end) => source_end >= needed_end,
                _ => false,
            };
            let has_events = source_end > 1;
            is_older && has_events && source.topic_moves.get(id).is_none() && has_missing_rows
        })
    }

    fn copy_topic(
        &mut self,
        id: TopicId,
        from: GroupId,
        to: GroupId,
        revision: Revision,
    ) -> Result<(), Fault> {
        while let Some(arrival) = self.machine(to).topic_moves.arrival(id) {
            let stage = arrival.stage.clone();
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
        let known_topics: BTreeSet<_> = catalog
            .topics
            .values()
            .map(|route| route.topic.id)
            .collect();
        let routes = catalog.topics.values();
        let known_ids: BTreeSet<_> = routes.flat_map(|route| subscriptions(route)).collect();

        let mut parked = 0;
        for group in self.data_groups() {
            self.step(group, |machine| {
                let mut local_ids: BTreeSet<_> = machine.cursors.iter().map(|(id, _)| id).collect();
                local_ids.extend(machine.parked.iter().map(|(id, _)| id));
                local_ids.extend(machine.redos.iter().map(|(id, _)| id));
                for id in &local_ids - &known_ids {
                    parked += machine.parked.count(id);
                    machine.change(CatalogUpdate::SubscriptionDeleted { id })?;
                }
                for id in Vec::from_iter(machine.topics().filter(|id| !known_topics.contains(id))) {
                    machine.change(CatalogUpdate::TopicDeleted { id })?;
                }
                Ok(())
            })?;
        }

        if parked > 0 {
            let text = format!(
                "{parked} parked events were dropped, because the catalog does not have \
                 their subscriptions."
            );
            self.report("parked_missing", parked, text);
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
        let id = route.topic.id;
        let name = &route.topic.name;

        let mut copies = self.topic_copies(route, broken);

        copies.sort_unstable();
        let Some(best) = copies.pop() else {
            return Ok(None);
        };
        if !best.is_complete {
            let first = self.machine(best.group).topics.first(id);
            let text = format!(
                "Topic {name} was moving. Its retained events before {first} are \
                 missing, and parked events and plugin state may be."
            );
            self.report("move_incomplete", first - 1, text);
        }

        // Delete the others, as if the topic had moved from them to the best.
        for copy in copies {
            if copy.last_sequence > best.last_sequence {
                let first = best.last_sequence + 1;
                let last = copy.last_sequence;
                let text = format!(
                    "Topic {name} was moving, and no longer retains or parks its events {first} \
                     to {last}."
                );
                self.report("move_incomplete", last - best.last_sequence, text);
            }
            self.step(copy.group, |machine| {
                machine.change(topic_freeze_change(route, best.group, copy.adopted))?;
                delete_frozen(machine, id)
            })?;
        }
        Ok(Some(best.group))
    }

    /// Returns the copies of a topic: one for each group with rows of it or of its subscriptions.
    fn topic_copies(&mut self, route: &TopicRoute, broken: &BrokenMoves) -> Vec<Candidate> {
        let id = route.topic.id;
        let mut copies = Vec::new();
        for (group, adopted) in self.groups.clone() {
            let machine = self.machine(group);
            let has_rows = |subscription| {
                machine.cursors.get(subscription).is_some()
                    || machine.parked.get(subscription).is_some()
                    || machine.redos.get(subscription).is_some()
            };
            if machine.topic_stats(id).is_none() && !subscriptions(route).any(has_rows) {
                continue;
            }

            let phase = broken.get(&(id, group)).map(|topic_move| &topic_move.phase);
            let is_complete = match phase {
                Some(Phase::Arriving(arrival)) => arrival.stage == TopicStage::Finish,
                _ => true,
            };
            copies.push(Candidate {
                is_complete,
                last_sequence: machine.topics.last(id),
                is_served: !matches!(phase, Some(Phase::Leaving(_))),
                adopted,
                group,
            });
        }
        copies
    }
}

fn subscriptions(route: &TopicRoute) -> impl Iterator<Item = SubscriptionId> {
    route
        .subscriptions
        .values()
        .map(|subscription| subscription.id)
}

/// Builds the change that freezes a topic in its group, and makes the group `to` expect it.
fn topic_freeze_change(route: &TopicRoute, to: GroupId, revision: Revision) -> CatalogUpdate {
    CatalogUpdate::TopicLeaves {
        id: route.topic.id,
        subscriptions: subscriptions(route).collect(),
        to,
        revision,
    }
}

fn delete_frozen(machine: &mut Machine<dyn Tables>, id: TopicId) -> Result<(), Fault> {
    machine.change(CatalogUpdate::TopicLeft { id })?;
    machine.topic_moves.remove(&mut machine.tables, id);
    Ok(())
}

/// Gives a topic the retention, cursors and migrations that the catalog says it has.
fn configure(machine: &mut Machine<dyn Tables>, route: &TopicRoute) -> Result<(), Fault> {
    let topic = route.topic.id;
    let retention = route.topic.settings.config.retention();
    if retention != Retention::default() || machine.topic_stats(topic).is_some() {
        machine.change(CatalogUpdate::SetTopicRetention {
            id: topic,
            retention,
        })?;
    }

    for subscription in route.subscriptions.values() {
        let id = subscription.id;
        let settings = &subscription.settings;
        let deletion_mark = keys::numbered(keys::DELETED_SUBSCRIPTION, id.0);
        if machine.tables.get(&deletion_mark)?.is_some() {
            machine.tables.remove(&deletion_mark);
        }

        if !subscription.is_asynchronous() {
            machine.drop_cursor(id);
        } else if machine.cursors.get(id).is_none() {
            machine.begin_cursor(id, topic, settings.config.start)?;
        }

        if settings.config.migration().is_none() {
            machine.end_migration(id, false)?;
        } else if let Some(cursor) = machine.cursors.get(id)
            && cursor.migration.is_none()
        {
            machine.begin_migration(id, settings.version)?;
        }
    }
    Ok(())
}
