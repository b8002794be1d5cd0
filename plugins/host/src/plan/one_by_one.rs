//! [`OneByOne`]: runs a stateful subscription that has several versions, one event at a time.
//!
//! The versions share one state, and a timer must finish in a version that is compatible with its
//! origins, the versions that set it (`millrace_model::rollout::version`). Which timers an event
//! sets shows only when it has run, so a run in the wrong version is undone and repeated.

use std::slice;
use std::sync::Arc;

use millrace_model::event::Event;
use millrace_model::messaging::memory::PluginStateAccess;
use millrace_model::rollout::version::Versions;
use millrace_model::router::PlanError;
use tracing::Instrument as _;

use crate::call::binding::PluginResult;
use crate::output::edit;
use crate::pipeline::chain::Run;
use crate::pipeline::numbered::VersionedState;
use crate::plan::ready::Slot;
use crate::plan::shares::{Decided, SubscriptionBatch, finish_span, start_span};
use crate::plan::side_by_side::SideBySide;
use crate::runtime::failure::Failure;
use crate::runtime::instance::Decision;

/// The events of a request at such a subscription.
pub(crate) struct OneByOne<'o> {
    shares: &'o SubscriptionBatch<'o>,
    memory: &'o Arc<dyn PluginStateAccess>,
    versions: &'o Versions,
}

impl<'o> OneByOne<'o> {
    /// `None` if one version can handle all events as a batch.
    pub(crate) fn of(shares: &'o SubscriptionBatch<'o>) -> Option<Self> {
        let memory = shares.run.memory?;
        let versions = &shares.ready.subscription.versions;
        let has_choice = shares.ready.comparison.is_some()
            || versions.may_hold_timers_back()
            || (shares.run.are_timers && versions.with_timers.len() > 1);
        has_choice.then_some(Self {
            shares,
            memory,
            versions,
        })
    }

    /// Decides the events at these places, up to the first that fails. Later ones get
    /// [`Decision::OverBudget`].
    ///
    /// # Errors
    /// As `Chain::handle`.
    pub(crate) async fn decide(&self, places: Vec<usize>) -> Result<Vec<Decided>, PlanError> {
        let chain = self.shares.ready.chain.as_ref();
        let span = chain.map_or_else(tracing::Span::none, |chain| start_span(chain, places.len()));
        let side_by_side = SideBySide::of(self.shares);

        let mut decided = Vec::with_capacity(places.len());
        let mut has_stopped = false;
        for place in places {
            let (slot, verdict) = if has_stopped {
                (Slot::Present, PluginResult::over_budget())
            } else {
                let deciding = self.decide_one(place, side_by_side.as_ref());
                deciding.instrument(span.clone()).await?
            };
            has_stopped = matches!(verdict.result, Ok(Decision::OverBudget) | Err(_));
            decided.push(Decided {
                place,
                slot,
                verdict,
            });
        }

        finish_span(&span, decided.iter().map(|decided| &decided.verdict));
        Ok(decided)
    }

    /// Decides one event, and scores it if there is a trial. Also returns the version that decided.
    async fn decide_one(
        &self,
        place: usize,
        side_by_side: Option<&SideBySide<'_>>,
    ) -> Result<(Slot, PluginResult), PlanError> {
        let shares = self.shares;
        let event = shares.events[place];
        let (preferred, origins) = if shares.run.are_timers && !self.versions.is_empty() {
            self.draw_timer(&shares.request.events[place])
        } else {
            (self.draw(event).await?, Vec::new())
        };

        // A stateful version that is only compared runs first, on the state as the event finds it.
        let other_verdict = match side_by_side {
            Some(other) => other.run(event, shares.is_compared(preferred)).await,
            None => None,
        };
        let (slot, verdict) = self.handle(event, preferred, origins).await?;

        // An event that timers forced into another version says nothing about the trial.
        if slot == preferred && shares.is_compared(slot) {
            match side_by_side {
                Some(other) => other.count(event, &verdict, other_verdict.as_ref()),
                None => shares.compare(slot, &[event], slice::from_ref(&verdict)),
            }
        }
        Ok((slot, verdict))
    }

