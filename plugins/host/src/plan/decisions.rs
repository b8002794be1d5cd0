//! Turns the decisions of subscriptions into deliveries, hops, parks and refusals.

mod note;

use std::sync::Arc;

use millrace_model::config::pipeline::pin_labels;
use millrace_model::config::subscription::OnFailure;
use millrace_model::event::Event;
use millrace_model::limit::ROW_BYTES;
use millrace_model::log::command::{Delivery, Park};
use millrace_model::messaging::decision::{self, Detail, Verdict as Word};
use millrace_model::messaging::output::UNTOUCHED;
use millrace_model::messaging::state::Writes;
use millrace_model::rollout::change::TracedDecision;
use millrace_model::router::{PlanError, Rejection, Scope};
use millrace_model::{Feature, Name, config::digest};

use self::note::{DecisionNote, bytes};
use crate::call::binding::{Binding, Verdict};
use crate::output::check::{Hashes, Position, Prepared, TOO_LATE, check_due};
use crate::output::draft::RoutedEvent;
use crate::output::edit;
use crate::output::targets::Target;
use crate::piece_id::{SubscriptionPath, piece_id};
use crate::pipeline::chain::Chain;
use crate::plan::matches::FilterInput;
use crate::plan::planner::{EventAtSubscription, Planner};
use crate::plan::ready::Slot;
use crate::runtime::contract::Output;
use crate::runtime::failure::{Failure, QUEUE_GONE};
use crate::runtime::instance::Decision;

