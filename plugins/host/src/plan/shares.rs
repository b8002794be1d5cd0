//! [`Shares`]: runs the versions of a subscription on a batch of events, each on its share.

use std::sync::Arc;

use futures::future::try_join;
use millrace_model::Name;
use millrace_model::event::Event;
use millrace_model::observe::trace::SPANS;
use millrace_model::router::{PlanError, PlanRequest};
use tracing::field::Empty;
use tracing::{Instrument as _, Span, info_span};

use crate::call::binding::Verdict;
use crate::call::plan_budget::PlanBudget;
use crate::output::check::OutputCheck;
use crate::pipeline::chain::{Chain, Run};
use crate::pipeline::comparison::Check;
use crate::pipeline::numbered::Numbered;
use crate::plan::ready::{Ready, Slot};

/// The verdict for the event at a place of the topic's batch, and the version that gave it.
pub(crate) struct Decided {
    pub(crate) place: usize,
    pub(crate) slot: Slot,
    pub(crate) verdict: Verdict,
}

/// The events of a request at one subscription.
pub(crate) struct Shares<'s> {
    pub(crate) request: &'s PlanRequest,
    pub(crate) topic: &'s Name,
    pub(crate) ready: &'s Ready,
    /// All events at the topic.
    pub(crate) events: &'s [&'s Event],
    pub(crate) run: Run<'s>,
    /// Whether the events count in the score of a trial.
    pub(crate) is_scored: bool,
    pub(crate) budget: &'s PlanBudget<'s>,
}

impl Shares<'_> {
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

    async fn decide_in_trial(&self, places: Vec<usize>) -> Result<Vec<Decided>, PlanError> {
        let is_tried = |place: &usize| self.ready.draw(self.events[*place]) == Slot::Trial;
        let (tried, own) = places.into_iter().partition(is_tried);
        let both = try_join(self.run(Slot::Present, own), self.run(Slot::Trial, tried));
        let (mut all, mut tried) = both.await?;
        let canary = self.ready.subscription.settings.config.canary.as_ref();
        if canary.is_some_and(|it| it.fallback) {
            let check = self.check();
            let fails = |it: &mut Decided| {
                let decision = it.verdict.said.as_ref().ok();
                let outputs = |decision| check.outputs(self.events[it.place], decision, true);
                decision.and_then(outputs).is_none()
            };
            let failed = tried.extract_if(.., fails).map(|it| it.place).collect();
            all.extend(self.run(Slot::Present, failed).await?);
        }
        all.extend(tried);
        all.sort_by_key(|it| it.place);
        Ok(all)
    }

    async fn run(&self, slot: Slot, places: Vec<usize>) -> Result<Vec<Decided>, PlanError> {
        let Some(chain) = self.ready.chain_in(slot).filter(|_| !places.is_empty()) else {
            return Ok(Vec::new());
        };
        let events = Vec::from_iter(places.iter().map(|place| self.events[*place]));
        let numbered = self.numbered(slot, &[]).map(|it| it.lend());
        let run = Run {
            memory: numbered.as_ref().or(self.run.memory),
            ..self.run
        };
        let verdicts = decide(chain, &events, run, self.budget).await?;
        self.compare(slot, &events, &verdicts);
        let decided = places.into_iter().zip(verdicts);
        let decided = decided.map(|(place, verdict)| Decided {
            place,
            slot,
            verdict,
        });
        Ok(decided.collect())
    }

    /// The state for a version whose timers get its number.
    pub(crate) fn numbered(&self, slot: Slot, inherited: &[u64]) -> Option<Arc<Numbered>> {
        let (memory, subscription) = (self.run.memory?, &self.ready.subscription);
        let number = self.ready.number(slot)?;
        let numbered = || Numbered::new(memory, (self.topic, subscription), number, inherited);
        subscription.versions.has_timers(number).then(numbered)
    }

    /// Whether the events that a version decides count in the score.
    pub(crate) fn is_compared(&self, slot: Slot) -> bool {
        let comparison = self.ready.comparison.as_ref().filter(|_| self.is_scored);
        comparison.is_some_and(|it| {
            slot == if it.is_shadow() {
                Slot::Present
            } else {
                Slot::Trial
            }
        })
    }

    /// Has a stateless version run on the events that the other one has decided.
    pub(crate) fn compare(&self, slot: Slot, events: &[&Event], verdicts: &[Verdict]) {
        let both = self
            .ready
            .comparison
            .as_ref()
            .zip(self.ready.chain_in(slot));
        let Some((comparison, chain)) = both.filter(|_| self.is_compared(slot)) else {
            return;
        };
        match self.run.are_timers {
            true => comparison.count_unmatched_timers(events, verdicts, &self.check()),
            false => comparison.add(chain, events, verdicts, Check::Subscription(self.check())),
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
) -> Result<Vec<Verdict>, PlanError> {
    let span = begin(chain, events.len());
    let run = chain.decide(events, run, budget);
    let verdicts = run.instrument(span.clone()).await?;
    end(&span, verdicts.iter());
    Ok(verdicts)
}

/// The check that scores the decisions of a subscription's plugins.
pub(crate) fn output_check(request: &PlanRequest, topic: &Name, ready: &Ready) -> OutputCheck {
    OutputCheck {
        catalog: Arc::clone(&request.catalog),
        topic: topic.clone(),
        subscription: Arc::clone(&ready.subscription),
        targets: ready.targets.clone(),
        accepted_at: request.accepted_at,
    }
}

/// The span of a plugin that runs: see [`SPANS`].
pub(super) fn begin(chain: &Chain, events: usize) -> Span {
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
pub(super) fn end<'v>(span: &Span, verdicts: impl Iterator<Item = &'v Verdict> + Clone) {
    if span.is_disabled() {
        return;
    }
    let fuel: u64 = verdicts.clone().map(|verdict| verdict.fuel).sum();
    span.record("millrace.plugin.fuel", fuel);
    let mut failures = verdicts.filter_map(|it| it.said.as_ref().err());
    if let Some(failure) = failures.next() {
        span.record("error.type", &*failure.code);
    }
}
