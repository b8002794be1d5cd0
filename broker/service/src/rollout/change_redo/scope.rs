//! The subscriptions and the period that the redo of a change covers. All names are full names.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_model::catalog::{ChangeMember, RoutingChange, Subscription, TopicRoute};
use millrace_model::config::routing::DestinationRef;
use millrace_model::rollout::change::{ChangeRedo, ChangeState, MemberName, Rules};
use millrace_model::rollout::deployment::Deployment;
use millrace_model::{Catalog, Name, Revision, SubscriptionId, Timestamp, TopicId};

use super::inherited;
use crate::ServiceError;
use crate::rollout::rehearsal::sides::Sides;

pub(super) struct Scope {
    /// The whole catalog, with its trials.
    pub(super) catalog: Arc<Catalog>,
    pub(super) change: Arc<RoutingChange>,
    pub(super) request: ChangeRedo,
    pub(super) sides: Sides,
    /// The subscriptions whose deliveries may be corrected, also deleted ones.
    pub(super) affected: BTreeMap<SubscriptionId, MemberName>,
    /// The topics through which events reach them.
    pub(super) upstream: BTreeSet<TopicId>,
    /// When those of them were created that are only downstream of the change.
    joined_at: BTreeMap<SubscriptionId, Timestamp>,
    /// Removed subscriptions that were downstream of the change.
    departed: BTreeSet<SubscriptionId>,
    /// The rolled-back changes on the same paths within the period. A fix repairs them too.
    attempts: Vec<Arc<RoutingChange>>,
    /// The members that it takes over from superseded changes.
    inherited: BTreeMap<SubscriptionId, ChangeMember>,
    /// The subscriptions that are affected only through those members.
    affected_by_inherited: BTreeSet<SubscriptionId>,
    /// They are corrected only for events from this revision on.
    inherited_since: Revision,
    /// The losing side began at this revision, and no earlier than this time.
    pub(super) began: Revision,
    pub(super) created_at: Timestamp,
    /// Whether the events before that already have the routing in force.
    pub(super) is_revert: bool,
}

impl Scope {
    /// `requested_since` is when the first event was accepted, if the request names one.
    pub(super) fn new(
        catalog: Arc<Catalog>,
        change: Arc<RoutingChange>,
        request: ChangeRedo,
        requested_since: Option<Timestamp>,
    ) -> Self {
        let mut scope = Self {
            sides: Sides::of_change(&catalog, &change),
            began: change.opened.revision,
            created_at: Timestamp(0),
            affected: BTreeMap::new(),
            upstream: BTreeSet::new(),
            joined_at: BTreeMap::new(),
            departed: BTreeSet::new(),
            attempts: Vec::new(),
            inherited: BTreeMap::new(),
            affected_by_inherited: BTreeSet::new(),
            inherited_since: Revision(0),
            is_revert: false,
            catalog,
            change,
            request,
        };
        if scope.change.state == ChangeState::Promoted {
            scope.find_beginning();
        }
        scope.find_affected();
        scope.find_departed();
        if scope.change.state == ChangeState::Promoted {
            scope.inherit(requested_since);
        }

        let topics = scope
            .catalog
            .upstream(scope.affected.values().map(|name| &name.topic));
        scope.upstream = topics
            .into_iter()
            .filter_map(|name| Some(scope.catalog.topics.get(name)?.topic.id))
            .collect();
        scope
    }

