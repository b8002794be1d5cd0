//! Drives open changes: steps, promotes or rolls back trials, and closes changes once their cursors
//! have passed the last event of the losing side.
//!
//! This runs on the leader of the catalog. Each command names the change's latest transition, so
//! two leaders cannot take a step twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use millrace_model::catalog::RoutingChange;
use millrace_model::config::guard::{Guard, SECONDS_MAX};
use millrace_model::log::command::ChangeAction;
use millrace_model::rollout::change::{
    Acceptance, ChangeScore, Failures, Hazards, MemberName, TrialTerms, is_accepted,
};
use millrace_model::{Catalog, Query, Refusal, Revision, SubscriptionId};

use crate::context::part::OwnedPart;
use crate::messaging::plugin_state::has_timers;
use crate::rollout::RolloutState;
use crate::{Leadership, Principal, Rollout, ServiceError, Stop, Supervisor, Task};

/// How often an open change is examined.
const INTERVAL: Duration = Duration::from_millis(500);

/// A cursor whose group takes longer to respond counts as lagging.
const CURSOR_WAIT: Duration = Duration::from_secs(2);

/// The decision of a guard, with its reason.
#[derive(Debug, PartialEq)]
enum Verdict {
    Advance(String),
    RollBack(String),
}

impl Rollout<'_> {
    /// Drives the open changes while this node leads the catalog, and keeps their metrics.
    pub fn run_changes(self, supervisor: &Supervisor) {
        let catalog = self.context.full_catalog();
        self.messaging().count_changes(&catalog.changes);

        let rollout = self.owned();
        let drive_one = move |change, task| drive(rollout.clone(), change, task);
        supervisor.spawn_each("changes", Stop::Cancel, open_changes, drive_one);
        supervisor.spawn_while("change_scores", |_| true, self.owned(), tidy);
    }

    /// Takes the next action on a change, if one is due.
    async fn advance(self, change: &RoutingChange) -> Result<(), ServiceError> {
        let Some(terms) = change.running_trial() else {
            if self.lagging_cursors(change).await.is_empty() {
                self.commit_action(Principal::BROKER, change, ChangeAction::Close, None)
                    .await?;
            }
            return Ok(());
        };

        let score = self.change_score(change).await;
        let seconds = self.context.clock().now().since(change.latest.at) / 1_000;
        let catalog = self.context.full_catalog();
        // At a lower share, timers may all fire on the old side.
        let awaits_timer =
            terms.canary.share_percent == 100 && lacks_timer(&catalog, change, &score);
        let verdict = judge(terms, &score, seconds, awaits_timer, |id| {
            describe(&catalog, id)
        });
        let number = change.account.full(&change.number.to_string()).into_owned();

        let reason = match verdict {
            None => return Ok(()),
            Some(Verdict::RollBack(reason)) => reason,
            Some(Verdict::Advance(_))
                if let Some(reason) = total_loss(&catalog, change, terms, &score.hazards) =>
            {
                reason
            }
            Some(Verdict::Advance(reason)) => {
                let share = terms.canary.next_step();
                let action = share.map_or(ChangeAction::Promote, |share| {
                    let mut next = terms.clone();
                    next.canary.share_percent = share;
                    ChangeAction::Step(Box::new(next))
                });
                match self
                    .commit_action(Principal::BROKER, change, action, Some(reason))
                    .await
                {
                    // A subscription has begun to use a topic that the change removes.
                    Err(ServiceError::Refused(Refusal::InUse(obstacle))) => obstacle,
                    Err(error) => return Err(error),
                    Ok(()) => {
                        let event = share.map_or("was promoted", |_| "took its next step");
                        tracing::info!(change = number, share, "a change {event}");
                        return Ok(());
                    }
                }
            }
        };

        let action = ChangeAction::RollBack;
        self.commit_action(Principal::BROKER, change, action, Some(reason.clone()))
            .await?;
        tracing::warn!(change = number, reason, "a change was rolled back");
        Ok(())
    }

    /// Returns the cursors that may still have events from before the end of a change.
    pub(super) async fn lagging_cursors(self, change: &RoutingChange) -> Vec<MemberName> {
        // After a switch, a cursor that hands its backlog over has no event of the old side.
        let is_switch = change.latest.revision == change.opened.revision;
        let mut cursors = Vec::from_iter(&change.cursors);
        cursors.retain(|(_, cursor)| !(is_switch && cursor.hands_over));

        let mut checks = Vec::new();
        for &(id, cursor) in &cursors {
            let check = self.has_passed(*id, &cursor.name, change.latest.revision);
            checks.push(tokio::time::timeout(CURSOR_WAIT, check));
        }
        let results = join_all(checks).await;

        let cursors = cursors.into_iter().map(|(_, cursor)| cursor).zip(results);
        let lagging = cursors.filter(|(_, result)| !matches!(result, Ok(Ok(true))));
        lagging.map(|(cursor, _)| cursor.name.clone()).collect()
    }

    /// Returns whether a cursor is past all events that were accepted before `revision`.
    async fn has_passed(
        self,
        id: SubscriptionId,
        name: &MemberName,
        revision: Revision,
    ) -> Result<bool, ServiceError> {
        let catalog = self.context.full_catalog();
        if catalog.member(name).is_none_or(|stored| stored.id != id) {
            return Ok(true);
        }
        let topic = &catalog.topics[&name.topic].topic;

        // Until then, the group could accept more such events, or not know of the topic's move.
        self.context
            .log()
            .adopted(topic.group, catalog.revision)
            .await?;
        let cursor = self.messaging().cursor_of(topic.group, id).await??.cursor;
        let query = Query::Acceptances {
            topic: topic.id,
            from: cursor.replay.map_or(cursor.next, |replay| replay.then),
            limit: 1,
        };
        let next: Vec<Acceptance> = self.context.read(topic.group, query).await??;
        Ok(next.first().is_none_or(|event| event.revision >= revision))
    }
}

