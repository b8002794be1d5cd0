//! Finds what a mistake did to one event: the subscriptions in which its two sides differ.
//!
//! Both sides are rehearsed within the routing that handled the event, at one time. So neither a
//! later edit nor the clock is a difference. That routing must reproduce the event's record.

mod judge;
mod moment;
mod replay;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_model::base::unknown::UnknownReason;
use millrace_model::catalog::TopicRoute;
use millrace_model::config::routing::DestinationRef;
use millrace_model::messaging::output::UNTOUCHED;
use millrace_model::rollout::change::{Rules, Side};
use millrace_model::{Lane, QueueId, Revision, Timestamp, TopicId};

use self::judge::{Judge, Verdict};
pub(super) use self::moment::Case;
use self::replay::Replay;
use super::admission::{Admissions, Readmitted};
use super::outputs::{Input, Message, Output, Outputs, Reader};
use super::routings::{Routing, Routings};
use super::scope::{self, Mistake, Scope};
use crate::{Context, ServiceError};

/// Why an event, or a part of it, stays as it is, although it may be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Left {
    Fails,
    Consumed,
    /// It is older than a subscription that a fix changes.
    Earlier,
    /// The subscription that should have got it has a successor.
    Renamed,
    /// It looks right, but lacks whatever the admission that the change has replaced removed.
    Unrestored,
    Unknown(UnknownReason),
}

/// What a mistake did at one subscription.
pub(super) struct Altered {
    /// The queues of the subscription that it did not alter, or that a redo has corrected since.
    pub(super) spared: BTreeSet<QueueId>,
    /// The other queues that either side uses.
    pub(super) queues: BTreeSet<QueueId>,
    /// The queue of each message that the good side sends there.
    pub(super) wanted: Vec<QueueId>,
    /// How many of its messages a rollback has declared unwanted.
    pub(super) disowned: usize,
    /// Whether the subscription came after the event.
    pub(super) is_later: bool,
    /// The lanes of the recorded messages, as far as they are known.
    pub(super) lanes: Vec<(Message, Lane)>,
}

impl Altered {
    /// Keeps the event out of queues that came after it, unless it is wanted nowhere else.
    fn spare_added(&mut self, added: &BTreeSet<QueueId>, good: &Output) {
        if good.queues().all(|queue| added.contains(&queue)) {
            return;
        }
        self.wanted.retain(|queue| !added.contains(queue));
        let spared = self.queues.extract_if(.., |queue| added.contains(queue));
        self.spared.extend(spared);
    }
}

/// The subscriptions to correct for one event.
#[derive(Default)]
pub(super) struct Effect {
    pub(super) altered: BTreeMap<usize, Altered>,
    pub(super) left: BTreeSet<Left>,
    /// The event under the admission in force, once that has run.
    pub(super) readmitted: Option<Arc<Readmitted>>,
}

impl Effect {
    pub(super) fn leave(&mut self, reason: UnknownReason) {
        self.left.insert(Left::Unknown(reason));
    }
}

/// The results of one event on the two sides of a mistake.
struct Sides {
    bad: Arc<Outputs>,
    good: Arc<Outputs>,
}

/// Finds the effects on the events of one topic.
pub(super) struct Selector<'s> {
    scope: &'s Scope,
    pub(super) routings: Routings<'s>,
    pub(super) admissions: Admissions<'s>,
    pub(super) foreign_topics: BTreeSet<TopicId>,
    /// The results for the present event, by routing and by the hash of its readmitted form.
    results: Vec<(Routing, Option<u64>, Arc<Outputs>)>,
}