    /// Finds since when all affected subscriptions had their old side.
    fn find_beginning(&mut self) {
        let members = BTreeMap::from_iter(
            self.change
                .members
                .values()
                .map(|member| (&member.name, member)),
        );
        self.began = Revision(0);

        let changes = self.catalog.changes.of(self.change.account);
        for earlier in changes.filter(|other| other.number < self.change.number) {
            let shared = Vec::from_iter(
                earlier
                    .members
                    .values()
                    .filter_map(|other| Some((other, *members.get(&other.name)?))),
            );
            if earlier.state != ChangeState::Promoted {
                if self.catalog.share_a_path(earlier, &self.change) {
                    self.attempts.push(Arc::clone(earlier));
                }
            } else if !shared.is_empty() {
                self.began = earlier.opened.revision;
                self.is_revert = shared.len() == members.len()
                    && shared.iter().all(|(other, own)| other.old == own.new);
                break;
            }
        }
        self.begin_after_edits();

        let former = self
            .catalog
            .archived_subscriptions
            .values()
            .map(|former| &former.subscription);
        let present = self.change.members.keys().filter_map(|id| self.stored(*id));
        let old = former.chain(present).filter(|stored| {
            self.change
                .members
                .get(&stored.id)
                .is_some_and(|member| member.old.is_some())
        });
        self.created_at = old
            .map(|stored| stored.settings.created_at)
            .max()
            .unwrap_or_default();
    }

    /// Begins no earlier than the last edit of an affected subscription. Edits by hand, and those
    /// before format 6, are no changes.
    fn begin_after_edits(&mut self) {
        let stored = self.sides.affected.iter().filter_map(|id| self.stored(*id));
        let edits = stored
            .filter_map(|stored| self.last_edit(&stored.deployments))
            .max();
        self.is_revert &= edits <= Some(self.began);
        self.began = self.began.max(edits.unwrap_or_default());
    }

    /// Adds the members of the superseded changes that ended within the period. Unless the request
    /// names that, these are only the rolled-back ones, whose results nobody wants.
    fn inherit(&mut self, requested_since: Option<Timestamp>) {
        let is_in_period = |earlier: &RoutingChange| match requested_since {
            Some(since) => earlier.latest.at >= since,
            None => {
                earlier.state == ChangeState::RolledBack && earlier.latest.revision >= self.began
            }
        };
        let changes = self.catalog.changes.of(self.change.account);
        let superseded = Vec::from_iter(changes.map(Arc::as_ref).filter(|earlier| {
            earlier.number < self.change.number
                && is_in_period(earlier)
                && self.catalog.share_a_path(earlier, &self.change)
        }));
        self.inherited = inherited::members(&self.catalog, &self.change, &superseded);
        if self.inherited.is_empty() {
            return;
        }

        // Earlier events may owe their outcome to an edit by hand, which has left no record.
        if requested_since.is_none() {
            let openings = superseded.iter().map(|earlier| earlier.opened.revision);
            self.inherited_since = openings.min().unwrap_or_default();
        }

        let mut widened = RoutingChange::clone(&self.change);
        Arc::make_mut(&mut widened.members).extend(self.inherited.clone());
        self.sides = Sides::of_change(&self.catalog, &widened);
        self.begin_after_edits();

        let own = BTreeSet::from_iter(self.affected.keys().copied());
        self.find_affected();
        self.find_departed();
        let added = self.affected.keys().filter(|id| !own.contains(id));
        self.affected_by_inherited = added.copied().collect();
    }

    /// Returns whether a subscription is corrected for an event of this revision.
    pub(super) fn covers(&self, id: SubscriptionId, accepted_in: Revision) -> bool {
        self.affected.contains_key(&id)
            && (accepted_in >= self.inherited_since || !self.affected_by_inherited.contains(&id))
    }

    /// Returns when a subscription's last version before the change began, its trial included.
    fn last_edit(&self, history: &[Deployment]) -> Option<Revision> {
        let is_attempt = |revision| {
            self.attempts.iter().any(|attempt| {
                (attempt.opened.revision..=attempt.latest.revision).contains(&revision)
            })
        };
        let index = history.iter().rposition(|deployment| {
            deployment.revision < self.change.opened.revision
                && is_edit(deployment)
                && !is_attempt(deployment.revision)
        })?;

        let trial = history[..index]
            .iter()
            .rev()
            .take_while(|step| step.canary.is_some());
        Some(trial.last().unwrap_or(&history[index]).revision)
    }

