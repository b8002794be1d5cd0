//! Groups the routing differences of a plan into units, by the topics that they connect.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::routing::source_topic;
use super::upstream::destinations;
use super::{Planner, compare, lookups};
use crate::config::fields::VERSION;
use crate::config::key::Key;
use crate::config::listing::{SUBSCRIPTIONS, TOPICS};
use crate::config::project::item::{Action, Item};
use crate::config::project::rollout_options::RolloutOptions;
use crate::config::project::unit::{ChangeState, Role, Unit};

/// Returns the topic of a subscription, or the topic itself.
pub(super) fn topic_of(key: &Key) -> Option<Key> {
    let name = match key.kind.as_str() {
        TOPICS => &key.name,
        SUBSCRIPTIONS => key.name.split_once('/')?.0,
        _ => return None,
    };
    Some(Key::new(key.account.as_deref(), TOPICS, name))
}

impl Planner<'_> {
    /// Returns each resource with its version: in force, on trial, and in the file.
    pub(super) fn all_versions(&self) -> impl Iterator<Item = (&Key, &Value)> {
        let stored = self.state.resources.iter().flat_map(|(key, stored)| {
            let shown_trial = stored
                .membership
                .as_ref()
                .map(|member| &member.response["canary"]);
            let trial = stored.fields.trial.as_ref().or(shown_trial);
            trial
                .into_iter()
                .chain([stored.fields.get(VERSION)])
                .map(move |version| (key, version))
        });
        stored.chain(self.project.bodies())
    }

    /// Builds the units, and makes the items with routing differences their members.
    pub(super) fn group(&self, items: &mut [Item]) -> Vec<Unit> {
        let neighbours = self.neighbours(items);
        let mut units = Vec::new();
        let mut unit_by_topic = BTreeMap::new();
        let mut items_by_unit = BTreeMap::<usize, Vec<&mut Item>>::new();

        for item in items {
            if !item.has_routing_difference() && item.membership.is_none() {
                continue;
            }
            let Some(topic) = topic_of(&item.key) else {
                continue;
            };

            if !unit_by_topic.contains_key(&topic) {
                let topics = connected(&neighbours, &topic);
                unit_by_topic.extend(topics.iter().map(|topic| (topic.clone(), units.len())));
                units.push(Unit {
                    after: self.state.newest_change(topic.account.as_ref()),
                    account: topic.account.clone(),
                    topics,
                    ..Unit::default()
                });
            }
            items_by_unit
                .entry(unit_by_topic[&topic])
                .or_default()
                .push(item);
        }

        for (key, number) in self.state.closing_changes() {
            if let Some(index) = topic_of(key).and_then(|topic| unit_by_topic.get(&topic)) {
                units[*index].closing.insert(number);
            }
        }
        for (index, items) in items_by_unit {
            self.assign_members(&mut units[index], index, items);
        }
        units
    }

    /// Maps each topic to those that a subscription, an unpromoted change or a new table connects
    /// it with.
    fn neighbours(&self, items: &[Item]) -> BTreeMap<Key, Vec<Key>> {
        let mut edges = lookups::linked_topics(items);
        for (key, version) in self
            .all_versions()
            .filter(|(key, _)| key.kind == SUBSCRIPTIONS)
        {
            for name in destinations(version).filter_map(|to| to["topic"].as_str()) {
                let destination = Key::new(key.account.as_deref(), TOPICS, name);
                edges.extend(topic_of(key).map(|source| (source, destination)));
            }
        }

        let mut first_topics = BTreeMap::new();
        for (key, stored) in &self.state.resources {
            if let Some((member, topic)) = stored.membership.as_ref().zip(topic_of(key)) {
                let change = (&key.account, member.number);
                let first = first_topics.entry(change).or_insert_with(|| topic.clone());
                edges.push((first.clone(), topic));
            }
        }

        let mut neighbours = BTreeMap::<Key, Vec<Key>>::new();
        for (one, other) in edges {
            neighbours
                .entry(one.clone())
                .or_default()
                .push(other.clone());
            neighbours.entry(other).or_default().push(one);
        }
        neighbours
    }

    /// Decides whether a unit is the change of an earlier apply, or a new one. A new one includes
    /// every difference on its topics, because a part of the file would be a mixture.
    fn assign_members(&self, unit: &mut Unit, index: usize, mut items: Vec<&mut Item>) {
        let pending = items
            .iter()
            .filter(|item| item.merge.version_state.is_some());
        let earlier_change = pending.filter_map(|item| item.unpromoted_change()).max();
        let is_news = |item: &&mut Item| match &item.membership {
            _ if item.merge.version_state.is_some() => item.writes_routing(),
            _ if earlier_change.is_some() && self.waits_for_promotion(item) => false,
            _ if item.has_routing_difference() => true,
            // The file no longer asks for this part of the earlier change.
            Some(member) => {
                member.state == ChangeState::Running || Some(member.number) == earlier_change
            }
            None => false,
        };

        if items.iter().any(is_news) {
            let repeats = self.find_repeats(&items);
            for item in &mut items {
                let trial = item
                    .membership
                    .as_ref()
                    .filter(|member| member.state == ChangeState::Running);
                if let Some(trial) = trial {
                    unit.replaces.insert(trial.number);
                    item.is_replaced = true;
                }
                compare::write_again(item, self.project.resources.get(&item.key));
                repeats.mark(item);
            }
        } else if earlier_change.is_some() {
            unit.existing = earlier_change;
        } else {
            // At most deployments are open, which are followed one by one.
            return;
        }

        for item in items
            .into_iter()
            .filter(|item| item.has_routing_difference())
        {
            let waits = unit.existing.is_some() && item.merge.version_state.is_none();
            item.role = Some(if waits {
                Role::Dependent(index)
            } else {
                Role::Member(index)
            });
        }
    }

    /// Returns whether an item's write could not be part of a trial, since it cannot be undone.
    fn waits_for_promotion(&self, item: &Item) -> bool {
        let resource = self.project.resources.get(&item.key);
        let options = resource.and_then(|resource| resource.rollout.options());
        let takes_over_state = options.is_some_and(RolloutOptions::takes_over_state);
        item.membership.is_none()
            && (item.starts_cursor() || (takes_over_state && item.merge.writes(VERSION)))
    }
}

