//! Runs the sample of one entry topic through both sides, in small steps.

use std::collections::BTreeMap;
use std::slice;
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::base::unknown::UnknownReason;
use millrace_model::catalog::{Subscription, Topic};
use millrace_model::jobs::cursor::Start;
use millrace_model::messaging::output;
use millrace_model::observe::printout::Printouts;
use millrace_model::rollout::change::Side;
use millrace_model::router::{PlanScope, Rejection, TopicRules};
use millrace_model::{Event, Plan, Problem, SubscriptionId, Timestamp};

use super::outdated::{self, Today};
use super::sample::{Sample, Sampled};
use super::tally::{Started, Tally};
use super::withheld;
use crate::messaging::replan::SLICE_EVENTS;
use crate::messaging::retained::SequenceRange;
use crate::rollout::rehearse::rehearsal::passage::{Accepted, Passage, Visit, accept};
use crate::rollout::rehearse::rehearsal::reach::Reach;
use crate::rollout::rehearse::rehearsal::sides::{Sides, direct_queues, onward_topics};
use crate::rollout::rehearse::rehearsal::{Batch, NextTimer, Rehearsal, StateSize};
use crate::schema::Schemas;
use crate::{Context, Messaging, ServiceError};

/// The size of the states is checked after this many events and timers.
const CHECK_INTERVAL: usize = 256;

pub(super) struct Routings {
    /// The old and the new side, with only the plugins that the comparison needs.
    sides: [Rehearsal; 2],
    /// The new side with all plugins, which tells whether an event reaches any queue.
    complete: Rehearsal,
}

impl Routings {
    /// `printouts` get what the new side prints.
    pub(super) fn new(context: &Context, sides: &Sides, printouts: Printouts) -> Self {
        let needed = |side| sides.unpaused(side, |id| sides.needed.contains(&id));
        Self {
            sides: [
                Rehearsal::silent(context, needed(Side::Old)),
                Rehearsal::new(context, needed(Side::New), printouts),
            ],
            complete: Rehearsal::silent(context, sides.unpaused(Side::New, |_| true)),
        }
    }

    fn all(&mut self) -> impl Iterator<Item = &mut Rehearsal> {
        self.sides.iter_mut().chain([&mut self.complete])
    }
}

pub(super) struct TopicRun {
    sides: Arc<Sides>,
    topic: Arc<Topic>,
    sample: Sample,
    /// If the topic is a member, its checks on each side that has it.
    rules: [Option<Arc<dyn TopicRules>>; 2],
    /// Whether the sides have different admission plugins, which then run again.
    readmits: bool,
    retained: u64,
    compared: u64,
    /// Those of them that were compared only at the admission.
    unchecked: u64,
    since_check: usize,
    /// The sequence and time of the last event compared.
    latest: (u64, Timestamp),
    began_at: Timestamp,
    is_out_of_memory: bool,
    pub(super) is_done: bool,
}

impl TopicRun {
    pub(super) fn new(
        messaging: Messaging<'_>,
        sides: &Arc<Sides>,
        topic: &Arc<Topic>,
        range: SequenceRange,
        last: Option<u64>,
    ) -> Self {
        let is_member = sides.members.contains_key(&topic.admission_id());
        let rules = sides.catalogs.each_ref().map(|catalog| {
            if !is_member {
                return None;
            }
            let route = catalog.topics.get(&topic.name)?;
            Some(messaging.rules_with(&Schemas::default(), catalog, &route.topic))
        });
        let new_route = sides.catalogs[1].topics.get(&topic.name);
        let has_state = sides.needed.iter().any(|id| sides.is_stateful(*id));

        Self {
            sides: Arc::clone(sides),
            topic: Arc::clone(topic),
            sample: Sample::new(
                Reach::of_members(sides, &topic.name),
                range,
                last,
                has_state,
            ),
            rules,
            readmits: new_route.is_some_and(|new| {
                new.topic.settings.config.stages() != topic.settings.config.stages()
            }),
            retained: range.last + 1 - range.first,
            compared: 0,
            unchecked: 0,
            since_check: 0,
            latest: (0, Timestamp(0)),
            began_at: messaging.context.clock().now(),
            is_out_of_memory: false,
            is_done: false,
        }
    }