    fn find_affected(&mut self) {
        for id in &self.sides.affected {
            self.affected.insert(*id, self.sides.names[id].clone());
            if !self.sides.members.contains_key(id)
                && let Some(stored) = self.stored(*id)
            {
                self.joined_at.insert(*id, stored.settings.created_at);
            }
        }

        // A member that was deleted and created again has had other ids.
        let members = self.change.members.values().chain(self.inherited.values());
        let mut names = BTreeSet::from_iter(members.map(|member| &member.name));
        for member in self
            .attempts
            .iter()
            .flat_map(|attempt| attempt.members.values())
        {
            let is_gone = self
                .catalog
                .member(&member.name)
                .and_then(|stored| stored.rules())
                .is_none();
            names.extend((member.old.is_none() && is_gone).then_some(&member.name));
        }
        for change in self.catalog.changes.of(self.change.account) {
            for (id, member) in change.members.iter() {
                if member.name.subscription.is_some() && names.contains(&member.name) {
                    self.affected.insert(*id, member.name.clone());
                }
            }
        }
    }

    fn find_departed(&mut self) {
        let below = self
            .sides
            .members
            .values()
            .flat_map(|name| self.sides.below(name));
        let routes = below
            .filter(|name| self.sides.is_own(name))
            .filter_map(|name| self.catalog.topics.get(name));
        let topics = BTreeMap::from_iter(routes.map(|route| (route.topic.id, &route.topic.name)));

        for former in self
            .catalog
            .archived_subscriptions
            .values()
            .filter(|former| former.until >= self.began || self.request.from.is_some())
        {
            let Subscription { id, name, .. } = &former.subscription;
            if let Some(topic) = topics.get(&former.topic)
                && !self.affected.contains_key(id)
            {
                self.affected
                    .insert(*id, MemberName::new(topic, Some(name)));
                self.departed.insert(*id);
            }
        }
    }

    /// Looks up a subscription as the catalog stores it now.
    pub(super) fn stored(&self, id: SubscriptionId) -> Option<&Subscription> {
        let name = self.name(id)?;
        let stored = self
            .catalog
            .topics
            .get(&name.topic)?
            .subscriptions
            .get(name.subscription.as_ref()?)?;
        (stored.id == id).then_some(stored)
    }

    fn name(&self, id: SubscriptionId) -> Option<&MemberName> {
        self.sides.names.get(&id).or(self.affected.get(&id))
    }

    pub(super) fn topic_of(&self, id: SubscriptionId) -> Option<TopicId> {
        Some(self.catalog.topics.get(&self.name(id)?.topic)?.topic.id)
    }

    pub(super) fn in_force(&self) -> &Arc<Catalog> {
        &self.sides.catalogs[self.change.state.in_force() as usize]
    }

    /// Returns the account's topics whose events can reach the change, by id.
    pub(super) fn entries(&self) -> Vec<&Arc<TopicRoute>> {
        let in_account = self
            .sides
            .entries
            .iter()
            .filter(|name| self.sides.is_own(name));
        let mut routes =
            Vec::from_iter(in_account.filter_map(|name| self.in_force().topics.get(name)));
        routes.sort_by_key(|route| route.topic.id);
        routes
    }

