//! [`SubscriptionBatch`]: runs the versions of a subscription on a batch of events, each on its
//! share.

use std::sync::Arc;

use futures::future::try_join;
use millrace_model::Name;
use millrace_model::event::Event;
use millrace_model::observe::trace::SPANS;
use millrace_model::router::{PlanError, PlanRequest};
use tracing::field::Empty;
use tracing::{Instrument as _, Span, info_span};

use crate::call::binding::PluginResult;
use crate::call::plan_budget::PlanBudget;
use crate::output::check::OutputCheck;
use crate::pipeline::chain::{Chain, Run};
use crate::pipeline::comparison::Check;
use crate::pipeline::numbered::VersionedState;
use crate::plan::ready::{CompiledSubscription, Slot};

/// The verdict for the event at a place of the topic's batch, and the version that gave it.
pub(crate) struct Decided {
    pub(crate) place: usize,
    pub(crate) slot: Slot,
    pub(crate) verdict: PluginResult,
}

/// The events of a request at one subscription.
pub(crate) struct SubscriptionBatch<'s> {
    pub(crate) request: &'s PlanRequest,
    pub(crate) topic: &'s Name,
    pub(crate) ready: &'s CompiledSubscription,
    /// All events at the topic.
    pub(crate) events: &'s [&'s Event],
    pub(crate) run: Run<'s>,
    /// Whether the events count in the score of a trial.
    pub(crate) is_scored: bool,
    pub(crate) budget: &'s PlanBudget<'s>,
}

impl SubscriptionBatch<'_> {
    /// Decides the events at these places, and returns the verdicts in the same order.
    ///
    /// # Errors
    /// As [`Chain::decide`].
    pub(crate) async fn decide(&self, places: Vec<usize>) -> Result<Vec<Decided>, PlanError> {
        if self.ready.canary.is_none() {
            return self.run(Slot::Present, places).await;
        }
        // Boxed: only a trial pays for it.
        Box::pin(self.decide_in_trial(places)).await
    }

    /// Has each version decide its share of the events. With `fallback`, the current version also
    /// decides those on which the canary fails.
    async fn decide_in_trial(&self, places: Vec<usize>) -> Result<Vec<Decided>, PlanError> {
        let is_for_trial = |place: &usize| self.ready.draw(self.events[*place]) == Slot::Trial;
        let (trial_places, current_places) = places.into_iter().partition(is_for_trial);
        let current_run = self.run(Slot::Present, current_places);
        let trial_run = self.run(Slot::Trial, trial_places);
        let (mut decided, mut decided_by_trial) = try_join(current_run, trial_run).await?;

        let canary = self.ready.subscription.settings.config.canary.as_ref();
        if canary.is_some_and(|canary| canary.fallback) {
            // A decision that cannot be applied is a failure too.
            let check = self.check();
            let has_failed = |Decided { place, verdict, .. }: &mut Decided| match &verdict.result {
                Ok(decision) => check.outputs(self.events[*place], decision, true).is_none(),
                Err(_) => true,
            };
            let failures = decided_by_trial.extract_if(.., has_failed);
            let failed_places = failures.map(|failure| failure.place).collect();
            decided.extend(self.run(Slot::Present, failed_places).await?);
        }

        decided.extend(decided_by_trial);
        decided.sort_by_key(|decided| decided.place);
        Ok(decided)
    }

    /// Has one version decide the events at these places.
    async fn run(&self, slot: Slot, places: Vec<usize>) -> Result<Vec<Decided>, PlanError> {
        let Some(chain) = self.ready.chain_in(slot) else {
            return Ok(Vec::new());
        };
        if places.is_empty() {
            return Ok(Vec::new());
        }

        let events = Vec::from_iter(places.iter().map(|place| self.events[*place]));
        let versioned_state = self.numbered(slot, &[]).map(|state| state.lend());
        let run = Run {
            memory: versioned_state.as_ref().or(self.run.memory),
            ..self.run
        };
        let verdicts = decide(chain, &events, run, self.budget).await?;
        self.compare(slot, &events, &verdicts);

        let decided = places
            .into_iter()
            .zip(verdicts)
            .map(|(place, verdict)| Decided {
                place,
                slot,
                verdict,
            });
        Ok(decided.collect())
    }

    /// The state as a version sees it, which marks each timer with the version's number. `None` if
    /// the version has no timers.
    pub(crate) fn numbered(&self, slot: Slot, inherited: &[u64]) -> Option<Arc<VersionedState>> {
        let memory = self.run.memory?;
        let number = self.ready.number(slot)?;
        let subscription = &self.ready.subscription;
        if !subscription.versions.has_timers(number) {
            return None;
        }
        Some(VersionedState::new(
            memory,
            (self.topic, subscription),
            number,
            inherited,
        ))
    }

    /// Whether the events that a version decides count in the score.
    pub(crate) fn is_compared(&self, slot: Slot) -> bool {
        let Some(comparison) = &self.ready.comparison else {
            return false;
        };

        // A shadow decides nothing, so it is compared on the events of the current version.
        let compared_slot = if comparison.is_shadow() {
            Slot::Present
        } else {
            Slot::Trial
        };
        self.is_scored && slot == compared_slot
    }

    /// Scores the events that the version in `slot` has decided against the other version, which
    /// must be stateless.
    pub(crate) fn compare(&self, slot: Slot, events: &[&Event], verdicts: &[PluginResult]) {
        if let Some(comparison) = &self.ready.comparison
            && let Some(chain) = self.ready.chain_in(slot)
            && self.is_compared(slot)
        {
            if self.run.are_timers {
                comparison.count_unmatched_timers(events, verdicts, &self.check());
            } else {
                comparison.add(chain, events, verdicts, Check::Subscription(self.check()));
            }
        }
    }

    /// The check of the subscription's outputs.
    pub(crate) fn check(&self) -> OutputCheck {
        output_check(self.request, self.topic, self.ready)
    }
}

