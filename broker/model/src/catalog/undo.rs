//! Computes what the rollback of a promoted change restores, and which changes block it. All
//! functions need the whole catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Catalog, ChangeMember, RoutingChange, StoredMember};
use crate::base::account::Account;
use crate::base::id::SubscriptionId;
use crate::base::name::Name;
use crate::config::lookup::Pins;
use crate::config::pipeline::PluginBinding;
use crate::config::routing::{DestinationRef, Routing};
use crate::rollout::change::{ChangeState, MemberName, Rules};

impl Catalog {
    /// The members of a promoted change as a rollback writes them. Both sides have the lookup
    /// versions that were pinned since, unless the change was made to replace those.
    ///
    /// # Errors
    /// Says which member was changed since.
    pub fn members_to_undo(
        &self,
        change: &RoutingChange,
    ) -> Result<BTreeMap<SubscriptionId, ChangeMember>, String> {
        let mut members = BTreeMap::clone(&change.members);
        for member in members.values_mut() {
            let stored = self.member(&member.name);
            let in_force = stored.as_ref().and_then(StoredMember::rules);
            if in_force == member.new || in_force == member.old {
                continue;
            }

            let newer_pins = other_pins(in_force.as_ref(), member.new.as_ref());
            let replaced_pins = other_pins(member.new.as_ref(), member.old.as_ref());
            let is_push = differ_only_in_pins(member.old.as_ref(), member.new.as_ref());
            let is_overtaken = is_push
                && replaced_pins
                    .keys()
                    .any(|name| newer_pins.contains_key(name));
            if is_overtaken || !differ_only_in_pins(in_force.as_ref(), member.new.as_ref()) {
                return Err(self.describe_edit(change, &member.name));
            }

            member.old = member.old.as_ref().map(|old| repinned(old, &newer_pins));
            member.new = in_force;
        }
        Ok(members)
    }

    fn describe_edit(&self, change: &RoutingChange, name: &MemberName) -> String {
        let later = self.changes.of(change.account).find(|other| {
            other.number > change.number
                && other.state == ChangeState::Promoted
                && other.members.values().any(|member| member.name == *name)
        });
        match later {
            Some(later) => format!("change {} has changed {name} since", later.number),
            None => format!("{name} was changed by hand since"),
        }
    }

    /// The other open changes that must end before a change is undone: those that try one of its
    /// members, and those that have an entry topic which it needs.
    #[must_use]
    pub fn changes_in_the_way(&self, change: &RoutingChange) -> Vec<Arc<RoutingChange>> {
        let mut changes = Vec::new();
        if !change.is_self_contained {
            let topics = change.members.values().map(|member| &member.name.topic);
            changes = self.open_changes_before(topics);
        }

        for other in self.changes.of(change.account) {
            let is_listed = changes.iter().any(|listed| Arc::ptr_eq(listed, other));
            if other.state == ChangeState::Running && !is_listed && other.shares_a_member(change) {
                changes.push(Arc::clone(other));
            }
        }
        changes.retain(|other| other.opened.revision != change.opened.revision);
        changes
    }

    /// Whether `obstacle` must close before `members` can be rolled back.
    #[must_use]
    pub fn needs_closing(&self, members: &[&MemberName], obstacle: &RoutingChange) -> bool {
        let mut others = obstacle.members.values();
        !obstacle.cursors.is_empty()
            && (others.any(|other| members.contains(&&other.name))
                || self.has_cursor_before(members.iter().copied()))
    }