impl Planner<'_> {
    /// Plans an event for a subscription that has no plugin, or is paused.
    pub(crate) fn forward(
        &mut self,
        here: EventAtSubscription<'_>,
        filter_result: &FilterInput<'_>,
    ) -> Result<(), PlanError> {
        if !filter_result.is_taken_by(here.ready) {
            self.filtered(here, filter_result)
        } else if here.ready.subscription.settings.config.paused {
            let paused = Failure::new("paused", "the subscription is paused");
            let slot = here.ready.draw(here.routed.event(&self.request.events));
            self.park(EventAtSubscription { slot, ..here }, paused)
        } else if self.are_timers(here.route) {
            self.park(here, Failure::no_timers())
        } else {
            self.send(here, Vec::new())
        }
    }

    /// Explains that a subscription's filter does not take the event.
    pub(crate) fn filtered(
        &mut self,
        here: EventAtSubscription<'_>,
        filter_result: &FilterInput<'_>,
    ) -> Result<(), PlanError> {
        if !self.request.explain {
            return Ok(());
        }
        self.note(
            here,
            DecisionNote::of(Word::Filtered, filter_result.reason(here.ready)),
        )
    }

    /// Applies the verdict of a subscription's plugin.
    pub(crate) fn follow(
        &mut self,
        here: EventAtSubscription<'_>,
        verdict: Verdict,
    ) -> Result<(), PlanError> {
        let (fuel, stage) = (verdict.fuel, verdict.stage);
        let here = EventAtSubscription {
            fuel,
            stage,
            ..here
        };
        match verdict.said {
            _ if verdict.is_filtered && !self.request.explain => Ok(()),
            _ if verdict.is_filtered => self.note(here, DecisionNote::of(Word::Filtered, None)),
            Ok(Decision::Keep(true)) => self.send(here, Vec::new()),
            Ok(Decision::To(names)) if !names.is_empty() => self.send(here, names),
            Ok(Decision::Outputs(outputs)) if !outputs.is_empty() => {
                self.send_outputs(here, outputs)
            }
            Ok(Decision::Handled(outputs, writes)) => {
                let holding = outputs.is_empty().then(|| self.holding(here, &writes));
                self.drafts[here.routed.index].record_writes(&self.budget, writes)?;
                if let Some(reason) = holding.flatten() {
                    return self.note(here, DecisionNote::of(Word::Dropped, Some(&reason)));
                }
                let said = Ok(Decision::Outputs(outputs));
                self.follow(here, Verdict { said, ..verdict })
            }
            Ok(Decision::NoRoom) => {
                self.drafts[here.routed.index].end(&self.budget, Rejection::PlansTooLarge);
                Ok(())
            }
            Ok(_) => {
                let chain = here.chain();
                let stage = chain.and_then(|chain| chain.stage_name(stage));
                let reason = stage.map(|stage| format!("{stage} dropped it"));
                self.note(here, DecisionNote::of(Word::Dropped, reason.as_deref()))
            }
            Err(failure) => self.fail(here, failure),
        }
    }

    /// For an event without outputs: the reason, if a timer can still deliver it.
    fn holding(&self, here: EventAtSubscription<'_>, writes: &Writes) -> Option<String> {
        let mut timers = writes.timers.iter();
        if let Some(due) = timers.find_map(|timer| timer.value.as_ref()?.expires_at) {
            let action = format!("set a timer for {due}");
            return Some(decision::Decision::reason_of_holding(&action));
        }

        let has_stored = writes.values.iter().any(|write| write.value.is_some());
        let mut plugins = here.ready.subscription.settings.config.all_plugins();
        let is_held = has_stored && plugins.any(|plugin| self.request.catalog.has_timers(plugin));
        is_held.then(|| decision::Decision::reason_of_holding("updated its state"))
    }

    /// Delivers the event to the targets with these names, or to all if there are no names.
    fn send(&mut self, here: EventAtSubscription<'_>, names: Vec<String>) -> Result<(), PlanError> {
        let event = here.routed.event(&self.request.events);
        if here
            .ready
            .notification()
            .is_some_and(|it| it.changes(event))
        {
            return self.send_outputs(here, vec![Output::same(names)]);
        }
        // A plugin of an earlier topic can have delayed the event.
        let (delay_ms, due) = (here.routed.delay_ms, here.routed.due);
        let targets = here.ready.targets_in(here.slot).chosen(&names);
        let targets =
            targets.and_then(|it| check_due(&it, delay_ms, due, self.request).map(|()| it));
        let targets = match targets {
            Ok(targets) => targets,
            Err(failure) => return self.fail_output(here, failure),
        };
        for target in &targets {
            self.hand_over(here.routed, target, &here.ready.subscription.name)?;
        }
        let delivered = DecisionNote::of(Word::Delivered, None);
        self.note(
            here,
            DecisionNote {
                to: &targets,
                ..delivered
            },
        )
    }

    /// Delivers all outputs of one event, or none of them.
    fn send_outputs(
        &mut self,
        here: EventAtSubscription<'_>,
        outputs: Vec<Output>,
    ) -> Result<(), PlanError> {
        let prepared = match self.prepare(here, outputs)? {
            Ok(prepared) => prepared,
            Err(failure) => return self.fail_output(here, failure),
        };
        let edited_bytes = prepared.iter().map(Prepared::stored_bytes).sum();
        let (mut all, mut forms, mut kept) = (Vec::new(), Vec::new(), Vec::new());
        let (hashes, mut details) = (self.hashes(), Vec::new());
        for output in prepared {
            let is_queue = |target: &&&Target| matches!(target, Target::Queue { .. });
            let queues = output.targets.iter().filter(is_queue).count();
            let detail = Detail {
                delay_ms: output.delay_ms,
                piece: output.piece,
                ..Detail::default()
            };
            if hashes.content && detail != Detail::default() {
                details.resize(kept.len(), Detail::default());
                details.resize(kept.len() + queues, detail);
            }
            if hashes.content && hashes.bytes {
                self.drafts[here.routed.index].hash_next(output.byte_hash, queues);
            }
            let form = if hashes.content {
                output.content
            } else {
                output.byte_hash
            };
            kept.extend(std::iter::repeat_n(form, queues));
            let mut routed = self.change(here.routed, output.changed, output.delay_ms);
            routed.due = output.due.or(routed.due);
            if output.content != UNTOUCHED {
                routed.content = output.content;
            }
            if self.explains_decisions() {
                forms.extend(output.targets.iter().map(|_| routed.form()));
            }
            for target in &output.targets {
                self.hand_over(&routed, target, &here.ready.subscription.name)?;
            }
            all.extend(output.targets);
        }
        let delivered = DecisionNote {
            to: &all,
            forms: &forms,
            kept: &kept,
            details: &details,
            edited_bytes,
            ..DecisionNote::of(Word::Delivered, None)
        };
        self.note(here, delivered)
    }

    /// The hashes that the topic records. A redo also compares with records of format 1.
    pub(crate) fn hashes(&self) -> Hashes {
        let has_record = self.request.catalog.has(Feature::DeliveryRecord);
        let is_redrive = matches!(self.request.scope, Scope::Redrive(_));
        Hashes {
            content: self.keeps && has_record,
            bytes: self.keeps && (is_redrive || !has_record),
        }
    }

    /// Checks and prepares the outputs of one event. Returns no outputs when the event exceeded a
    /// limit. The limit on a plugin's output does not bound the result, since each output may copy
    /// the event's data.
    fn prepare<'h>(
        &mut self,
        here: EventAtSubscription<'h>,
        outputs: Vec<Output>,
    ) -> Result<Result<Vec<Prepared<'h>>, Failure>, PlanError> {
        let request = self.request;
        let event = here.routed.event(&request.events);
        let (hashes, draft) = (self.hashes(), &mut self.drafts[here.routed.index]);
        let (is_split, targets) = (outputs.len() > 1, here.ready.targets_in(here.slot));
        let mut all = Vec::new();
        for (place, output) in (1..).zip(outputs) {
            let id = is_split.then(|| piece_id(event, here.path(), place));
            let prepared = Prepared::new(targets, event, output, Position { place, id });
            let notification = here.ready.notification();
            let prepared = prepared.and_then(|it| {
                let delay_ms = it.delay_ms.or(here.routed.delay_ms);
                let due = it.due.or(here.routed.due);
                check_due(&it.targets, delay_ms, due, request).map(|()| it)
            });
            let prepared = prepared.map(|it| it.hashed(hashes));
            let notified = |it: Prepared<'h>| it.notified(notification, event, request.accepted_at);
            let prepared = match prepared.and_then(notified) {
                Ok(prepared) => prepared,
                Err(failure) => return Ok(Err(failure)),
            };
            let bytes = prepared.stored_bytes();
            if !draft.takes_form(bytes) {
                return Ok(Err(edit::forms_too_large()));
            }
            if !draft.hold(&self.budget, size_of::<Prepared<'_>>() + bytes)? {
                return Ok(Ok(Vec::new()));
            }
            all.push(prepared);
        }
        Ok(Ok(all))
    }

    /// The routed event in its new form, if it has one.
    fn change(
        &mut self,
        routed: &RoutedEvent,
        changed: Option<(Event, bytes::Bytes)>,
        delay_ms: Option<u64>,
    ) -> RoutedEvent {
        let mut routed = RoutedEvent {
            delay_ms: delay_ms.or(routed.delay_ms),
            ..routed.clone()
        };
        // A timer without its numbers is not stored yet.
        let unstored = routed.changed.as_ref().filter(|_| routed.payload == 0);
        let unstored = || unstored.map(|it| (Event::clone(it), it.stored()));
        if let Some((event, stored)) = changed.or_else(unstored) {
            routed.payload = self.drafts[routed.index].body(stored);
            routed.changed = Some(Arc::new(event));
        }
        routed
    }

    /// Delivers the event to a queue, or forwards it to a topic, unless it has exceeded its limits.
    fn hand_over(
        &mut self,
        routed: &RoutedEvent,
        target: &Target,
        subscription: &Name,
    ) -> Result<(), PlanError> {
        let draft = &mut self.drafts[routed.index];
        match target {
            Target::Queue { id, kind, .. } => {
                if draft.steps(&self.budget, size_of::<Delivery>() + ROW_BYTES)? {
                    let event = routed.event(&self.request.events);
                    draft.deliver(Delivery {
                        queue: *id,
                        payload: routed.payload,
                        delay_ms: routed.delay_ms,
                        marks: kind.marks(event, subscription.as_str()),
                        partition: None,
                    });
                    if let Some(due) = routed.due {
                        draft.reschedule(due);
                    }
                }
            }
            Target::Topic(_, topic) => {
                if draft.steps(&self.budget, routed.bytes())? {
                    let onward = self.onward.entry(topic.clone()).or_default();
                    onward.push(routed.clone());
                }
            }
            Target::Closed(name) | Target::Gone(name) | Target::Missing(name) => {
                let why = format!("{name} is not in the catalog");
                return Err(PlanError::Unavailable(why));
            }
        }
        Ok(())
    }

    /// Handles a decision that cannot be applied. If a plugin made it, this counts a failure of
    /// that plugin, which its binding has not seen.
    fn fail_output(
        &mut self,
        here: EventAtSubscription<'_>,
        failure: Failure,
    ) -> Result<(), PlanError> {
        let is_delayed = here.routed.delay_ms.is_some() || here.routed.due.is_some();
        if is_delayed && failure.code == TOO_LATE {
            // An earlier plugin is at fault, so this `on_failure` must not drop or refuse it.
            self.trace_failure(here, &failure);
            return self.park(here, failure);
        }
        let counts = failure.code != QUEUE_GONE && !self.is_repeat();
        if let Some(binding) = here.binding().filter(|_| counts) {
            binding.stats().failed(&failure.code);
        }
        self.fail(here, failure)
    }

    /// Handles a plugin's failure on an event according to the subscription's `on_failure`.
    fn fail(&mut self, here: EventAtSubscription<'_>, failure: Failure) -> Result<(), PlanError> {
        let failure = match here.chain() {
            Some(chain) => chain.blame(here.stage, failure),
            None => failure,
        };
        let failure = match here.slot {
            Slot::Earlier(number) => failure.in_earlier_version(number),
            Slot::Present | Slot::Trial => failure,
        };
        // A failure at a later topic does not undo the state writes of the first plugin.
        let is_first = match &self.request.scope {
            Scope::Follow(own) | Scope::Repeat(own) | Scope::Redrive(own) => {
                own.id == here.ready.subscription.id
            }
            Scope::Topic => true,
        };
        if failure.is_shared && is_first && !matches!(self.request.scope, Scope::Topic) {
            // The event is stored, so it can come first in the next request and be tried alone.
            self.drafts[here.routed.index].end(&self.budget, Rejection::PlansTooLarge);
            return Ok(());
        }
        self.trace_failure(here, &failure);
        if is_first {
            self.drafts[here.routed.index].note_failure();
        }
        let on_failure = match failure.code == QUEUE_GONE {
            // As SNS does: there is nothing to redrive the event to.
            true => OnFailure::Skip,
            false => here.ready.subscription.settings.config.on_failure,
        };
        match on_failure {
            // An event that may be good is not dropped.
            OnFailure::Skip if failure.is_shared => self.park(here, failure),
            OnFailure::Skip => {
                let reason = format!("{}: {}", failure.code, failure.detail);
                self.note(here, DecisionNote::of(Word::Dropped, Some(&reason)))
            }
            // Only a publish can be refused. In a redrive the event stays parked.
            OnFailure::Reject if matches!(self.request.scope, Scope::Topic) => {
                self.reject(here, failure)
            }
            // The cursor of a `from_events` subscription learns from the park that the plugin
            // failed.
            OnFailure::Park | OnFailure::Reject | OnFailure::Retry | OnFailure::Stop => {
                self.park(here, failure)
            }
        }
    }

    fn trace_failure(&mut self, here: EventAtSubscription<'_>, failure: &Failure) {
        if let Some(trace) = self.trace(here.routed) {
            trace
                .failed
                .push((here.ready.subscription.id, failure.code.clone()));
        }
    }

    fn reject(&mut self, here: EventAtSubscription<'_>, failure: Failure) -> Result<(), PlanError> {
        self.note(
            here,
            DecisionNote::of(Word::Rejected, Some(&failure.detail)),
        )?;
        self.drafts[here.routed.index].reject(Rejection::ByPlugin {
            subscription: here.ready.subscription.name.to_string(),
            code: failure.code,
            detail: failure.detail,
            may_succeed: failure.may_succeed || failure.is_shared,
        });
        Ok(())
    }

    fn park(&mut self, here: EventAtSubscription<'_>, failure: Failure) -> Result<(), PlanError> {
        let reason = format!("{}: {}", failure.code, failure.detail);
        self.note(here, DecisionNote::of(Word::Parked, Some(&reason)))?;
        let mut park = Park::new(
            here.ready.subscription.id,
            here.routed.payload,
            failure.code,
            failure.detail,
            here.binding().map(|it| it.plugin.clone()),
        );
        park.fuel = here.fuel;
        let texts =
            park.code.len() + park.detail.len() + park.plugin.as_ref().map_or(0, String::len);
        let draft = &mut self.drafts[here.routed.index];
        if draft.steps(&self.budget, size_of::<Park>() + texts + ROW_BYTES)? {
            draft.park(park);
        }
        Ok(())
    }

    /// Notes what the subscription did: for the topic, if it keeps events, and for the publisher,
    /// if the request asks for an explanation.
    fn note(
        &mut self,
        here: EventAtSubscription<'_>,
        note: DecisionNote<'_>,
    ) -> Result<(), PlanError> {
        if !self.is_repeat() {
            here.count(note.outcome, self.are_timers(here.route));
        }
        self.is_taken |= note.outcome != Word::Filtered;
        if self.counts() {
            here.ready.tally.decided(note.outcome);
        }
        if let Some(trace) = self.trace(here.routed)
            && note.outcome != Word::Filtered
        {
            trace.unmatched += usize::from(here.ready.is_for_unmatched());
            trace.decisions.push(TracedDecision {
                topic: here.route.topic_id(),
                subscription: here.ready.subscription.id,
                outcome: note.outcome,
                fuel: here.fuel,
            });
            self.drafts[here.routed.index].hold(&self.budget, size_of::<TracedDecision>())?;
        }
        let keeps = self.keeps && self.drafts[here.routed.index].keeps_more();
        if keeps && note.outcome != Word::Filtered {
            let mut decision = note.decision(here, self.hashes().content);
            if let Some(number) = here.unexpected_version(&self.request.events) {
                let reason = decision::Decision::reason_of_version(number, note.reason);
                decision.reason = Some(decision::Decision::reason(&reason));
            }
            let texts = decision.reason.as_ref().map_or(0, String::len);
            let draft = &mut self.drafts[here.routed.index];
            if draft.hold(&self.budget, size_of::<decision::Decision>() + texts)? {
                draft.decide(decision);
            }
        }
        if self.explains_decisions() {
            let plugin = here.chain().map(|it| it.label.clone());
            let mut explained = note.explained(here, &self.request.route.topic.name, plugin);
            let ran = here.ready.stages_in(here.slot);
            if self.request.explain && explained.plugin.is_some() {
                explained.config_digest = digest::of(ran);
                explained.lookups = pin_labels(ran);
            }
            let draft = &mut self.drafts[here.routed.index];
            if draft.hold(&self.budget, bytes(&explained))? {
                draft.explain(explained);
            }
        }
        Ok(())
    }
}

impl<'h> EventAtSubscription<'h> {
    fn path(self) -> SubscriptionPath<'h> {
        SubscriptionPath::of(self.route.topic(), &self.ready.subscription.name)
    }

    /// The version that handles the event, unless it has no plugin.
    fn chain(self) -> Option<&'h Chain> {
        let chain = self.ready.chain_in(self.slot);
        chain.map(|chain| &**chain).filter(|it| !it.is_empty())
    }

    /// The number of that version, unless it follows from the share of the event.
    fn unexpected_version(self, events: &[Event]) -> Option<u64> {
        let is_drawn = self.slot == self.ready.draw(self.routed.event(events));
        self.ready.number(self.slot).filter(|_| !is_drawn)
    }

    /// The last stage that got the event.
    fn binding(self) -> Option<&'h Binding> {
        self.chain()?.stage(self.stage)
    }

    /// Counts the outcome of an event that a plugin decided.
    fn count(self, outcome: Word, is_timer: bool) {
        if outcome == Word::Filtered || !self.ready.runs_plugin() {
            return;
        }
        if let Some(chain) = self.chain() {
            chain.count(self.stage, outcome, is_timer);
        }
    }
}
