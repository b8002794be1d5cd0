//! Finds the routing changes of a plan, and those among them that one event can meet.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::Planner;
use super::selection::Selection;
use super::upstream::Upstream;
use crate::config::fields::{Fields, VERSION};
use crate::config::key::Key;
use crate::config::listing::{SUBSCRIPTIONS, TOPICS};
use crate::config::project::item::{Action, Item};
use crate::config::project::strategy::COUPLED;
use crate::input::stages;

/// A version, with its parsed filter.
pub(super) struct Side {
    pub(super) version: Value,
    pub(super) selection: Selection,
}

/// A change in how a topic, subscription or outbound link treats events.
pub(super) struct RoutingChange {
    /// The index of its item in the plan.
    pub(super) item: usize,
    /// The topic whose events it gets.
    pub(super) topic: Key,
    /// `None` for a creation.
    pub(super) before: Option<Side>,
    /// `None` for a deletion.
    pub(super) after: Option<Side>,
    /// False for a version that an earlier apply has deployed, and that is not in force.
    pub(super) is_written: bool,
}

/// The topics and subscriptions through which events reach a topic.
pub(super) struct Paths {
    pub(super) today: BTreeSet<Key>,
    /// Those of today, and those that the file adds.
    pub(super) ever: BTreeSet<Key>,
}

/// The routing changes of a plan.
pub(super) struct Routing {
    pub(super) changes: Vec<RoutingChange>,
    /// For the topic of each change.
    pub(super) paths: BTreeMap<Key, Paths>,
}

impl Planner<'_> {
    pub(super) fn routing(&self, items: &[Item]) -> Routing {
        let stored = self.state.resources.iter();
        let in_force = stored
            .clone()
            .map(|(key, resource)| (key, resource.fields.get(VERSION)));
        let on_trial =
            stored.filter_map(|(key, resource)| Some((key, resource.fields.trial.as_ref()?)));
        let running = in_force.chain(on_trial);
        let today = Upstream::new(running.clone());
        let ever = Upstream::new(running.chain(self.project.bodies()));

        let changes = Vec::from_iter(items.iter().enumerate().filter_map(RoutingChange::new));
        let mut paths = BTreeMap::new();
        for RoutingChange { topic, .. } in &changes {
            paths.entry(topic.clone()).or_insert_with(|| Paths {
                today: today.of([topic.clone()]),
                ever: ever.of([topic.clone()]),
            });
        }
        Routing { changes, paths }
    }
}

impl Routing {
    /// Returns the change that the item at this index makes.
    pub(super) fn of_item(&self, index: usize) -> Option<&RoutingChange> {
        let position = self
            .changes
            .binary_search_by_key(&index, |change| change.item);
        Some(&self.changes[position.ok()?])
    }

    /// Returns the other changes that get events from one of the same topics as `change`.
    pub(super) fn connected<'r>(
        &'r self,
        change: &'r RoutingChange,
    ) -> impl Iterator<Item = &'r RoutingChange> {
        let sources = &self.paths[&change.topic].ever;
        self.changes.iter().filter(move |other| {
            other.item != change.item && !sources.is_disjoint(&self.paths[&other.topic].ever)
        })
    }

    /// Returns the other changes that an event of `change` can meet.
    pub(super) fn met_with<'r>(
        &'r self,
        change: &'r RoutingChange,
    ) -> impl Iterator<Item = &'r RoutingChange> {
        self.connected(change)
            .filter(|other| !change.excludes(other))
    }

    /// Returns whether events can meet some of the writes without the others. Mere additions, or
    /// mere deletions, take nothing over from each other.
    pub(super) fn can_mix(&self) -> bool {
        let written = || self.changes.iter().filter(|change| change.is_written);
        if written().all(|change| change.after.is_none()) {
            return false;
        }

        let mut existing = written().filter(|change| change.before.is_some());
        existing.any(|change| self.met_with(change).any(|other| other.is_written))
    }
}

impl RoutingChange {
    fn new((index, item): (usize, &Item)) -> Option<Self> {
        let current = item.current.as_ref().map(|stored| &stored.fields);
        let topic = source_topic(&item.key, current.unwrap_or(&item.result))?;
        let in_force = current.map(|fields| fields.get(VERSION).clone());
        let result = Some(item.result.get(VERSION).clone());
        let mut routing_fields = COUPLED.into_iter().chain([VERSION]);

        let (before, after) = match item.action {
            // A topic comes and goes with its subscriptions, which are changes of their own.
            Action::Create | Action::Delete if item.key.kind == TOPICS => return None,
            Action::Create => (None, result),
            Action::Delete => (in_force, None),
            _ if item.merge.version_state.is_some() => (in_force, item.wanted.version().cloned()),
            _ if routing_fields.any(|field| item.merge.writes(field)) => (in_force, result),
            _ if item.merge.ends_trial => (current?.trial_version(), result),
            _ => return None,
        };
        Some(Self {
            item: index,
            topic,
            before: before.map(Side::new),
            after: after.map(Side::new),
            is_written: item.merge.version_state.is_none(),
        })
    }

    /// Returns whether the change removes or alters plugins that have handled events so far.
    pub(super) fn replaces_stages(&self) -> bool {
        let [before, after] = self.stages();
        self.is_written && !before.is_empty() && before != after
    }

    /// Returns whether the change leaves fewer plugins than there were.
    pub(super) fn removes_stages(&self) -> bool {
        let [before, after] = self.stages();
        after.len() < before.len()
    }

    /// Returns whether the change edits the condition of a jq `select`.
    pub(super) fn changes_selects(&self) -> bool {
        let [before, after] = self.stages().map(selects);
        before != after
    }

    /// Returns the plugins before and after the change.
    fn stages(&self) -> [&[Value]; 2] {
        [&self.before, &self.after].map(|side| match side {
            Some(side) => stages::listed_in(&side.version),
            None => &[],
        })
    }

    fn selections(&self) -> impl Iterator<Item = &Selection> {
        let sides = self.before.iter().chain(&self.after);
        sides.map(|side| &side.selection)
    }

    /// Returns whether the two are siblings whose filters share no event, before or after.
    fn excludes(&self, other: &Self) -> bool {
        let excludes_other =
            |own: &Selection| other.selections().all(|theirs| own.excludes(theirs));
        self.topic == other.topic && self.selections().all(excludes_other)
    }
}

impl Side {
    fn new(version: Value) -> Self {
        Self {
            selection: Selection::new(&version["filter"]),
            version,
        }
    }
}

/// Returns the text of each `select` in the stages' expressions, up to its closing parenthesis.
fn selects(stages: &[Value]) -> Vec<&str> {
    let mut conditions = Vec::new();
    for stage in stages {
        let expression = stage["config"]["expression"].as_str().unwrap_or_default();
        for rest in expression.split("select(").skip(1) {
            let mut depth = 1;
            let end = rest.find(|character| {
                match character {
                    '(' => depth += 1,
                    ')' => depth -= 1,
                    _ => {}
                }
                depth == 0
            });
            conditions.push(&rest[..end.unwrap_or(rest.len())]);
        }
    }
    conditions
}

/// Returns the topic whose events a topic, subscription or outbound link handles.
pub(super) fn source_topic(key: &Key, fields: &Fields) -> Option<Key> {
    let name = match key.kind.as_str() {
        TOPICS => &key.name,
        SUBSCRIPTIONS => key.name.split_once('/')?.0,
        "links" if fields.get("direction") == "outbound" => {
            fields.get("local")["topic"].as_str()?
        }
        _ => return None,
    };
    Some(Key::new(key.account.as_deref(), TOPICS, name))
}