impl<'s> Selector<'s> {
    pub(super) fn new(context: &'s Context, scope: &'s Scope, route: &'s Arc<TopicRoute>) -> Self {
        let versions = scope.history.affected();
        let versions = versions.flat_map(|(_, timeline)| &timeline.versions);
        let foreign_topics = versions
            .flat_map(Rules::destinations)
            .filter_map(|destination| match destination {
                DestinationRef::Topic(name) if !scope.is_own(name) => {
                    Some(scope.catalog.topics.get(name)?.topic.id)
                }
                _ => None,
            });
        Self {
            scope,
            routings: Routings::new(context, scope, route),
            admissions: Admissions::new(context, scope, route),
            foreign_topics: foreign_topics.collect(),
            results: Vec::new(),
        }
    }

    pub(super) fn reader<'r>(&'r self, stored: &'r Input) -> Reader<'r> {
        Reader {
            scope: self.scope,
            foreign_topics: &self.foreign_topics,
            stored,
        }
    }

    pub(super) async fn effect(&mut self, case: &Case<'_>) -> Result<Effect, ServiceError> {
        self.results.clear();
        let recorded = Arc::new(self.reader(case.stored).record(case.entries));

        // After a redo with the admission in force, its repeat has no choice left to ask for.
        let mut effect = Effect::default();
        let redone = self.recorded_readmission(case, &recorded).await?;
        let is_readmitted = redone.is_some();
        if is_readmitted {
            effect.readmitted = Some(Arc::new(Readmitted {
                altered: redone,
                ..Readmitted::default()
            }));
        }

        for moment in case.moments(self.scope) {
            let mistakes = moment.mistakes();
            if mistakes.is_empty() && !self.scope.renews_all() {
                continue;
            }

            // Most events are right, and one rehearsal shows that.
            let right = match mistakes[..] {
                [(mistake, _)] if !self.scope.renews_all() => &mistake.good,
                _ => &self.scope.present,
            };
            let routing = moment.routing(false).0.with(right);
            let outputs = self.run(case, &routing, None).await?;
            if outputs.leaves_account || recorded.leaves_account {
                effect.altered.clear();
                effect.leave(UnknownReason::OtherAccount);
                return Ok(effect);
            }
            if outputs.is_same(&recorded) && !self.admissions.is_edited() {
                continue;
            }

            let replay = self.replay(moment, &recorded).await?;
            if replay.form.is_some() && self.admissions.is_skipped() {
                self.count_readmitted(replay, &mut effect).await?;
            } else {
                self.add_moment(replay, &mut effect).await?;
            }
        }

        if !effect.altered.is_empty() {
            self.readmit(case, &mut effect).await?;
        }
        let acceptance = case.published.acceptance;
        let corrected = Vec::from_iter(effect.altered.keys().copied());
        if self.admissions.would_hash_twice(acceptance, &corrected) {
            effect.altered.clear();
            effect.left = [Left::Unknown(UnknownReason::AfterAdmission)].into();
        }

        let looks_right = effect.altered.is_empty() && effect.left.is_empty();
        if looks_right && !is_readmitted && self.admissions.is_stored_by_replaced(acceptance) {
            effect.left.insert(Left::Unrestored);
        }
        Ok(effect)
    }

    /// Adds the subscriptions that went wrong at one moment.
    async fn add_moment(
        &mut self,
        mut replay: Replay<'_>,
        effect: &mut Effect,
    ) -> Result<(), ServiceError> {
        let mut undone = replay.routing.clone();
        for (mistake, revision) in replay.moment.mistakes() {
            self.add_mistake(&mut replay, &undone, (mistake, revision), effect)
                .await?;
            undone = undone.with(&mistake.good);
        }

        if self.scope.renews_all() {
            self.add_renewal(&replay, effect).await?;
        }
        Ok(())
    }

    /// Counts the wrong messages of a redo that ran the admission, and leaves them. Replacing them
    /// with the stored event would bring back the fields that it removed.
    async fn count_readmitted(
        &mut self,
        replay: Replay<'_>,
        effect: &mut Effect,
    ) -> Result<(), ServiceError> {
        let mut found = Effect {
            readmitted: effect.readmitted.clone(),
            ..Effect::default()
        };
        self.add_moment(replay, &mut found).await?;

        if !found.altered.is_empty() {
            effect.leave(UnknownReason::OtherAdmission);
        }
        effect.left.extend(found.left);
        Ok(())
    }