/// Returns the changes that this node must drive. Each transition starts a new task.
fn open_changes(leadership: &Leadership) -> BTreeMap<Revision, Arc<RoutingChange>> {
    if !leadership.leads_catalog() {
        return BTreeMap::new();
    }
    let changes = leadership.catalog.changes.iter();
    let open = changes.filter(|change| change.is_open && !change.is_self_contained);
    open.map(|change| (change.latest.revision, Arc::clone(change)))
        .collect()
}

async fn drive(rollout: OwnedPart<RolloutState>, change: Arc<RoutingChange>, task: Task) {
    loop {
        if let Err(error) = rollout.part().advance(&change).await {
            tracing::debug!(change = change.number, %error, "cannot advance a change");
        }
        if !task.pause(INTERVAL).await {
            return;
        }
    }
}

/// Drops this node's scores of ended steps, and updates its count of changes.
async fn tidy(rollout: OwnedPart<RolloutState>, task: Task) {
    let rollout = rollout.part();
    let mut seen_revision = None;

    while task.pause(2 * INTERVAL).await {
        let catalog = rollout.context.full_catalog();
        if seen_revision.replace(catalog.revision) == Some(catalog.revision) {
            continue;
        }

        let trials = catalog
            .changes
            .iter()
            .filter(|change| change.running_trial().is_some());
        let steps = BTreeSet::from_iter(trials.map(|change| change.latest.revision));
        let scores = rollout.state.reports.own_change_scores();
        scores.retain(|step| step > catalog.revision || steps.contains(&step));
        rollout.messaging().count_changes(&catalog.changes);
    }
}

/// Finds the subscription or admission with this id, under its short name.
fn name_of(catalog: &Catalog, id: SubscriptionId) -> Option<MemberName> {
    catalog.topics.iter().find_map(|(topic, route)| {
        let subscription = route.subscriptions.values().find(|stored| stored.id == id);
        let is_here = subscription.is_some() || route.topic.admission_id() == id;
        is_here.then(|| MemberName::new(topic, subscription.map(|stored| &stored.name)).short())
    })
}

fn describe(catalog: &Catalog, id: SubscriptionId) -> String {
    name_of(catalog, id).map_or_else(
        || "a deleted subscription".to_owned(),
        |name| name.to_string(),
    )
}

