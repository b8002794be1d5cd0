//! [`Chain`]: the bound plugins of one version. It runs like a single plugin, with one verdict for
//! each event.

mod cost;
mod flow;
mod piece;
mod unseen;

use std::sync::Arc;

use millrace_model::config::pipeline::{PluginBinding, label};
use millrace_model::event::Event;
use millrace_model::filter::Filter;
use millrace_model::messaging::decision::Verdict as Outcome;
use millrace_model::messaging::memory::PluginStateAccess;
use millrace_model::messaging::timer::Timer;
use millrace_model::router::PlanError;
use millrace_model::{Account, Catalog, Timestamp};

use self::flow::Flow;
pub(crate) use self::piece::SubscriptionContext;
use crate::call::binding::{Binding, PluginResult, StateAt};
use crate::call::plan_budget::PlanBudget;
use crate::call::shared::Shared;
use crate::observe::owner::Purpose;
use crate::runtime::failure::{Failure, QUEUE_GONE};
use crate::runtime::instance::Decision;

/// Zero or more stages. Without stages, every event passes unchanged.
pub(crate) struct Chain {
    pub(crate) shared: Arc<Shared>,
    stages: Vec<Arc<Binding>>,
    /// The display name of the version ([`label`]).
    pub(crate) label: String,
    site: SubscriptionContext,
    /// Whether it is a topic's admission, and has a transform.
    redacts: bool,
    /// The version's filter, if another one can have let an event in.
    filter: Option<Arc<Filter>>,
}

/// The parameters of one run of the stages.
#[derive(Clone, Copy)]
pub(crate) struct Run<'r> {
    pub(crate) accepted_at: Timestamp,
    /// The state for a stateful stage.
    pub(crate) memory: Option<&'r Arc<dyn PluginStateAccess>>,
    /// Whether stateless stages are audited now and then.
    pub(crate) audits: bool,
    /// Whether the events are those of timers, which enter at the stateful stage.
    pub(crate) are_timers: bool,
}

impl Chain {
    /// Binds the stages.
    ///
    /// # Errors
    /// [`PlanError::Unavailable`] when a plugin is not in the catalog.
    pub(crate) fn new(
        shared: &Arc<Shared>,
        catalog: &Catalog,
        stages: &[PluginBinding],
        site: SubscriptionContext,
        purpose: &Purpose,
    ) -> Result<Self, PlanError> {
        let mut bindings = Vec::with_capacity(stages.len());
        for (index, stage) in stages.iter().enumerate() {
            let missing = || PlanError::Unavailable(format!("{stage} is not in the catalog"));
            let version = catalog
                .plugin(&stage.name, &stage.version)
                .ok_or_else(missing)?;
            let mut binding = Binding::new(
                shared,
                Arc::clone(version),
                stage.config.0.to_string(),
                stage.lookups.clone(),
                site.destinations.clone(),
                purpose.clone(),
            );
            binding.waits_for_fuel = index == 0;
            bindings.push(Arc::new(binding));
        }

        Ok(Self {
            shared: Arc::clone(shared),
            stages: bindings,
            label: label(stages),
            site,
            redacts: false,
            filter: None,
        })
    }

    /// Makes it a topic's admission. `has_transform` says whether a stage is of that world.
    pub(crate) fn at_admission(mut self, has_transform: bool) -> Self {
        self.redacts = has_transform;
        self
    }

    /// Makes it skip the events that `filter` does not take.
    pub(crate) fn behind(self, filter: Option<Arc<Filter>>) -> Self {
        Self { filter, ..self }
    }

    /// The filter that it applies itself.
    pub(crate) fn filter(&self) -> Option<&Filter> {
        self.filter.as_deref()
    }

    /// Runs a version without a stateful stage, as [`Binding::run`] does.
    ///
    /// # Errors
    /// As [`Binding::run`].
    pub(crate) async fn run(
        &self,
        events: &[&Event],
        accepted_at: Timestamp,
        budget: &PlanBudget<'_>,
    ) -> Result<Vec<PluginResult>, PlanError> {
        let run = Run {
            accepted_at,
            memory: None,
            audits: false,
            are_timers: false,
        };
        self.decide(events, run, budget).await
    }