    /// Runs the admission in force, once. Returns `None`, and leaves the event, unless that gives a
    /// form to route.
    async fn readmit(
        &mut self,
        case: &Case<'_>,
        effect: &mut Effect,
    ) -> Result<Option<Arc<Readmitted>>, ServiceError> {
        let readmitted = match &effect.readmitted {
            Some(readmitted) => Arc::clone(readmitted),
            None => Arc::new(self.admissions.readmit(case.published, case.stored).await?),
        };
        effect.readmitted = Some(Arc::clone(&readmitted));

        if readmitted.is_undecided {
            effect.leave(UnknownReason::OtherAdmission);
        } else if readmitted.is_refused {
            effect.left.insert(Left::Fails);
        } else {
            return Ok(Some(readmitted));
        }
        effect.altered.clear();
        Ok(None)
    }

    /// Adds the subscriptions that one mistake has made wrong. `basis` is the routing that handled
    /// the event, without the attempts that the redo repairs too.
    async fn add_mistake(
        &mut self,
        replay: &mut Replay<'_>,
        basis: &Routing,
        (mistake, revision): (&Mistake, Revision),
        effect: &mut Effect,
    ) -> Result<(), ServiceError> {
        let case = replay.moment.case;
        let form = replay.form.clone();
        let routed = form.as_deref().map(|form| &form.input);

        let mut readmitted = None;
        if self
            .admissions
            .is_altered_by(&mistake.change, case.published, form.as_deref())
            .await?
        {
            readmitted = self.readmit(case, effect).await?;
            if readmitted.is_none() {
                return Ok(());
            }
        }
        let input = readmitted
            .as_ref()
            .map_or(routed, |now| now.altered.as_ref());

        // The record shows what a version did that can no longer run.
        let has_bad_side = basis.has(&mistake.bad);
        if has_bad_side && self.routings.has_stand_in(&mistake.bad) && *basis == replay.routing {
            replay.trust_record();
        }
        let mut got = Arc::clone(&replay.outputs);
        if *basis != replay.routing {
            got = self.run(case, basis, routed).await?;
        }
        let mut bad = Arc::clone(&got);
        if !has_bad_side {
            bad = self.run(case, &basis.with(&mistake.bad), routed).await?;
        }
        let good = self.run(case, &basis.with(&mistake.good), input).await?;
        let present = self.run(case, &basis.with(&mistake.present), input).await?;
        let sides = Sides { bad, good };

        let is_unknown_side = self.routings.has_stand_in(&mistake.good)
            || (!has_bad_side && self.routings.has_stand_in(&mistake.bad));
        let is_open = !sides.good.is_same(&got) && !present.is_same(&got);
        if (is_unknown_side && is_open) || replay.is_doubtful(&sides, &present) {
            self.leave_for_from(effect, UnknownReason::NoHistory);
            return Ok(());
        }
        if sides.good.is_refused && present.is_refused {
            effect.left.insert(Left::Fails);
            return Ok(());
        }

        let between = self.results_between((case, routed), basis, mistake, revision, &sides);
        let results = between
            .await?
            .map(|between| [vec![Arc::clone(&got)], between].concat());
        let judge = Judge {
            mistake,
            sides: &sides,
            got: &got,
            results: results.as_deref(),
            present: &present,
        };
        self.add_judged(replay, basis, &judge, effect);
        Ok(())
    }

