//! The two sides of a change as plain catalogs, and the subscriptions that the change concerns.
//! All names are full names.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_model::catalog::{ChangeMember, RoutingChange, Subscription, TopicRoute, Versioned};
use millrace_model::config::admission::Admission;
use millrace_model::config::routing::{DestinationRef, Destinations};
use millrace_model::config::subscription::OnFailure;
use millrace_model::jobs::cursor::Run;
use millrace_model::rollout::change::{MemberConfig, MemberName, Side};
use millrace_model::rollout::version::Versions;
use millrace_model::{
    Account, Catalog, Name, Pipeline, QueueId, SubscriptionConfig, SubscriptionId,
};

use crate::messaging::plugin_state::is_stateful;

pub(in crate::rollout) struct Sides {
    pub(in crate::rollout) account: Account,
    /// The old and the new routing. Around the members, they have no trial and nothing dormant.
    pub(in crate::rollout) catalogs: [Arc<Catalog>; 2],
    /// The members by id, which for a topic is its admission id.
    pub(in crate::rollout) members: BTreeMap<SubscriptionId, MemberName>,
    /// The topics whose events can reach a member, also those of other accounts.
    pub(in crate::rollout) entries: BTreeSet<Name>,
    /// All subscriptions that those events can meet.
    pub(in crate::rollout) names: BTreeMap<SubscriptionId, MemberName>,
    /// Those whose outputs can differ between the sides.
    pub(in crate::rollout) affected: BTreeSet<SubscriptionId>,
    /// The queues to which these deliver.
    pub(in crate::rollout) queues: BTreeSet<QueueId>,
    /// The subscriptions that are affected, or lead to one that is or to one of `queues`.
    pub(in crate::rollout) needed: BTreeSet<SubscriptionId>,
}

impl Sides {
    /// `members` says of each member whether the new side has it, as `planned` shows it.
    pub(in crate::rollout) fn of_plan(
        account: Account,
        current: &Catalog,
        planned: &Catalog,
        members: &[(MemberName, bool)],
    ) -> Self {
        let mut new = planned.clone();
        for (name, exists) in members {
            set_existence(&mut new, name, *exists);
        }
        Self::new(
            account,
            [current.clone(), new],
            members.iter().map(|(name, _)| name).collect(),
        )
    }

    /// Puts each side of a stored change into today's catalog.
    pub(in crate::rollout) fn of_change(current: &Catalog, change: &RoutingChange) -> Self {
        let catalogs = [Side::Old, Side::New].map(|side| {
            let mut catalog = current.clone();
            for (id, member) in change.members.iter() {
                restore(&mut catalog, *id, member, side);
                set_existence(&mut catalog, &member.name, member.on(side).is_some());
            }
            catalog
        });
        Self::new(
            change.account,
            catalogs,
            change.members.values().map(|member| &member.name).collect(),
        )
    }

    fn new(account: Account, mut catalogs: [Catalog; 2], members: Vec<&MemberName>) -> Self {
        let mut entries = BTreeSet::new();
        for catalog in &catalogs {
            let topics = members.iter().map(|member| &member.topic);
            entries.extend(catalog.upstream(topics).into_iter().cloned());
        }

        let mut names = BTreeMap::new();
        for catalog in &mut catalogs {
            flatten(catalog, account, &entries, &mut names);
        }

        let members = members.into_iter().filter_map(|name| {
            let stored = catalogs.iter().find_map(|catalog| catalog.member(name))?;
            Some((stored.id, name.clone()))
        });
        let mut sides = Self {
            account,
            members: members.collect(),
            catalogs: catalogs.map(Arc::new),
            entries,
            names,
            affected: BTreeSet::new(),
            queues: BTreeSet::new(),
            needed: BTreeSet::new(),
        };
        sides.affected = sides.find_affected();
        sides.queues = sides
            .affected
            .iter()
            .flat_map(|id| sides.queues_of(*id))
            .collect();
        sides.needed = sides.find_needed();
        sides
    }