    /// Runs any version. One with a stateful stage behaves like [`Binding::handle`].
    ///
    /// # Errors
    /// As [`Binding::handle`].
    pub(crate) async fn handle(
        &self,
        events: &[&Event],
        state: StateAt<'_>,
        budget: &PlanBudget<'_>,
    ) -> Result<Vec<PluginResult>, PlanError> {
        let run = Run {
            accepted_at: state.at,
            memory: Some(state.memory),
            audits: false,
            are_timers: state.are_timers,
        };
        self.decide(events, run, budget).await
    }

    /// Returns one verdict for each event.
    ///
    /// # Errors
    /// As [`Binding::handle`].
    pub(crate) async fn decide(
        &self,
        events: &[&Event],
        run: Run<'_>,
        budget: &PlanBudget<'_>,
    ) -> Result<Vec<PluginResult>, PlanError> {
        match self.filter() {
            // Boxed: only a trial of a filter pays for it.
            Some(filter) if !run.are_timers => {
                Box::pin(self.decide_filtered(filter, events, run, budget)).await
            }
            _ => self.decide_all(events, run, budget).await,
        }
    }

    /// Runs the stages only on the events that match `filter`.
    async fn decide_filtered(
        &self,
        filter: &Filter,
        events: &[&Event],
        run: Run<'_>,
        budget: &PlanBudget<'_>,
    ) -> Result<Vec<PluginResult>, PlanError> {
        let mut matching_places = Vec::new();
        let mut matching_events = Vec::new();
        for (place, event) in events.iter().enumerate() {
            if filter.matches(event) {
                matching_places.push(place);
                matching_events.push(*event);
            }
            tokio::task::coop::consume_budget().await;
        }

        let mut verdicts = vec![PluginResult::filtered(); events.len()];
        if !matching_events.is_empty() {
            let decided = self.decide_all(&matching_events, run, budget).await?;
            for (place, verdict) in matching_places.into_iter().zip(decided) {
                verdicts[place] = verdict;
            }
        }
        Ok(verdicts)
    }

    async fn decide_all(
        &self,
        events: &[&Event],
        run: Run<'_>,
        budget: &PlanBudget<'_>,
    ) -> Result<Vec<PluginResult>, PlanError> {
        let mut verdicts = match &self.stages[..] {
            _ if run.are_timers && !self.has_timers() => {
                vec![PluginResult::of(Err(Failure::no_timers())); events.len()]
            }
            [] => vec![PluginResult::of(Ok(Decision::Keep(true))); events.len()],
            [only] => run.stage(only, events, budget).await?,
            // Boxed: a single plugin pays nothing for it.
            _ => Box::pin(self.pipe(events, run, budget)).await?,
        };

        if self.redacts {
            for (event, verdict) in events.iter().zip(&mut verdicts) {
                unseen::refuse(event, verdict);
                tokio::task::coop::consume_budget().await;
            }
        }
        Ok(verdicts)
    }

    /// Runs each stage once, on the outputs of the stage before it for all events.
    async fn pipe(
        &self,
        events: &[&Event],
        run: Run<'_>,
        budget: &PlanBudget<'_>,
    ) -> Result<Vec<PluginResult>, PlanError> {
        let is_stateful = run.memory.is_some() && self.is_stateful();
        let timers_at = self.stages.iter().position(|stage| stage.has_timers());
        let mut flow = Flow::new(
            events,
            &self.site,
            self.stages.len(),
            is_stateful,
            timers_at,
        );

        // The outputs between two stages have a budget of their own, which is then released.
        let mut input_budget = self.shared.plan_budget();
        for (index, stage) in self.stages_for(run.are_timers) {
            let stage_budget = self.shared.plan_budget();
            let inputs = flow.inputs();
            if inputs.is_empty() {
                break;
            }

            let costs = Vec::from_iter(flow.costs());
            let verdicts = cost::run_within(run, stage, &inputs, &costs, &stage_budget).await?;
            let output_budget = self.shared.plan_budget();
            flow.advance(index, stage, verdicts, &output_budget).await?;
            drop(std::mem::replace(&mut input_budget, output_budget));
        }

        flow.finish(budget)
    }

    /// The stateful stage.
    pub(crate) fn stateful(&self) -> Option<&Arc<Binding>> {
        self.stages.iter().find(|stage| stage.is_stateful())
    }