    fn add_judged(
        &self,
        replay: &Replay<'_>,
        basis: &Routing,
        judge: &Judge<'_>,
        effect: &mut Effect,
    ) {
        let history = &self.scope.history;
        let Judge { mistake, sides, .. } = *judge;

        let mut wrong = BTreeSet::new();
        let mut lacks_delivery = false;
        for subscription in self.candidates(replay, basis, judge, effect) {
            if !replay.has_decided(subscription, [&sides.bad, judge.got], &sides.good) {
                continue;
            }
            let exists = history.timelines[subscription].present().is_some();
            match judge.verdict(subscription, exists) {
                Verdict::Wrong => wrong.extend([subscription]),
                // What it should have sent keeps the other half of a move in its place.
                Verdict::Edited if self.scope.has_successor(subscription) => {
                    wrong.extend([subscription]);
                }
                Verdict::Edited => {
                    lacks_delivery |= judge.is_short(subscription);
                    self.leave_for_from(effect, UnknownReason::Edited);
                }
                // Without its successor, the members in force only seem to do the same.
                Verdict::Right
                    if self.scope.has_successor(subscription) && judge.is_missed(subscription) =>
                {
                    wrong.extend([subscription]);
                }
                Verdict::Right if judge.is_mixture(subscription) => {
                    self.leave_for_from(effect, UnknownReason::Edited);
                }
                Verdict::Right => {}
            }
        }

        // A disowned message may be all that is left of an event that lacks a delivery.
        let may_disown =
            mistake.is_rolled_back() && !replay.moment.case.has_stateful_member && !lacks_delivery;
        let adds = mistake.bad_side == Side::Old && !scope::restores(history, &mistake.change);
        for (subscription, mut altered) in replay.alterations(&wrong, sides, effect) {
            if !may_disown {
                altered.disowned = 0;
            }
            altered.is_later = adds && basis.version(subscription).is_none();
            let added = self.added_queues(subscription, basis, mistake);
            altered.spare_added(&added, sides.good.of(subscription));
            effect.altered.entry(subscription).or_insert(altered);
        }
    }

    /// Returns the queues that a subscription has gained between an event and the mistake's side.
    fn added_queues(
        &self,
        subscription: usize,
        basis: &Routing,
        mistake: &Mistake,
    ) -> BTreeSet<QueueId> {
        let queues = |routing: &Routing| {
            let versions = &self.scope.history.timelines[subscription].versions;
            let destinations = versions[routing.version(subscription)?].destinations();
            let queues = destinations.filter_map(|destination| match destination {
                DestinationRef::Queue(name) => Some(self.scope.catalog.queues.get(name)?.id),
                DestinationRef::Topic(_) => None,
            });
            Some(BTreeSet::from_iter(queues))
        };

        match (queues(basis), queues(&basis.with(&mistake.bad))) {
            (Some(earlier), Some(later)) if earlier.is_subset(&later) => &later - &earlier,
            _ => BTreeSet::new(),
        }
    }

    /// Returns the subscriptions whose output may be the result of the mistake.
    fn candidates(
        &self,
        replay: &Replay<'_>,
        basis: &Routing,
        judge: &Judge<'_>,
        effect: &mut Effect,
    ) -> BTreeSet<usize> {
        let Sides { bad, good } = judge.sides;
        let mut candidates = bad.differing(good);
        candidates.extend(judge.got.differing(good));

        // A rename alters no delivery, unless a cut backlog has left the event with neither name.
        let renamed = bad.handed_over(good);
        if renamed.iter().any(|index| replay.has_delivered(*index))
            || judge.mistake.bad_side == Side::Old
        {
            candidates = &candidates - &renamed;
        }
        if judge.mistake.bad_side == Side::New {
            return candidates;
        }

        // Skip members that were created after the event: the fix does not apply to it there.
        let mut younger = judge.mistake.bad.clone();
        younger.retain(|(member, version)| version.is_some() && basis.version(*member).is_none());
        let is_behind_younger = |subscription: &usize| {
            let history = &self.scope.history;
            younger
                .iter()
                .any(|(member, _)| history.leads_to(*member, *subscription))
        };
        for subscription in Vec::from_iter(candidates.extract_if(.., is_behind_younger)) {
            let (bad, good) = (bad.of(subscription), good.of(subscription));
            if bad != good {
                effect.left.insert(Left::Earlier);
            }
            // The rest may be the other half of a move.
            if !bad.has_same_places(good) {
                candidates.clear();
            }
        }
        candidates
    }

