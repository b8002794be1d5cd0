//! Topics and subscriptions as one side of a change has them, and the paths between them.
//!
//! `other_side_of` selects the side: `None` for the one in force, or else the number of a change.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Catalog, ProjectRecord, RoutingChange, Subscription, Topic};
use crate::base::id::{QueueId, Revision, SubscriptionId};
use crate::base::name::Name;
use crate::config::routing::DestinationRef;
use crate::rollout::change::{ChangeState, MemberConfig, MemberName, Membership, Rules};

/// A topic or subscription as the catalog stores it.
#[derive(Clone, Debug)]
pub struct StoredMember {
    /// Its id, which for a topic is its admission id.
    pub id: SubscriptionId,
    /// Its `ETag`.
    pub version: Revision,
    /// Its configuration.
    pub config: MemberConfig,
    /// The project that manages it.
    pub project: Option<Arc<ProjectRecord>>,
    /// Its part in a change.
    pub membership: Option<Arc<Membership>>,
}

impl StoredMember {
    /// Its rules in force; `None` if it is dormant.
    #[must_use]
    pub fn rules(&self) -> Option<Rules> {
        let is_dormant = self
            .membership
            .as_ref()
            .is_some_and(|member| member.is_dormant);
        (!is_dormant).then(|| self.config.rules())
    }
}

/// Returns the rules that replace the stored ones on the selected side.
fn replacing_rules(member: &Membership, other_side_of: Option<u64>) -> Option<&Rules> {
    if other_side_of != Some(member.change) {
        return None;
    }
    member.other_rules()
}

impl Subscription {
    /// Whether it is absent from the routing in force.
    #[must_use]
    pub fn is_dormant(&self) -> bool {
        self.membership
            .as_ref()
            .is_some_and(|member| member.is_dormant)
    }

    /// The number of the open change of which it is a member.
    #[must_use]
    pub fn open_change(&self) -> Option<u64> {
        let member = self.membership.as_ref()?;
        member.is_open().then_some(member.change)
    }

    /// The subscription on one side, if it exists there.
    #[must_use]
    pub fn on_side(self: &Arc<Self>, other_side_of: Option<u64>) -> Option<Arc<Self>> {
        let Some(member) = &self.membership else {
            return Some(Arc::clone(self));
        };
        if !member.exists(other_side_of) {
            return None;
        }
        let rules = replacing_rules(member, other_side_of);
        if rules.is_none() && !member.is_on_trial() {
            return Some(Arc::clone(self));
        }

        let mut side = Self::clone(self);
        side.settings.config.canary = None;
        side.versions.trial = None;
        if let Some(rules) = rules {
            rules.apply_to_subscription(&mut side.settings.config);
            let number = side.versions.number_of(&rules.version);
            side.versions.baseline = number.unwrap_or(side.versions.baseline);
        }
        Some(Arc::new(side))
    }
}

impl Topic {
    /// Whether it exists on one side.
    #[must_use]
    pub fn exists(&self, other_side_of: Option<u64>) -> bool {
        self.membership
            .as_ref()
            .is_none_or(|member| member.exists(other_side_of))
    }

    /// Whether it is absent from the routing in force.
    #[must_use]
    pub fn is_dormant(&self) -> bool {
        !self.exists(None)
    }

    /// Whether its own rules are on trial in a change.
    #[must_use]
    pub fn is_on_trial(&self) -> bool {
        self.membership
            .as_ref()
            .is_some_and(|member| member.is_on_trial())
    }

    /// The topic as it accepts events on one side. Only a trial has two such sides.
    #[must_use]
    pub fn on_side(self: &Arc<Self>, other_side_of: Option<u64>) -> Arc<Self> {
        let member = match &self.membership {
            Some(member) if self.is_on_trial() => member,
            _ => return Arc::clone(self),
        };

        let mut side = Self::clone(self);
        side.settings.config.admission_canary = None;
        side.deployments.clear();
        if let Some(rules) = replacing_rules(member, other_side_of) {
            rules.apply_to_topic(&mut side.settings.config);
            // Caches go by the id and the version, which the two sides share.
            side.is_other_side = true;
        }
        Arc::new(side)
    }
}

