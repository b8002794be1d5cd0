//! [`OneByOne`]: runs a stateful subscription that has several versions, one event at a time.
//!
//! The versions share one state, and a timer must finish in a version that fits its setters
//! (`millrace_model::rollout::version`). Which timers an event sets shows only when it has run, so
//! a run in the wrong version is undone and repeated.

use std::slice;
use std::sync::Arc;

use millrace_model::event::Event;
use millrace_model::messaging::memory::Memory;
use millrace_model::rollout::version::Versions;
use millrace_model::router::PlanError;
use tracing::Instrument as _;

use crate::call::binding::Verdict;
use crate::output::edit;
use crate::pipeline::chain::Run;
use crate::pipeline::numbered::Numbered;
use crate::plan::ready::Slot;
use crate::plan::shares::{Decided, Shares, begin, end};
use crate::plan::side_by_side::SideBySide;
use crate::runtime::failure::Failure;
use crate::runtime::instance::Decision;

/// The events of a request at such a subscription.
pub(crate) struct OneByOne<'o> {
    shares: &'o Shares<'o>,
    memory: &'o Arc<dyn Memory>,
    versions: &'o Versions,
}

impl<'o> OneByOne<'o> {
    /// `None` if one version can handle all events as a batch.
    pub(crate) fn of(shares: &'o Shares<'o>) -> Option<Self> {
        let (memory, versions) = (shares.run.memory?, &shares.ready.subscription.versions);
        let has_choice = shares.ready.comparison.is_some()
            || versions.may_hold_timers_back()
            || (shares.run.are_timers && versions.timed.len() > 1);
        has_choice.then_some(Self {
            shares,
            memory,
            versions,
        })
    }

    /// Decides the events at these places, up to the first that fails. Later ones get
    /// [`Decision::NoRoom`].
    ///
    /// # Errors
    /// As `Chain::handle`.
    pub(crate) async fn decide(&self, places: Vec<usize>) -> Result<Vec<Decided>, PlanError> {
        let chain = self.shares.ready.chain.as_ref();
        let span = chain.map_or_else(tracing::Span::none, |it| begin(it, places.len()));
        let both = SideBySide::of(self.shares);
        let (mut all, mut has_stopped) = (Vec::with_capacity(places.len()), false);
        for place in places {
            let (slot, verdict) = match has_stopped {
                true => (Slot::Present, Verdict::over_budget()),
                false => {
                    let decided = self.decide_one(place, both.as_ref());
                    decided.instrument(span.clone()).await?
                }
            };
            has_stopped = matches!(verdict.said, Ok(Decision::NoRoom) | Err(_));
            all.push(Decided {
                place,
                slot,
                verdict,
            });
        }
        end(&span, all.iter().map(|it| &it.verdict));
        Ok(all)
    }

    async fn decide_one(
        &self,
        place: usize,
        both: Option<&SideBySide<'_>>,
    ) -> Result<(Slot, Verdict), PlanError> {
        let (shares, event) = (self.shares, self.shares.events[place]);
        let (drawn, setters) = match shares.run.are_timers && !self.versions.is_empty() {
            true => self.draw_timer(&shares.request.events[place]),
            false => (self.draw(event).await?, Vec::new()),
        };
        let mut other = None;
        if let Some(both) = both {
            other = both.run(event, shares.is_compared(drawn)).await;
        }
        let (slot, verdict) = self.handle(event, drawn, setters).await?;
        match both {
            _ if slot != drawn || !shares.is_compared(slot) => {}
            Some(both) => both.count(event, &verdict, other.as_ref()),
            None => shares.compare(slot, &[event], slice::from_ref(&verdict)),
        }
        Ok((slot, verdict))
    }

    /// The version whose share has a timer, and the timer's setters.
    fn draw_timer(&self, timer: &Event) -> (Slot, Vec<u64>) {
        let setters = self.versions.setters(timer);
        match self.versions.is_for_trial(timer, &setters) {
            true => (Slot::Trial, setters),
            false => (Slot::Present, setters),
        }
    }

    /// The version whose share has the key that the stateful stage gets.
    async fn draw(&self, event: &Event) -> Result<Slot, PlanError> {
        let (ready, run) = (self.shares.ready, self.shares.run);
        let keying = ready.keying.as_ref();
        let Some(keying) = keying.filter(|_| self.versions.draws_by_stateful_key()) else {
            return Ok(ready.draw(event));
        };
        let budget = keying.shared.plan_budget();
        let verdict = keying.run(&[event], run.accepted_at, &budget).await?.pop();
        let first = match verdict.map(|it| it.said) {
            Some(Ok(Decision::Outputs(outputs))) => outputs.into_iter().next(),
            _ => None,
        };
        let input = first.and_then(|output| edit::edited(event, output, None).ok());
        Ok(ready.draw(input.as_ref().unwrap_or(event)))
    }

    /// Runs an event in the best version that fits the timers which it touches.
    async fn handle(
        &self,
        event: &Event,
        drawn: Slot,
        inherited: Vec<u64>,
    ) -> Result<(Slot, Verdict), PlanError> {
        let (shares, ready) = (self.shares, self.shares.ready);
        let mut setters = inherited.clone();
        for _ in 0..2 {
            let slot = self.finisher(drawn, &setters);
            let Some((slot, chain)) = slot.and_then(|it| Some((it, ready.chain_in(it)?))) else {
                break;
            };
            let numbered = shares.numbered(slot, &inherited);
            let lent = numbered.as_ref().map(Numbered::lend);
            let run = Run {
                memory: lent.as_ref().or(Some(self.memory)),
                ..shares.run
            };
            self.memory.save();
            let verdict = chain.decide(&[event], run, shares.budget).await?;
            let verdict = verdict.into_iter().next().expect("one for each event");
            let Some((numbered, number)) = numbered.zip(ready.number(slot)) else {
                return Ok((slot, verdict));
            };
            // A failure can be that of a later stage, on the items of another version.
            let is_silent = matches!(&verdict.said, Ok(Decision::Handled(it, _)) if it.is_empty());
            setters = numbered.setters(!is_silent);
            if self.versions.fits(number, &setters) {
                return Ok((slot, verdict));
            }
            self.memory.undo();
        }
        Ok((drawn, Verdict::of(Err(Failure::no_version(&setters)))))
    }

    fn finisher(&self, drawn: Slot, setters: &[u64]) -> Option<Slot> {
        let ready = self.shares.ready;
        let number = ready.number(drawn);
        let Some(number) = number.filter(|it| self.versions.has_timers(*it)) else {
            return Some(drawn);
        };
        let slots = self.versions.finishers(number, setters);
        let mut slots = slots.map(|it| if it == number { drawn } else { ready.slot(it) });
        slots.find(|slot| ready.chain_in(*slot).is_some())
    }
}
