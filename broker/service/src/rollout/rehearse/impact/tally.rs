//! Sums the differences between the two passages of each event. Arrays have the old side first.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_model::base::unknown::UnknownReason;
use millrace_model::catalog::Topic;
use millrace_model::messaging::output::byte_hash;
use millrace_model::rollout::backtest::BacktestReport;
use millrace_model::rollout::change::{Failures, Hazards, MemberName};
use millrace_model::rollout::impact::{ChangeImpact, QueueImpact};
use millrace_model::{Name, QueueId, QueueKind, SubscriptionId, Timestamp, TopicId};

use super::sample::Sampled;
use crate::messaging::publish::EventOutcome;
use crate::rollout::rehearse::backtest::comparison;
use crate::rollout::rehearse::backtest::paths::Example;
use crate::rollout::rehearse::rehearsal::passage::{Form, Passage, Visit, unpaired};
use crate::rollout::rehearse::rehearsal::sides::Sides;

/// The number of recent events whose partition keys are counted.
pub(in crate::rollout) const KEY_SAMPLE: u32 = 200;

/// With this many events per key, the sample has at most 50 keys. A canary of 10 % may select none.
pub(in crate::rollout) const EVENTS_PER_KEY_MIN: usize = 4;

/// The events that a guard would count at one subscription or admission.
#[derive(Clone, Copy, Default)]
pub(in crate::rollout) struct Rates {
    pub(in crate::rollout) events: u64,
    pub(in crate::rollout) newly_failed: u64,
    pub(in crate::rollout) changed: u64,
}

/// The compared events from a subscription's `start` on, and the messages that they give.
#[derive(Clone, Copy, Default)]
pub(in crate::rollout) struct Started {
    pub(in crate::rollout) events: u64,
    pub(in crate::rollout) messages: u64,
    /// The events whose messages have a value that the admission in force withholds.
    pub(in crate::rollout) exposed: u64,
}

/// The most types whose losses are told apart in one queue.
const TYPES_MAX: usize = 1_000;

pub(in crate::rollout) struct Tally {
    sides: Arc<Sides>,
    /// The needed subscriptions that keep state, and the affected ones that feed another account.
    stateful: BTreeSet<SubscriptionId>,
    exporting: BTreeSet<SubscriptionId>,
    /// The figures that have no names.
    pub(in crate::rollout) impact: ChangeImpact,
    pub(super) queues: BTreeMap<QueueId, QueueImpact>,
    /// The outputs of timers that the other side lacks. They belong to no event.
    unpaired_outputs: BTreeMap<QueueId, [u64; 2]>,
    pub(super) failures: BTreeMap<SubscriptionId, [u64; 2]>,
    pub(super) refusals: BTreeMap<Name, [u64; 2]>,
    /// The outputs that only one side has, by subscription and destination.
    pub(super) paths: BTreeMap<(SubscriptionId, String), [u64; 2]>,
    /// The results of each member.
    pub(in crate::rollout) reports: BTreeMap<SubscriptionId, BacktestReport>,
    pub(in crate::rollout) rates: BTreeMap<SubscriptionId, Rates>,
    pub(in crate::rollout) hazards: Hazards,
    timer_hazards: Hazards,
    /// The losses of each queue, by the type of the events.
    pub(in crate::rollout) type_losses: BTreeMap<(TopicId, QueueId), BTreeMap<String, Failures>>,
    /// What the `start` of each new subscription sends.
    pub(in crate::rollout) starts: BTreeMap<SubscriptionId, Started>,
    pub(in crate::rollout) moves_between_fifo_queues: bool,
    /// The hashed keys of the newest events that reach a member, by time and sequence.
    keys: BTreeMap<(Timestamp, u64), u64>,
    pub(in crate::rollout) hour_ago: Timestamp,
    /// The events of the last hour that reach a member, and those that could not be compared.
    pub(in crate::rollout) recent: u64,
    pub(in crate::rollout) recent_unchecked: u64,
}