    /// The open changes on these topics, and on all topics that lead to them.
    pub fn open_changes_before<'c>(
        &'c self,
        topics: impl Iterator<Item = &'c Name>,
    ) -> Vec<Arc<RoutingChange>> {
        let entries = self.upstream(topics).into_iter();
        let routes = entries.filter_map(|name| self.topics.get(name));
        let open = routes.filter_map(|route| self.changes.open_at(route.topic.id));
        let distinct = BTreeMap::from_iter(open.map(|change| (change.opened.revision, change)));
        distinct.into_values().cloned().collect()
    }

    /// Whether an asynchronous subscription is one of these members, or leads to one. Only then do
    /// they have a backlog, for which a change must stay open.
    fn has_cursor_before<'c>(&'c self, members: impl Iterator<Item = &'c MemberName>) -> bool {
        let members = BTreeSet::from_iter(members);
        let entries = self.upstream(members.iter().map(|member| &member.topic));
        let is_entry = |destination| match destination {
            DestinationRef::Topic(topic) => entries.contains(topic),
            DestinationRef::Queue(_) => false,
        };

        let mut routes = entries.iter().filter_map(|name| self.topics.get(*name));
        routes.any(|route| {
            route.asynchronous_subscriptions().any(|cursor| {
                members.contains(&MemberName::new(&route.topic.name, Some(&cursor.name)))
                    || cursor.destinations_in_use().any(is_entry)
            })
        })
    }

    /// Whether each member goes back to what it was before its last change. A member is given by
    /// its name, the rules in force and its new rules.
    pub fn is_revert<'m>(
        &self,
        account: Account,
        mut members: impl Iterator<Item = (&'m MemberName, Option<&'m Rules>, Option<&'m Rules>)>,
    ) -> bool {
        let mut last_changes = BTreeMap::new();
        let mut last_edits = BTreeMap::new();
        let changes = self.changes.of(account);
        for change in changes.filter(|change| change.state == ChangeState::Promoted) {
            for stored in change.members.values() {
                last_changes.entry(&stored.name).or_insert(stored);
                if !differ_only_in_pins(stored.old.as_ref(), stored.new.as_ref()) {
                    last_edits.entry(&stored.name).or_insert(stored);
                }
            }
        }

        members.all(|(name, old, new)| {
            // Ignore table pushes since the last edit: undoing that edit is still a revert.
            let undoes_edit = last_edits.get(name).is_some_and(|edit| {
                differ_only_in_pins(edit.new.as_ref(), old)
                    && differ_only_in_pins(edit.old.as_ref(), new)
                    && other_pins(new, old).is_empty()
            });
            match (last_changes.get(name), old.zip(new)) {
                _ if undoes_edit => true,
                (Some(last), _) if last.new.as_ref() == old => last.old.as_ref() == new,
                (_, Some((old, new))) => {
                    old.differences(new) == ["version"]
                        && self.previous_version(name) == Some(&new.version)
                }
                (_, None) => false,
            }
        })
    }

    /// The version that a resource had before a deployment which is not on record as a change.
    fn previous_version(&self, name: &MemberName) -> Option<&Routing> {
        let route = self.topics.get(&name.topic)?;
        let (history, versions) = match &name.subscription {
            Some(name) => route
                .subscriptions
                .get(name)
                .map(|stored| (&stored.deployments, &stored.versions))?,
            None => (&route.topic.deployments, &route.topic.versions),
        };

        // A return to a newer version would undo a rollback.
        let last = history
            .iter()
            .rfind(|deployment| deployment.changes_version())?;
        let number = last
            .previous_version
            .filter(|number| Some(*number) < last.version)?;
        Some(&versions.get(number)?.routing)
    }

    /// Whether a later change is in force on one of the paths of a change, or a member has got
    /// other pins or a new reader by hand.
    #[must_use]
    pub fn has_later_routing(&self, change: &RoutingChange) -> bool {
        let mut later = self
            .changes
            .of(change.account)
            .filter(|other| other.number > change.number && other.state == ChangeState::Promoted);
        later.any(|other| self.share_a_path(change, other))
            || self.later_reader(change).is_some()
            || self.members_to_undo(change).as_ref() != Ok(&*change.members)
    }

    /// Describes a later change in force on one of the paths of a change, if there is one.
    fn later_change(&self, change: &RoutingChange) -> Option<String> {
        let later = self.changes.of(change.account).find(|other| {
            other.number > change.number
                && other.state != ChangeState::RolledBack
                && self.share_a_path(change, other)
        })?;

        let number = later.number;
        Some(format!(
            "change {number} has changed one of its paths since"
        ))
    }

    /// Says why undoing a promoted change would give a routing that nobody wrote, if it would. Such
    /// a rollback must be judged first.
    #[must_use]
    pub fn obstacle_to_undo(&self, change: &RoutingChange) -> Option<String> {
        if let Some(later) = self.later_change(change) {
            return Some(later);
        }

        for member in change.members.values() {
            let stored = self.member(&member.name);
            let rules = stored.as_ref().and_then(StoredMember::rules);
            let has_trial = stored.is_some_and(|stored| stored.config.canary().is_some());
            if has_trial || (rules != member.new && rules != member.old) {
                return Some(format!("{} was changed by hand since", member.name));
            }
        }

        let reader = self.later_reader(change)?;
        Some(format!(
            "{reader} was created since, and may rely on the new plugins"
        ))
    }

    /// Finds a subscription that was added by hand, or for a link, behind a change's new plugins.
    fn later_reader(&self, change: &RoutingChange) -> Option<MemberName> {
        fn stages(rules: Option<&Rules>) -> Option<&[PluginBinding]> {
            rules.map(|rules| &rules.version.stages[..])
        }
        let members = change.members.values();
        let rewriting =
            members.filter(|member| stages(member.old.as_ref()) != stages(member.new.as_ref()));

        let topics = self.downstream(rewriting.map(|member| &member.name));
        topics.into_iter().find_map(|topic| {
            let mut readers = self.topics.get(topic)?.subscriptions.values();
            let reader = readers.find(|reader| {
                reader.membership.is_none() && reader.settings.created_at > change.latest.at
            })?;
            Some(MemberName::new(topic, Some(&reader.name)))
        })
    }
}

/// Returns the pins of `rules` whose lookups have another version in `other`.
fn other_pins(rules: Option<&Rules>, other: Option<&Rules>) -> Pins {
    let [own, others] = [rules, other].map(|rules| {
        let stages = rules
            .into_iter()
            .flat_map(|rules| rules.version.stages.iter());
        Pins::from_iter(stages.flat_map(|stage| stage.lookups.clone()))
    });
    let differs =
        |(name, version): &(_, String)| others.get(name).is_some_and(|own| own != version);
    own.into_iter().filter(differs).collect()
}

fn repinned(rules: &Rules, pins: &Pins) -> Rules {
    let mut rules = rules.clone();
    let stages = rules.version.stages.iter_mut();
    for (name, version) in stages.flat_map(|stage| &mut stage.lookups) {
        if let Some(pinned) = pins.get(name) {
            version.clone_from(pinned);
        }
    }
    rules
}

/// Returns whether two rules are the same, apart from the versions of their lookups.
fn differ_only_in_pins(one: Option<&Rules>, other: Option<&Rules>) -> bool {
    let pins = other_pins(other, one);
    one.map(|one| repinned(one, &pins)).as_ref() == other
}