fn connected(neighbours: &BTreeMap<Key, Vec<Key>>, start: &Key) -> BTreeSet<Key> {
    let mut reached = BTreeSet::new();
    let mut pending = vec![start];
    while let Some(topic) = pending.pop() {
        if reached.insert(topic.clone()) {
            pending.extend(neighbours.get(topic).into_iter().flatten());
        }
    }
    reached
}

/// Joins the units of an account that only add resources, so that a first apply is one change.
pub(super) fn join_additions(items: &mut [Item], units: &mut [Unit]) {
    let mut only_adds = vec![true; units.len()];
    for item in items.iter() {
        if let Some(index) = item.member_of() {
            only_adds[index] &= item.action == Action::Create;
        }
    }

    let mut first_by_account = BTreeMap::new();
    let mut targets = BTreeMap::new();
    for index in 0..units.len() {
        let unit = &mut units[index];
        let is_free =
            unit.replaces.is_empty() && unit.closing.is_empty() && unit.hand_over.is_empty();
        if !only_adds[index] || !is_free || unit.strategy.is_none() {
            continue;
        }
        let first = *first_by_account
            .entry(unit.account.clone())
            .or_insert(index);
        if first != index {
            let Unit {
                topics, verdicts, ..
            } = std::mem::take(unit);
            units[first].verdicts.extend(verdicts);
            units[first].topics.extend(topics);
            targets.insert(index, first);
        }
    }

    for item in items {
        if let Some(Role::Member(index) | Role::Dependent(index)) = &mut item.role {
            *index = *targets.get(index).unwrap_or(index);
        }
    }
}

/// Postpones the resources that need the new routing: new links and schedules on its topics,
/// changed outbound links, and whatever refers to a topic that it adds.
pub(super) fn assign_dependents(items: &mut [Item], units: &[Unit]) {
    let mut unit_by_topic = BTreeMap::new();
    for (index, unit) in units.iter().enumerate() {
        if unit.strategy.is_some() || unit.existing.is_some() {
            unit_by_topic.extend(unit.topics.iter().map(|topic| (topic, index)));
        }
    }
    let members = items.iter().filter(|item| item.member_of().is_some());
    let added = members.filter(|item| item.current.is_none());
    let added = BTreeSet::from_iter(added.map(|item| item.key.clone()));

    let mut notifier_roles = BTreeMap::new();
    let written = items
        .iter_mut()
        .filter(|item| matches!(item.action, Action::Create | Action::Change));
    for item in written.filter(|item| item.role.is_none()) {
        let key = |kind: &str, name: &str| Key::new(item.key.account.as_deref(), kind, name);
        if item.key.kind == "alarms" {
            let mut names = item.result.get("notify").as_array().into_iter().flatten();
            let role = names.find_map(|name| notifier_roles.get(&key("notifiers", name.as_str()?)));
            item.role = role.copied();
        }
        let Some(topic) = referred_topic(item).map(|name| key(TOPICS, name)) else {
            continue;
        };
        let Some(&index) = unit_by_topic.get(&topic) else {
            continue;
        };

        item.role = match item.key.kind.as_str() {
            "topic_policies" => added.contains(&topic).then_some(Role::Policy(index)),
            _ if added.contains(&topic) => Some(Role::Dependent(index)),
            "notifiers" => None,
            _ => (item.action == Action::Create || changes_link(item))
                .then_some(Role::Dependent(index)),
        };
        notifier_roles.extend(item.role.map(|role| (item.key.clone(), role)));
    }
}

/// Returns whether an item changes what an outbound link sends.
pub(super) fn changes_link(item: &Item) -> bool {
    item.key.kind == "links"
        && source_topic(&item.key, &item.result).is_some()
        && (item.merge.writes("filter") || item.merge.writes("plugins"))
}

/// Returns the name of the topic that a resource outside of the routing will refer to.
fn referred_topic(item: &Item) -> Option<&str> {
    match item.key.kind.as_str() {
        "topic_policies" => Some(&item.key.name),
        "schedules" => item.result.get("to")["topic"].as_str(),
        "links" => item.result.get("local")["topic"].as_str(),
        "notifiers" => item.result.get("topic").as_str(),
        _ => None,
    }
}