impl Tally {
    pub(super) fn new(sides: &Arc<Sides>, hour_ago: Timestamp) -> Self {
        let is_exporting =
            |id: &SubscriptionId| sides.topics_of(*id).any(|topic| !sides.is_own(topic));
        Self {
            sides: Arc::clone(sides),
            stateful: sides
                .needed
                .iter()
                .copied()
                .filter(|id| sides.is_stateful(*id))
                .collect(),
            exporting: sides
                .affected
                .iter()
                .copied()
                .filter(is_exporting)
                .collect(),
            impact: ChangeImpact::default(),
            queues: BTreeMap::new(),
            unpaired_outputs: BTreeMap::new(),
            failures: BTreeMap::new(),
            refusals: BTreeMap::new(),
            paths: BTreeMap::new(),
            reports: BTreeMap::new(),
            rates: BTreeMap::new(),
            hazards: Hazards::default(),
            timer_hazards: Hazards::default(),
            type_losses: BTreeMap::new(),
            starts: BTreeMap::new(),
            moves_between_fifo_queues: false,
            keys: BTreeMap::new(),
            hour_ago,
            recent: 0,
            recent_unchecked: 0,
        }
    }

    /// Adds an event, and returns whether it reaches a member.
    pub(super) fn add_event(
        &mut self,
        topic: &Topic,
        sampled: &Sampled,
        passages: &[Passage; 2],
    ) -> bool {
        let [old, new] = passages.each_ref().map(|passage| &passage.outcome);
        new.count_hazards(old, topic.id, &sampled.event.kind, &mut self.hazards);
        self.add_type_losses(topic.id, &sampled.event.kind, [old, new]);
        for (side, outcome) in [old, new].into_iter().enumerate() {
            if outcome.is_refused {
                self.refusals.entry(topic.name.clone()).or_default()[side] += 1;
            }
        }

        let differences = self.add_messages(passages);
        let fails_alike = old.is_refused == new.is_refused && old.failed.len() == new.failed.len();
        self.impact.changed += u64::from(!differences.is_empty() || !fails_alike);
        self.moves_between_fifo_queues |= self.is_fifo_move(&differences);
        for (queue, counts) in differences {
            self.add_difference(queue, counts);
        }

        self.impact.events += 1;
        self.impact.rare += u64::from(sampled.is_rare);
        self.add_sampled(sampled, passages);

        let visited = visited(passages);
        let unknown = &mut self.impact.unknown;
        unknown.add(
            UnknownReason::EmptyState,
            u64::from(!visited.is_disjoint(&self.stateful)),
        );
        unknown.add(
            UnknownReason::OtherAccount,
            u64::from(!visited.is_disjoint(&self.exporting)),
        );

        let is_reached = visited
            .iter()
            .any(|id| self.sides.members.contains_key(id) || self.may_pass_later(*id));
        if is_reached {
            self.add_reached(sampled);
        }
        is_reached
    }

    fn add_type_losses(&mut self, topic: TopicId, kind: &str, [old, new]: [&EventOutcome; 2]) {
        if new.is_refused {
            return;
        }
        for (queue, is_lost) in new.losses(old, &new.new_failures(old)) {
            let by_type = self.type_losses.entry((topic, queue)).or_default();
            if by_type.len() < TYPES_MAX || by_type.contains_key(kind) {
                by_type.entry(kind.to_owned()).or_default().count(is_lost);
            }
        }
    }

    /// Returns whether a subscription can bring an event to a member with a timer.
    fn may_pass_later(&self, id: SubscriptionId) -> bool {
        self.stateful.contains(&id)
            && self
                .sides
                .topics_of(id)
                .any(|topic| self.sides.entries.contains(topic))
    }

    /// Adds an event of which only the admissions could be compared.
    pub(super) fn add_unchecked(&mut self, sampled: &Sampled, passages: &[Passage; 2]) {
        self.impact.unknown.add(UnknownReason::OtherAdmission, 1);
        self.recent_unchecked += u64::from(sampled.accepted_at >= self.hour_ago);
        self.add_sampled(sampled, passages);
    }

