//! [`Flow`]: the events of one run as they pass through the stages of a pipeline.

use millrace_model::Problem;
use millrace_model::event::Event;
use millrace_model::limit::{EVENT_EDITS_BYTES_MAX, PIPELINE_OUTPUTS_MAX};
use millrace_model::messaging::state::Writes;
use millrace_model::router::PlanError;

use super::cost::Cost;
use super::piece::{StageOutput, SubscriptionContext};
use crate::call::binding::{Binding, PluginResult, kept};
use crate::call::plan_budget::PlanBudget;
use crate::output::edit;
use crate::runtime::contract::Output;
use crate::runtime::failure::Failure;
use crate::runtime::instance::{Decision, output_bytes, writes_bytes};

/// The events of a run.
pub(super) struct Flow<'e> {
    passages: Vec<EventRun<'e>>,
    site: &'e SubscriptionContext,
    stages: usize,
    /// Whether the run ends at the first failure. Its state writes are dropped, so later events
    /// must not depend on them.
    is_stateful: bool,
    /// The stage with timers.
    timers_at: Option<usize>,
}

/// One event.
struct EventRun<'e> {
    original: &'e Event,
    /// The inputs of the next stage; none once the event is decided.
    pieces: Vec<StageOutput<'e>>,
    writes: Writes,
    /// The costs so far, and the decision once there are no pieces.
    verdict: PluginResult,
}

/// Why an event goes no further.
enum Halt {
    /// The plugin has reported the failure.
    Failed(Failure),
    /// The plugin's outputs cannot be used.
    Invalid(Failure),
    /// An admission plugin has refused it.
    Refused(Problem),
    /// The event must be planned again.
    OverBudget,
}

