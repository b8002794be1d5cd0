//! Collects what the guard needs to know of a change or a deployment.

use std::time::Duration;

use futures::future::join_all;
use millrace_model::catalog::{ChangeMember, RoutingChange};
use millrace_model::config::guard::Guard;
use millrace_model::config::routing::DestinationRef;
use millrace_model::config::subscription::Canary;
use millrace_model::rollout::change::{ChangeScore, Hazards, MemberName, TrialTerms, is_accepted};
use millrace_model::{Catalog, Feature, QueueId, SubscriptionId, Timestamp, TopicId};

use super::{Evidence, name_of};
use crate::Rollout;
use crate::catalog::deployable::DeploymentTarget;
use crate::messaging::plugin_state::{has_timers, is_stateful, is_stateful_on_a_side};

/// A cursor whose group takes longer to respond counts as lagging.
pub(super) const CURSOR_WAIT: Duration = Duration::from_secs(2);

/// A cursor whose events can reach a member.
struct Cursor {
    id: SubscriptionId,
    name: MemberName,
    is_member: bool,
    /// Whether only the cursor runs its new side, and not also the comparison of publishes.
    gives_evidence: bool,
}

impl Rollout<'_> {
    /// Returns the score of the running step, summed over all nodes that respond.
    pub(in crate::rollout) async fn change_score(self, change: &RoutingChange) -> ChangeScore {
        let reports = &self.state.reports;
        let by_node = reports.change_scores(change.latest.revision).await;

        let mut sum = ChangeScore::default();
        by_node.values().flatten().for_each(|score| sum.add(score));
        sum
    }

    /// Returns the evidence of a change; `None` unless it is on trial.
    pub(in crate::rollout) async fn change_evidence(
        self,
        change: &RoutingChange,
    ) -> Option<Evidence> {
        let terms = change.running_trial()?;
        let score = self.change_score(change).await;
        let catalog = self.context.full_catalog();

        let cursors = change.cursors.iter().filter_map(|(id, cursor)| {
            let route = catalog.topics.get(&cursor.name.topic)?;
            let stored = route
                .subscriptions
                .get(cursor.name.subscription.as_ref()?)?;
            stored.on_side(Some(change.number))?;
            Some(Cursor {
                id: *id,
                name: cursor.name.clone(),
                is_member: change.members.get(id).is_some_and(has_something_to_run),
                gives_evidence: is_stateful_on_a_side(&catalog, stored, change.number),
            })
        });
        let cursors = Vec::from_iter(cursors);

        // A publish does not show what a stateful plugin takes over.
        let sees_all_paths = !cursors.iter().any(|cursor| cursor.gives_evidence);
        let is_still_fed = |entry, queue| {
            let route = catalog
                .topics
                .values()
                .find(|route| route.topic.id == entry);
            let behind =
                route.map(|route| catalog.queues_behind(&route.topic.name, Some(change.number)));
            sees_all_paths && behind.is_some_and(|queues| queues.contains(&queue))
        };

        let mut members = Vec::from_iter(change.members.keys().copied());
        members.retain(|id| has_something_to_run(&change.members[id]));
        Some(Evidence {
            seconds: self.seconds_since(change.latest.at),
            behind: self.cursors_behind(cursors, terms, &score).await,
            // At a lower share, timers may all fire on the old side.
            awaits_timer: terms.canary.share_percent == 100
                && lacks_timer(&catalog, change, &score),
            total_loss: total_loss(&catalog, terms, &score.hazards, is_still_fed),
            may_be_outage: outage(
                &catalog,
                terms,
                score.hazards.draining_queues(),
                is_still_fed,
            )
            .is_some(),
            terms: terms.clone(),
            members,
            score,
        })
    }

    /// Returns the evidence of a deployment; `None` unless it is on trial.
    pub(in crate::rollout) async fn deployment_evidence(
        self,
        target: &DeploymentTarget,
    ) -> Option<Evidence> {
        let history = target.history();
        let deployment = history.last()?;
        let canary = deployment.canary.as_ref()?;
        let terms = TrialTerms::of(canary);
        let catalog = self.context.full_catalog();

        let mut score = self.catalog().score(target.on_trial()).await?;
        // Before format 7, older nodes do not count total losses, and `accept` cannot be stored.
        if !catalog.has(Feature::Guards) {
            score.hazards = Hazards::default();
        }
        let awaits_timer = target.canary().is_some_and(|canary| {
            has_timers(&self.context.log().catalog(), canary.stages())
                && !canary.guard.is_proven_by_timers(score.timers)
        });
        let score = ChangeScore::of_deployment(target.id(), score);

        let stored = target.subscription.iter();
        let cursors = stored.filter(|stored| stored.is_asynchronous());
        let cursors = cursors.map(|stored| Cursor {
            id: stored.id,
            name: MemberName::new(
                &target.topic.name.full(self.context.account()),
                Some(&stored.name),
            ),
            is_member: true,
            gives_evidence: true,
        });
        let is_still_fed = |_, queue| is_only_source(&catalog, target, canary, queue);
        Some(Evidence {
            seconds: self.seconds_since(deployment.at),
            behind: self.cursors_behind(cursors.collect(), &terms, &score).await,
            total_loss: total_loss(&catalog, &terms, &score.hazards, is_still_fed),
            may_be_outage: outage(
                &catalog,
                &terms,
                score.hazards.draining_queues(),
                is_still_fed,
            )
            .is_some(),
            members: vec![target.id()],
            awaits_timer,
            terms,
            score,
        })
    }

    fn seconds_since(self, began: Timestamp) -> u64 {
        self.context.clock().now().since(began) / 1_000
    }

    /// Returns the cursors with waiting events that are a blocked member, or that have yet to give
    /// their evidence.
    async fn cursors_behind(
        self,
        cursors: Vec<Cursor>,
        terms: &TrialTerms,
        score: &ChangeScore,
    ) -> Vec<MemberName> {
        let catalog = self.context.full_catalog();
        let is_behind = async |cursor: &Cursor| {
            let group = catalog.topics.get(&cursor.name.topic)?.topic.group;
            let reading = self.messaging().cursor_of(group, cursor.id);
            let status = tokio::time::timeout(CURSOR_WAIT, reading).await;
            let status = status.ok()?.ok()?.ok()?;

            let obstacle = status.cursor.obstacle.as_ref();
            let is_blocked = cursor.is_member && obstacle.is_some_and(|why| !why.is_advisory());
            let owes_evidence =
                cursor.gives_evidence && score.events_at(cursor.id) < terms.canary.guard.min_events;
            Some(status.cursor.next <= status.last && (is_blocked || owes_evidence))
        };

        let results = join_all(cursors.iter().map(is_behind)).await;
        let behind = cursors.into_iter().zip(results);
        let behind = behind.filter(|(_, is_behind)| is_behind.unwrap_or(true));
        behind.map(|(cursor, _)| cursor.name).collect()
    }
}