    /// Reads one page, fires one timer, or compares one batch.
    pub(super) async fn step(
        &mut self,
        messaging: Messaging<'_>,
        routings: &mut Routings,
        tally: &mut Tally,
    ) -> Result<(), ServiceError> {
        if self.since_check >= CHECK_INTERVAL {
            self.since_check = 0;
            self.is_out_of_memory = routings
                .all()
                .any(|rehearsal| StateSize::of(rehearsal.states()).is_too_large());
            self.is_done = self.is_out_of_memory;
            return Ok(());
        }

        let next_time = self
            .sample
            .pending
            .front()
            .map(|sampled| sampled.accepted_at);
        if next_time.is_none() && !self.sample.is_window_read() {
            return self.read(messaging).await;
        }
        if self.fire_next(routings, tally, next_time).await? {
            self.since_check += 1;
            return Ok(());
        }

        let Some(time) = next_time else {
            routings.all().for_each(Rehearsal::reset_states);
            self.is_done = !self.sample.next_window();
            return Ok(());
        };
        let pending = self.sample.pending.iter().take(SLICE_EVENTS);
        let count = pending
            .take_while(|sampled| sampled.accepted_at == time)
            .count();
        let batch = Vec::from_iter(self.sample.pending.drain(..count));
        self.since_check += count;
        self.compare(routings, tally, &batch).await
    }

    async fn read(&mut self, messaging: Messaging<'_>) -> Result<(), ServiceError> {
        self.sample.read(messaging, &self.topic).await?;
        if self.readmits {
            return Ok(());
        }

        let catalog = &self.sides.catalogs[0];
        outdated::mark(messaging, catalog, &self.topic, &mut self.sample.pending).await
    }

    /// Counts the events that were not compared.
    pub(super) fn finish(self, routings: &mut Routings, tally: &mut Tally) {
        let examined = self.compared + self.sample.filtered;
        tally.add_examined(&self.topic.name, examined, self.unchecked);

        let erased = self.sample.erased;
        tally.impact.unknown.add(UnknownReason::Erased, erased);

        let left = self.retained.saturating_sub(examined + erased);
        if self.is_done && !self.is_out_of_memory {
            tally.impact.unknown.add(UnknownReason::NotSampled, left);
        } else {
            // Without events left, it has stopped before a timer.
            tally
                .impact
                .unknown
                .add(UnknownReason::LimitReached, left.max(1));
        }
        routings.all().for_each(Rehearsal::reset_states);
    }

    /// Fires the earliest timer on each side that has it, if it is due by `until`. At the end of a
    /// window, all fire.
    async fn fire_next(
        &self,
        routings: &mut Routings,
        tally: &mut Tally,
        until: Option<Timestamp>,
    ) -> Result<bool, ServiceError> {
        let Some(timer) = NextTimer::of(&routings.sides, until.unwrap_or(Timestamp::MAX)) else {
            return Ok(false);
        };

        let window_end = if self.sample.is_at_newest() {
            self.began_at
        } else {
            self.latest.1
        };
        let renews = timer.id.due <= until.unwrap_or(window_end);
        let fired = timer.fire(&mut routings.sides, &self.topic.name, renews);
        let passages = fired.await?.map(|fired| {
            let mut passage = Passage::default();
            if let Some((stored, plan)) = fired {
                passage.add_plan(self.sides.account, &plan, &stored);
            }
            passage
        });

        tally.add_timer(
            self.topic.id,
            timer.owner,
            self.latest.0,
            &timer.id.key,
            &passages,
        );
        Ok(true)
    }

