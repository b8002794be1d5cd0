//! Adds the outcomes of an event on both sides of a change to the score of its trial.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::catalog::{ChangeMember, RoutingChange};
use millrace_model::config::routing::DestinationRef;
use millrace_model::rollout::change::{ChangeScore, Rules};
use millrace_model::rollout::score::Score;
use millrace_model::{Catalog, QueueId, SubscriptionId};

use super::outcome::EventOutcome;
use super::trial::Trial;

/// Counts events at each member by itself, so that a busy neighbour cannot hide its drift or cost.
pub(crate) struct MemberScorer<'s> {
    /// The whole catalog.
    catalog: &'s Catalog,
    change: &'s RoutingChange,
    /// The queues behind the members that were needed so far.
    queues: BTreeMap<SubscriptionId, BTreeSet<QueueId>>,
}

impl<'s> MemberScorer<'s> {
    pub(crate) fn new(catalog: &'s Catalog, change: &'s RoutingChange) -> Self {
        Self {
            catalog,
            change,
            queues: BTreeMap::new(),
        }
    }

    /// Counts an event at the members that both sides have, and that it has reached on either.
    pub(crate) fn count(
        &mut self,
        score: &mut ChangeScore,
        old: &EventOutcome,
        new: &EventOutcome,
    ) {
        let guard = self.change.trial.as_ref().map(|terms| &terms.canary.guard);
        let may_drift = guard.is_some_and(|guard| guard.drift_percent.is_some())
            && old.failed.is_empty()
            && new.failed.is_empty();

        for id in old.reached.union(&new.reached) {
            let member = self.change.members.get(id);
            let Some(member) = member.filter(|member| !member.fields().is_empty()) else {
                continue;
            };

            let own = score.members.entry(*id).or_default();
            own.events += 1;
            count_fuel(
                own,
                [old, new].map(|side| side.fuel.get(id).copied().unwrap_or(0)),
            );

            // An admission affects every message, so the overall score already has its drift.
            if may_drift && member.name.subscription.is_some() {
                let queues = self.queues.entry(*id);
                let queues =
                    queues.or_insert_with(|| queues_behind(self.catalog, self.change, member));
                own.drifted += u64::from(!old.has_same_messages(new, Some(queues)));
            }
        }
    }
}

/// Returns the queues to which a member leads on either side.
fn queues_behind(
    catalog: &Catalog,
    change: &RoutingChange,
    member: &ChangeMember,
) -> BTreeSet<QueueId> {
    let mut queues = BTreeSet::new();
    let sides = member.old.iter().chain(&member.new);
    for destination in sides.flat_map(Rules::destinations) {
        match destination {
            DestinationRef::Queue(name) => {
                queues.extend(catalog.queues.get(name).map(|queue| queue.id));
            }
            DestinationRef::Topic(name) => {
                queues.extend(catalog.queues_behind(name, None));
                queues.extend(catalog.queues_behind(name, Some(change.number)));
            }
        }
    }
    queues
}

/// Counts a published event that has reached a member on either side.
pub(super) fn count_event(
    score: &mut ChangeScore,
    trial: &Trial,
    old: &EventOutcome,
    new: &EventOutcome,
) {
    let mut new_failures = new.new_failures(old);
    if old.refusal.is_none() && old.failed.is_empty() {
        new_failures.extend(refusing_admission(trial, new));
    }
    count_path(score, &new.reached, &new_failures);
    if !new_failures.is_empty() {
        score.newly_failed += 1;
    }

    let old_fails = !old.failed.is_empty();
    let new_fails = !new.failed.is_empty() || !new_failures.is_empty();
    let published = &mut score.published;
    published.events += 1;
    if !old_fails && !new_fails && !old.has_same_messages(new, None) {
        published.drifted += 1;
    }

    // A subscription that fails on both sides must not make all events prove nothing.
    let fails_in_member = |outcome: &EventOutcome| {
        outcome
            .failed
            .iter()
            .any(|id| trial.change.members.contains_key(id))
    };
    published.from.failed += u64::from(fails_in_member(old));
    published.to.failed += u64::from(fails_in_member(new) || !new_failures.is_empty());
    count_fuel(published, [old, new].map(|side| side.fuel.values().sum()));
}

/// Counts the instructions of the old and the new side. A side without a plugin uses none, which
/// the smallest bucket would overstate.
fn count_fuel(score: &mut Score, fuel: [u64; 2]) {
    for (counters, fuel) in [&mut score.from, &mut score.to].into_iter().zip(fuel) {
        if fuel > 0 {
            counters.fuel.count(fuel);
        }
    }
}

/// Returns the topic's admission id if its new plugins have caused a refusal. A stricter schema is
/// meant to refuse events, so that is no failure.
fn refusing_admission(trial: &Trial, new: &EventOutcome) -> Option<SubscriptionId> {
    let id = trial.route.topic.admission_id();
    let is_by_plugin = new.refusal.as_ref()?.code() == "refused_by_admission";
    (is_by_plugin || trial.change.members.get(&id)?.fields() == ["version"]).then_some(id)
}

/// Counts an event of the new side at each subscription that it has reached.
pub(crate) fn count_path(
    score: &mut ChangeScore,
    reached: &BTreeSet<SubscriptionId>,
    new_failures: &BTreeSet<SubscriptionId>,
) {
    for id in reached {
        let failures = score.subscriptions.entry(*id).or_default();
        failures.events += 1;
        failures.newly_failed += u64::from(new_failures.contains(id));
    }
}