    /// Returns a subscription on each side that has it, with that side's catalog.
    pub(in crate::rollout) fn versions(
        &self,
        id: SubscriptionId,
    ) -> impl Iterator<Item = (&Catalog, &Arc<Subscription>)> {
        self.catalogs.iter().filter_map(move |catalog| {
            let name = self.names.get(&id)?;
            let route = catalog.topics.get(&name.topic)?;
            Some((
                &**catalog,
                route.subscriptions.get(name.subscription.as_ref()?)?,
            ))
        })
    }

    pub(in crate::rollout) fn is_stateful(&self, id: SubscriptionId) -> bool {
        self.versions(id)
            .any(|(catalog, version)| is_stateful(catalog, version.settings.config.stages()))
    }

    pub(in crate::rollout) fn is_own(&self, name: &Name) -> bool {
        name.account().unwrap_or_default() == self.account
    }

    /// Returns the topics to which a subscription delivers on either side.
    pub(in crate::rollout) fn topics_of(&self, id: SubscriptionId) -> impl Iterator<Item = &Name> {
        self.versions(id)
            .flat_map(|(_, version)| onward_topics(version))
    }

    /// Returns the queues to which a subscription delivers on either side.
    pub(in crate::rollout) fn queues_of(
        &self,
        id: SubscriptionId,
    ) -> impl Iterator<Item = QueueId> {
        self.versions(id)
            .flat_map(|(catalog, version)| direct_queues(catalog, version))
    }

    /// Returns the topics whose subscriptions get the output of a resource on either side.
    pub(in crate::rollout) fn below(&self, name: &MemberName) -> BTreeSet<&Name> {
        self.catalogs
            .iter()
            .flat_map(|catalog| catalog.downstream([name].into_iter()))
            .collect()
    }

    fn find_affected(&self) -> BTreeSet<SubscriptionId> {
        let member_topics = BTreeSet::from_iter(self.members.values().map(|name| &name.topic));
        let mut sources = BTreeSet::from_iter(self.members.values());
        for (id, name) in &self.names {
            let is_unmatched = self
                .versions(*id)
                .any(|(_, version)| version.settings.config.unmatched);
            if is_unmatched && member_topics.contains(&name.topic) {
                sources.insert(name);
            }
        }

        let mut below = BTreeSet::new();
        for catalog in &self.catalogs {
            below.extend(catalog.downstream(sources.iter().copied()));
        }
        let affected = self
            .names
            .iter()
            .filter(|(_, name)| sources.contains(name) || below.contains(&name.topic));
        affected.map(|(id, _)| *id).collect()
    }

    /// Extends the comparison to all subscriptions if one can newly refuse a publish, which takes
    /// the event from every queue.
    pub(in crate::rollout) fn with_refusals(mut self) -> Self {
        let can_refuse = |id: &SubscriptionId| {
            self.versions(*id)
                .any(|(_, version)| version.settings.config.on_failure == OnFailure::Reject)
        };
        if self.affected.iter().any(can_refuse) {
            self.needed = self.names.keys().copied().collect();
            self.queues = self
                .needed
                .iter()
                .flat_map(|id| self.queues_of(*id))
                .collect();
        }
        self
    }

    fn find_needed(&self) -> BTreeSet<SubscriptionId> {
        let shares_queue = |id: &SubscriptionId| {
            self.queues_of(*id)
                .any(|queue| self.queues.contains(&queue))
        };
        let mut needed = self.affected.clone();
        needed.extend(self.names.keys().copied().filter(shares_queue));

        let mut topics = BTreeSet::new();
        for catalog in &self.catalogs {
            topics.extend(catalog.upstream(needed.iter().map(|id| &self.names[id].topic)));
        }
        let leads_there =
            |id: &SubscriptionId| self.topics_of(*id).any(|topic| topics.contains(topic));
        needed.extend(self.names.keys().copied().filter(leads_there));
        needed
    }

