//! Drives open changes: steps, promotes or rolls back trials, and closes changes once their cursors
//! have passed the last event of the losing side.
//!
//! This runs on the leader of the catalog. Each command names the change's latest transition, so
//! two leaders cannot take a step twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use millrace_model::catalog::{ChangeCursor, RoutingChange};
use millrace_model::log::command::ChangeAction;
use millrace_model::rollout::change::{Acceptance, MemberName};
use millrace_model::{Query, Refusal, Revision, SubscriptionId};
use tokio::time::Instant;

use super::GuardDecision;
use super::evidence::CURSOR_WAIT;
use crate::context::part::OwnedPart;
use crate::rollout::RolloutState;
use crate::{Leadership, Principal, Rollout, ServiceError, Stop, Supervisor, Task};

/// How often an open change is examined.
const INTERVAL: Duration = Duration::from_millis(500);

/// How long a rollback waits for the backlog of a change in its way.
const DRAIN_WAIT: Duration = Duration::from_secs(4);

impl Rollout<'_> {
    /// Drives the open changes while this node leads the catalog, and keeps their metrics.
    pub fn run_changes(self, supervisor: &Supervisor) {
        let catalog = self.context.full_catalog();
        self.messaging().count_changes(&catalog.changes);

        let rollout = self.owned();
        let drive_one = move |change, task| drive(rollout.clone(), change, task);
        // A committed decision stops this task. Stop gracefully, so that it is still logged.
        let stop = Stop::Graceful(Duration::ZERO);
        supervisor.spawn_each("changes", stop, open_changes, drive_one);
        supervisor.spawn_while("change_scores", |_| true, self.owned(), tidy);
    }

    /// Takes the next action on a change, if one is due.
    async fn advance(self, change: &RoutingChange) -> Result<(), ServiceError> {
        let Some(evidence) = self.change_evidence(change).await else {
            if self.lagging_cursors(change).await.is_empty() {
                self.commit_action(Principal::BROKER, change, ChangeAction::Close, None)
                    .await?;
            }
            return Ok(());
        };

        let terms = change.running_trial().expect("only a trial has evidence");
        let number = change.account.full(&change.number.to_string()).into_owned();
        let decision = evidence.decide(&format!("change {number}"), &self.context.full_catalog());

        let reason = match decision {
            None => return Ok(()),
            Some(GuardDecision::RollBack(reason)) => reason,
            Some(GuardDecision::Promote(reason)) => {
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
    pub(in crate::rollout) async fn lagging_cursors(
        self,
        change: &RoutingChange,
    ) -> Vec<MemberName> {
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

    /// Returns whether the cursors of an open change pass the events that they have now in a few
    /// seconds.
    pub(in crate::rollout) async fn drains_soon(self, change: &RoutingChange) -> bool {
        let catalog = self.context.full_catalog();
        let drains = async |(id, cursor): (&SubscriptionId, &ChangeCursor)| {
            let route = catalog.topics.get(&cursor.name.topic)?;
            let mut goal = None;
            loop {
                let status = self.messaging().cursor_of(route.topic.group, *id).await;
                // The cursor of a deleted subscription holds nothing.
                let status = status.ok()?.ok()?;
                if status.cursor.next > *goal.get_or_insert(status.last) {
                    return Some(());
                }
                tokio::time::sleep(INTERVAL / 5).await;
            }
        };
        let all = join_all(change.cursors.iter().map(drains));
        tokio::time::timeout(DRAIN_WAIT, all).await.is_ok()
    }

    /// Waits a few seconds for the changes that were in the way of a rollback to close.
    pub(in crate::rollout) async fn await_way(self, change: &RoutingChange) {
        let names = Vec::from_iter(change.members.values().map(|member| &member.name));
        let is_blocked = || {
            let catalog = self.context.full_catalog();
            let obstacles = catalog.changes_in_the_way(change);
            obstacles
                .iter()
                .any(|obstacle| catalog.needs_closing(&names, obstacle))
        };

        let deadline = Instant::now() + DRAIN_WAIT;
        while is_blocked() && Instant::now() < deadline {
            tokio::time::sleep(INTERVAL / 5).await;
        }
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