impl<'e> Flow<'e> {
    pub(super) fn new(
        events: &[&'e Event],
        site: &'e SubscriptionContext,
        stages: usize,
        is_stateful: bool,
        timers_at: Option<usize>,
    ) -> Self {
        let passages = events.iter().map(|original| EventRun {
            original,
            pieces: vec![StageOutput::of(original)],
            writes: Writes::default(),
            verdict: PluginResult::of(Ok(Decision::Outputs(Vec::new()))),
        });
        Self {
            passages: passages.collect(),
            site,
            stages,
            is_stateful,
            timers_at,
        }
    }

    /// The inputs of the next stage, in order.
    pub(super) fn inputs(&self) -> Vec<&Event> {
        let outputs = self.passages.iter().flat_map(|passage| &passage.pieces);
        outputs.map(|output| &*output.event).collect()
    }

    /// Each event's cost so far, and its number of [`Self::inputs`].
    pub(super) fn costs(&self) -> impl Iterator<Item = (Cost, usize)> {
        self.passages.iter().map(|passage| {
            let cost = Cost::of(passage.original, &passage.verdict);
            (cost, passage.pieces.len())
        })
    }

    /// Applies the verdicts of a stage for [`Self::inputs`]. The results are charged to `budget`.
    ///
    /// # Errors
    /// [`PlanError::Overloaded`] when the node has no memory for them.
    pub(super) async fn advance(
        &mut self,
        index: usize,
        stage: &Binding,
        verdicts: Vec<PluginResult>,
        budget: &PlanBudget<'_>,
    ) -> Result<(), PlanError> {
        let mut verdicts = verdicts.into_iter();
        let mut has_ended = false;
        for (place, passage) in self.passages.iter_mut().enumerate() {
            let outputs = std::mem::take(&mut passage.pieces);
            let event_verdicts: Vec<_> = verdicts.by_ref().take(outputs.len()).collect();
            if has_ended {
                passage.verdict = PluginResult::over_budget();
                continue;
            }
            if outputs.is_empty() {
                continue;
            }

            passage.verdict.stage = index;
            for verdict in &event_verdicts {
                passage.verdict.fuel += verdict.fuel;
                passage.verdict.time += verdict.time;
                passage.verdict.ran += verdict.ran;
            }

            let results = outputs.iter().zip(event_verdicts);
            let is_last_stage = index + 1 == self.stages;
            let passed = if is_last_stage {
                passage.conclude(results)
            } else {
                passage.pass_on(results, self.site)
            };

            let precedes_timers = self.timers_at.is_some_and(|at| index < at);
            let halt = match passed {
                Ok(_) if precedes_timers && passage.pieces.iter().any(StageOutput::has_choice) => {
                    Some(Halt::Invalid(choice_before_timers()))
                }
                Ok(bytes) if budget.take(bytes)? => None,
                Ok(_) => Some(Halt::OverBudget),
                Err(halt) => Some(halt),
            };
            if let Some(halt) = halt {
                passage.halt(halt, stage, place == 0);
                has_ended = self.is_stateful;
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(())
    }

    /// One verdict for each event.
    ///
    /// # Errors
    /// [`PlanError::Overloaded`] when the node has no memory for them.
    pub(super) fn finish(self, budget: &PlanBudget<'_>) -> Result<Vec<PluginResult>, PlanError> {
        let mut has_ended = false;
        let verdicts = self.passages.into_iter().map(|passage| {
            let mut verdict = passage.verdict;
            if has_ended {
                return Ok(PluginResult::over_budget());
            }

            verdict.result = verdict.result.map(|decision| match decision {
                Decision::Outputs(outputs) if self.is_stateful => {
                    Decision::Handled(outputs, passage.writes)
                }
                other => other,
            });

            let verdict = kept(budget, verdict)?;
            has_ended = self.is_stateful && !matches!(verdict.result, Ok(Decision::Handled(..)));
            Ok(verdict)
        });
        verdicts.collect()
    }
}

impl<'e> EventRun<'e> {
    /// Makes the inputs of the next stage, and returns the memory that they take.
    fn pass_on<'p>(
        &mut self,
        results: impl Iterator<Item = (&'p StageOutput<'e>, PluginResult)>,
        site: &SubscriptionContext,
    ) -> Result<usize, Halt>
    where
        'e: 'p,
    {
        let mut bytes = 0;
        for (piece, verdict) in results {
            let outputs = self.outputs(verdict)?;
            if self.pieces.len() + outputs.len() > PIPELINE_OUTPUTS_MAX {
                let detail = format!(
                    "a stage can pass at most {PIPELINE_OUTPUTS_MAX} outputs of one event to the \
                     next stage"
                );
                let code = "plugin_output_too_large";
                return Err(Halt::Invalid(Failure::new(code, detail)));
            }

            for output in outputs {
                let next = piece.apply(output, site).map_err(Halt::Invalid)?;
                bytes += next.bytes();
                check_bytes(bytes)?;
                self.pieces.push(next);
            }
        }

        // The ids of the outputs depend on how many there are.
        let count = self.pieces.len();
        for (place, piece) in (1..).zip(&mut self.pieces) {
            piece.number(self.original, site, place, count);
        }
        Ok(self.pieces.iter().map(StageOutput::own_bytes).sum())
    }

    /// Makes the decision from the results of the last stage, and returns the memory that it takes.
    fn conclude<'p>(
        &mut self,
        results: impl Iterator<Item = (&'p StageOutput<'e>, PluginResult)>,
    ) -> Result<usize, Halt>
    where
        'e: 'p,
    {
        let mut outputs = Vec::new();
        let mut bytes = 0;
        for (piece, verdict) in results {
            for output in self.outputs(verdict)? {
                let output = piece.compose(self.original, output);
                bytes += output_bytes(&output);
                check_bytes(bytes)?;
                outputs.push(output);
            }
        }

        self.verdict.result = Ok(Decision::Outputs(outputs));
        Ok(bytes)
    }

    /// The decision of a stage of any world, as outputs. Keeps its state writes.
    fn outputs(&mut self, verdict: PluginResult) -> Result<Vec<Output>, Halt> {
        Ok(match verdict.result.map_err(Halt::Failed)? {
            Decision::Keep(true) => vec![Output::same(Vec::new())],
            Decision::To(names) if !names.is_empty() => vec![Output::same(names)],
            Decision::Keep(false) | Decision::To(_) => Vec::new(),
            Decision::Refuse(problem) => return Err(Halt::Refused(problem)),
            Decision::Outputs(outputs) => outputs,
            Decision::Handled(outputs, writes) => {
                self.writes.extend(writes);
                check_bytes(writes_bytes(self.writes.iter()))?;
                outputs
            }
            Decision::OverBudget => return Err(Halt::OverBudget),
        })
    }

    fn halt(&mut self, halt: Halt, stage: &Binding, is_first: bool) {
        self.pieces.clear();
        self.verdict.result = match halt {
            // The batch that failed began with this event's own pieces, so it would fail alone too.
            Halt::Failed(failure) if is_first && self.verdict.stage > 0 => Err(Failure {
                is_shared: false,
                ..failure
            }),
            Halt::Failed(failure) => Err(failure),
            Halt::Invalid(failure) => {
                stage.stats().failed(&failure.code);
                Err(failure)
            }
            Halt::Refused(problem) => Ok(Decision::Refuse(problem)),
            Halt::OverBudget => Ok(Decision::OverBudget),
        };
    }
}

/// A timer skips the earlier stages, so its outputs would go to all destinations, and at once.
fn choice_before_timers() -> Failure {
    let detail = "a stage before a plugin with timers cannot choose destinations or a delay: \
                  choose them in a stage after that plugin";
    Failure::new("choice_before_timers", detail)
}

fn check_bytes(bytes: usize) -> Result<(), Halt> {
    if bytes > EVENT_EDITS_BYTES_MAX {
        return Err(Halt::Invalid(edit::forms_too_large()));
    }
    Ok(())
}
