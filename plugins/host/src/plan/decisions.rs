//! Turns the decisions of subscriptions into deliveries, hops, parks and refusals.

mod failures;
mod note;

use std::sync::Arc;

use millrace_model::config::pipeline::pin_labels;
use millrace_model::event::Event;
use millrace_model::limit::ROW_BYTES;
use millrace_model::log::command::Delivery;
use millrace_model::messaging::decision::{self, Detail, Verdict as Outcome};
use millrace_model::messaging::output::UNTOUCHED;
use millrace_model::messaging::state::Writes;
use millrace_model::rollout::change::TracedDecision;
use millrace_model::router::{PlanError, PlanScope, Rejection};
use millrace_model::{Feature, Name, config::digest};

use self::note::{DecisionNote, bytes};
use crate::call::binding::{Binding, PluginResult};
use crate::output::check::{Hashes, Position, Prepared, check_due};
use crate::output::draft::RoutedEvent;
use crate::output::edit;
use crate::output::targets::Target;
use crate::piece_id::{SubscriptionPath, piece_id};
use crate::pipeline::chain::Chain;
use crate::plan::matches::FilterInput;
use crate::plan::planner::{EventAtSubscription, Planner};
use crate::runtime::contract::Output;
use crate::runtime::failure::Failure;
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
            self.deliver_unchanged(here, Vec::new())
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
        let reason = filter_result.reason(here.ready);
        self.record(here, DecisionNote::of(Outcome::Filtered, reason))
    }

    /// Applies the verdict of a subscription's plugin.
    pub(crate) fn apply_verdict(
        &mut self,
        here: EventAtSubscription<'_>,
        verdict: PluginResult,
    ) -> Result<(), PlanError> {
        let here = EventAtSubscription {
            fuel: verdict.fuel,
            stage: verdict.stage,
            ..here
        };
        if verdict.is_filtered {
            if self.request.explain {
                self.record(here, DecisionNote::of(Outcome::Filtered, None))?;
            }
            return Ok(());
        }

        if self.routes.is_isolated()
            && let Some(trace) = self.trace(here.routed)
        {
            trace.plugin_time += verdict.time;
        }

        match verdict.result {
            Ok(Decision::Keep(true)) => self.deliver_unchanged(here, Vec::new()),
            Ok(Decision::To(names)) if !names.is_empty() => self.deliver_unchanged(here, names),
            Ok(Decision::Outputs(outputs)) if !outputs.is_empty() => {
                self.deliver_outputs(here, outputs)
            }
            Ok(Decision::Handled(outputs, writes)) => self.apply_stateful(here, outputs, writes),
            Ok(Decision::OverBudget) => {
                self.drafts[here.routed.index].abort(&self.budget, Rejection::PlansTooLarge);
                Ok(())
            }
            Ok(_) => self.record_drop(here),
            Err(failure) => self.fail(here, failure),
        }
    }

    /// Applies the result of a stateful plugin: its state writes, and then its outputs.
    fn apply_stateful(
        &mut self,
        here: EventAtSubscription<'_>,
        outputs: Vec<Output>,
        writes: Writes,
    ) -> Result<(), PlanError> {
        let held_reason = if outputs.is_empty() {
            self.held_reason(here, &writes)
        } else {
            None
        };
        self.drafts[here.routed.index].record_writes(&self.budget, writes)?;

        match held_reason {
            Some(reason) => self.record(here, DecisionNote::of(Outcome::Dropped, Some(&reason))),
            None if outputs.is_empty() => self.record_drop(here),
            None => self.deliver_outputs(here, outputs),
        }
    }

    /// Records that a plugin dropped the event. In a pipeline, the reason names the stage.
    fn record_drop(&mut self, here: EventAtSubscription<'_>) -> Result<(), PlanError> {
        let stage = here.chain().and_then(|chain| chain.stage_name(here.stage));
        let reason = stage.map(|stage| format!("{stage} dropped it"));
        self.record(here, DecisionNote::of(Outcome::Dropped, reason.as_deref()))
    }

    /// The reason to record for an event without outputs, if a timer can still deliver it.
    fn held_reason(&self, here: EventAtSubscription<'_>, writes: &Writes) -> Option<String> {
        let mut timers = writes.timers.iter();
        if let Some(due) = timers.find_map(|timer| timer.value.as_ref()?.expires_at) {
            let action = format!("set a timer for {due}");
            return Some(decision::Decision::reason_of_holding(&action));
        }

        // A timer that an earlier event set can deliver the value that this one stored.
        let has_stored = writes.values.iter().any(|write| write.value.is_some());
        let mut plugins = here.ready.subscription.settings.config.all_plugins();
        let is_held = has_stored && plugins.any(|plugin| self.request.catalog.has_timers(plugin));
        is_held.then(|| decision::Decision::reason_of_holding("updated its state"))
    }

    /// Delivers the event to the targets with these names, or to all if there are no names.
    fn deliver_unchanged(
        &mut self,
        here: EventAtSubscription<'_>,
        names: Vec<String>,
    ) -> Result<(), PlanError> {
        // Wrapping the event in a notification makes it an output with a body of its own.
        let event = here.routed.event(&self.request.events);
        if let Some(notification) = here.ready.notification()
            && notification.changes(event)
        {
            return self.deliver_outputs(here, vec![Output::same(names)]);
        }

        let targets = match here.ready.targets_in(here.slot).chosen(&names) {
            Ok(targets) => targets,
            Err(failure) => return self.fail_output(here, failure),
        };

        // A plugin of an earlier topic can have delayed the event.
        let RoutedEvent { delay_ms, due, .. } = *here.routed;
        if let Err(failure) = check_due(&targets, delay_ms, due, self.request) {
            return self.fail_output(here, failure);
        }

        for target in &targets {
            self.deliver_to(here.routed, target, &here.ready.subscription.name)?;
        }
        let note = DecisionNote {
            to: &targets,
            ..DecisionNote::of(Outcome::Delivered, None)
        };
        self.record(here, note)
    }

    /// Delivers all outputs of one event, or none of them.
    fn deliver_outputs(
        &mut self,
        here: EventAtSubscription<'_>,
        outputs: Vec<Output>,
    ) -> Result<(), PlanError> {
        let prepared = match self.prepare_outputs(here, outputs)? {
            Ok(prepared) => prepared,
            Err(failure) => return self.fail_output(here, failure),
        };

        let edited_bytes = prepared.iter().map(Prepared::stored_bytes).sum();
        let hashes = self.hashes();
        let mut targets = Vec::new();
        let mut payloads = Vec::new();
        let mut message_hashes = Vec::new();
        let mut details = Vec::new();
        for output in prepared {
            // The delivery record has a hash for each message in a queue. Its details end with the
            // last message that has any, so earlier gaps are filled with defaults.
            let is_queue = |target: &&&Target| matches!(target, Target::Queue { .. });
            let queue_count = output.targets.iter().filter(is_queue).count();
            let detail = Detail {
                delay_ms: output.delay_ms,
                piece: output.piece,
                ..Detail::default()
            };
            if hashes.content && detail != Detail::default() {
                details.resize(message_hashes.len(), Detail::default());
                details.resize(message_hashes.len() + queue_count, detail);
            }
            if hashes.content && hashes.bytes {
                self.drafts[here.routed.index].hash_next(output.byte_hash, queue_count);
            }
            let hash = if hashes.content {
                output.content
            } else {
                output.byte_hash
            };
            message_hashes.extend(std::iter::repeat_n(hash, queue_count));

            // The output inherits from the event whatever it does not set itself.
            let mut routed = self.route_output(here.routed, output.changed, output.delay_ms);
            routed.due = output.due.or(routed.due);
            if output.content != UNTOUCHED {
                routed.content = output.content;
            }

            if self.explains_decisions() {
                payloads.extend(output.targets.iter().map(|_| routed.payload_and_delay()));
            }
            for target in &output.targets {
                self.deliver_to(&routed, target, &here.ready.subscription.name)?;
            }
            targets.extend(output.targets);
        }

        let note = DecisionNote {
            to: &targets,
            payloads: &payloads,
            message_hashes: &message_hashes,
            details: &details,
            edited_bytes,
            ..DecisionNote::of(Outcome::Delivered, None)
        };
        self.record(here, note)
    }

    /// The hashes that the topic records. A redo also compares with records of format 1.
    pub(crate) fn hashes(&self) -> Hashes {
        let has_record = self.request.catalog.has(Feature::DeliveryRecord);
        let is_redrive = matches!(self.request.scope, PlanScope::Redrive(_));
        Hashes {
            content: self.retains_events && has_record,
            bytes: self.retains_events && (is_redrive || !has_record),
        }
    }

    /// Checks and prepares the outputs of one event. Returns no outputs when the event exceeded a
    /// limit. The limit on a plugin's output does not bound the result, since each output may copy
    /// the event's data.
    fn prepare_outputs<'h>(
        &mut self,
        here: EventAtSubscription<'h>,
        outputs: Vec<Output>,
    ) -> Result<Result<Vec<Prepared<'h>>, Failure>, PlanError> {
        let request = self.request;
        let event = here.routed.event(&request.events);
        let hashes = self.hashes();
        let targets = here.ready.targets_in(here.slot);
        let notification = here.ready.notification();
        let is_split = outputs.len() > 1;
        let draft = &mut self.drafts[here.routed.index];

        let mut prepared_outputs = Vec::new();
        for (place, output) in (1..).zip(outputs) {
            let id = is_split.then(|| piece_id(event, here.path(), place));
            let checked = Prepared::new(targets, event, output, Position { place, id }).and_then(
                |prepared| {
                    let delay_ms = prepared.delay_ms.or(here.routed.delay_ms);
                    let due = prepared.due.or(here.routed.due);
                    check_due(&prepared.targets, delay_ms, due, request)?;
                    prepared
                        .hashed(hashes)
                        .notified(notification, event, request.accepted_at)
                },
            );
            let prepared = match checked {
                Ok(prepared) => prepared,
                Err(failure) => return Ok(Err(failure)),
            };

            // The output must fit both the limit of its event and the budget of the request.
            let bytes = prepared.stored_bytes();
            if !draft.reserve_edited_bytes(bytes) {
                return Ok(Err(edit::forms_too_large()));
            }
            if !draft.reserve(&self.budget, size_of::<Prepared<'_>>() + bytes)? {
                return Ok(Ok(Vec::new()));
            }
            prepared_outputs.push(prepared);
        }
        Ok(Ok(prepared_outputs))
    }

    /// A copy of `routed` with the changes and the delay of one output. A changed event is added to
    /// the bodies of the plan.
    fn route_output(
        &mut self,
        routed: &RoutedEvent,
        changed: Option<(Event, bytes::Bytes)>,
        delay_ms: Option<u64>,
    ) -> RoutedEvent {
        let mut routed = RoutedEvent {
            delay_ms: delay_ms.or(routed.delay_ms),
            ..routed.clone()
        };

        // A timer that was stripped of its version numbers is an edit that the plan lacks.
        let new_edit = changed.or_else(|| match &routed.edited {
            Some(timer) if routed.payload == 0 => Some((Event::clone(timer), timer.stored())),
            _ => None,
        });
        if let Some((event, stored)) = new_edit {
            routed.payload = self.drafts[routed.index].add_edit(stored);
            routed.edited = Some(Arc::new(event));
        }
        routed
    }

    /// Delivers the event to a queue, or forwards it to a topic, unless it has exceeded its limits.
    fn deliver_to(
        &mut self,
        routed: &RoutedEvent,
        target: &Target,
        subscription: &Name,
    ) -> Result<(), PlanError> {
        let draft = &mut self.drafts[routed.index];

        match target {
            Target::Queue { id, kind, .. } => {
                if draft.reserve_step(&self.budget, size_of::<Delivery>() + ROW_BYTES)? {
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
                if draft.reserve_step(&self.budget, routed.bytes())? {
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

    /// Records what the subscription did with the event: in the counters, and where they are
    /// needed in the trace, the topic's delivery record and the publisher's explanation.
    fn record(
        &mut self,
        here: EventAtSubscription<'_>,
        note: DecisionNote<'_>,
    ) -> Result<(), PlanError> {
        if !self.is_repeat() {
            here.count(note.outcome, self.are_timers(here.route));
        }
        if self.counts_events() {
            here.ready.tally.count_decision(note.outcome);
        }

        if note.outcome != Outcome::Filtered {
            self.is_matched = true;
            self.trace_decision(here, note.outcome)?;
            if self.retains_events && self.drafts[here.routed.index].keeps_more() {
                self.add_to_delivery_record(here, note)?;
            }
        }

        if self.explains_decisions() {
            self.add_to_explanation(here, note)?;
        }
        Ok(())
    }

    /// Adds a decision to the event's trace, if the request asks for one.
    fn trace_decision(
        &mut self,
        here: EventAtSubscription<'_>,
        outcome: Outcome,
    ) -> Result<(), PlanError> {
        let Some(trace) = self.trace(here.routed) else {
            return Ok(());
        };

        if here.ready.is_for_unmatched() {
            trace.unmatched += 1;
        }
        trace.decisions.push(TracedDecision {
            topic: here.route.topic_id(),
            subscription: here.ready.subscription.id,
            outcome,
            fuel: here.fuel,
        });
        self.drafts[here.routed.index].reserve(&self.budget, size_of::<TracedDecision>())?;
        Ok(())
    }

    /// Adds a decision to those that the topic retains with the event.
    fn add_to_delivery_record(
        &mut self,
        here: EventAtSubscription<'_>,
        note: DecisionNote<'_>,
    ) -> Result<(), PlanError> {
        let mut decision = note.decision(here, self.hashes().content);
        if let Some(number) = here.unexpected_version(&self.request.events) {
            let reason = decision::Decision::reason_of_version(number, note.reason);
            decision.reason = Some(decision::Decision::reason(&reason));
        }

        let reason_bytes = decision.reason.as_ref().map_or(0, String::len);
        let draft = &mut self.drafts[here.routed.index];
        if draft.reserve(&self.budget, size_of::<decision::Decision>() + reason_bytes)? {
            draft.decide(decision);
        }
        Ok(())
    }

    /// Adds a decision to the explanation that the caller gets.
    fn add_to_explanation(
        &mut self,
        here: EventAtSubscription<'_>,
        note: DecisionNote<'_>,
    ) -> Result<(), PlanError> {
        let plugin = here.chain().map(|chain| chain.label.clone());
        let mut explained = note.explained(here, &self.request.route.topic.name, plugin);
        if self.request.explain && explained.plugin.is_some() {
            let stages = here.ready.stages_in(here.slot);
            explained.config_digest = digest::of(stages);
            explained.lookups = pin_labels(stages);
        }

        let draft = &mut self.drafts[here.routed.index];
        if draft.reserve(&self.budget, bytes(&explained))? {
            draft.explain(explained);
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
        let chain = self.ready.chain_in(self.slot)?;
        if chain.is_empty() { None } else { Some(chain) }
    }

    /// The number of that version, if the event belongs to the share of another one. That happens
    /// after a fallback, or because of timers.
    fn unexpected_version(self, events: &[Event]) -> Option<u64> {
        if self.slot == self.ready.draw(self.routed.event(events)) {
            return None;
        }
        self.ready.number(self.slot)
    }

    /// The last stage that got the event.
    fn binding(self) -> Option<&'h Binding> {
        self.chain()?.stage(self.stage)
    }

    /// Counts the outcome of an event that a plugin decided.
    fn count(self, outcome: Outcome, is_timer: bool) {
        if outcome == Outcome::Filtered || !self.ready.runs_plugin() {
            return;
        }
        if let Some(chain) = self.chain() {
            chain.count(self.stage, outcome, is_timer);
        }
    }
}
