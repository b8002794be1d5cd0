//! Runs the other side of a change on published events, in the background, and keeps score.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_lane::{Background, Tenant};
use millrace_model::catalog::RoutingChange;
use millrace_model::rollout::change::{ChangeScore, Side};
use millrace_model::rollout::score::Both;
use millrace_model::router::AdmissionBacktest;
use millrace_model::{Account, Revision, SubscriptionId};
use parking_lot::Mutex;

use super::outcome::{EventOutcome, Routed};
use super::trial::{Pass, Trial};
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

        let other_side = if decider == Side::New {
            Side::Old
        } else {
            Side::New
        };
        let pass = Pass {
            explain: false,
            is_repeat: true,
            ..pass
        };
        let mut admission_fuel = self.admission_fuel(&trial, &events).await?.into_iter();
        let kinds = Vec::from_iter(events.iter().map(|incoming| incoming.event.kind.clone()));
        let other_results = self.route_on(&trial, other_side, events, pass).await?;

        for ((decided, other_result), kind) in decided.into_iter().zip(&other_results).zip(&kinds) {
            let mut sides = [decided, trial.outcome(other_result)];
            if decider == Side::New {
                sides.reverse();
            }
            let [mut old, mut new] = sides;
            let fuel = admission_fuel.next().unwrap_or_default();
            old.fuel += fuel.from;
            new.fuel += fuel.to;

            new.count_hazards(&old, trial.route.topic.id, kind, &mut score.hazards);
            if old.meets(&trial.change) || new.meets(&trial.change) {
                count_event(&mut score, &trial, &old, &new);
            }
            // Comparing may read megabytes for each event.
            tokio::task::yield_now().await;
        }
        Ok(score)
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

        let sides =
            [Side::Old, Side::New].map(|side| trial.route.topic.on_side(trial.change.select(side)));
        let request = AdmissionBacktest {
            catalog: Arc::clone(&trial.catalog),
            route: Arc::clone(&trial.route),
            versions: sides
                .each_ref()
                .map(|topic| topic.settings.config.stages().into()),
            events: events
                .iter()
                .map(|incoming| incoming.event.clone())
                .collect(),
            accepted_at: self.context.clock().now(),
            rules: sides
                .each_ref()
                .map(|topic| self.topic_rules(&trial.catalog, topic)),
            plans_all: false,
        };
        let compared = self.context.router().backtest_admission(request).await?;
        Ok(compared.iter().map(|event| event.fuel).collect())
    }
}

fn count_event(score: &mut ChangeScore, trial: &Trial, old: &EventOutcome, new: &EventOutcome) {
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
    if !old_fails && !new_fails && !old.has_same_messages(new) {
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
    for (tally, fuel) in [
        (&mut published.from, old.fuel),
        (&mut published.to, new.fuel),
    ] {
        if fuel > 0 {
            tally.fuel.count(fuel);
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
