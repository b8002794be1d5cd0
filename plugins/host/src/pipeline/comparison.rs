//! [`Comparison`]: runs the other version of a deployment on the same events in the background, and
//! keeps score.
//!
//! Fuel is comparable only for equal batches, since each call has a fixed cost. So the other
//! version gets the events of one run together.

use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_lane::Tenant;
use millrace_model::config::guard::Guard;
use millrace_model::messaging::output::{Destination, Original, Output};
use millrace_model::messaging::timer;
use millrace_model::rollout::score::{DeploymentId, Score, VersionCounters};
use millrace_model::{Event, SubscriptionId, Timestamp};

use crate::call::binding::PluginResult;
use crate::call::side_lane::Backlog;
use crate::observe::score::{Pending, SharedScore};
use crate::output::check::OutputCheck;
use crate::pipeline::admitted::AdmissionCheck;
use crate::pipeline::chain::Chain;
use crate::pipeline::versions::PerVersion;
use crate::runtime::instance::Decision;

/// Most events that are compared in one step, so that the failures of a slow version show early. A
/// multiple of the batch size, which keeps the batches of both versions equal.
const STEP_EVENTS: usize = 128;

/// The two versions of a deployment. Dropping it ends the work in the background.
pub(crate) struct Comparison {
    scorer: Arc<Scorer>,
    backlog: Backlog,
}

/// The part of a [`Comparison`] that its background tasks share.
struct Scorer {
    /// The version that runs second, only for comparison.
    other: Arc<Chain>,
    /// Whether `other` is the new version, which is then a shadow and decides no events.
    is_shadow: bool,
    /// The subscription or admission.
    id: SubscriptionId,
    score: SharedScore,
}

/// A run of the version that decided.
struct DecidingRun {
    events: Vec<Event>,
    verdicts: Vec<PluginResult>,
    check: Arc<Check>,
}

/// Computes the effect of a decision.
pub(crate) enum Check {
    Subscription(OutputCheck),
    Admission(AdmissionCheck),
}

impl Check {
    fn accepted_at(&self) -> Timestamp {
        match self {
            Self::Subscription(check) => check.accepted_at,
            Self::Admission(check) => check.accepted_at,
        }
    }
}

impl Comparison {
    /// Compares two versions. If `is_shadow`, the new one decides no events.
    pub(crate) fn new(
        deployment: DeploymentId,
        PerVersion { current, new }: PerVersion<&Arc<Chain>>,
        is_shadow: bool,
        guard: &Guard,
    ) -> Self {
        let shared = &new.shared;
        let stage = new.stage(0).or_else(|| current.stage(0));
        let tenant = Tenant {
            key: deployment.subscription.0.into(),
            ..stage.map(|stage| stage.tenant).unwrap_or_default()
        };

        let scorer = Scorer {
            score: shared.scores.of(deployment, guard),
            other: if is_shadow {
                Arc::clone(new)
            } else {
                // The log and metrics of the current version cover only the events that it decides.
                Arc::new(current.silent_copy())
            },
            is_shadow,
            id: deployment.subscription,
        };
        Self {
            scorer: Arc::new(scorer),
            backlog: shared.side_lane.backlog(tenant),
        }
    }

    /// Whether the current version decides about the events that are compared.
    pub(crate) fn is_shadow(&self) -> bool {
        self.scorer.is_shadow
    }

    /// The version that runs only for comparison.
    pub(crate) fn other(&self) -> &Chain {
        &self.scorer.other
    }

    /// Runs the other version in the background, on as many of these events as the backlog takes.
    /// `decider` is the version that has decided.
    pub(crate) fn add(
        &self,
        decider: &Arc<Chain>,
        events: &[&Event],
        verdicts: &[PluginResult],
        check: Check,
    ) {
        let check = Arc::new(check);
        let score = &self.scorer.score;
        for (events, verdicts) in events.chunks(STEP_EVENTS).zip(verdicts.chunks(STEP_EVENTS)) {
            let reservation = self.backlog.reserve(events);
            let taken = reservation
                .as_ref()
                .map_or(0, |reservation| reservation.events);
            score.count(|score| score.skipped += (events.len() - taken) as u64);
            let Some(reservation) = reservation else {
                continue;
            };

            let decided = DecidingRun {
                events: events[..taken].iter().copied().cloned().collect(),
                verdicts: verdicts[..taken].to_vec(),
                check: Arc::clone(&check),
            };
            let failed = decided
                .verdicts
                .iter()
                .filter(|verdict| verdict.result.is_err());
            let trial_failures = if self.is_shadow() { 0 } else { failed.count() };
            let pending = score.pending(taken as u64, trial_failures as u64);

            // The waiting failures count differently if both versions fail, so find that out first.
            let is_urgent = pending.has_first_failure;
            let run = Arc::clone(&self.scorer).run(Arc::clone(decider), decided, pending);
            self.backlog.spawn(reservation, is_urgent, run);
        }
    }

    /// Counts timers that fired in the deciding version, if the other one is stateless.
    pub(crate) fn count_unmatched_timers(
        &self,
        events: &[&Event],
        verdicts: &[PluginResult],
        check: &OutputCheck,
    ) {
        for (event, verdict) in events.iter().zip(verdicts) {
            if !is_over_budget(verdict) {
                self.count_both(event, verdict, Some(&PluginResult::not_fired()), check);
            }
        }
    }

    /// Notes that the next timer was set before the trial.
    pub(crate) fn count_inherited_timer(&self) {
        self.scorer.score.count(|score| score.timers.inherited += 1);
    }

