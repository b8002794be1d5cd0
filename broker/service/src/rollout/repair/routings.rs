//! Rehearses events under routings of the past, and under mixtures of them.

use std::collections::HashMap;
use std::sync::Arc;

use millrace_model::catalog::{Partitioning, Queue, Subscription, TopicRoute, Versioned};
use millrace_model::config::pipeline::PluginBinding;
use millrace_model::config::routing::DestinationRef;
use millrace_model::rollout::change::Rules;
use millrace_model::{Catalog, Event, Name, Plan, QueueConfig, QueueId, Timestamp, TopicId};

use super::history::{Role, Timeline};
use super::scope::{Members, Scope};
use crate::messaging::plugin_state::is_stateful;
use crate::rollout::rehearse::rehearsal::sides::{isolate, mute};
use crate::rollout::rehearse::rehearsal::{Batch, Rehearsal};
use crate::{Context, ServiceError};

/// Most routings whose plugin instances one step keeps.
const REHEARSALS_MAX: usize = 64;

/// What a subscription does in a routing.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Slot {
    Absent,
    Runs(usize),
    /// The version has only its filter, and delivers nothing.
    Muted(usize),
}

/// A slot for each subscription of the history.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Routing(pub(super) Vec<Slot>);

impl Routing {
    pub(super) fn version(&self, subscription: usize) -> Option<usize> {
        match self.0[subscription] {
            Slot::Absent => None,
            Slot::Runs(version) | Slot::Muted(version) => Some(version),
        }
    }

    pub(super) fn has(&self, members: &Members) -> bool {
        let mut members = members.iter();
        members.all(|(subscription, version)| self.version(*subscription) == *version)
    }

    /// Returns the same routing with these versions of some subscriptions.
    pub(super) fn with(&self, members: &Members) -> Self {
        let mut routing = self.clone();
        for (subscription, version) in members {
            routing.0[*subscription] = version.map_or(Slot::Absent, Slot::Runs);
        }
        routing
    }
}

/// A version, ready to be rehearsed.
pub(super) struct Runnable {
    pub(super) subscription: Arc<Subscription>,
    /// Whether a plugin or table of it was deleted, so that it runs another one or none.
    pub(super) is_stand_in: bool,
    /// Whether it has a state, or may have had one. It then never runs.
    pub(super) is_stateful: bool,
    can_run: bool,
}

impl Runnable {
    fn new(catalog: &Catalog, timeline: &Timeline, version: usize) -> Self {
        let mut rules = timeline.versions[version].clone();
        let mut is_stand_in = false;
        for stage in rules.version.stages.iter_mut() {
            if catalog.check_stage_exists(stage).is_err() {
                is_stand_in = true;
                replace_deleted(catalog, stage);
            }
        }

        let stages = &rules.version.stages[..];
        let mut checks = stages.iter().map(|stage| catalog.check_stage_exists(stage));
        let is_complete = checks.all(|check| check.is_ok());
        let lacks_plugin =
            |stage: &PluginBinding| catalog.plugin(&stage.name, &stage.version).is_none();
        let is_stateful = is_stateful(catalog, stages)
            || (timeline.template.is_asynchronous() && stages.iter().any(lacks_plugin));

        let mut subscription = timeline.template.clone();
        rules.apply_to_subscription(&mut subscription.settings.config);
        Self {
            subscription: Arc::new(subscription),
            is_stand_in,
            is_stateful,
            can_run: is_complete && !is_stateful && timeline.role != Role::Sibling,
        }
    }

    fn muted(&self) -> Arc<Subscription> {
        let mut subscription = Subscription::clone(&self.subscription);
        mute(&mut subscription.settings.config);
        Arc::new(subscription)
    }
}

/// Gives a stage the oldest kept version of each plugin or table that was deleted.
fn replace_deleted(catalog: &Catalog, stage: &mut PluginBinding) {
    if catalog.plugin(&stage.name, &stage.version).is_none() {
        let kept = catalog.plugins.values();
        let kept = kept.filter(|plugin| plugin.name == stage.name);
        if let Some(oldest) = kept.min_by_key(|plugin| plugin.uploaded_at) {
            stage.version.clone_from(&oldest.version);
        }
    }

    let account = stage.name.account().unwrap_or_default();
    for (name, version) in &mut stage.lookups {
        let name = name.full(account);
        if !catalog
            .lookups
            .contains_key(&(name.clone(), version.clone()))
        {
            let kept = catalog.lookups.values().filter(|table| table.name == name);
            if let Some(oldest) = kept.min_by_key(|table| table.uploaded_at) {
                version.clone_from(&oldest.version);
            }
        }
    }
}

/// The rehearsals of one topic's events.
pub(super) struct Routings<'r> {
    context: &'r Context,
    topic: &'r Name,
    timelines: &'r [Timeline],
    /// Has every queue and topic that a version names, and no subscription on those topics.
    empty: Catalog,
    /// By subscription and version.
    pub(super) runnables: Vec<Vec<Runnable>>,
    rehearsals: HashMap<Routing, Rehearsal>,
}