/// Says why a step must not pass although its percentages hold, if it must not.
fn total_loss(
    catalog: &Catalog,
    change: &RoutingChange,
    terms: &TrialTerms,
    hazards: &Hazards,
) -> Option<String> {
    let objects = |code: &str, name: &str| !is_accepted(&terms.accept, &format!("{code}:{name}"));
    let topic = |id| {
        let route = catalog.topics.values().find(|route| route.topic.id == id)?;
        Some(&route.topic.name)
    };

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
        if let Some(name) = topic(id).map(|name| name.short(change.account))
            && objects("outage", name.as_str())
        {
            return Some(format!("topic \"{name}\" refused all {events} events"));
        }
    }

    // A publish does not show what an asynchronous subscription takes over.
    if !change.cursors.is_empty() {
        return None;
    }
    hazards
        .starved_queues()
        .find_map(|((entry, queue), events)| {
            let name = catalog.queue(queue)?.name.short(change.account);
            let is_outage = objects("outage", name.as_str())
                && catalog
                    .queues_behind(topic(entry)?, Some(change.number))
                    .contains(&queue);
            is_outage.then(|| format!("queue \"{name}\" lost all {events} events"))
        })
}

/// Returns whether a changed version with timers has fired none of its own. Until then, no event
/// has passed all of its stages.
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

/// Judges a step that has run for `seconds`; `None` means to keep waiting.
fn judge(
    terms: &TrialTerms,
    score: &ChangeScore,
    seconds: u64,
    awaits_timer: bool,
    describe: impl Fn(SubscriptionId) -> String,
) -> Option<Verdict> {
    let is_overdue = terms
        .step_seconds_max
        .is_some_and(|max| seconds >= max.into());
    let guard = Guard {
        min_events: if is_overdue {
            0
        } else {
            terms.canary.guard.min_events
        },
        ..terms.canary.guard.clone()
    };

    let failing = score
        .subscriptions
        .iter()
        .chain(&score.timers)
        .filter(|(_, failures)| {
            guard
                .failures_percent
                .is_passed_by(failures.newly_failed, failures.events)
        });
    let best_known = failing.max_by_key(|(_, failures)| failures.events);
    if let Some((
        id,
        Failures {
            events,
            newly_failed,
        },
    )) = best_known
        && *events >= guard.min_events
    {
        let place = describe(*id);
        let reason = format!("it failed on {newly_failed} of {events} events at {place}");
        return Some(Verdict::RollBack(reason));
    }

    let overall = score.overall();
    if let Some(reason) = guard.broken_by(&overall) {
        return Some(Verdict::RollBack(reason));
    }

    // A rarely reached subscription that fails holds the step until it has had enough events.
    let has_lasted = guard.seconds.is_some_and(|least| seconds >= least.into());
    if has_lasted && !awaits_timer && best_known.is_none() && guard.is_proven_by(&overall) {
        let reason = format!(
            "the guard held for {seconds} seconds and {} events",
            overall.events
        );
        return Some(Verdict::Advance(reason));
    }
    (seconds >= SECONDS_MAX.into())
        .then(|| Verdict::RollBack("it was not promoted within a week".to_owned()))
}

#[cfg(test)]
mod tests {
    use millrace_model::Pipeline;
    use millrace_model::config::subscription::Canary;

    use super::*;

    /// Judges a default step that had `total` events, of which `failed` reached one subscription
    /// and failed there.
    fn verdict(total: u64, failed: u64, seconds: u64) -> Option<Verdict> {
        let guard = Guard {
            seconds: Some(60),
            ..Guard::default()
        };
        let terms = TrialTerms {
            accept: Vec::new(),
            canary: Canary::new(Pipeline::default(), 10, guard),
            step_seconds_max: Some(150),
        };
        let mut score = ChangeScore {
            newly_failed: failed,
            ..ChangeScore::default()
        };
        score.published.events = total;
        let failures = Failures {
            events: failed,
            newly_failed: failed,
        };
        score.subscriptions.insert(SubscriptionId(1), failures);

        judge(&terms, &score, seconds, false, |_| "it".to_owned())
    }

    #[test]
    fn a_quiet_step_is_judged_on_what_it_has_at_its_limit() {
        assert_eq!(verdict(20, 0, 59), None);
        assert!(matches!(verdict(20, 0, 60), Some(Verdict::Advance(_))));
        assert_eq!(verdict(0, 0, 149), None);
        assert!(matches!(verdict(0, 0, 150), Some(Verdict::Advance(_))));
    }

    #[test]
    fn busy_subscriptions_do_not_hide_one_that_always_fails() {
        assert!(matches!(verdict(10_000, 20, 1), Some(Verdict::RollBack(_))));
        assert_eq!(verdict(10_000, 3, 60), None);
        assert!(matches!(
            verdict(10_000, 3, 150),
            Some(Verdict::RollBack(_))
        ));
    }
}
