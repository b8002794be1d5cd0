//! Handles an event that a subscription cannot deliver: drops it, parks it or refuses it.

use millrace_model::config::subscription::OnFailure;
use millrace_model::limit::ROW_BYTES;
use millrace_model::log::command::Park;
use millrace_model::messaging::decision::Verdict as Outcome;
use millrace_model::router::{PlanError, PlanScope, Rejection};

use super::note::DecisionNote;
use crate::output::check::TOO_LATE;
use crate::plan::planner::{EventAtSubscription, Planner};
use crate::plan::ready::Slot;
use crate::runtime::failure::{Failure, QUEUE_GONE};

impl Planner<'_> {
    /// Handles a decision that cannot be applied. If a plugin made it, this counts a failure of
    /// that plugin, which its binding has not seen.
    pub(super) fn fail_output(
        &mut self,
        here: EventAtSubscription<'_>,
        failure: Failure,
    ) -> Result<(), PlanError> {
        // If the delay comes from an earlier topic, a plugin there is at fault, so this
        // subscription's `on_failure` must not drop or refuse the event.
        let arrived_delayed = here.routed.delay_ms.is_some() || here.routed.due.is_some();
        if arrived_delayed && failure.code == TOO_LATE {
            self.trace_failure(here, &failure);
            return self.park(here, failure);
        }

        if failure.code != QUEUE_GONE
            && !self.is_repeat()
            && let Some(binding) = here.binding()
        {
            binding.stats().failed(&failure.code);
        }
        self.fail(here, failure)
    }

    /// Handles a plugin's failure on an event according to the subscription's `on_failure`.
    pub(super) fn fail(
        &mut self,
        here: EventAtSubscription<'_>,
        failure: Failure,
    ) -> Result<(), PlanError> {
        // Name the stage and the version that failed.
        let failure = match here.chain() {
            Some(chain) => chain.blame(here.stage, failure),
            None => failure,
        };
        let failure = match here.slot {
            Slot::Earlier(number) => failure.in_earlier_version(number),
            Slot::Present | Slot::Trial => failure,
        };

        let is_publish = matches!(self.request.scope, PlanScope::Topic);
        let is_requested_subscription = match &self.request.scope {
            PlanScope::Follow(requested)
            | PlanScope::Repeat(requested)
            | PlanScope::Redrive(requested) => requested.id == here.ready.subscription.id,
            PlanScope::Topic => true,
        };

        // A shared failure may be the fault of another event in the batch. This event is stored,
        // so it can come first in the next request and be tried alone.
        if failure.is_shared && is_requested_subscription && !is_publish {
            self.drafts[here.routed.index].abort(&self.budget, Rejection::PlansTooLarge);
            return Ok(());
        }

        // A failure at a later topic does not undo the state writes of the requested subscription.
        self.trace_failure(here, &failure);
        if is_requested_subscription {
            self.drafts[here.routed.index].note_failure();
        }

        let on_failure = if failure.code == QUEUE_GONE {
            // As SNS does: there is nothing to redrive the event to.
            OnFailure::Skip
        } else {
            here.ready.subscription.settings.config.on_failure
        };
        match on_failure {
            // An event that may be good is not dropped.
            OnFailure::Skip if failure.is_in_doubt() => self.park(here, failure),
            OnFailure::Skip => {
                let reason = format!("{}: {}", failure.code, failure.detail);
                self.record(here, DecisionNote::of(Outcome::Dropped, Some(&reason)))
            }
            // Only a publish can be refused. In a redrive the event stays parked.
            OnFailure::Reject if is_publish => self.reject(here, failure),
            // The cursor of a `from_events` subscription learns from the park that the plugin
            // failed.
            OnFailure::Park | OnFailure::Reject | OnFailure::Retry | OnFailure::Stop => {
                self.park(here, failure)
            }
        }
    }

    fn trace_failure(&mut self, here: EventAtSubscription<'_>, failure: &Failure) {
        if let Some(trace) = self.trace(here.routed) {
            let subscription = here.ready.subscription.id;
            trace.failed.push((subscription, failure.code.clone()));
        }
    }

    /// Refuses the event as a whole, so that its publisher gets the failure.
    fn reject(&mut self, here: EventAtSubscription<'_>, failure: Failure) -> Result<(), PlanError> {
        let note = DecisionNote::of(Outcome::Rejected, Some(&failure.detail));
        self.record(here, note)?;

        let may_succeed = failure.may_succeed || failure.is_in_doubt();
        self.drafts[here.routed.index].reject(Rejection::ByPlugin {
            subscription: here.ready.subscription.name.to_string(),
            code: failure.code,
            detail: failure.detail,
            may_succeed,
        });
        Ok(())
    }

    /// Keeps the event at the subscription, with the failure, for a later redrive.
    pub(super) fn park(
        &mut self,
        here: EventAtSubscription<'_>,
        failure: Failure,
    ) -> Result<(), PlanError> {
        let reason = format!("{}: {}", failure.code, failure.detail);
        self.record(here, DecisionNote::of(Outcome::Parked, Some(&reason)))?;

        let mut park = Park::new(
            here.ready.subscription.id,
            here.routed.payload,
            failure.code,
            failure.detail,
            here.binding().map(|binding| binding.plugin.clone()),
        );
        park.fuel = here.fuel;

        let text_bytes =
            park.code.len() + park.detail.len() + park.plugin.as_ref().map_or(0, String::len);
        let draft = &mut self.drafts[here.routed.index];
        if draft.reserve_step(&self.budget, size_of::<Park>() + text_bytes + ROW_BYTES)? {
            draft.park(park);
        }
        Ok(())
    }
}