    /// Counts an event that the caller gave to both versions. `other` is `None` if that version
    /// could not run.
    pub(crate) fn count_both(
        &self,
        event: &Event,
        decided: &PluginResult,
        other: Option<&PluginResult>,
        check: &OutputCheck,
    ) {
        let scorer = &self.scorer;
        let mut event_score = Score::default();
        match other {
            Some(other) => {
                let verdicts = scorer.by_version(decided, other);
                scorer.compare(&mut event_score, event, verdicts, check);
            }
            None => event_score.skipped = 1,
        }
        scorer.score.count(|score| score.add(&event_score));
    }
}

impl Scorer {
    async fn run(self: Arc<Self>, decider: Arc<Chain>, decided: DecidingRun, pending: Pending) {
        let events: Vec<&Event> = decided.events.iter().collect();
        let budget = self.other.shared.plan_budget();
        let run = self
            .other
            .run(&events, decided.check.accepted_at(), &budget);
        if let Ok(verdicts) = run.await {
            pending.end(&self.score_run(&decider, &decided, &verdicts).await);
        }
    }

    /// Scores a run of the deciding version against the verdicts of the other one.
    async fn score_run(
        &self,
        decider: &Chain,
        decided: &DecidingRun,
        others: &[PluginResult],
    ) -> Score {
        let mut score = Score::default();
        for ((event, verdict), other) in decided.events.iter().zip(&decided.verdicts).zip(others) {
            let verdicts = self.by_version(verdict, other);
            // Without a decision the event is refused, or planned again.
            if !is_over_budget(verdict) {
                match &*decided.check {
                    Check::Subscription(check) => self.compare(&mut score, event, verdicts, check),
                    Check::Admission(check) => {
                        check.compare(&mut score, self.id, event, verdicts).await;
                    }
                }
            }
            // Checking may copy megabytes for each event.
            tokio::task::yield_now().await;
        }

        let new = if self.is_shadow {
            &*self.other
        } else {
            decider
        };
        score.is_impure = new.keeps_state();
        score
    }

    /// Assigns the verdicts of the deciding and of the other version to present and new.
    fn by_version<'v>(
        &self,
        decided: &'v PluginResult,
        other: &'v PluginResult,
    ) -> PerVersion<&'v PluginResult> {
        let (current, new) = if self.is_shadow {
            (decided, other)
        } else {
            (other, decided)
        };
        PerVersion { current, new }
    }

    /// Adds one event to a score. A decision that cannot be applied counts as a failure, and a
    /// failure does not count as drift.
    fn compare(
        &self,
        score: &mut Score,
        event: &Event,
        PerVersion { current, new }: PerVersion<&PluginResult>,
        check: &OutputCheck,
    ) {
        let from = count_verdict(&mut score.from, event, current, false, check);
        let to = count_verdict(&mut score.to, event, new, true, check);
        let newly_failed = u64::from(from.is_some() && to.is_none());
        score.newly_failed += newly_failed;
        count_hazards(score, event, from.as_deref(), to.as_deref(), check);

        let drifts = match (&from, &to) {
            (Some(from), Some(to)) if !is_over_budget(current) && !is_over_budget(new) => {
                !Original::new(event).is_same(from, to)
            }
            _ => false,
        };

        score.events += 1;
        score.drifted += u64::from(drifts);

        // A timer of only the current version runs nothing in the new one.
        if event.kind == timer::EVENT_TYPE && (new.fuel > 0 || new.result.is_err()) {
            score.timers.fired += 1;
            score.timers.drifted += u64::from(drifts);
            score.timers.newly_failed += newly_failed;
        }
    }
}

/// Counts an event by type and by queue, as the guard of a change does. A version that has failed
/// has no outputs.
fn count_hazards(
    score: &mut Score,
    event: &Event,
    from: Option<&[Output]>,
    to: Option<&[Output]>,
    check: &OutputCheck,
) {
    let has_newly_failed = from.is_some() && to.is_none();
    let path = [(check.subscription.id, has_newly_failed)];
    score.hazards.count_type(&event.kind, path.into_iter());

    let Some(route) = check.catalog.topics.get(&check.topic) else {
        return;
    };
    let [before, after] = [from, to].map(|outputs| {
        BTreeSet::from_iter(outputs.unwrap_or_default().iter().map(|output| output.to))
    });
    let is_taken_over = !after.is_subset(&before);
    for destination in before.union(&after) {
        if let Destination::Queue(queue) = destination {
            let is_lost = !after.contains(destination) && !is_taken_over && !has_newly_failed;
            let losses = score.hazards.losses.entry((route.topic.id, *queue));
            losses.or_default().count(is_lost);
        }
    }
}

/// Whether a result did not fit into memory, so that it says nothing about its version.
fn is_over_budget(verdict: &PluginResult) -> bool {
    matches!(verdict.result, Ok(Decision::OverBudget))
}

/// Counts the verdict of one version. Returns its outputs, unless the version failed.
fn count_verdict(
    counters: &mut VersionCounters,
    event: &Event,
    verdict: &PluginResult,
    is_new: bool,
    check: &OutputCheck,
) -> Option<Vec<Output>> {
    let decision = verdict.result.as_ref().ok();
    let outputs = decision.and_then(|decision| check.outputs(event, decision, is_new));
    counters.failed += u64::from(outputs.is_none());
    // A version without a plugin uses no fuel, which the smallest bucket would overstate.
    if verdict.fuel > 0 {
        counters.fuel.count(verdict.fuel);
    }
    outputs
}