    /// Returns the account's queues to which members have delivered, and their dead-letter queues.
    pub(super) fn member_queues(&self) -> Vec<&Name> {
        let attempted = self
            .attempts
            .iter()
            .flat_map(|attempt| attempt.members.values());
        let members = attempted
            .chain(self.change.members.values())
            .chain(self.inherited.values());

        let rules = members.flat_map(|member| member.old.iter().chain(&member.new));
        let former = self
            .catalog
            .archived_subscriptions
            .values()
            .map(|former| &former.subscription);
        let departed = former.filter(|stored| self.departed.contains(&stored.id));

        let mut names = Vec::new();
        for destination in rules
            .flat_map(Rules::destinations)
            .chain(departed.flat_map(|stored| stored.settings.config.all_destinations()))
        {
            if let DestinationRef::Queue(name) = destination
                && self.sides.is_own(name)
                && let Some(queue) = self.catalog.queues.get(name)
            {
                names.push(name);
                names.extend(
                    queue
                        .settings
                        .config
                        .dead_letter
                        .iter()
                        .map(|rule| &rule.queue),
                );
            }
        }
        names
    }

    /// Returns whether a subscription behind the change was added or removed since an event.
    pub(super) fn came_or_went(&self, id: SubscriptionId, accepted_at: Timestamp) -> bool {
        self.departed.contains(&id)
            || self
                .joined_at
                .get(&id)
                .is_some_and(|joined| *joined > accepted_at)
    }

    /// Refuses a redo whose result nobody has asked for.
    pub(super) fn check(&self, redact: impl Fn(&str) -> String) -> Result<(), ServiceError> {
        let change = &self.change;
        let number = change.number;
        let open = self
            .entries()
            .into_iter()
            .filter_map(|route| self.catalog.changes.open_at(route.topic.id));
        if let Some(trial) = open
            .chain([change])
            .find(|other| other.state == ChangeState::Running)
        {
            let detail = format!(
                "change {} is on trial: promote it or roll it back first",
                trial.number
            );
            return Err(ServiceError::problem("", "change_open", detail));
        }

        if let Some(obstacle) = self
            .catalog
            .later_change(change)
            .or_else(|| self.later_edit())
        {
            let start = match change.state {
                ChangeState::RolledBack => format!("from {}", change.opened.at),
                _ => "from an earlier event if needed".to_owned(),
            };
            let successors = inherited::successors(&self.catalog, change);
            let remedy = if successors.len() > 1 {
                let numbers = Vec::from_iter(successors.iter().map(u64::to_string));
                format!("each of the changes {}, the latest", numbers.join(" and "))
            } else {
                "the latest change".to_owned()
            };
            let detail = format!(
                "change {number} cannot be redone, because {}: redo {remedy} of these paths, \
                 {start}",
                redact(&obstacle)
            );
            return Err(ServiceError::problem("", "change_superseded", detail));
        }

        let only_adds = change.members.values().all(|member| member.old.is_none());
        if only_adds && self.began == Revision(0) && self.request.from.is_none() {
            let detail = format!(
                "change {number} has replaced nothing: name the first event that its additions \
                 should get"
            );
            return Err(ServiceError::problem("/from", "missing_field", detail));
        }
        Ok(())
    }

    /// Describes an affected subscription that is no longer as the change left it, if there is one.
    fn later_edit(&self) -> Option<String> {
        let side = self.change.state.in_force();
        let edited_member = self.change.members.values().find(|member| {
            self.catalog
                .member(&member.name)
                .and_then(|stored| stored.rules())
                .as_ref()
                != member.on(side)
        });

        let edited_reader = self.joined_at.keys().find(|id| {
            self.stored(**id).is_some_and(|stored| {
                let mut later = stored
                    .deployments
                    .iter()
                    .filter(|deployment| deployment.revision > self.change.latest.revision);
                let first_edit = later.find(|deployment| is_edit(deployment));
                stored.settings.config.canary.is_some()
                    || first_edit
                        .is_some_and(|edit| edit.previous_version != Some(stored.versions.baseline))
            })
        });

        let name = edited_member
            .map(|member| &member.name)
            .or(edited_reader.map(|id| &self.affected[id]))?;
        Some(format!("{} was changed since", name.short()))
    }
}

/// Returns whether a deployment has replaced one version with another.
fn is_edit(deployment: &Deployment) -> bool {
    deployment.changes_version() && deployment.previous_version.is_some()
}