impl<'r> Routings<'r> {
    pub(super) fn new(context: &'r Context, scope: &'r Scope, route: &'r TopicRoute) -> Self {
        let timelines = &scope.history.timelines[..];
        let runnables = timelines.iter().map(|timeline| {
            let versions = 0..timeline.versions.len();
            Vec::from_iter(versions.map(|version| Runnable::new(&scope.catalog, timeline, version)))
        });
        Self {
            context,
            topic: &route.topic.name,
            timelines,
            empty: empty_catalog(scope, route),
            runnables: runnables.collect(),
            rehearsals: HashMap::new(),
        }
    }

    /// Returns whether one of these versions needs a plugin or table that was deleted.
    pub(super) fn has_stand_in(&self, members: &Members) -> bool {
        members.iter().any(|(subscription, version)| {
            version.is_some_and(|version| self.runnables[*subscription][version].is_stand_in)
        })
    }

    /// Plans an event as a publish and the cursors would, at the time `at`.
    pub(super) async fn plan(
        &mut self,
        routing: &Routing,
        event: &Event,
        at: Timestamp,
    ) -> Result<Vec<Plan>, ServiceError> {
        if !self.rehearsals.contains_key(routing) {
            if self.rehearsals.len() >= REHEARSALS_MAX {
                self.rehearsals.clear();
            }
            let rehearsal = Rehearsal::silent(self.context, Arc::new(self.catalog(routing)));
            self.rehearsals.insert(routing.clone(), rehearsal);
        }

        let rehearsal = self.rehearsals.get_mut(routing).expect("it was added");
        let batch = Batch::of_one(self.topic, event, at);
        let delivers = |cursor: &Subscription| cursor.settings.config.to.iter().next().is_some();
        rehearsal.plan_with_cursors(batch, delivers).await
    }

    fn catalog(&self, routing: &Routing) -> Catalog {
        let mut catalog = self.empty.clone();
        for (index, slot) in routing.0.iter().enumerate() {
            let runnables = &self.runnables[index];
            let subscription = match *slot {
                Slot::Absent => continue,
                Slot::Runs(version) if runnables[version].can_run => {
                    Arc::clone(&runnables[version].subscription)
                }
                Slot::Runs(version) | Slot::Muted(version) => runnables[version].muted(),
            };

            let route = catalog.topics.get_mut(&self.timelines[index].name.topic);
            let route = Arc::make_mut(route.expect("the catalog has all topics"));
            let name = subscription.name.clone();
            route.subscriptions.insert(name, subscription);
        }
        catalog
    }
}

/// Removes the subscriptions that a rehearsal could meet, and adds what has been deleted.
fn empty_catalog(scope: &Scope, entry: &TopicRoute) -> Catalog {
    let mut catalog = Catalog::clone(&scope.catalog);
    let mut topics = vec![&entry.topic.name];
    for timeline in &scope.history.timelines {
        topics.push(&timeline.name.topic);
        for destination in timeline.versions.iter().flat_map(Rules::destinations) {
            match destination {
                DestinationRef::Topic(name) => topics.push(name),
                DestinationRef::Queue(name) if catalog.queues.contains_key(name) => {}
                DestinationRef::Queue(name) => {
                    let queue = stand_in_queue(name, entry, catalog.queues.len());
                    catalog.queues.insert(name.clone(), Arc::new(queue));
                }
            }
        }
    }

    topics.sort();
    topics.dedup();
    for (index, name) in (1..).zip(topics) {
        let stored = scope.catalog.topics.get(name);
        let mut route = stored.map_or(entry, |route| route).clone();
        isolate(&mut route);
        if stored.is_none() {
            let topic = Arc::make_mut(&mut route.topic);
            let former_id = scope.history.deleted_topics.get(name).copied();
            topic.id = former_id.unwrap_or(TopicId(u32::MAX / 2 - index));
            topic.name = name.clone();
            topic.policy = None;
        }
        catalog.topics.insert(name.clone(), Arc::new(route));
    }
    catalog
}

/// Makes a queue in place of a deleted one, with an id that no real queue has.
fn stand_in_queue(name: &Name, entry: &TopicRoute, number: usize) -> Queue {
    let settings = &entry.topic.settings;
    Queue {
        id: QueueId(u32::MAX - 1 - u32::try_from(number).expect("queues are limited")),
        group: entry.topic.group,
        name: name.clone(),
        settings: Versioned {
            version: settings.version,
            created_at: settings.created_at,
            updated_at: settings.created_at,
            config: QueueConfig::default(),
            project: None,
        },
        moving: None,
        left: Vec::new(),
        policy: None,
        partitioning: Partitioning::default(),
        tracked_since: None,
        owner: None,
    }
}
