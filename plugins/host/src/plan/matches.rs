//! [`Matches`]: the subscriptions of a topic that take an event, found within a budget.

use std::cell::OnceCell;
use std::sync::{Arc, LazyLock};

use millrace_lane::Lane;
use millrace_model::Account;
use millrace_model::event::Event;
use millrace_model::filter::{Budget, Exhausted, Filter, Values};
use millrace_model::limit::{EVENT_FILTER_STEPS_MAX, REQUEST_FILTER_STEPS_MAX};
use millrace_model::router::{PlanError, Rejection};

use crate::plan::ready::{CompiledSubscription, Slot};
use crate::plan::ready_route::ReadyRoute;
use crate::plan::yielding::Yielder;

/// Most filter steps for one event on a serving thread. An event that needs more starts over in
/// [`LANE`].
const INLINE_STEPS_MAX: u64 = 200_000;

static LANE: LazyLock<Lane> = LazyLock::new(Lane::default);

/// The subscriptions of a topic whose filters let an event through.
#[derive(Default)]
pub(crate) struct Matches {
    /// One bit for each of the first 64 subscriptions, so that most topics need no allocation.
    first: u64,
    rest: Vec<u64>,
    /// Whether any subscription without the setting `unmatched` takes the event.
    is_matched: bool,
    /// Why the data could not be read, if a filter tried to.
    read_error: Option<&'static str>,
}

/// The result of one subscription's filter for an event.
pub(crate) struct FilterInput<'m> {
    matches: &'m Matches,
    passes: bool,
}

/// Runs the filters for the events of one request.
#[derive(Default)]
pub(crate) struct Matcher {
    /// Steps that the request has taken in [`LANE`].
    lane_steps: u64,
    pace: Yielder,
}

impl Matcher {
    /// Runs the filters of `route` on an event, and adds their steps to those that the event has
    /// `spent` at other topics. The inner error refuses the event: it is over a budget.
    ///
    /// # Errors
    /// [`PlanError::Unavailable`] when the node stops.
    pub(crate) async fn run(
        &mut self,
        route: &Arc<ReadyRoute>,
        event: &Event,
        spent: &mut u64,
    ) -> Result<Result<Matches, Rejection>, PlanError> {
        // Most events are cheap enough to filter on this thread.
        let steps_left = EVENT_FILTER_STEPS_MAX.saturating_sub(*spent);
        let mut budget = Budget::new(steps_left.min(INLINE_STEPS_MAX));
        let inline_result = Matches::find(route, event, &mut budget);
        self.pace.filtered(budget.spent()).await;
        if let Ok(matches) = inline_result {
            *spent += budget.spent();
            return Ok(Ok(matches));
        }

        // Start over in the lane, with all the steps that the event has left.
        if self.lane_steps >= REQUEST_FILTER_STEPS_MAX {
            return Ok(Err(Rejection::PlansTooLarge));
        }
        let account = Account::split(route.topic().as_str()).0.unwrap_or_default();
        let route = Arc::clone(route);
        let event = Box::new(event.clone());
        let job = move || {
            let mut budget = Budget::new(steps_left);
            (Matches::find(&route, &event, &mut budget), budget.spent())
        };
        // Boxed: cheap events pay nothing for it.
        let finished = Box::pin(LANE.run(account, job)).await;
        let aborted = |_| PlanError::Unavailable("the filters did not finish".to_owned());
        let (lane_result, steps) = finished.map_err(aborted)?;

        *spent += steps;
        self.lane_steps += steps;
        Ok(lane_result.map_err(|Exhausted| Rejection::FiltersTooExpensive))
    }
}

impl Matches {
    /// Matches the only subscription of a route, whatever its filter.
    pub(crate) fn only() -> Self {
        Self {
            first: 1,
            ..Self::default()
        }
    }

    fn find(route: &ReadyRoute, event: &Event, budget: &mut Budget) -> Result<Self, Exhausted> {
        budget.spend(route.places.read_steps(event))?;

        // The data is parsed when the first filter needs it.
        let parsed = OnceCell::new();
        let values = || parsed.get_or_init(|| route.places.read(event));

        let mut matches = Self::default();
        let candidates = route.index.candidates(event, values, budget)?;
        for index in candidates.iter().copied() {
            let ready = &route.subscriptions[index];
            if ready.is_pending() {
                continue;
            }

            let mut passes = |filter: Option<&Filter>| match filter {
                Some(filter) => filter.matches_with(event, values, budget),
                None => Ok(true),
            };
            let mut is_match = passes(ready.filter.as_deref())?;

            // In a trial of a filter, the version whose share has the event decides whether it
            // matches. The versions are compared on every event that either filter passes.
            let mut is_compared = false;
            if ready.has_two_filters {
                let is_trial_match = passes(ready.trial_filter())?;
                is_compared = (is_match || is_trial_match) && ready.runs_plugin();
                if ready.draw(event) == Slot::Trial {
                    is_match = is_trial_match;
                }
            }

            if is_match || is_compared {
                matches.insert(index);
                matches.is_matched |= is_match && !ready.is_for_unmatched();
            }
        }

        matches.read_error = parsed.get().and_then(Values::read_error);
        Ok(matches)
    }

    fn insert(&mut self, at: usize) {
        let word = match (at / 64).checked_sub(1) {
            None => &mut self.first,
            Some(index) => {
                self.rest.resize(self.rest.len().max(index + 1), 0);
                &mut self.rest[index]
            }
        };
        *word |= 1 << (at % 64);
    }

    fn word(&self, index: usize) -> Option<u64> {
        match index.checked_sub(1) {
            None => Some(self.first),
            Some(index) => self.rest.get(index).copied(),
        }
    }

    /// The index of the first matching subscription at or after `from`.
    pub(crate) fn next(&self, mut from: usize) -> Option<usize> {
        loop {
            let bits = self.word(from / 64)? >> (from % 64);
            if bits != 0 {
                return Some(from + bits.trailing_zeros() as usize);
            }
            from = (from / 64 + 1) * 64;
        }
    }

    /// The result for the subscription with this index.
    pub(crate) fn filter_result(&self, at: usize) -> FilterInput<'_> {
        let word = self.word(at / 64).unwrap_or(0);
        FilterInput {
            matches: self,
            passes: (word >> (at % 64)) & 1 == 1,
        }
    }
}

impl FilterInput<'_> {
    /// Whether the subscription takes the event.
    pub(crate) fn is_taken_by(&self, ready: &CompiledSubscription) -> bool {
        self.passes && !(ready.is_for_unmatched() && self.matches.is_matched)
    }

    /// Why the subscription does not take the event, unless the reason is simply that its filter
    /// does not match.
    pub(crate) fn reason(&self, ready: &CompiledSubscription) -> Option<&'static str> {
        if self.passes {
            return Some("another subscription takes the event");
        }
        if ready.is_pending() {
            return Some("the consumer has not confirmed the subscription yet");
        }

        let filter = ready.filter.as_ref()?;
        if filter.needs_data() {
            self.matches.read_error
        } else {
            None
        }
    }
}