/// Returns false for a member that is removed or keeps its rules, and for an added topic.
fn has_something_to_run(member: &ChangeMember) -> bool {
    let is_added_topic = member.old.is_none() && member.name.subscription.is_none();
    member.new.is_some() && member.new != member.old && !is_added_topic
}

/// Returns whether a changed version with timers has fired none of its own.
fn lacks_timer(catalog: &Catalog, change: &RoutingChange, score: &ChangeScore) -> bool {
    change
        .members
        .iter()
        .any(|(id, member)| match (&member.old, &member.new) {
            (Some(old), Some(new)) if old.version != new.version => {
                has_timers(catalog, &new.version.stages) && !score.timers.contains_key(id)
            }
            _ => false,
        })
}

/// Returns whether a stateless version on trial leads to a queue, and no sibling does. Only then
/// does a deployment see all that the queue gets of its topic.
fn is_only_source(
    catalog: &Catalog,
    target: &DeploymentTarget,
    canary: &Canary,
    queue: QueueId,
) -> bool {
    let route = catalog.topics.get(&target.topic.name);
    let (Some(route), Some(name)) = (route, catalog.queue(queue).map(|queue| &queue.name)) else {
        return false;
    };
    let leads_there = |destination: DestinationRef<'_>| match destination {
        DestinationRef::Queue(other) => other == name,
        DestinationRef::Topic(topic) => catalog.queues_behind(topic, None).contains(&queue),
    };

    let tried = canary.routing(&target.routing());
    let mut own = tried.to.iter().flat_map(|to| to.iter());
    let siblings = route.subscriptions.values();
    let siblings = siblings.filter(|sibling| sibling.id != target.id());
    let mut others = siblings.flat_map(|sibling| sibling.destinations_in_use());
    !is_stateful(catalog, &tried.stages)
        && own.any(|(_, destination)| leads_there(destination))
        && !others.any(leads_there)
}

/// Says which total loss a trial has shown and not accepted, if there is one.
fn total_loss(
    catalog: &Catalog,
    terms: &TrialTerms,
    hazards: &Hazards,
    is_still_fed: impl Fn(TopicId, QueueId) -> bool,
) -> Option<String> {
    let objects = |code: &str, name: &str| !is_accepted(&terms.accept, &format!("{code}:{name}"));

    for (id, events) in hazards.failing_types() {
        if let Some(name) = name_of(catalog, id)
            && terms.canary.guard.failures_percent <= Guard::default().failures_percent
            && objects("guard_exceeded", &name.path())
        {
            return Some(format!(
                "it failed on all {events} events of one type at {name}"
            ));
        }
    }

    for (id, events) in hazards.closed_topics() {
        let route = catalog.topics.values().find(|route| route.topic.id == id);
        if let Some(name) = route.map(|route| MemberName::new(&route.topic.name, None).short())
            && objects("outage", &name.path())
        {
            return Some(format!("{name} refused all {events} events"));
        }
    }

    outage(catalog, terms, hazards.starved_queues(), is_still_fed)
}

/// Describes the first of these total losses of queues that is neither meant nor accepted.
fn outage(
    catalog: &Catalog,
    terms: &TrialTerms,
    mut losses: impl Iterator<Item = ((TopicId, QueueId), u64)>,
    is_still_fed: impl Fn(TopicId, QueueId) -> bool,
) -> Option<String> {
    losses.find_map(|((entry, queue), events)| {
        let full_name = &catalog.queue(queue)?.name;
        let name = full_name.short(full_name.account().unwrap_or_default());
        let is_outage =
            !is_accepted(&terms.accept, &format!("outage:{name}")) && is_still_fed(entry, queue);
        is_outage.then(|| format!("queue \"{name}\" lost all {events} events"))
    })
}