    fn add_sampled(&mut self, sampled: &Sampled, passages: &[Passage; 2]) {
        let since = self.impact.since.get_or_insert(sampled.accepted_at);
        *since = sampled.accepted_at.min(*since);

        let example = Example {
            sequence: sampled.sequence,
            timer: None,
        };
        self.add_visits(example, passages, sampled.is_rare, false);
    }

    fn add_reached(&mut self, sampled: &Sampled) {
        self.impact.reached += 1;
        self.recent += u64::from(sampled.accepted_at >= self.hour_ago);

        // A canary draws an event without a key by its id.
        let key = sampled.event.partition_key();
        let hash = key.map_or(sampled.sequence, |key| byte_hash(key.as_bytes()));
        self.keys
            .insert((sampled.accepted_at, sampled.sequence), hash);
        if self.keys.len() > KEY_SAMPLE as usize {
            self.keys.pop_first();
        }
    }

    /// Adds a timer of the subscription `owner`, which has fired after the event `sequence`.
    pub(super) fn add_timer(
        &mut self,
        topic: TopicId,
        owner: SubscriptionId,
        sequence: u64,
        key: &str,
        passages: &[Passage; 2],
    ) {
        for (queue, [old, new]) in self.add_messages(passages) {
            let sums = self.unpaired_outputs.entry(queue).or_default();
            sums[0] += old;
            sums[1] += new;
        }

        let [old, new] = passages.each_ref().map(|passage| &passage.outcome);
        if old.reached.contains(&owner) && new.reached.contains(&owner) {
            new.count_hazards(old, topic, "", &mut self.timer_hazards);
        }

        // A longer window fires later, which is no loss.
        let fires_on_one_side = passages.iter().any(|passage| passage.visits.is_empty());
        let is_regrouped = fires_on_one_side && self.sides.versions(owner).count() == 2;
        self.add_visits(
            Example {
                sequence,
                timer: Some(key),
            },
            passages,
            false,
            is_regrouped,
        );
    }

    /// Counts the messages, and returns those of each queue that only one side has.
    fn add_messages(&mut self, passages: &[Passage; 2]) -> Vec<(QueueId, [u64; 2])> {
        let mut by_queue = BTreeMap::<QueueId, [Vec<Form>; 2]>::new();
        for (side, passage) in passages.iter().enumerate() {
            for (queue, form) in passage.messages() {
                by_queue.entry(queue).or_default()[side].push(form);
            }
            if !passage.outcome.is_refused {
                for id in &passage.outcome.failed {
                    self.failures.entry(*id).or_default()[side] += 1;
                }
            }
        }

        let mut differences = Vec::new();
        for (queue, [old, new]) in by_queue {
            if self.sides.queues.contains(&queue) {
                let row = self.queues.entry(queue).or_default();
                row.before += old.len() as u64;
                row.after += new.len() as u64;
                differences.push((queue, unpaired(&old, &new)));
            }
        }
        differences.retain(|(_, counts)| *counts != [0, 0]);
        differences
    }

    fn add_difference(&mut self, queue: QueueId, [old, new]: [u64; 2]) {
        let row = self.queues.entry(queue).or_default();
        let edited = old.min(new);
        row.edited += edited;
        row.lost += old - edited;
        row.gained += new - edited;
    }

    fn is_fifo_move(&self, differences: &[(QueueId, [u64; 2])]) -> bool {
        let mut fifo = differences.iter().filter(|(id, _)| {
            let queue = self.sides.catalogs[1].queue(*id);
            queue.is_some_and(|queue| queue.settings.config.kind == QueueKind::Fifo)
        });
        fifo.clone().any(|(_, [old, new])| old > new) && fifo.any(|(_, [old, new])| old < new)
    }

