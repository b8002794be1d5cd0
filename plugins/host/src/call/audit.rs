//! Audits: check whether a plugin's result for an event depends on earlier events, or on other
//! events of the same call.
//!
//! Instances are reused, since a new one costs more than an event. The results of a plugin that
//! keeps state would then depend on how events happen to be batched. So another instance repeats
//! some runs in the background, event by event.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use millrace_model::{Event, Timestamp};

use crate::call::binding::{Binding, PluginResult};
use crate::runtime::instance::Decision;

/// The number of initial runs of a binding that are all audited.
const FIRST_RUNS: u64 = 8;
/// After the first runs, one in this many is audited: a new instance takes up to 40 times as long
/// as an event.
const THEN_EVERY: u64 = 1_024;

/// Most events of a run that are repeated.
const EVENTS_MAX: usize = 64;

/// After this long an audit repeats no further event, once it has repeated two.
const TIME_MAX: Duration = Duration::from_secs(2);

/// Whether the run with this zero-based number is audited.
fn is_due(run: u64) -> bool {
    run < FIRST_RUNS || run.is_multiple_of(THEN_EVERY)
}

/// A run that is repeated.
struct Audit {
    events: Vec<Event>,
    accepted_at: Timestamp,
    /// The decisions of the run; none where the plugin failed.
    said: Vec<Option<Decision>>,
}

impl Binding {
    /// Repeats a run of this binding in the background, if an audit is due. The audit stays due
    /// until it gets a turn.
    pub(crate) fn audit(
        self: &Arc<Self>,
        events: &[&Event],
        accepted_at: Timestamp,
        verdicts: &[PluginResult],
    ) {
        if self.keeps_state() || !is_due(self.next_run()) {
            return;
        }
        let Some(turn) = self.shared.audits.try_take(self.tenant, &self.plugin) else {
            // The stages of a pipeline are due in the same runs, and the first would always win.
            self.repeat_run();
            return;
        };

        let decisions = verdicts
            .iter()
            .map(|verdict| verdict.result.as_ref().ok().cloned());
        let audit = Audit {
            events: events
                .iter()
                .take(EVENTS_MAX)
                .map(|event| (*event).clone())
                .collect(),
            accepted_at,
            said: decisions.take(EVENTS_MAX).collect(),
        };

        let binding = Arc::downgrade(self);
        let other = self.silent_copy();
        tokio::spawn(async move {
            let _turn = turn;
            if let Some(event) = audit.differing(&binding, &other).await
                && let Some(binding) = binding.upgrade()
            {
                binding.note_impurity(&event);
            }
        });
    }
}

impl Audit {
    /// The `id` of an event for which `other` returns a different result when it is alone. Ends
    /// early when the audited binding is dropped.
    async fn differing(self, audited: &Weak<Binding>, other: &Binding) -> Option<String> {
        let budget = other.shared.plan_budget();
        let began = Instant::now();

        for (done, (event, in_batch)) in self.events.iter().zip(&self.said).enumerate() {
            if audited.strong_count() == 0 || (done >= 2 && began.elapsed() > TIME_MAX) {
                break;
            }

            // A new instance has already confirmed each failure.
            let Some(in_batch) = in_batch else { continue };
            let mut verdicts = other.run(&[event], self.accepted_at, &budget).await.ok()?;
            let alone = verdicts.pop().and_then(|verdict| verdict.result.ok());
            let is_kept = |decision: &Decision| !matches!(decision, Decision::OverBudget);
            if is_kept(in_batch) && alone.is_some_and(|alone| is_kept(&alone) && alone != *in_batch)
            {
                return Some(event.id.clone());
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_runs_are_audited_and_later_ones_seldom() {
        let due = (0..10_000).filter(|run| is_due(*run)).count();
        assert_eq!(due, 8 + 9);
    }
}
