//! The subscriptions that a redo concerns, each with the versions that it has had.
//!
//! A subscription is identified by its name, since one that is deleted and created again has had
//! several ids. Elsewhere it is named by its *index* here. All names are full names.

mod known;
mod timeline;

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::config::routing::DestinationRef;
use millrace_model::rollout::change::MemberName;
use millrace_model::{Account, Catalog, Name, SubscriptionId, TopicId};

use self::known::Known;
pub(super) use self::timeline::{Handling, Published, Role, Timeline};

/// The topics to which a subscription, or all subscriptions of a topic, have ever delivered.
type Edges<K> = BTreeMap<K, BTreeSet<Name>>;

pub(super) struct History {
    pub(super) timelines: Vec<Timeline>,
    by_name: BTreeMap<MemberName, usize>,
    by_id: BTreeMap<SubscriptionId, usize>,
    /// The topics whose events can have reached a member, also those of other accounts.
    pub(super) entries: BTreeSet<Name>,
    /// The ids of the account's deleted topics, as far as they are known.
    pub(super) deleted_topics: BTreeMap<Name, TopicId>,
    /// The topics behind each timeline.
    topics_behind: Vec<BTreeSet<Name>>,
}

impl History {
    /// Collects the subscriptions before, beside and behind `members`, at any time.
    pub(super) fn new(catalog: &Catalog, account: Account, members: &BTreeSet<MemberName>) -> Self {
        let (known, deleted_topics) = known::collect(catalog, account);
        let onward = BTreeMap::from_iter(known.iter().map(|(name, known)| {
            let topics = known.destinations().filter_map(|to| match to {
                DestinationRef::Topic(topic) => Some(topic.clone()),
                DestinationRef::Queue(_) => None,
            });
            (name.clone(), topics.collect())
        }));
        let graph = Graph::new(&onward);

        let member_topics = members.iter().map(|member| &member.topic);
        let mut entries = closure(&graph.backward, member_topics);
        let with_foreign = catalog.upstream(entries.iter());
        entries = with_foreign.into_iter().cloned().collect();

        let roles = assign_roles(&known, &graph, members, &entries);
        let mut history = Self {
            timelines: Vec::new(),
            by_name: BTreeMap::new(),
            by_id: BTreeMap::new(),
            entries,
            deleted_topics,
            topics_behind: Vec::new(),
        };
        for (name, role) in roles {
            let index = history.timelines.len();
            let known = &known[name];
            history.by_name.insert(name.clone(), index);
            history.by_id.extend(known.ids().map(|id| (id, index)));
            history.topics_behind.push(graph.behind(name));
            history.timelines.push(Timeline::new(name, role, known));
        }
        history
    }

    /// Returns the account's subscriptions that have delivered to a queue, at any time.
    pub(super) fn feeders_of(
        catalog: &Catalog,
        account: Account,
        queue: &Name,
    ) -> BTreeSet<MemberName> {
        let (mut known, _) = known::collect(catalog, account);
        known.retain(|_, known| known.destinations().any(|to| to.queue() == Some(queue)));
        known.into_keys().collect()
    }

    pub(super) fn index_of(&self, id: SubscriptionId) -> Option<usize> {
        self.by_id.get(&id).copied()
    }

    pub(super) fn index_by_name(&self, name: &MemberName) -> Option<usize> {
        self.by_name.get(name).copied()
    }

    /// As [`Self::index_of`], for a subscription whose output the members can alter.
    pub(super) fn affected_index(&self, id: SubscriptionId) -> Option<usize> {
        let index = self.index_of(id)?;
        self.is_affected(index).then_some(index)
    }

    pub(super) fn is_affected(&self, index: usize) -> bool {
        self.timelines[index].role == Role::Affected
    }

    pub(super) fn affected(&self) -> impl Iterator<Item = (usize, &Timeline)> {
        let timelines = self.timelines.iter().enumerate();
        timelines.filter(|(_, timeline)| timeline.role == Role::Affected)
    }

    /// Returns whether `later` is the subscription `first`, or can get its output.
    pub(super) fn leads_to(&self, first: usize, later: usize) -> bool {
        first == later || self.topics_behind[first].contains(&self.timelines[later].name.topic)
    }
}

struct Graph<'g> {
    onward: &'g Edges<MemberName>,
    forward: Edges<Name>,
    backward: Edges<Name>,
}

impl<'g> Graph<'g> {
    fn new(onward: &'g Edges<MemberName>) -> Self {
        let mut forward = Edges::<Name>::new();
        let mut backward = Edges::<Name>::new();
        for (subscription, topics) in onward {
            let source = &subscription.topic;
            for topic in topics {
                let targets = forward.entry(source.clone()).or_default();
                targets.insert(topic.clone());
                let sources = backward.entry(topic.clone()).or_default();
                sources.insert(source.clone());
            }
        }
        Self {
            onward,
            forward,
            backward,
        }
    }

    /// Returns the topics whose subscriptions get the output of a topic or subscription.
    fn behind(&self, name: &MemberName) -> BTreeSet<Name> {
        if name.subscription.is_none() {
            return closure(&self.forward, std::iter::once(&name.topic));
        }
        closure(&self.forward, self.onward.get(name).into_iter().flatten())
    }
}

/// Returns the topics `from`, and all that the edges lead to.
fn closure<'n>(edges: &'n Edges<Name>, from: impl Iterator<Item = &'n Name>) -> BTreeSet<Name> {
    let mut pending = Vec::from_iter(from);
    let mut reached = BTreeSet::new();
    while let Some(topic) = pending.pop() {
        if reached.insert(topic.clone()) {
            pending.extend(edges.get(topic).into_iter().flatten());
        }
    }
    reached
}

fn assign_roles<'k>(
    known: &'k BTreeMap<MemberName, Known<'_>>,
    graph: &Graph<'_>,
    members: &BTreeSet<MemberName>,
    entries: &BTreeSet<Name>,
) -> BTreeMap<&'k MemberName, Role> {
    // An `unmatched` subscription gets what its siblings leave.
    let member_topics = BTreeSet::from_iter(members.iter().map(|member| &member.topic));
    let mut sources = BTreeSet::from_iter(members);
    for (name, known) in known {
        if member_topics.contains(&name.topic) && known.was_unmatched() {
            sources.insert(name);
        }
    }
    let behind = BTreeSet::from_iter(sources.iter().flat_map(|name| graph.behind(name)));

    // A topic behind the members can have other feeders too, whose messages are on record.
    let feeding = closure(&graph.backward, behind.iter().chain(entries));
    let reached = closure(&graph.forward, entries.iter());

    let mut roles = BTreeMap::new();
    for (name, known) in known {
        let is_affected = sources.contains(name) || behind.contains(&name.topic);
        if is_affected && !known.belongs_to_link() {
            roles.insert(name, Role::Affected);
        } else if reached.contains(&name.topic) && !graph.onward[name].is_disjoint(&feeding) {
            roles.insert(name, Role::Feeder);
        }
    }

    let unmatched = roles.keys().filter(|name| known[**name].was_unmatched());
    let shared_topics = BTreeSet::from_iter(unmatched.map(|name| &name.topic));
    for name in known.keys() {
        if shared_topics.contains(&name.topic) {
            roles.entry(name).or_insert(Role::Sibling);
        }
    }
    roles
}