    /// Returns whether a side refers to a queue, topic, plugin or lookup that no longer exists.
    pub(in crate::rollout) fn lacks_resource(&self) -> bool {
        let lacks = |catalog: &Catalog, name: &MemberName| {
            let Some(rules) = catalog.member(name).map(|stored| stored.config.rules()) else {
                return false;
            };
            let mut stages = rules.version.stages.iter();
            stages.any(|stage| catalog.check_stage_exists(stage).is_err())
                || rules.destinations().any(|destination| match destination {
                    DestinationRef::Queue(name) => {
                        self.is_own(name) && !catalog.queues.contains_key(name)
                    }
                    DestinationRef::Topic(name) => !catalog.topics.contains_key(name),
                })
        };
        self.members
            .values()
            .any(|name| self.catalogs.iter().any(|catalog| lacks(catalog, name)))
    }

    /// Returns one side without pauses. A subscription that does not `run` is muted.
    pub(in crate::rollout) fn unpaused(
        &self,
        side: Side,
        runs: impl Fn(SubscriptionId) -> bool,
    ) -> Arc<Catalog> {
        let mut catalog = Catalog::clone(&self.catalogs[side as usize]);
        for (id, name) in &self.names {
            let Some(stored) = subscription_mut(&mut catalog, name) else {
                continue;
            };
            if runs(*id) && !stored.settings.config.paused {
                continue;
            }

            let config = &mut Arc::make_mut(stored).settings.config;
            config.paused = false;
            if !runs(*id) {
                mute(config);
            }
        }
        Arc::new(catalog)
    }
}

pub(in crate::rollout) fn onward_topics(
    subscription: &Subscription,
) -> impl Iterator<Item = &Name> {
    subscription
        .settings
        .config
        .to
        .iter()
        .filter_map(|(_, destination)| match destination {
            DestinationRef::Topic(name) => Some(name),
            DestinationRef::Queue(_) => None,
        })
}

pub(in crate::rollout) fn direct_queues(
    catalog: &Catalog,
    subscription: &Subscription,
) -> impl Iterator<Item = QueueId> {
    subscription
        .settings
        .config
        .to
        .iter()
        .filter_map(|(_, destination)| match destination {
            DestinationRef::Queue(name) => Some(catalog.queues.get(name)?.id),
            DestinationRef::Topic(_) => None,
        })
}

fn route_mut<'c>(catalog: &'c mut Catalog, topic: &Name) -> Option<&'c mut TopicRoute> {
    catalog.topics.get_mut(topic).map(Arc::make_mut)
}

pub(in crate::rollout) fn subscription_mut<'c>(
    catalog: &'c mut Catalog,
    name: &MemberName,
) -> Option<&'c mut Arc<Subscription>> {
    route_mut(catalog, &name.topic)?
        .subscriptions
        .get_mut(name.subscription.as_ref()?)
}

/// Leaves a subscription only its filter, on which `unmatched` depends.
pub(in crate::rollout) fn mute(config: &mut SubscriptionConfig) {
    config.set_pipeline(Pipeline::default());
    config.to = Destinations::Destinations(BTreeMap::new());
    config.notification = None;
}

/// Takes a topic out of its change or trial, and removes its subscriptions.
pub(in crate::rollout) fn isolate(route: &mut TopicRoute) {
    route.subscriptions.clear();
    let topic = Arc::make_mut(&mut route.topic);
    topic.membership = None;
    topic.settings.config.admission_canary = None;
}

/// Returns the catalog in which `topic` has only this admission.
pub(in crate::rollout) fn with_admission(
    catalog: &Catalog,
    topic: &Name,
    stages: Pipeline,
) -> Arc<Catalog> {
    let mut catalog = catalog.clone();
    if let Some(route) = route_mut(&mut catalog, topic) {
        isolate(route);
        Arc::make_mut(&mut route.topic).settings.config.admission = Admission::of(stages);
    }
    Arc::new(catalog)
}

/// Returns the catalog in which the events of `topic` meet only this subscription.
pub(in crate::rollout) fn with_subscription(
    catalog: &Catalog,
    topic: &Name,
    subscription: &Arc<Subscription>,
) -> Arc<Catalog> {
    let mut catalog = catalog.clone();
    for name in onward_topics(subscription).chain([topic]) {
        if let Some(route) = route_mut(&mut catalog, name) {
            isolate(route);
        }
    }
    if let Some(route) = route_mut(&mut catalog, topic) {
        route
            .subscriptions
            .insert(subscription.name.clone(), Arc::clone(subscription));
    }
    Arc::new(catalog)
}