    /// Whether a stage is stateful.
    pub(crate) fn is_stateful(&self) -> bool {
        self.stateful().is_some()
    }

    /// Whether the stateful stage has timers.
    pub(crate) fn has_timers(&self) -> bool {
        self.stateful().is_some_and(|stage| stage.has_timers())
    }

    /// The event with which a timer of this version fires.
    pub(crate) fn timer_event(&self, timer: &Timer) -> Event {
        timer.event(&self.site.topic, &self.site.subscription)
    }

    /// The stages that events or timers pass through, with their indexes.
    fn stages_for(&self, are_timers: bool) -> impl Iterator<Item = (usize, &Arc<Binding>)> {
        let first = if are_timers {
            self.stages
                .iter()
                .position(|stage| stage.is_stateful())
                .unwrap_or(0)
        } else {
            0
        };
        self.stages.iter().enumerate().skip(first)
    }

    /// Whether the version has no plugin.
    pub(crate) fn is_empty(&self) -> bool {
        self.stages.is_empty()
    }

    /// The stage at `index`, as in [`PluginResult::stage`]; `None` for no plugin.
    pub(crate) fn stage(&self, index: usize) -> Option<&Binding> {
        self.stages.get(index).map(|stage| &**stage)
    }

    /// Whether a stage was seen to keep state between events.
    pub(crate) fn keeps_state(&self) -> bool {
        self.stages.iter().any(|stage| stage.keeps_state())
    }

    /// A copy of the version with separate instances, no metrics and no log.
    pub(crate) fn silent_copy(&self) -> Self {
        let stages = self
            .stages
            .iter()
            .map(|stage| Arc::new(stage.silent_copy()));
        Self {
            shared: Arc::clone(&self.shared),
            stages: stages.collect(),
            label: self.label.clone(),
            site: self.site.clone(),
            redacts: self.redacts,
            filter: self.filter.clone(),
        }
    }

    /// As [`Self::silent_copy`], but only of the stages before the stateful one, if there are any.
    pub(crate) fn before_state(&self) -> Option<Self> {
        let count = self.stages.iter().position(|stage| stage.is_stateful())?;
        let mut copy = self.silent_copy().behind(None);
        copy.stages.truncate(count);
        (count > 0).then_some(copy)
    }

    /// Counts the outcome of an event for its last stage. The stages before passed it on.
    pub(crate) fn count(&self, last: usize, outcome: Outcome, is_timer: bool) {
        for (index, stage) in self
            .stages_for(is_timer)
            .filter(|(index, _)| *index <= last)
        {
            let stage_outcome = if index == last {
                outcome
            } else {
                Outcome::Delivered
            };
            stage.stats().decided(stage_outcome);
        }
    }

    /// `stage 2 (redact@1)`; `None` unless there are several stages.
    pub(crate) fn stage_name(&self, index: usize) -> Option<String> {
        if self.stages.len() <= 1 {
            return None;
        }
        let stage = self.stage(index)?;
        let (_, plugin) = Account::split(&stage.plugin);
        Some(format!("stage {} ({plugin})", index + 1))
    }

    /// Names the stage in a failure, unless a destination is at fault.
    pub(crate) fn blame(&self, index: usize, failure: Failure) -> Failure {
        if [QUEUE_GONE, "destination_denied"].contains(&&*failure.code) {
            return failure;
        }

        match self.stage_name(index) {
            Some(stage) => Failure {
                detail: Failure::new("", format!("{stage}: {}", failure.detail)).detail,
                ..failure
            },
            None => failure,
        }
    }
}

impl Run<'_> {
    async fn stage(
        self,
        stage: &Arc<Binding>,
        events: &[&Event],
        budget: &PlanBudget<'_>,
    ) -> Result<Vec<PluginResult>, PlanError> {
        if let Some(memory) = self.memory
            && stage.is_stateful()
        {
            let state = StateAt::new(memory, self.accepted_at).for_timers(self.are_timers);
            return stage.handle(events, state, budget).await;
        }

        let verdicts = stage.run(events, self.accepted_at, budget).await?;
        if self.audits {
            stage.audit(events, self.accepted_at, &verdicts);
        }
        Ok(verdicts)
    }
}
