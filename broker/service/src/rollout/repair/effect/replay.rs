//! Rehearses the routing that handled an event, and checks it against the event's record.

use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_model::base::unknown::UnknownReason;
use millrace_model::{QueueId, Timestamp};

use super::moment::{Case, Moment};
use super::{Altered, Effect, Selector, Sides};
use crate::ServiceError;
use crate::rollout::repair::admission::RedoneForm;
use crate::rollout::repair::outputs::{Input, Outputs};
use crate::rollout::repair::routings::{Routing, Slot};

/// Longer than the time between a plugin's call and the acceptance of its event, in milliseconds.
const CLOCK_PROBE_MS: u64 = 1_000;

/// A subscription with one of its queues, or `None` for its parked list.
type Place = (usize, Option<QueueId>);

/// What an event got at one moment.
pub(super) struct Replay<'r> {
    pub(super) moment: Moment<'r>,
    pub(super) routing: Routing,
    /// What the routing got, if that was not the stored event.
    pub(super) form: Option<Arc<RedoneForm>>,
    pub(super) outputs: Arc<Outputs>,
    recorded: Arc<Outputs>,
    /// Whether no version of the routing is a guess.
    is_certain: bool,
    /// Where the rehearsal contradicts the record.
    unexplained: BTreeSet<Place>,
    /// What a redo at format 6 must have corrected at another moment.
    of_other_moments: BTreeSet<Place>,
    /// The subscriptions that have parked the event.
    parking: Vec<usize>,
}

impl Selector<'_> {
    pub(super) async fn replay<'r>(
        &mut self,
        moment: Moment<'r>,
        recorded: &Arc<Outputs>,
    ) -> Result<Replay<'r>, ServiceError> {
        let mut replay = self.replay_with(moment, recorded, None, false).await?;
        if !replay.unexplained.is_empty() {
            replay = replay.or_better(self.replay_with(moment, recorded, None, true).await?);
        }

        // A redo may have run the admission again. Only the recorded messages show whether it did.
        if !replay.unexplained.is_empty()
            && let Some(form) = self.form_at(moment).await?
        {
            let form = Some(Arc::new(form));
            replay = replay.or_better(self.replay_with(moment, recorded, form, false).await?);
        }

        // Without a provenance, a result is from the moment whose routing gives it.
        if moment.case.redone_at_format_6.is_some() && !self.scope.renews_all() {
            replay.of_other_moments = std::mem::take(&mut replay.unexplained);
        }
        Ok(replay)
    }

    /// Returns the event under the admission in force, if the record already has all that the
    /// routing makes of that form.
    pub(super) async fn recorded_readmission(
        &mut self,
        case: &Case<'_>,
        recorded: &Outputs,
    ) -> Result<Option<Input>, ServiceError> {
        let latest = case.moments(self.scope).last();
        let latest = latest.expect("each event has the moment of its publish");
        let form = self.form_at(latest).await?;
        let Some(form) = form.filter(|form| self.admissions.is_current(form)) else {
            return Ok(None);
        };

        let routing = latest.routing(false).0.with(&self.scope.present);
        let outputs = self.run(case, &routing, Some(&form.input)).await?;
        Ok(outputs.is_same(recorded).then_some(form.input))
    }

    async fn form_at(&mut self, moment: Moment<'_>) -> Result<Option<RedoneForm>, ServiceError> {
        let Some(revision) = moment.redo else {
            return Ok(None);
        };
        let case = moment.case;
        self.admissions
            .form_in_redo(revision, case.published, case.stored)
            .await
    }

    async fn replay_with<'r>(
        &mut self,
        moment: Moment<'r>,
        recorded: &Arc<Outputs>,
        form: Option<Arc<RedoneForm>>,
        is_unusual: bool,
    ) -> Result<Replay<'r>, ServiceError> {
        let case = moment.case;
        let (mut routing, mut is_certain) = moment.routing(is_unusual);
        let versions = (0..routing.0.len()).map(|index| (index, routing.version(index)));
        is_certain &= !self.routings.has_stand_in(&versions.collect());

        let parked = case.entries.iter().filter(|entry| entry.parked.is_some());
        let history = &self.scope.history;
        let parking = Vec::from_iter(parked.filter_map(|entry| history.index_of(entry.author())));

        // A member that failed need not fail again, which could take long or depend on the load.
        let mut failed = Vec::new();
        for (member, _) in &self.scope.present {
            if parking.contains(member)
                && moment.has_made(*member, None)
                && let Some(version) = routing.version(*member)
            {
                routing.0[*member] = Slot::Muted(version);
                failed.push(*member);
            }
        }

        let input = form.as_deref().map(|form| &form.input);
        let mut outputs = self.run(case, &routing, input).await?;
        for member in failed {
            Arc::make_mut(&mut outputs).park(member);
        }
        let mut replay = Replay {
            moment,
            routing,
            form: form.clone(),
            outputs,
            recorded: Arc::clone(recorded),
            is_certain,
            unexplained: BTreeSet::new(),
            of_other_moments: BTreeSet::new(),
            parking,
        };
        replay.find_unexplained();

        // A rule that writes the time has not seen quite the time that its event has.
        if !replay.unexplained.is_empty() {
            let earlier = Timestamp(case.published.at.0.saturating_sub(CLOCK_PROBE_MS));
            let probe = self.run_at(case, &replay.routing, input.unwrap_or(case.stored), earlier);
            replay.excuse_clock(&probe.await?);
        }
        Ok(replay)
    }
}