impl Catalog {
    /// Looks up a topic or subscription, also a dormant one.
    #[must_use]
    pub fn member(&self, name: &MemberName) -> Option<StoredMember> {
        let route = self.topics.get(&name.topic)?;
        let Some(subscription) = &name.subscription else {
            let settings = &route.topic.settings;
            return Some(StoredMember {
                id: route.topic.admission_id(),
                version: settings.version,
                config: MemberConfig::Topic(Box::new(settings.config.clone())),
                project: settings.project.clone(),
                membership: route.topic.membership.clone(),
            });
        };

        let subscription = route.subscriptions.get(subscription)?;
        let settings = &subscription.settings;
        Some(StoredMember {
            id: subscription.id,
            version: settings.version,
            config: MemberConfig::Subscription(Box::new(settings.config.clone())),
            project: settings.project.clone(),
            membership: subscription.membership.clone(),
        })
    }

    /// These topics, and all that lead to them on any side. Needs the whole catalog.
    pub fn upstream<'c>(&'c self, topics: impl Iterator<Item = &'c Name>) -> BTreeSet<&'c Name> {
        let mut pending = Vec::from_iter(topics);
        let mut reached = BTreeSet::new();
        while let Some(topic) = pending.pop() {
            if reached.insert(topic) {
                pending.extend(self.uses.leading_to(topic));
            }
        }
        reached
    }

    /// The topics whose subscriptions get the output of these resources, on any side.
    pub fn downstream<'n>(&self, members: impl Iterator<Item = &'n MemberName>) -> BTreeSet<&Name> {
        let mut pending = Vec::new();
        for member in members {
            let Some(route) = self.topics.get(&member.topic) else {
                continue;
            };
            match member
                .subscription
                .as_ref()
                .map(|name| route.subscriptions.get(name))
            {
                None => pending.push(DestinationRef::Topic(&route.topic.name)),
                Some(Some(subscription)) => pending.extend(subscription.destinations_in_use()),
                Some(None) => {}
            }
        }

        let mut reached = BTreeSet::new();
        while let Some(destination) = pending.pop() {
            if let DestinationRef::Topic(topic) = destination
                && reached.insert(topic)
                && let Some(route) = self.topics.get(topic)
            {
                for subscription in route.subscriptions.values() {
                    pending.extend(subscription.destinations_in_use());
                }
            }
        }
        reached
    }

    /// The queues to which a topic leads on one side. Needs the whole catalog.
    #[must_use]
    pub fn queues_behind(&self, topic: &Name, other_side_of: Option<u64>) -> BTreeSet<QueueId> {
        let mut pending = vec![topic.clone()];
        let mut visited = BTreeSet::new();
        let mut queues = BTreeSet::new();

        while let Some(topic) = pending.pop() {
            let Some(route) = self.topics.get(&topic) else {
                continue;
            };
            if !visited.insert(topic) {
                continue;
            }

            let stored = route.subscriptions.values();
            for subscription in stored.filter_map(|stored| stored.on_side(other_side_of)) {
                for (_, destination) in subscription.settings.config.to.iter() {
                    match destination {
                        DestinationRef::Topic(name) => pending.push(name.clone()),
                        DestinationRef::Queue(name) => {
                            queues.extend(self.queues.get(name).map(|queue| queue.id));
                        }
                    }
                }
            }
        }
        queues
    }

    /// Returns whether two changes have a member in common, or one has a member behind a member of
    /// the other. Needs the whole catalog.
    #[must_use]
    pub fn share_a_path(&self, one: &RoutingChange, other: &RoutingChange) -> bool {
        let leads_to = |first: &RoutingChange, second: &RoutingChange| {
            let names = BTreeSet::from_iter(first.members.values().map(|member| &member.name));
            let downstream = self.downstream(names.iter().copied());
            let mut later_names = second.members.values().map(|member| &member.name);
            later_names.any(|name| names.contains(name) || downstream.contains(&name.topic))
        };
        leads_to(one, other) || leads_to(other, one)
    }

    /// The rolled-back changes that a promoted one tries again, newest first: those on its paths
    /// since its members were last changed, if they have its project or one of its members. Needs
    /// the whole catalog.
    #[must_use]
    pub fn attempts_before(&self, change: &RoutingChange) -> Vec<&Arc<RoutingChange>> {
        let mut attempts = Vec::new();
        if change.state != ChangeState::Promoted {
            return attempts;
        }

        let changes = self.changes.of(change.account);
        for earlier in changes.filter(|other| other.number < change.number) {
            let shares_member = change.shares_a_member(earlier);
            if earlier.state == ChangeState::Promoted && shares_member {
                break;
            }

            let is_related = || {
                shares_member
                    || (earlier.project == change.project && self.share_a_path(earlier, change))
            };
            if earlier.state == ChangeState::RolledBack && is_related() {
                attempts.push(earlier);
            }
        }
        attempts
    }
}