    /// Compares what each subscription did on the two sides.
    fn add_visits(
        &mut self,
        example: Example<'_>,
        passages: &[Passage; 2],
        is_rare: bool,
        is_regrouped: bool,
    ) {
        let absent = Visit::default();
        let new_failures = passages[1].outcome.new_failures(&passages[0].outcome);

        for id in visited(passages) {
            let is_member = self.sides.members.contains_key(&id);
            let is_subscription = self.sides.affected.contains(&id);
            if !is_member && !is_subscription {
                continue;
            }

            let visits = passages.each_ref().map(|passage| passage.visits.get(&id));
            let [old, new] = visits.map(|visit| visit.unwrap_or(&absent));
            let is_changed = !old.is_like(new);
            if !is_rare {
                let is_newly_refused = !is_subscription && is_changed && new.failure.is_some();
                let rates = self.rates.entry(id).or_default();
                rates.events += 1;
                if is_changed {
                    rates.changed += 1;
                }
                if new_failures.contains(&id) || is_newly_refused {
                    rates.newly_failed += 1;
                }
            }
            if is_changed && is_subscription && !is_regrouped {
                self.add_paths(id, [old, new]);
            }
            if !is_member {
                continue;
            }

            let report = self.reports.entry(id).or_default();
            comparison::count(report, example, visits, is_changed);
            note_input(report, example);
            if is_changed && (!is_regrouped || new.failure.is_some()) {
                comparison::describe(report, example, old, new);
            }
            // Each example has kilobytes of event data.
            if self.sides.members.len() > 1 {
                report.edited.examples.fill_with(Default::default);
            }
        }
    }

    fn add_paths(&mut self, id: SubscriptionId, visits: [&Visit; 2]) {
        for (side, visit) in visits.iter().enumerate() {
            for (to, forms) in &visit.outputs {
                let others = visits[1 - side].outputs.get(to).map_or(0, Vec::len);
                if forms.len() > others {
                    self.paths.entry((id, to.clone())).or_default()[side] +=
                        (forms.len() - others) as u64;
                }
            }
        }
    }

    /// Adds the examined events of an entry topic to the members that it leads to. Of `unchecked`
    /// ones, only the topic knows.
    pub(super) fn add_examined(&mut self, entry: &Name, events: u64, unchecked: u64) {
        let entry = MemberName::new(entry, None);
        let below = self.sides.below(&entry);
        for (id, name) in &self.sides.members {
            if *name == entry {
                self.reports.entry(*id).or_default().events += events;
            } else if name.subscription.is_some() && below.contains(&name.topic) {
                self.reports.entry(*id).or_default().events += events - unchecked;
            }
        }
    }

    pub(super) fn finish(&mut self) {
        for (queue, counts) in std::mem::take(&mut self.unpaired_outputs) {
            self.add_difference(queue, counts);
        }

        // Events that wait for a timer count as delivered, unless all outputs of timers are lost.
        for (path, outputs) in &self.timer_hazards.losses {
            let is_empty = self.queues.get(&path.1).is_some_and(|row| row.after == 0);
            if is_empty
                && outputs.newly_failed == outputs.events
                && let Some(losses) = self.hazards.losses.get_mut(path)
            {
                losses.newly_failed = losses.events;
            }
        }

        self.reports.retain(|_, report| report.events > 0);
        for report in self.reports.values_mut() {
            report.filtered = report.events.saturating_sub(report.same + report.changed);
        }
    }

    /// Returns the number of partition keys in the newest events, if they are too few for a canary.
    pub(in crate::rollout) fn few_keys(&self) -> Option<usize> {
        let count = BTreeSet::from_iter(self.keys.values()).len();
        let has_sample = self.keys.len() == KEY_SAMPLE as usize;
        (has_sample && count * EVENTS_PER_KEY_MIN <= self.keys.len()).then_some(count)
    }
}

fn visited(passages: &[Passage; 2]) -> BTreeSet<SubscriptionId> {
    passages
        .iter()
        .flat_map(|passage| passage.visits.keys().copied())
        .collect()
}

/// Adds a timer to the events of a report, or extends its range to an event.
fn note_input(report: &mut BacktestReport, example: Example<'_>) {
    if example.timer.is_some() {
        report.events += 1;
        return;
    }

    report.to_sequence = report.to_sequence.max(example.sequence);
    if report.from_sequence == 0 || example.sequence < report.from_sequence {
        report.from_sequence = example.sequence;
    }
}
