//! Plans an event under the routing in force, as it would have been planned at its acceptance.

use std::collections::BTreeMap;
use std::slice;
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::base::unknown::UnknownReason;
use millrace_model::catalog::TopicRoute;
use millrace_model::log::command::Delivery;
use millrace_model::log::delivered::RecordedDelivery;
use millrace_model::messaging::decision::Verdict;
use millrace_model::router::TopicRules;
use millrace_model::{Catalog, Decision, Plan, SubscriptionId, Timestamp, limit};

use super::effect::Left;
use super::outputs::Input;
use super::scope::Scope;
use crate::messaging::plugin_state::is_stateful;
use crate::rollout::rehearse::rehearsal::{Batch, Rehearsal, sides};
use crate::schema::Schemas;
use crate::{Rollout, ServiceError};

/// A message that a publish would make.
#[derive(Clone)]
pub(super) struct Wanted {
    /// Its content hash is never that of an untouched event.
    pub(super) message: RecordedDelivery,
    pub(super) delivery: Delivery,
    /// `None` for the retained event.
    pub(super) body: Option<Bytes>,
    /// When it is due, unless it takes the publisher's delay and there is one.
    pub(super) due: Timestamp,
    pub(super) takes_publishers_delay: bool,
}

/// The decisions of the routing in force about one event, each with its messages.
#[derive(Default)]
pub(super) struct Planned {
    pub(super) decisions: Vec<(Decision, Vec<Wanted>)>,
    /// The subscriptions that fail on it, also those that skip it for that.
    pub(super) failed: Vec<SubscriptionId>,
}

pub(super) struct Today<'t> {
    rollout: Rollout<'t>,
    /// The routing in force, without trials and pauses.
    rehearsal: Rehearsal,
    route: Arc<TopicRoute>,
    rules: Arc<dyn TopicRules>,
    /// The subscriptions of the history that are paused.
    pub(super) paused: Vec<usize>,
}

impl<'t> Today<'t> {
    pub(super) fn new(rollout: Rollout<'t>, scope: &Scope, route: &TopicRoute) -> Self {
        let mut catalog = Catalog::clone(&scope.catalog);
        let mut names = BTreeMap::new();
        let entry = [route.topic.name.clone()].into();
        sides::flatten(&mut catalog, scope.account, &entry, &mut names);

        let mut paused = Vec::new();
        for (id, name) in &names {
            if let Some(stored) = sides::subscription_mut(&mut catalog, name)
                && stored.settings.config.paused
            {
                Arc::make_mut(stored).settings.config.paused = false;
                paused.extend(scope.history.index_of(*id));
            }
        }

        let route = Arc::clone(&catalog.topics[&route.topic.name]);
        let catalog = Arc::new(catalog);
        let messaging = rollout.messaging();
        Self {
            rollout,
            rules: messaging.rules_with(&Schemas::default(), &catalog, &route.topic),
            rehearsal: Rehearsal::silent(rollout.context, catalog),
            route,
            paused,
        }
    }

    /// Returns whether the topic's schema or another of its checks would refuse an event.
    pub(super) async fn refuses(&self, input: &Input) -> bool {
        self.rules.refusal(input.event.clone()).await.is_some()
    }

    /// Plans `input` as a publish does, and as each stateless cursor that does not lag.
    /// `is_stored` says whether the topic retains the event in this form.
    pub(super) async fn plan(
        &mut self,
        (input, is_stored): (&Input, bool),
        accepted_at: Timestamp,
        lags: impl Fn(SubscriptionId) -> bool,
    ) -> Result<Result<Planned, Left>, ServiceError> {
        // Consumers may rely on the schema in force, which an earlier event need not meet.
        if self.refuses(input).await {
            return Ok(Err(Left::Fails));
        }

        let catalog = Arc::clone(&self.rehearsal.catalog);
        let batch = Batch::of_one(&self.route.topic.name, &input.event, accepted_at);
        let plans = self.rehearsal.plan_with_cursors(batch, |cursor| {
            !is_stateful(&catalog, cursor.settings.config.stages()) && !lags(cursor.id)
        });
        let plans = plans.await?;

        let mut planned = Planned::default();
        for (index, mut plan) in plans.into_iter().enumerate() {
            if plan.rejection.is_some() {
                return Ok(Err(Left::Fails));
            }
            if plan.decisions.len() >= limit::DECISIONS_KEPT_MAX {
                return Ok(Err(Left::Unknown(UnknownReason::IncompleteRecord)));
            }

            let timing = Timing {
                accepted_at,
                deliver_at: input.event.deliver_at(),
                is_at_publish: index == 0,
                rescheduled: std::mem::take(&mut plan.rescheduled).into_iter().collect(),
            };
            let body = (!is_stored).then(|| input.event.stored());
            self.add(&mut planned, plan, &timing, (input, body));
        }
        Ok(Ok(planned))
    }

    /// Adds the decisions of one plan. `unedited` is the body of a delivery without its own.
    fn add(
        &self,
        planned: &mut Planned,
        mut plan: Plan,
        timing: &Timing,
        (input, unedited): (&Input, Option<Bytes>),
    ) {
        let catalog = &self.rehearsal.catalog;
        let home = self.route.topic.group;
        let messaging = self.rollout.messaging();
        messaging.complete_plans(catalog, home, slice::from_mut(&mut plan));

        let failures = plan.trace.iter().flat_map(|trace| &trace.failed);
        planned.failed.extend(failures.map(|(id, _)| *id));

        let mut deliveries = plan.deliveries.iter().copied().enumerate();
        for decision in &plan.decisions {
            if decision.outcome == Verdict::Parked {
                planned.failed.push(decision.subscription);
            }

            let own = deliveries.by_ref().take(decision.deliveries as usize);
            let (indexes, own): (Vec<_>, Vec<_>) = own.unzip();
            let mut messages = Vec::new();
            for ((index, delivery), mut message) in
                indexes.into_iter().zip(&own).zip(decision.planned(&own))
            {
                message.content_hash = input.resolve(message.content_hash);
                let (due, takes_publishers_delay) = timing.due(catalog, index, delivery);
                messages.push(Wanted {
                    message,
                    delivery: *delivery,
                    body: plan.body(delivery.payload).or(unedited.as_ref()).cloned(),
                    due,
                    takes_publishers_delay,
                });
            }
            planned.decisions.push((decision.clone(), messages));
        }
    }
}

/// What decides when the deliveries of one plan are due.
struct Timing {
    accepted_at: Timestamp,
    deliver_at: Option<Timestamp>,
    /// False for a cursor, which knows no delay of the publisher.
    is_at_publish: bool,
    /// See [`Plan::rescheduled`].
    rescheduled: BTreeMap<usize, Option<Timestamp>>,
}

impl Timing {
    /// Returns when a delivery is due, and whether a delay of the publisher would replace that.
    fn due(&self, catalog: &Catalog, index: usize, delivery: &Delivery) -> (Timestamp, bool) {
        if let Some(delay_ms) = delivery.delay_ms {
            return (self.accepted_at.plus_ms(delay_ms), false);
        }

        let queue = catalog.queue(delivery.queue);
        let delay_seconds = queue.map_or(0, |queue| queue.settings.config.delay_seconds);
        let by_queue = self.accepted_at.plus_ms(delay_seconds * 1_000);
        match (self.rescheduled.get(&index), self.deliver_at) {
            (Some(Some(due)), _) => (*due, false),
            (Some(None), _) => (by_queue, false),
            (None, Some(due)) if self.is_at_publish || due > self.accepted_at => (due, false),
            (None, _) => (by_queue, self.is_at_publish),
        }
    }
}
