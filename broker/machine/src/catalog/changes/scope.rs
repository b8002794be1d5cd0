//! Finds the topics and cursors that a change concerns, and checks it against its surroundings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_model::catalog::{ChangeCursor, RoutingChange, TopicRoute};
use millrace_model::config::subscription::DestinationRef;
use millrace_model::log::command::OpenChange;
use millrace_model::rollout::change::{ChangeState, MemberName};
use millrace_model::{Name, Refusal, SubscriptionId, TopicId};

use crate::catalog::CatalogEdit;

impl CatalogEdit<'_> {
    /// Returns the existing topics whose events can reach one of the members.
    fn entry_routes(&self, members: &[&MemberName]) -> Vec<Arc<TopicRoute>> {
        let names = self
            .catalog
            .upstream(members.iter().map(|member| &member.topic));
        let routes = names
            .into_iter()
            .filter_map(|name| self.catalog.topics.get(name));
        routes.cloned().collect()
    }

    pub(super) fn entry_topics(&self, members: &[&MemberName]) -> BTreeSet<TopicId> {
        let routes = self.entry_routes(members);
        routes.iter().map(|route| route.topic.id).collect()
    }

    /// Invalidates plans even if they met no member, since cursors rely on the side that they
    /// store.
    pub(super) fn invalidate_entries(&mut self, members: &[&MemberName]) {
        for route in self.entry_routes(members) {
            self.invalidate_plans(&route.topic.name);
        }
    }

    /// Returns the asynchronous subscriptions that are members, or that lead to one.
    pub(super) fn affected_cursors(
        &self,
        members: &[&MemberName],
        hand_over: &[MemberName],
    ) -> BTreeMap<SubscriptionId, ChangeCursor> {
        let routes = self.entry_routes(members);
        let entries = BTreeSet::from_iter(routes.iter().map(|route| &route.topic.name));
        let members = BTreeSet::from_iter(members.iter().copied());
        let hand_over = BTreeSet::from_iter(hand_over);
        let is_entry = |destination: DestinationRef<'_>| match destination {
            DestinationRef::Topic(topic) => entries.contains(topic),
            DestinationRef::Queue(_) => false,
        };

        let mut cursors = BTreeMap::new();
        for route in &routes {
            for subscription in route.asynchronous_subscriptions() {
                let name = MemberName::new(&route.topic.name, Some(&subscription.name));
                if members.contains(&name) || subscription.destinations_in_use().any(is_entry) {
                    let hands_over = hand_over.contains(&name);
                    cursors.insert(subscription.id, ChangeCursor { name, hands_over });
                }
            }
        }
        cursors
    }

    /// Refuses a second open change at an entry topic, because an event stores only one side.
    pub(super) fn check_entries(&self, entries: &BTreeSet<TopicId>) -> Result<(), Refusal> {
        let changes = &self.catalog.changes;
        let Some(open) = entries.iter().find_map(|topic| changes.open_at(*topic)) else {
            return Ok(());
        };

        let number = open.number;
        let detail = if open.state == ChangeState::Running {
            format!("change {number} is on trial on the same topics: promote it or roll it back")
        } else {
            format!(
                "subscriptions on the same topics still process events from before the end of \
                 change {number}: `millrace changes {number}` names them"
            )
        };
        Err(Refusal::with_code("change_open", detail))
    }

    /// Refuses the second of two concurrent applies, even if they write different members.
    pub(super) fn check_no_later_change(
        &self,
        open: &OpenChange,
        entries: &BTreeSet<TopicId>,
    ) -> Result<(), Refusal> {
        let changes = self.catalog.changes.of(open.account);
        let mut later = changes.take_while(|change| change.number > open.after.unwrap_or(u64::MAX));
        let rival = later
            .find(|change| change.project == open.project && !change.entries.is_disjoint(entries));

        rival.map_or(Ok(()), |rival| {
            let detail = format!(
                "change {} was made on the same topics meanwhile",
                rival.number
            );
            Err(Refusal::with_code("precondition_failed", detail))
        })
    }

    /// Prepares the rollback of a promoted change.
    pub(super) fn reopen(
        &self,
        change: &mut RoutingChange,
        members: &[&MemberName],
    ) -> Result<(), Refusal> {
        let mut added_topics = change
            .members
            .values()
            .filter(|member| member.old.is_none() && member.name.subscription.is_none());
        let topic_in_use = added_topics.find_map(|member| {
            let user = self.named_resource_to(DestinationRef::Topic(&member.name.topic))?;
            Some(format!("{user} uses the {} that it added", member.name))
        });
        if let Some(obstacle) = topic_in_use {
            return Err(change.refuse_undo(&obstacle));
        }

        if !change.is_open {
            change.entries = self.entry_topics(members);
        }
        self.add_cursors(change, members);
        Ok(())
    }

    /// Adds the cursors that can have events of the new side when that is undone.
    pub(super) fn add_cursors(&self, change: &mut RoutingChange, members: &[&MemberName]) {
        for (id, cursor) in self.affected_cursors(members, &[]) {
            change.cursors.entry(id).or_insert(cursor);
        }
    }

    /// Checks that on neither side a subscription reads or feeds a topic that is absent there.
    pub(super) fn check_sides(
        &self,
        change: &RoutingChange,
        members: &[&MemberName],
    ) -> Result<(), Refusal> {
        let routes = self.entry_routes(members);
        routes
            .iter()
            .try_for_each(|route| self.check_side(route, None))?;

        if change.state == ChangeState::Running {
            for route in &routes {
                self.check_side(route, Some(change.number))?;
            }
        }
        Ok(())
    }

    fn check_side(&self, route: &TopicRoute, other_side_of: Option<u64>) -> Result<(), Refusal> {
        let is_absent = |name: &Name| {
            let route = self.catalog.topics.get(name);
            route.is_none_or(|route| !route.topic.exists(other_side_of))
        };

        // A link may go on with the events that a removed topic has retained.
        let subscriptions = route
            .subscriptions
            .values()
            .filter(|stored| stored.owner.is_none());
        for subscription in subscriptions.filter_map(|stored| stored.on_side(other_side_of)) {
            let own_topic = DestinationRef::Topic(&route.topic.name);
            for used in subscription
                .settings
                .config
                .all_destinations()
                .chain([own_topic])
            {
                if let DestinationRef::Topic(topic) = used
                    && is_absent(topic)
                {
                    let user = MemberName::new(&route.topic.name, Some(&subscription.name));
                    return Err(Refusal::InUse(format!(
                        "topic {topic:?} is used by {user}: change or delete it first"
                    )));
                }
            }
        }
        Ok(())
    }
}