    /// The version to whose share a timer belongs, and the timer's origin versions.
    fn draw_timer(&self, timer: &Event) -> (Slot, Vec<u64>) {
        let origins = self.versions.origin_versions(timer);
        if self.versions.is_for_trial(timer, &origins) {
            (Slot::Trial, origins)
        } else {
            (Slot::Present, origins)
        }
    }

    /// The version to whose share an event belongs, by the key that the stateful stage would get.
    async fn draw(&self, event: &Event) -> Result<Slot, PlanError> {
        let ready = self.shares.ready;
        let keying = match &ready.keying {
            Some(keying) if self.versions.draws_by_stateful_key() => keying,
            _ => return Ok(ready.draw(event)),
        };

        // Earlier stages can change the key, so run them. If they give no output, use the event.
        let accepted_at = self.shares.run.accepted_at;
        let budget = keying.shared.plan_budget();
        let verdict = keying.run(&[event], accepted_at, &budget).await?.pop();
        let first_output = match verdict.map(|verdict| verdict.result) {
            Some(Ok(Decision::Outputs(outputs))) => outputs.into_iter().next(),
            _ => None,
        };
        let stateful_input = first_output.and_then(|output| edit::edited(event, output, None).ok());
        Ok(ready.draw(stateful_input.as_ref().unwrap_or(event)))
    }

    /// Runs an event in the best version that is compatible with the timers which it touches.
    /// `inherited` has the origin versions of the event itself, if it is a timer.
    async fn handle(
        &self,
        event: &Event,
        preferred: Slot,
        inherited: Vec<u64>,
    ) -> Result<(Slot, PluginResult), PlanError> {
        let shares = self.shares;
        let ready = shares.ready;

        // The first attempt shows which timers the event touches, so a second one can choose
        // better.
        let mut origins = inherited.clone();
        for _ in 0..2 {
            let Some(slot) = self.compatible_version(preferred, &origins) else {
                break;
            };
            let Some(chain) = ready.chain_in(slot) else {
                break;
            };

            let versioned_state = shares.numbered(slot, &inherited);
            let plugin_state = versioned_state.as_ref().map(VersionedState::lend);
            let run = Run {
                memory: plugin_state.as_ref().or(Some(self.memory)),
                ..shares.run
            };
            self.memory.save();
            let verdicts = chain.decide(&[event], run, shares.budget).await?;
            let verdict = verdicts.into_iter().next().expect("one for each event");

            // A version without timers cannot have touched any.
            let Some((versioned_state, number)) = versioned_state.zip(ready.number(slot)) else {
                return Ok((slot, verdict));
            };

            // A failure counts as having outputs: it can be that of a later stage, on the items of
            // another version.
            let is_silent =
                matches!(&verdict.result, Ok(Decision::Handled(outputs, _)) if outputs.is_empty());
            origins = versioned_state.touched_origins(!is_silent);
            if self.versions.fits(number, &origins) {
                return Ok((slot, verdict));
            }
            self.memory.undo();
        }

        Ok((
            preferred,
            PluginResult::of(Err(Failure::no_version(&origins))),
        ))
    }

    /// The best version that is bound and can finish timers which were set by `origins`.
    fn compatible_version(&self, preferred: Slot, origins: &[u64]) -> Option<Slot> {
        let ready = self.shares.ready;
        let preferred_number = match ready.number(preferred) {
            Some(number) if self.versions.has_timers(number) => number,
            _ => return Some(preferred),
        };

        self.versions
            .versions_able_to_fire(preferred_number, origins)
            .map(|number| {
                if number == preferred_number {
                    preferred
                } else {
                    ready.slot(number)
                }
            })
            .find(|slot| ready.chain_in(*slot).is_some())
    }
}
