//! Cursors and replays of subscriptions that read their topic's retained events.

mod draft;
mod migrate;
mod pace;
mod run;
mod sides;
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
use crate::messaging::retained::SequenceRange;
use crate::{CursorStatus, IdempotencyKey, Jobs, Principal, ServiceError, SubscriptionName};

pub(crate) use pace::is_advisory;
pub use state::{StateChange, StateChanged, StatePage};

/// The parameters of a replay.
#[derive(Clone, Copy, Debug)]
pub struct ReplayRequest {
    /// The event at which the cursor continues.
    pub from: Start,
    /// The last event to replay. Defaults to the last one that the subscription has processed.
    pub to: Option<u64>,
    /// Whether the replayed events get new ids.
    pub has_new_ids: bool,
}

impl Jobs<'_> {
    /// Returns the cursor of a subscription that runs from events.
    ///
    /// # Errors
    /// `topic_not_found`, `subscription_not_found`, `invalid_name`, `cursor_not_found`, or an
    /// availability error.
    pub async fn cursor(
        self,
        principal: Principal,
        names: SubscriptionName<'_>,
    ) -> Result<CursorStatus, ServiceError> {
        let SubscriptionName { topic, name } = names;
        self.auth()
            .authorize(principal, Action::Get, Resource::Subscription(topic, name))
            .await?;
        let catalog = self.context.fresh_for_topic(topic).await?;
        let (route, subscription) = lookup::subscription(&catalog, topic, name)?;
        check_run(subscription)?;
        let read = self
            .messaging()
            .cursor_of(route.topic.group, subscription.id);
        let CursorStatus { mut cursor, last } = read.await??;
        self.auth().conceal(principal, names, &mut cursor.obstacle);
        Ok(CursorStatus { cursor, last })
    }

    /// Moves the cursor of a subscription that runs from events: back to replay events, or forward
    /// to skip them.
    ///
    /// # Errors
    /// As [`Self::cursor`]; `out_of_range` if the range is in the future or ends before it begins;
    /// `conflicting_settings` for options that do not apply to a skip; `account_full`.
    pub async fn replay(
        self,
        principal: Principal,
        names: SubscriptionName<'_>,
        request: ReplayRequest,
        key: Option<IdempotencyKey>,
    ) -> Result<CursorStatus, ServiceError> {
        let SubscriptionName { topic, name } = names;
        let resource = Resource::Subscription(topic, name);
        self.auth().authorize_resending(principal, resource).await?;
        ServiceError::check(request.from.problem("/from").into_iter().collect())?;
        let catalog = self.context.fresh_for_topic(topic).await?;
        let (route, subscription) = lookup::subscription(&catalog, topic, name)?;
        check_run(subscription)?;
        let group = route.topic.group;
        self.catalog()
            .authorize_start(principal, route, request.from)
            .await?;
        let SequenceRange { first: from, last } =
            self.messaging().resolve_start(route, request.from).await?;
        ServiceError::check_range("/from/sequence", from, 0, last + 1)?;
        if let Some(to) = request.to {
            ServiceError::check_range("/to", to, from, last.max(from))?;
        }
        if subscription.owner.is_some() {
            let CursorStatus { cursor, .. } =
                self.messaging().cursor_of(group, subscription.id).await??;
            if cursor.is_skipped_by(from, request.to) {
                self.auth()
                    .authorize(principal, Action::Redrive, resource)
                    .await?;
            }
        }
        let replay = Replay {
            subscription: subscription.id,
            from,
            to: request.to,
            has_new_ids: request.has_new_ids,
        };
        if timers::fires(&catalog, &subscription.settings.config) {
            self.check_timer_replay(group, &replay).await?;
        }
        self.check_replayed(group, &replay).await?;
        if from <= last {
            self.messaging().check_storage()?;
        }
        self.auth()
            .audit(principal, Action::Redrive, resource)
            .await?;
        let target = self.context.topic_target(&route.topic, key);
        let CursorStatus { mut cursor, last } = match self.change(target, replay).await? {
            Execution::First(cursor) => CursorStatus { cursor, last },
            Execution::Repeat(_) => self.messaging().cursor_of(group, subscription.id).await??,
        };
        self.auth().conceal(principal, names, &mut cursor.obstacle);
        Ok(CursorStatus { cursor, last })
    }

    /// Refuses a replay whose old event times would mix with a plugin's current timers and state.
    async fn check_timer_replay(self, group: GroupId, replay: &Replay) -> Result<(), ServiceError> {
        let id = replay.subscription;
        let CursorStatus { cursor, .. } = self.messaging().cursor_of(group, id).await??;
        let pending = self
            .messaging()
            .summarize_timers(group, id)
            .await?
            .size
            .keys;
        let (pointer, detail) = if replay.to.is_some() {
            let detail = "the plugin has timers, which later events may cancel: omit `to`";
            ("/to", detail)
        } else if replay.from < cursor.next && cursor.state.keys + pending > 0 {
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
    async fn check_replayed(self, group: GroupId, replay: &Replay) -> Result<(), ServiceError> {
        let pointer = match replay.to {
            Some(_) => "/to",
            None if replay.has_new_ids => "/ids",
            None => return Ok(()),
        };
        let (id, from) = (replay.subscription, replay.from);
        let CursorStatus { cursor, .. } = self.messaging().cursor_of(group, id).await??;
        let next = cursor.replay.map_or(cursor.next, |running| running.then);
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

    /// Commits a change of a cursor. Retries until the group has adopted the subscription.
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

    /// Returns the subscriptions of a topic whose cursors have not passed the event `sequence`.
    pub(crate) async fn subscriptions_before(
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
            let done = cursor.map_or(0, |CursorStatus { cursor, .. }| {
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
