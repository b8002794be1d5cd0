//! Cursors and replays of subscriptions that read their topic's retained events.

mod draft;
mod migrate;
mod pace;
mod run;
mod state;
mod step;
pub(crate) mod timers;

use std::collections::BTreeSet;

use millrace_model::catalog::{Subscription, TopicRoute};
use millrace_model::jobs::cursor::{Cursor, Start};
use millrace_model::log::command::{Paired, Replay};
use millrace_model::{GroupId, Proposal, Refusal, SubscriptionId, limit};

use crate::auth::access::{Action, Resource};
use crate::base::backoff::wait;
use crate::base::lookup;
use crate::context::idempotency::{Execution, Target};
use crate::{IdempotencyKey, Jobs, Principal, ServiceError};

pub(crate) use pace::is_advisory;
pub use state::{StateChange, StateChanged, StatePage};

/// What is asked of a replay.
#[derive(Clone, Copy, Debug)]
pub struct ReplayOrder {
    /// The event to go on with.
    pub from: Start,
    /// The last event that comes again; all that the subscription had done when `None`.
    pub to: Option<u64>,
    /// Whether the replayed events get new ids.
    pub has_new_ids: bool,
}

impl Jobs<'_> {
    /// The position of a subscription that runs from events, and the last event of its topic.
    ///
    /// # Errors
    /// `topic_not_found`, `subscription_not_found`, `invalid_name`, `cursor_not_found`, or an
    /// availability error.
    pub async fn cursor(
        self,
        principal: Principal,
        (topic, name): (&str, &str),
    ) -> Result<(Cursor, u64), ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Subscription(topic, name))
            .await?;
        let catalog = self.context.fresh_for_topic(topic).await?;
        let (route, found) = lookup::subscription(&catalog, topic, name)?;
        check_run(found)?;
        let read = self.messaging().cursor_of(route.topic.group, found.id);
        let (mut cursor, last) = read.await??;
        self.auth()
            .conceal(principal, (topic, name), &mut cursor.obstacle);
        Ok((cursor, last))
    }

    /// Has a subscription that runs from events go through a part of the past again, or pass over
    /// events.
    ///
    /// # Errors
    /// As [`Self::cursor`]; `out_of_range` when the part is still to come, or ends before it
    /// begins; `conflicting_settings` for options that a skip cannot follow; `account_full`.
    pub async fn replay(
        self,
        principal: Principal,
        (topic, name): (&str, &str),
        order: ReplayOrder,
        key: Option<IdempotencyKey>,
    ) -> Result<(Cursor, u64), ServiceError> {
        let resource = Resource::Subscription(topic, name);
        self.auth().authorize_resending(principal, resource).await?;
        ServiceError::check(order.from.problem("/from").into_iter().collect())?;
        let catalog = self.context.fresh_for_topic(topic).await?;
        let (route, found) = lookup::subscription(&catalog, topic, name)?;
        check_run(found)?;
        self.catalog()
            .authorize_start(principal, route, order.from)
            .await?;
        let (from, last) = self.messaging().beginning(route, order.from).await?;
        ServiceError::check_range("/from/sequence", from, 0, last + 1)?;
        if let Some(to) = order.to {
            ServiceError::check_range("/to", to, from, last.max(from))?;
        }
        if found.owner.is_some() {
            let (cursor, _) = self
                .messaging()
                .cursor_of(route.topic.group, found.id)
                .await??;
            if cursor.is_skipped_by(from, order.to) {
                self.auth()
                    .authorize(principal, Action::Redrive, resource)
                    .await?;
            }
        }
        if timers::fires(&catalog, &found.settings.config) {
            self.check_timer_replay((route.topic.group, found.id), from, &order)
                .await?;
        }
        self.check_replayed((route.topic.group, found.id), from, &order)
            .await?;
        if from <= last {
            self.messaging().check_storage()?;
        }
        self.auth()
            .audit(principal, Action::Redrive, resource)
            .await?;
        let replay = Replay {
            subscription: found.id,
            from,
            to: order.to,
            has_new_ids: order.has_new_ids,
        };
        let target = self.context.topic_target(&route.topic, key);
        let (mut cursor, last) = match self.change(target, replay).await? {
            Execution::First(cursor) => (cursor, last),
            Execution::Repeat(_) => {
                let read = self.messaging().cursor_of(route.topic.group, found.id);
                read.await??
            }
        };
        self.auth()
            .conceal(principal, (topic, name), &mut cursor.obstacle);
        Ok((cursor, last))
    }

    /// Refuses a replay whose old times would mix with the present timers and state of a plugin.
    async fn check_timer_replay(
        self,
        (group, id): (GroupId, SubscriptionId),
        from: u64,
        order: &ReplayOrder,
    ) -> Result<(), ServiceError> {
        let (cursor, _) = self.messaging().cursor_of(group, id).await??;
        let pending = self
            .messaging()
            .summarize_timers((group, id))
            .await?
            .size
            .keys;
        let (pointer, detail) = if order.to.is_some() {
            let detail = "the plugin has timers, which later events may cancel: omit `to`";
            ("/to", detail)
        } else if from < cursor.next && cursor.state.keys + pending > 0 {
            let detail = "the plugin has timers, so old events must not meet its present state: \
                          pause the subscription, reset its state, replay from before its \
                          pending timers were set, and resume";
            ("/from", detail)
        } else {
            return Ok(());
        };
        Err(ServiceError::problem(
            pointer,
            "conflicting_settings",
            detail,
        ))
    }

    /// Refuses the options of a replay if `from` only skips events.
    async fn check_replayed(
        self,
        (group, id): (GroupId, SubscriptionId),
        from: u64,
        order: &ReplayOrder,
    ) -> Result<(), ServiceError> {
        let pointer = match order.to {
            Some(_) => "/to",
            None if order.has_new_ids => "/ids",
            None => return Ok(()),
        };
        let (cursor, _) = self.messaging().cursor_of(group, id).await??;
        let next = cursor.replay.map_or(cursor.next, |replay| replay.then);
        if from <= next {
            return Ok(());
        }
        let detail = format!(
            "the subscription is at event {next}, so a start at {from} skips events and replays \
             none: omit `to` and `ids`"
        );
        let code = "conflicting_settings";
        Err(ServiceError::problem(pointer, code, detail))
    }

    /// Changes a cursor, as soon as its group has heard of the subscription.
    async fn change<C>(self, target: Target, change: C) -> Result<Execution<Cursor>, ServiceError>
    where
        C: Paired<Outcome = Cursor> + Clone,
    {
        let mut attempt = 0;
        loop {
            attempt += 1;
            match self
                .context
                .commit_keyed(target, &[], Proposal::bare(change.clone()))
                .await?
            {
                Ok(cursor) => return Ok(cursor),
                Err(Refusal::StalePlan(_)) if attempt < limit::PLAN_ATTEMPTS_MAX => {
                    wait(attempt).await;
                }
                Err(refusal) => return Err(refusal.into()),
            }
        }
    }

    /// The subscriptions of a topic that have not come to an event yet.
    pub(crate) async fn still_to_come(
        self,
        route: &TopicRoute,
        sequence: u64,
    ) -> Result<BTreeSet<SubscriptionId>, ServiceError> {
        let mut waiting = BTreeSet::new();
        for follower in route.followers() {
            let cursor = self
                .messaging()
                .cursor_of(route.topic.group, follower.id)
                .await?;
            let done = cursor.map_or(0, |(cursor, _)| {
                cursor.replay.map_or(cursor.next, |replay| replay.then)
            });
            if done <= sequence {
                waiting.insert(follower.id);
            }
        }
        Ok(waiting)
    }
}

fn check_run(subscription: &Subscription) -> Result<(), ServiceError> {
    if subscription.is_follower() {
        return Ok(());
    }
    let detail = "the subscription runs at publish time: only one with `run: from_events` \
                  has a cursor";
    Err(ServiceError::problem("", "cursor_not_found", detail))
}