impl Replay<'_> {
    /// Keeps this replay, unless `other` explains more of the record.
    fn or_better(self, other: Self) -> Self {
        if other.unexplained.len() < self.unexplained.len() {
            other
        } else {
            self
        }
    }

    fn find_unexplained(&mut self) {
        for subscription in self.recorded.differing(&self.outputs) {
            let recorded = self.recorded.of(subscription);
            let rehearsed = self.outputs.of(subscription);
            let is_excused = self.is_behind(&self.parking, subscription)
                || self.is_behind(&self.moment.case.stateful, subscription)
                || recorded.differs_by_new_queue(rehearsed);
            if is_excused {
                continue;
            }

            for queue in recorded.differences(rehearsed) {
                if self.moment.has_made(subscription, queue) {
                    self.unexplained.insert((subscription, queue));
                }
            }
        }
    }

    /// Accepts other contents where they depend on the time. `probe` ran at another time.
    fn excuse_clock(&mut self, probe: &Outputs) {
        self.unexplained.retain(|&(subscription, queue)| {
            let Some(queue) = queue else { return true };
            let [recorded, rehearsed, probed] = [&*self.recorded, &*self.outputs, probe]
                .map(|outputs| Vec::from_iter(outputs.of(subscription).in_queue(queue)));
            rehearsed == probed || rehearsed.len() != recorded.len()
        });
    }

    fn is_behind(&self, subscriptions: &[usize], subscription: usize) -> bool {
        let history = &self.moment.scope.history;
        let mut earlier = subscriptions.iter();
        earlier.any(|first| history.leads_to(*first, subscription))
    }

    /// Returns whether the record has a message of a subscription.
    pub(super) fn has_delivered(&self, subscription: usize) -> bool {
        !self.recorded.of(subscription).messages.is_empty()
    }

    /// Takes the record for what the routing did.
    pub(super) fn trust_record(&mut self) {
        if self.of_other_moments.is_empty() {
            self.outputs = self.corrected_by_record();
            self.unexplained.clear();
        }
    }

    /// Returns the outputs, with those of the record where the rehearsal does not explain them.
    pub(super) fn corrected_by_record(&self) -> Arc<Outputs> {
        let mut outputs = Arc::clone(&self.outputs);
        for (subscription, _) in &self.unexplained {
            Arc::make_mut(&mut outputs).set(*subscription, self.recorded.of(*subscription));
        }
        outputs
    }

    /// Returns whether the record contradicts the rehearsal where that could hide or fake an effect.
    pub(super) fn is_doubtful(&self, sides: &Sides, present: &Outputs) -> bool {
        self.unexplained.iter().any(|&(subscription, _)| {
            let is_altered = sides.bad.of(subscription) != sides.good.of(subscription);
            let is_right = self.recorded.of(subscription) == present.of(subscription);
            (is_altered || !self.is_certain) && !is_right
        })
    }

    fn has_made(&self, subscription: usize, queue: Option<QueueId>) -> bool {
        self.moment.has_made(subscription, queue)
            && !self.of_other_moments.contains(&(subscription, queue))
    }

    /// Returns whether one of `results` differs from `good` in something that a subscription did at
    /// this moment.
    pub(super) fn has_decided<const COUNT: usize>(
        &self,
        subscription: usize,
        results: [&Outputs; COUNT],
        good: &Outputs,
    ) -> bool {
        // An event that waits before the members gets the routing in force from its redrive.
        let history = &self.moment.scope.history;
        let is_waiting = self.parking.iter().any(|parking| {
            !history.is_affected(*parking) && history.leads_to(*parking, subscription)
        });

        let mut differences = results
            .into_iter()
            .flat_map(|result| result.of(subscription).differences(good.of(subscription)));
        !is_waiting && differences.any(|queue| self.has_made(subscription, queue))
    }

    /// Describes what is to be corrected at the `wrong` subscriptions.
    pub(super) fn alterations(
        &self,
        wrong: &BTreeSet<usize>,
        sides: &Sides,
        effect: &mut Effect,
    ) -> Vec<(usize, Altered)> {
        // A parked event is given up only for all that its subscription leads to.
        let history = &self.moment.scope.history;
        let mut released = self.parking.clone();
        released.retain(|parking| wrong.iter().any(|later| history.leads_to(*parking, *later)));

        let mut alterations = Vec::new();
        for (subscription, _) in history.affected() {
            let is_released = self.is_behind(&released, subscription)
                && (self.routing.version(subscription).is_some() || wrong.contains(&subscription));
            if !is_released && !wrong.contains(&subscription) {
                continue;
            }
            if self.is_behind(&self.moment.case.stateful, subscription) {
                effect.leave(UnknownReason::Stateful);
                continue;
            }

            let bad = if is_released {
                &self.recorded
            } else {
                &sides.bad
            };
            alterations.push((subscription, self.altered(subscription, bad, &sides.good)));
        }
        alterations
    }

    fn altered(&self, subscription: usize, bad: &Outputs, good: &Outputs) -> Altered {
        let bad = bad.of(subscription);
        let good = good.of(subscription);
        let recorded = self.recorded.of(subscription);
        let differences = bad.differences(good);

        let mut queues = BTreeSet::from_iter(bad.queues().chain(good.queues()));
        let mut spared = queues.clone();
        spared.retain(|queue| !differences.contains(&Some(*queue)));
        for queue in recorded.queues().chain(queues.iter().copied()) {
            let has_other_result = recorded.in_queue(queue).next().is_some()
                || self.moment.is_corrected_alone(subscription, queue);
            if has_other_result && !self.has_made(subscription, Some(queue)) {
                spared.insert(queue);
            }
        }
        queues.retain(|queue| !spared.contains(queue));

        let wanted = Vec::from_iter(good.queues().filter(|queue| queues.contains(queue)));
        let sent = bad.queues().filter(|queue| queues.contains(queue)).count();
        Altered {
            // A failure does not say that a message is unwanted.
            disowned: if good.is_parked {
                0
            } else {
                sent.saturating_sub(wanted.len())
            },
            spared,
            queues,
            wanted,
            is_later: false,
            lanes: self.outputs.lanes_of(subscription),
        }
    }
}