/// Removes a resource, or else wakes it if it is dormant.
fn set_existence(catalog: &mut Catalog, name: &MemberName, exists: bool) {
    let Some(route) = route_mut(catalog, &name.topic) else {
        return;
    };
    match (&name.subscription, exists) {
        (None, true) => Arc::make_mut(&mut route.topic).membership = None,
        (None, false) => drop(catalog.topics.remove(&name.topic)),
        (Some(name), false) => drop(route.subscriptions.remove(name)),
        (Some(name), true) => {
            if let Some(stored) = route.subscriptions.get_mut(name) {
                Arc::make_mut(stored).membership = None;
            }
        }
    }
}

/// Gives a member the rules of one side, and recreates it if it is a deleted subscription.
fn restore(catalog: &mut Catalog, id: SubscriptionId, member: &ChangeMember, side: Side) {
    let Some(rules) = member.on(side) else { return };
    let needs_cursor = is_stateful(catalog, &rules.version.stages);
    let Some(route) = route_mut(catalog, &member.name.topic) else {
        return;
    };
    let Some(name) = &member.name.subscription else {
        return rules.apply_to_topic(&mut Arc::make_mut(&mut route.topic).settings.config);
    };

    let settings = &route.topic.settings;
    let stored = route.subscriptions.entry(name.clone()).or_insert_with(|| {
        let config = match &member.removed {
            Some((MemberConfig::Subscription(config), _)) => *config.clone(),
            _ => serde_json::from_value(serde_json::json!({"to": rules.version.to}))
                .expect("only `to` has no default"),
        };
        Arc::new(Subscription {
            id,
            name: name.clone(),
            settings: Versioned {
                version: settings.version,
                created_at: settings.created_at,
                updated_at: settings.created_at,
                config,
                project: None,
            },
            deployments: Vec::new(),
            versions: Versions::default(),
            has_filter_of_format_3: false,
            membership: None,
            owner: None,
        })
    });

    let config = &mut Arc::make_mut(stored).settings.config;
    rules.apply_to_subscription(config);
    if needs_cursor {
        config.run = Run::FromEvents;
    }
}

/// Leaves each topic behind `entries` with only its routing in force, and adds its subscriptions to
/// `names`. Those of other accounts are removed, so that they never run.
pub(in crate::rollout) fn flatten(
    catalog: &mut Catalog,
    account: Account,
    entries: &BTreeSet<Name>,
    names: &mut BTreeMap<SubscriptionId, MemberName>,
) {
    let mut pending = Vec::from_iter(entries.iter().cloned());
    let mut visited = BTreeSet::new();

    while let Some(name) = pending.pop() {
        let Some(route) = route_mut(catalog, &name) else {
            continue;
        };
        if !visited.insert(name.clone()) {
            continue;
        }
        if route.topic.is_dormant() {
            catalog.topics.remove(&name);
            continue;
        }

        let topic = Arc::make_mut(&mut route.topic);
        topic.membership = None;
        topic.settings.config.admission_canary = None;

        for (subscription_name, mut subscription) in std::mem::take(&mut route.subscriptions) {
            if subscription.is_dormant() || name.account().unwrap_or_default() != account {
                continue;
            }
            let has_trial =
                subscription.membership.is_some() || subscription.settings.config.canary.is_some();
            if has_trial
                || subscription.is_asynchronous()
                || subscription.settings.config.fuel_per_second.is_some()
            {
                let plain = Arc::make_mut(&mut subscription);
                plain.membership = None;
                plain.versions = Versions::default();
                plain.settings.config.canary = None;
                plain.settings.config.fuel_per_second = None;
            }

            names.insert(
                subscription.id,
                MemberName::new(&name, Some(&subscription_name)),
            );
            pending.extend(onward_topics(&subscription).cloned());
            route.subscriptions.insert(subscription_name, subscription);
        }
    }
}