    async fn compare(
        &mut self,
        routings: &mut Routings,
        tally: &mut Tally,
        batch: &[Sampled],
    ) -> Result<(), ServiceError> {
        let time = batch[0].accepted_at;
        let mut inputs: [Vec<Accepted>; 2] = Default::default();
        let mut comparable = Vec::new();
        for sampled in batch {
            self.compared += 1;
            self.latest = (sampled.sequence, time);
            let today = outdated::today(&routings.sides[0], &self.topic.name, sampled).await?;
            let form = match &today {
                Today::Same => (&sampled.event, &sampled.stored),
                Today::Altered(event, stored) => (event, stored),
                Today::Refused => {
                    self.unchecked += 1;
                    tally.impact.unknown.add(UnknownReason::OtherAdmission, 1);
                    continue;
                }
            };

            let old = self.admit(routings, Side::Old, form, time).await?;
            let new = self.admit(routings, Side::New, form, time).await?;

            // If the old admission alters its own result, that is no stand-in for what was
            // published.
            if self.readmits && !is_unchanged(&old, sampled) {
                self.unchecked += 1;
                tally.add_unchecked(sampled, &[self.begin(&old), self.begin(&new)]);
                continue;
            }
            inputs[0].push(old);
            inputs[1].push(new);
            comparable.push(sampled);
        }
        if self.readmits && self.topic.settings.config.has_admission() {
            tally
                .impact
                .unknown
                .add(UnknownReason::AfterAdmission, comparable.len() as u64);
        }

        let old = self.route(&mut routings.sides[0], &inputs[0], &comparable, None);
        let old = old.await?;
        let starts = Some(&mut tally.starts);
        let new = self.route(&mut routings.sides[1], &inputs[1], &comparable, starts);
        let new = new.await?;
        for (index, (old, new)) in old.into_iter().zip(new).enumerate() {
            if is_dropped(&new) && !old.outcome.queues().is_empty() {
                let input = slice::from_ref(&inputs[1][index]);
                let sampled = &comparable[index..=index];
                let complete = self.route(&mut routings.complete, input, sampled, None);
                if is_dropped(&complete.await?[0]) {
                    tally.impact.nowhere += 1;
                }
            }

            let sampled = comparable[index];
            let is_reached = tally.add_event(&self.topic, sampled, &[old, new]);
            if !is_reached && !sampled.is_rare {
                self.sample.missed += 1;
            }
        }
        Ok(())
    }

    /// Runs the admission and the checks of one side, where the change alters them.
    async fn admit(
        &self,
        routings: &Routings,
        side: Side,
        (event, stored): (&Event, &Bytes),
        accepted_at: Timestamp,
    ) -> Result<Accepted, ServiceError> {
        let rehearsal = &routings.sides[side as usize];
        let topic = &self.topic.name;
        if !rehearsal.catalog.topics.contains_key(topic) {
            let why = Problem::new("", "topic_not_found", "the change removes the topic");
            return Ok(Err(Rejection::ByAdmission(why)));
        }

        let mut admitted = Ok(None);
        if self.readmits {
            let batch = Batch::of_one(topic, event, accepted_at);
            admitted = rehearsal.admit(batch).await?;
        }
        let rules = self.rules[side as usize].as_deref();
        Ok(accept(admitted, (event, stored), rules).await)
    }

    /// Returns a passage that has only the decision of the topic itself.
    fn begin(&self, input: &Accepted) -> Passage {
        let visit = Visit::of_admission(&self.topic.name.short(self.sides.account), input);
        let mut passage = Passage::default();
        passage.outcome.is_refused = input.is_err();
        passage.visits.insert(self.topic.admission_id(), visit);
        passage
    }

    /// Returns the id and the `start` of a subscription that the change adds or removes.
    fn start_of(&self, subscription: &Subscription) -> Option<(SubscriptionId, Start)> {
        let start = subscription.settings.config.start?;
        let is_on_one_side = self.sides.versions(subscription.id).count() == 1;
        is_on_one_side.then_some((subscription.id, start))
    }

