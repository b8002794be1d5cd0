//! Gathers what the catalog knows of each subscription: its present state, its former ones, and the
//! changes of which it was a member.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::catalog::{ChangeMember, RoutingChange, Subscription};
use millrace_model::config::routing::DestinationRef;
use millrace_model::rollout::change::{MemberName, Rules};
use millrace_model::{Account, Catalog, Name, Revision, SubscriptionId, TopicId};

/// The `until` of a present subscription.
pub(super) const NEVER: Revision = Revision(u64::MAX);

/// A subscription as the catalog has stored it for a while.
pub(super) struct State<'c> {
    pub(super) subscription: &'c Subscription,
    pub(super) until: Revision,
    /// Whether it has the configurations of its plugins.
    pub(super) is_whole: bool,
}

#[derive(Default)]
pub(super) struct Known<'c> {
    /// Oldest first.
    pub(super) states: Vec<State<'c>>,
    /// Oldest first, each with the id that the subscription had in it.
    pub(super) changes: Vec<(&'c Arc<RoutingChange>, SubscriptionId, &'c ChangeMember)>,
}

impl<'c> Known<'c> {
    pub(super) fn present(&self) -> Option<&'c Subscription> {
        let last = self.states.last()?;
        (last.until == NEVER).then_some(last.subscription)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = SubscriptionId> {
        let stored = self.states.iter().map(|state| state.subscription.id);
        self.changes.iter().map(|(_, id, _)| *id).chain(stored)
    }

    pub(super) fn destinations(&self) -> impl Iterator<Item = DestinationRef<'_>> {
        let states = self.states.iter();
        let stored = states.flat_map(|state| state.subscription.destinations_in_use());
        stored.chain(self.sides().flat_map(Rules::destinations))
    }

    pub(super) fn was_unmatched(&self) -> bool {
        let mut configs = self
            .states
            .iter()
            .map(|state| &state.subscription.settings.config);
        configs.any(|config| config.unmatched) || self.sides().any(Rules::is_unmatched)
    }

    pub(super) fn belongs_to_link(&self) -> bool {
        self.present().is_some_and(|stored| stored.owner.is_some())
    }

    fn sides(&self) -> impl Iterator<Item = &Rules> {
        let members = self.changes.iter().map(|(.., member)| member);
        members.flat_map(|member| member.old.iter().chain(&member.new))
    }
}

/// Returns what is known of the account's subscriptions, and the ids of its deleted topics.
pub(super) fn collect(
    catalog: &Catalog,
    account: Account,
) -> (BTreeMap<MemberName, Known<'_>>, BTreeMap<Name, TopicId>) {
    let is_own = |topic: &Name| topic.account().unwrap_or_default() == account;
    let own_routes = || catalog.topics.iter().filter(|(name, _)| is_own(name));
    let topic_names = BTreeMap::from_iter(own_routes().map(|(name, route)| (route.topic.id, name)));

    let mut known = BTreeMap::<MemberName, Known<'_>>::new();
    let mut member_topics = BTreeMap::new();
    for change in Vec::from_iter(catalog.changes.of(account))
        .into_iter()
        .rev()
    {
        for (id, member) in change.members.iter() {
            if member.name.subscription.is_some() {
                member_topics.insert(*id, &member.name.topic);
                let changes = &mut known.entry(member.name.clone()).or_default().changes;
                changes.push((change, *id, member));
            }
        }
    }

    let mut deleted_topics = BTreeMap::new();
    for former in catalog.archived_subscriptions.values() {
        // Before format 7, only a change remembers the name of a deleted topic.
        let subscription = &former.subscription;
        let topic = match &former.whole {
            Some(whole) => Some(&whole.topic),
            None => topic_names
                .get(&former.topic)
                .or(member_topics.get(&subscription.id))
                .copied(),
        };
        let Some(topic) = topic.filter(|topic| is_own(topic)) else {
            continue;
        };

        if !catalog.topics.contains_key(topic) {
            deleted_topics.insert(topic.clone(), former.topic);
        }
        let name = MemberName::new(topic, Some(&subscription.name));
        known.entry(name).or_default().states.push(State {
            subscription,
            until: former.until,
            is_whole: former.whole.is_some(),
        });
    }

    for (topic, route) in own_routes() {
        for subscription in route.subscriptions.values() {
            let name = MemberName::new(topic, Some(&subscription.name));
            known.entry(name).or_default().states.push(State {
                subscription,
                until: NEVER,
                is_whole: true,
            });
        }
    }
    (known, deleted_topics)
}