    /// Returns what the versions between the event's and the mistake make of it; `None` if there are
    /// too many.
    async fn results_between(
        &mut self,
        (case, routed): (&Case<'_>, Option<&Input>),
        basis: &Routing,
        mistake: &Mistake,
        revision: Revision,
        sides: &Sides,
    ) -> Result<Option<Vec<Arc<Outputs>>>, ServiceError> {
        let Some(mut versions) = mistake.versions_between(revision) else {
            return Ok(None);
        };
        if sides.bad.is_same(&sides.good) {
            versions.clear();
        }

        let mut results = Vec::new();
        for members in versions {
            if !basis.has(members) && *members != mistake.bad {
                results.push(self.run(case, &basis.with(members), routed).await?);
            }
        }
        Ok(Some(results))
    }

    /// Adds the subscriptions that the present versions of the members would treat differently.
    async fn add_renewal(
        &mut self,
        replay: &Replay<'_>,
        effect: &mut Effect,
    ) -> Result<(), ServiceError> {
        let case = replay.moment.case;
        let mut readmitted = None;
        if let Some(change) = self.scope.change()
            && self
                .admissions
                .is_altered_by(change, case.published, replay.form.as_deref())
                .await?
        {
            readmitted = self.readmit(case, effect).await?;
            if readmitted.is_none() {
                return Ok(());
            }
        }

        let routed = replay.form.as_deref().map(|form| &form.input);
        let input = readmitted
            .as_ref()
            .map_or(routed, |now| now.altered.as_ref());
        let routing = replay.routing.with(&self.scope.present);
        let sides = Sides {
            bad: replay.corrected_by_record(),
            good: self.run(case, &routing, input).await?,
        };

        let mut wrong = sides.bad.differing(&sides.good);
        wrong.retain(|subscription| replay.has_decided(*subscription, [&sides.bad], &sides.good));
        for (subscription, mut altered) in replay.alterations(&wrong, &sides, effect) {
            // This covers all that a mistake has found, apart from its consent to deletions.
            let earlier = effect.altered.remove(&subscription);
            altered.disowned = earlier.map_or(0, |earlier| earlier.disowned);
            effect.altered.insert(subscription, altered);
        }
        Ok(())
    }

    /// Counts an event that `from` would correct, unless the request has that.
    fn leave_for_from(&self, effect: &mut Effect, reason: UnknownReason) {
        if !self.scope.renews_all() {
            effect.leave(reason);
        }
    }

    /// Rehearses the event, or the form in which it was `readmitted`.
    async fn run(
        &mut self,
        case: &Case<'_>,
        routing: &Routing,
        readmitted: Option<&Input>,
    ) -> Result<Arc<Outputs>, ServiceError> {
        let content_hash = readmitted.map(|input| input.resolve(UNTOUCHED));
        let mut results = self.results.iter();
        let known = results.find(|(of, form, _)| of == routing && *form == content_hash);
        if let Some((.., outputs)) = known {
            return Ok(Arc::clone(outputs));
        }

        let input = readmitted.unwrap_or(case.stored);
        let outputs = self.run_at(case, routing, input, case.published.at).await?;
        let outputs = Arc::new(outputs);
        self.results
            .push((routing.clone(), content_hash, Arc::clone(&outputs)));
        Ok(outputs)
    }

    async fn run_at(
        &mut self,
        case: &Case<'_>,
        routing: &Routing,
        input: &Input,
        at: Timestamp,
    ) -> Result<Outputs, ServiceError> {
        let plans = self.routings.plan(routing, &input.event, at).await?;
        Ok(self.reader(case.stored).plans(&plans, input))
    }
}