    /// Plans the accepted events as a publish does, and then as each cursor does. `batch` has the
    /// event of each input. Adds what the `start` of each new subscription sends to `starts`.
    async fn route(
        &self,
        rehearsal: &mut Rehearsal,
        inputs: &[Accepted],
        batch: &[&Sampled],
        mut starts: Option<&mut BTreeMap<SubscriptionId, Started>>,
    ) -> Result<Vec<Passage>, ServiceError> {
        let mut passages = Vec::from_iter(inputs.iter().map(|input| self.begin(input)));
        let accepted_at = batch
            .first()
            .map_or(self.latest.1, |sampled| sampled.accepted_at);
        let catalog = Arc::clone(&rehearsal.catalog);
        let Some(route) = catalog.topics.get(&self.topic.name) else {
            return Ok(passages);
        };

        for asynchronous in [None]
            .into_iter()
            .chain(route.asynchronous_subscriptions().map(Some))
        {
            let start = asynchronous.and_then(|cursor| self.start_of(cursor));
            let mut events = Vec::new();
            let mut open = Vec::new();
            for ((passage, input), sampled) in passages.iter_mut().zip(inputs).zip(batch) {
                if let Ok((event, admitted)) = input
                    && !passage.outcome.is_refused
                {
                    // A replay sends an event as it is stored, whatever admission is in force.
                    let (event, stored) = match start {
                        Some((_, start)) if !is_before(sampled, start) => {
                            (&sampled.event, &sampled.stored)
                        }
                        _ => (event, admitted),
                    };
                    events.push(event.clone());
                    open.push((passage, stored, admitted, sampled));
                }
            }

            let batch = Batch {
                topic: &self.topic.name,
                events: &events,
                accepted_at,
            };
            let scope = asynchronous
                .cloned()
                .map_or(PlanScope::Topic, PlanScope::Repeat);
            let plans = rehearsal.plan(batch, scope).await?;
            for ((passage, stored, admitted, sampled), mut plan) in open.into_iter().zip(plans) {
                // An event before the start still shows whether the plugins work.
                if let Some((id, start)) = start {
                    if is_before(sampled, start) {
                        drop_outputs(&mut plan);
                    } else if let Some(starts) = &mut starts {
                        let started = starts.entry(id).or_default();
                        started.events += 1;
                        started.messages += plan.deliveries.len() as u64;
                        started.exposed +=
                            u64::from(withheld::is_delivered(&plan, stored, admitted));
                    }
                }
                passage.add_plan(self.sides.account, &plan, stored);

                let is_held = plan.deliveries.is_empty() && plan.writes.iter().next().is_some();
                if is_held && let Some(holder) = asynchronous {
                    let behind =
                        onward_topics(holder).flat_map(|topic| catalog.queues_behind(topic, None));
                    passage
                        .outcome
                        .held_for
                        .extend(direct_queues(&catalog, holder).chain(behind));
                }
            }
        }
        Ok(passages)
    }
}

fn is_before(sampled: &Sampled, start: Start) -> bool {
    start.sequence.is_some_and(|first| sampled.sequence < first)
        || start.time.is_some_and(|time| sampled.accepted_at < time)
}

fn drop_outputs(plan: &mut Plan) {
    plan.deliveries.clear();
    for explained in &mut plan.explained {
        explained.to.clear();
    }
}

fn is_unchanged(result: &Accepted, sampled: &Sampled) -> bool {
    result.as_ref().is_ok_and(|(event, stored)| {
        *stored == sampled.stored || output::content(event) == output::content(&sampled.event)
    })
}

fn is_dropped(passage: &Passage) -> bool {
    let outcome = &passage.outcome;
    !outcome.is_refused && outcome.failed.is_empty() && outcome.queues().is_empty()
}
