//! Cursors and replays of subscriptions that read their topic's retained events.
//!
//! `run` drives each cursor in steps, which `pace` keeps short. `step` plans the next events,
//! `timers` fires the timers between them, and `draft` collects the plans into one command. During
//! a change, `sides` keeps each event on its side, and `scoring` reports to the guard. `state`
//! reads and edits a plugin's state, and `migrate` builds that of the next plugin.

mod draft;
mod migrate;
mod pace;
mod run;
mod scoring;
mod sides;
mod state;
mod step;
pub(crate) mod timers;

use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_model::catalog::{Catalog, Subscription, TopicRoute};
use millrace_model::jobs::cursor::{Cursor, Start};
use millrace_model::log::command::{Replay, TypedCommand};
use millrace_model::{GroupId, Proposal, Refusal, SubscriptionId, limit};

use crate::auth::access::{Action, Resource};
use crate::base::backoff::wait;
use crate::base::lookup;
use crate::context::idempotency::{Execution, Target};
use crate::messaging::retained::SequenceRange;
use crate::{CursorStatus, IdempotencyKey, Jobs, Principal, ServiceError, SubscriptionName};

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
    /// Returns the cursor of an asynchronous subscription.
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

        let attempt = |catalog: Arc<Catalog>| async move {
            let (route, subscription) = lookup::subscription(&catalog, topic, name)?;
            check_asynchronous(subscription)?;

            let CursorStatus { mut cursor, last } = self
                .messaging()
                .cursor_of(route.topic.group, subscription.id)
                .await??;
            self.auth()
                .redact_failure(principal, names, &mut cursor.obstacle);
            Ok(CursorStatus { cursor, last })
        };
        self.context.with_topic(topic, attempt).await
    }

    /// Moves the cursor of an asynchronous subscription: back to replay events, or forward to skip
    /// them.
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

        let attempt = |catalog: Arc<Catalog>| async move {
            let (route, subscription) = lookup::subscription(&catalog, topic, name)?;
            check_asynchronous(subscription)?;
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

            // Skipping events that a link has not sent discards them, so it requires `redrive`.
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
            if timers::fires(&catalog, subscription) {
                self.check_timer_replay(group, &replay).await?;
            }
            self.check_skip_options(group, &replay).await?;

            // A replay that starts after the last event delivers nothing, so it needs no storage.
            if from <= last {
                self.messaging().check_storage()?;
            }

            self.auth()
                .audit(principal, Action::Redrive, resource)
                .await?;
            let target = self.context.topic_target(&route.topic, key);
            let CursorStatus { mut cursor, last } =
                match self.commit_cursor_change(target, replay).await? {
                    Execution::First(cursor) => CursorStatus { cursor, last },
                    // A retry with the same idempotency key gets the cursor's current position.
                    Execution::Repeat(_) => {
                        self.messaging().cursor_of(group, subscription.id).await??
                    }
                };
            self.auth()
                .redact_failure(principal, names, &mut cursor.obstacle);
            Ok(CursorStatus { cursor, last })
        };
        self.context.with_topic(topic, attempt).await
    }

    /// Refuses a replay whose old event times would mix with a plugin's current timers and state.
    async fn check_timer_replay(self, group: GroupId, replay: &Replay) -> Result<(), ServiceError> {
        let id = replay.subscription;
        let CursorStatus { cursor, .. } = self.messaging().cursor_of(group, id).await??;
        let timers = self.messaging().summarize_timers(group, id).await?;
        let goes_back = replay.from < cursor.next;
        let has_state = cursor.state.keys + timers.size.keys > 0;

        let (pointer, detail) = if replay.to.is_some() {
            let detail = "the plugin has timers, which later events may cancel: omit `to`";
            ("/to", detail)
        } else if goes_back && has_state {
            let detail = "the plugin has timers, so a replay would mix old events with its current \
                          state: pause the subscription, reset its state, replay from before its \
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

    /// Refuses an end and new ids in a request that only skips events, since it replays none.
    async fn check_skip_options(self, group: GroupId, replay: &Replay) -> Result<(), ServiceError> {
        let pointer = match replay.to {
            Some(_) => "/to",
            None if replay.has_new_ids => "/ids",
            None => return Ok(()),
        };

        let from = replay.from;
        let CursorStatus { cursor, .. } = self
            .messaging()
            .cursor_of(group, replay.subscription)
            .await??;
        let next = first_unprocessed(&cursor);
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

    /// Commits a change of a cursor. Retries a few times, since the group may not have adopted a
    /// new subscription yet.
    async fn commit_cursor_change<C>(
        self,
        target: Target,
        change: C,
    ) -> Result<Execution<Cursor>, ServiceError>
    where
        C: TypedCommand<Outcome = Cursor> + Clone,
    {
        let mut attempt = 0;
        loop {
            attempt += 1;
            let proposal = Proposal::bare(change.clone());
            match self.context.commit_keyed(target, &[], proposal).await? {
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
        for subscription in route.asynchronous_subscriptions() {
            let status = self
                .messaging()
                .cursor_of(route.topic.group, subscription.id)
                .await?;

            // A subscription that the group has not adopted yet has processed nothing.
            let next = status.map_or(0, |status| first_unprocessed(&status.cursor));
            if next <= sequence {
                waiting.insert(subscription.id);
            }
        }
        Ok(waiting)
    }
}

/// The sequence of the first event that a subscription has yet to process. During a replay, that
/// is where the cursor continues afterwards.
fn first_unprocessed(cursor: &Cursor) -> u64 {
    cursor.replay.map_or(cursor.next, |replay| replay.then)
}

/// Refuses a subscription that runs at publish time, and so has no cursor.
fn check_asynchronous(subscription: &Subscription) -> Result<(), ServiceError> {
    if subscription.is_asynchronous() {
        return Ok(());
    }
    let detail = "the subscription runs at publish time: only one with `run: from_events` \
                  has a cursor";
    Err(ServiceError::problem("", "cursor_not_found", detail))
}
