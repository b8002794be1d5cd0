//! Runs the other side of a change on published events, in the background, and keeps score.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_lane::{Background, Tenant};
use millrace_model::catalog::RoutingChange;
use millrace_model::rollout::change::{ChangeScore, Side};
use millrace_model::rollout::score::Both;
use millrace_model::router::{PlanScope, PlanSide};
use millrace_model::{Account, Event, Revision};
use parking_lot::Mutex;

use super::outcome::{EventOutcome, Routed};
use super::scoring::{MemberScorer, count_event};
use super::trial::{Pass, Trial};
use crate::messaging::plugin_state::is_stateful_on_a_side;
use crate::{Incoming, Messaging, ServiceError};

/// The most events that are compared in one turn.
const TURN_EVENTS_MAX: usize = 64;

/// The least that a waiting event is charged, in bytes.
const EVENT_BYTES_MIN: usize = 4 << 10;

/// The bytes that may wait for one account, and on the node. Later events are skipped.
const ACCOUNT_BYTES_MAX: usize = 16 << 20;
const NODE_BYTES_MAX: usize = 32 << 20;

/// The comparisons that wait on this node.
#[derive(Default)]
pub(crate) struct Comparisons {
    lane: Background,
    waiting_bytes: Mutex<BTreeMap<(Account, Revision), usize>>,
}

impl Comparisons {
    /// Charges waiting events to a step. One batch may always wait, so that no guard starves.
    fn reserve(&self, step: (Account, Revision), bytes: usize) -> bool {
        let mut waiting = self.waiting_bytes.lock();
        let of_account = waiting
            .iter()
            .filter(|((account, _), _)| *account == step.0);
        let account_bytes: usize = of_account.map(|(_, bytes)| bytes).sum();
        let node_bytes: usize = waiting.values().sum();

        let fits =
            account_bytes + bytes <= ACCOUNT_BYTES_MAX && node_bytes + bytes <= NODE_BYTES_MAX;
        let is_reserved = fits || !waiting.contains_key(&step);
        if is_reserved {
            *waiting.entry(step).or_default() += bytes;
        }
        is_reserved
    }

    fn release(&self, step: (Account, Revision), bytes: usize) {
        let mut waiting = self.waiting_bytes.lock();
        if let Some(held) = waiting.remove(&step).filter(|held| *held > bytes) {
            waiting.insert(step, held - bytes);
        }
    }
}