/// Runs a version in a span of its own, and repeats the run now and then in the background as an
/// audit, unless the plugin is stateful.
pub(crate) async fn decide(
    chain: &Chain,
    events: &[&Event],
    run: Run<'_>,
    budget: &PlanBudget<'_>,
) -> Result<Vec<PluginResult>, PlanError> {
    let span = start_span(chain, events.len());
    let run = chain.decide(events, run, budget);
    let verdicts = run.instrument(span.clone()).await?;
    finish_span(&span, verdicts.iter());
    Ok(verdicts)
}

/// The check that scores the decisions of a subscription's plugins.
pub(crate) fn output_check(
    request: &PlanRequest,
    topic: &Name,
    ready: &CompiledSubscription,
) -> OutputCheck {
    OutputCheck {
        catalog: Arc::clone(&request.catalog),
        topic: topic.clone(),
        subscription: Arc::clone(&ready.subscription),
        targets: ready.targets.clone(),
        accepted_at: request.accepted_at,
    }
}

/// The span of a plugin that runs: see [`SPANS`].
pub(super) fn start_span(chain: &Chain, events: usize) -> Span {
    info_span!(
        target: SPANS,
        "run",
        "otel.name" = format!("run {}", chain.label),
        "messaging.batch.message_count" = events,
        "millrace.plugin.fuel" = Empty,
        "error.type" = Empty,
    )
}

/// Records the fuel and the code of the first failure in the span.
pub(super) fn finish_span<'v>(
    span: &Span,
    verdicts: impl Iterator<Item = &'v PluginResult> + Clone,
) {
    if span.is_disabled() {
        return;
    }

    let fuel: u64 = verdicts.clone().map(|verdict| verdict.fuel).sum();
    span.record("millrace.plugin.fuel", fuel);
    let mut failures = verdicts.filter_map(|verdict| verdict.result.as_ref().err());
    if let Some(failure) = failures.next() {
        span.record("error.type", &*failure.code);
    }
}