impl Messaging<'_> {
    /// Queues the comparison of events for which the side `decider` has given `results`.
    pub(super) fn compare_later(
        self,
        trial: &Trial,
        decider: Side,
        events: &[Incoming],
        results: &[Routed],
        pass: Pass,
    ) {
        let step = (trial.change.account, trial.change.latest.revision);
        for (events, results) in events
            .chunks(TURN_EVENTS_MAX)
            .zip(results.chunks(TURN_EVENTS_MAX))
        {
            let outcomes = Vec::from_iter(results.iter().map(|routed| trial.outcome(routed)));
            let event_bytes = events
                .iter()
                .map(|event| event.charged().max(EVENT_BYTES_MIN));
            let bytes = event_bytes
                .chain(outcomes.iter().map(EventOutcome::bytes))
                .sum();

            let mut skipped = ChangeScore::default();
            skipped.published.skipped = events.len() as u64;
            if !self.state.comparisons.reserve(step, bytes) {
                self.add_score(&trial.change, &skipped);
                continue;
            }

            let context = self.context.detached();
            let owned = self.with(&context).owned();
            let trial = trial.clone();
            let events = events.to_vec();
            tokio::spawn(async move {
                let messaging = owned.part();
                let comparisons = &messaging.state.comparisons;
                let tenant = Tenant::of(&trial.route.topic.name.full(step.0), trial.change.number);
                let comparing =
                    Box::pin(messaging.compare(&trial, decider, events, outcomes, pass));

                let (score, pause) = comparisons.lane.run(tenant, comparing).await;
                messaging.add_score(&trial.change, &score.unwrap_or(skipped));
                comparisons.release(step, bytes);
                pause.wait().await;
            });
        }
    }

    /// Counts a failure for each event whose full queue the old side would not have used.
    pub(super) async fn score_full_queues(self, trial: &Trial, refused: Vec<(Incoming, &str)>) {
        let (events, queues): (Vec<_>, Vec<_>) = refused.into_iter().unzip();
        let pass = Pass {
            is_repeat: true,
            ..Pass::default()
        };
        let old_results = self.route_on(trial, Side::Old, events, pass).await;
        let catalog = self.context.full_catalog();

        let mut score = ChangeScore::default();
        for (old_result, full_queue) in old_results.unwrap_or_default().iter().zip(queues) {
            let Ok((_, plan)) = old_result else {
                continue;
            };
            let mut used = plan
                .deliveries
                .iter()
                .filter_map(|delivery| catalog.queue(delivery.queue));
            if used.all(|queue| queue.name.as_str() != full_queue) {
                let at_topic = score.subscriptions.entry(trial.route.topic.admission_id());
                at_topic.or_default().newly_failed += 1;
                score.newly_failed += 1;
            }
        }
        self.add_score(&trial.change, &score);
    }

    /// Adds to this node's score of the current step of a change.
    pub(crate) fn add_score(self, change: &RoutingChange, score: &ChangeScore) {
        self.state
            .reports
            .own_change_scores()
            .add(change.latest.revision, score);
    }

    async fn compare(
        self,
        trial: &Trial,
        decider: Side,
        events: Vec<Incoming>,
        decided: Vec<EventOutcome>,
        pass: Pass,
    ) -> Result<ChangeScore, ServiceError> {
        let mut score = ChangeScore::default();
        // An older catalog would make the router prepare its routes again for each batch.
        let catalog = self.context.log().catalog();
        let route = catalog.topics.get(&trial.route.topic.name);
        let current = route.and_then(|route| Trial::at(&catalog, route));
        let step = trial.change.latest.revision;
        let Some(trial) = current.filter(|current| current.change.latest.revision == step) else {
            return Ok(score);
        };

        let pass = Pass {
            explain: false,
            is_repeat: true,
            ..pass
        };
        let mut admission_fuel = self.admission_fuel(&trial, &events).await?.into_iter();
        let kinds = Vec::from_iter(events.iter().map(|incoming| incoming.event.kind.clone()));
        let other_results = self.route_on(&trial, decider.other(), events, pass).await?;
        let others = Vec::from_iter(other_results.iter().map(|routed| trial.outcome(routed)));

        let (mut old_outcomes, mut new_outcomes) = match decider {
            Side::Old => (decided, others),
            Side::New => (others, decided),
        };
        self.add_cursors(&trial, Side::Old, &mut old_outcomes)
            .await?;
        self.add_cursors(&trial, Side::New, &mut new_outcomes)
            .await?;

        let whole_catalog = self.context.full_catalog();
        let mut members = MemberScorer::new(&whole_catalog, &trial.change);
        let admission = trial.route.topic.admission_id();
        for ((mut old, mut new), kind) in old_outcomes.into_iter().zip(new_outcomes).zip(&kinds) {
            let fuel = admission_fuel.next().unwrap_or_default();
            old.fuel.insert(admission, fuel.from);
            new.fuel.insert(admission, fuel.to);

            new.count_hazards(&old, trial.route.topic.id, kind, &mut score.hazards);
            if old.meets(&trial.change) || new.meets(&trial.change) {
                count_event(&mut score, &trial, &old, &new);
                members.count(&mut score, &old, &new);
            }
            // Comparing may read megabytes for each event.
            tokio::task::yield_now().await;
        }
        Ok(score)
    }

    /// Adds what the stateless cursors of a change will do with events on one side. So the guard
    /// sees their whole path, and need not wait for a cursor.
    async fn add_cursors(
        self,
        trial: &Trial,
        side: Side,
        outcomes: &mut [EventOutcome],
    ) -> Result<(), ServiceError> {
        let Trial {
            catalog,
            route,
            change,
        } = trial;
        let cursors = route.asynchronous_subscriptions().filter(|cursor| {
            (change.cursors.contains_key(&cursor.id) || route.topic.is_on_trial())
                && !is_stateful_on_a_side(catalog, cursor, change.number)
        });
        let other_side_of = change.select(side);
        let cursors = Vec::from_iter(cursors.filter_map(|cursor| cursor.on_side(other_side_of)));
        if cursors.is_empty() {
            return Ok(());
        }

        let (mut accepted, events): (Vec<_>, Vec<_>) = outcomes
            .iter_mut()
            .filter_map(|outcome| {
                let stored = outcome.retained()?.clone();
                let event = Event::from_json(stored.clone()).ok()?;
                Some(((outcome, stored), event))
            })
            .unzip();
        let mut request = self.plan_request(catalog, route, events.into());
        request.is_repeat = true;
        request.side = PlanSide {
            other_side_of,
            is_traced: true,
        };

        for cursor in cursors {
            request.scope = PlanScope::Repeat(Arc::clone(&cursor));
            let plans = self.plan(request.clone()).await?;
            for ((outcome, stored), plan) in accepted.iter_mut().zip(&plans) {
                outcome.add_cursor_plan(cursor.id, plan, stored);
            }
        }
        Ok(())
    }

    /// Measures the instructions of both admissions for each event, if the guard limits them.
    async fn admission_fuel(
        self,
        trial: &Trial,
        events: &[Incoming],
    ) -> Result<Vec<Both>, ServiceError> {
        if trial.terms().canary.guard.fuel_p99_ratio.is_none() || !trial.route.topic.is_on_trial() {
            return Ok(Vec::new());
        }

        let events = events.iter().map(|incoming| incoming.event.clone());
        let request = self.plan_request(&trial.catalog, &trial.route, events.collect());
        let measure = |side| {
            let mut request = request.clone();
            request.side.other_side_of = trial.change.select(side);
            self.context.router().measure_admission(request)
        };

        let old = measure(Side::Old).await?;
        let new = measure(Side::New).await?;
        let fuel = old.iter().zip(&new).map(|((_, old), (_, new))| Both {
            from: old.fuel,
            to: new.fuel,
        });
        Ok(fuel.collect())
    }
}
