//! The cursors of asynchronous subscriptions: their positions in the retained events of a topic,
//! and the commands that move them.
//!
//! `Cursor::step` counts the changes of a cursor, so that a command planned for an earlier position
//! or state can be refused. A plan *fits* if all of its destinations have capacity for it.

use millrace_model::jobs::cursor::{BlockReason, Cursor, Replaying, Start};
use millrace_model::log::command::{Advance, Park, Replanned, Replay};
use millrace_model::log::query::{DeliveryRecordQuery, EventsWanted, RetainedEventRef};
use millrace_model::messaging::decision::{EventOutputs, Verdict};
use millrace_model::messaging::intake::EnqueueReason;
use millrace_model::messaging::state::Size;
use millrace_model::messaging::timer::TimerSelection;
use millrace_model::{
    Decision, Decisions, Fault, Feature, Origin, Outcome, PayloadRef, Refusal, SubscriptionId,
    Tables, TopicId, limit,
};

use crate::Machine;
use crate::messaging::payloads::take_payloads;
use crate::messaging::plan::{Plan, SplitPlan};
use crate::plugin_state::values;
use crate::storage::keys;
use crate::storage::records::{Record, Records};

pub(crate) type Cursors = Records<Cursor>;

impl Record for Cursor {
    type Id = SubscriptionId;
    const TAG: u8 = keys::CURSOR;
    const NAME: &str = "a subscription that runs over events";

    fn violation(&self) -> Option<&'static str> {
        if self.needs > self.next {
            return Some("it does not pin its next event");
        }
        let replay = self.replay?;
        let is_invalid = self.next > replay.to || replay.to >= replay.then;
        is_invalid.then_some("its replay is over, or has no end")
    }
}

const NOT_THE_NEXT_EVENT: &str = "it names an event that is not the next one";

/// How much of a step was applied.
struct Progress {
    /// The sequence of the last finished event.
    last_done: u64,
    /// The number of timers that fired.
    fired: u64,
    stop: Option<Stop>,
}

/// Why the rest of a step was not applied.
enum Stop {
    /// The next plan does not fit.
    Refused(Refusal),
    /// The next timer must wait, for the group's time or for an event that has just arrived.
    NotDue,
    /// The next event was erased after the step was planned.
    Erased,
}

/// Converts a refusal into the reason why a subscription or a redo is blocked.
pub(crate) fn to_block_reason(refusal: &Refusal) -> BlockReason {
    BlockReason {
        code: refusal.code().to_owned(),
        detail: refusal.to_string(),
        plugin: None,
    }
}

impl Machine<dyn Tables> {
    /// Creates the cursor of a subscription. If it starts at the next event, no event is skipped or
    /// delivered twice, because the plans of publishes follow the same revision.
    pub(crate) fn begin_cursor(
        &mut self,
        id: SubscriptionId,
        topic: TopicId,
        start: Option<Start>,
    ) -> Result<(), Fault> {
        let first = self.topics.first(topic);
        let end = self.topics.last(topic) + 1;
        let next = match start {
            None => end,
            Some(Start {
                sequence: Some(sequence),
                ..
            }) => sequence.clamp(first, end),
            Some(Start {
                sequence: None,
                time,
            }) => {
                let since = EventsWanted::Since(time.unwrap_or_default());
                let events = self.topics.page(&self.tables, topic, since, 1)?.events;
                events.first().map_or(end, |event| event.sequence)
            }
        };

        let cursor = Cursor {
            topic,
            next,
            ..Cursor::default()
        };
        self.set_cursor(id, cursor)
    }

    /// Drops the cursor and the state of a deleted subscription.
    pub(crate) fn drop_cursor(&mut self, id: SubscriptionId) {
        if let Some(cursor) = self.cursors.remove(&mut self.tables, id) {
            self.topics.pin(cursor.topic, id, None);
            self.drop_space(cursor.state);
            self.drop_timers(id);
            self.drop_state_import(id);
            self.drop_space(cursor.migration.unwrap_or_default().size);
        }
    }

    /// Stores a cursor, and pins the retained events that it still needs.
    pub(crate) fn set_cursor(
        &mut self,
        id: SubscriptionId,
        mut cursor: Cursor,
    ) -> Result<(), Fault> {
        self.topics.write_pending(&mut self.tables);
        let Cursor { topic, next, .. } = cursor;
        cursor.step += 1;
        cursor.needs = self.topics.row_start(&self.tables, topic, next)?;
        self.topics.pin(topic, id, Some(cursor.needs));
        *self.cursors.edit(id) = cursor;
        Ok(())
    }

    /// Returns a cursor that was just stored, as the outcome of a command.
    pub(crate) fn cursor_outcome(&self, id: SubscriptionId) -> Outcome {
        Outcome::Cursor(self.cursors.get(id).expect("the cursor was stored").clone())
    }

    /// Executes the plans of the next events and moves the cursor past them, up to the first event
    /// that does not fit. A step that was planned for another position is refused, so a change of
    /// leader delivers nothing twice.
    pub(crate) fn advance(
        &mut self,
        advance: &Advance,
        payloads: &[PayloadRef],
    ) -> Result<Outcome, Fault> {
        let deliveries = advance.events.iter().flat_map(|event| &event.deliveries);
        let revisions = advance.since..=advance.revision;
        if let Some(refusal) = self.refusal_if_stale(revisions, deliveries, &advance.elsewhere) {
            return Ok(Outcome::Refused(refusal));
        }

        let id = advance.subscription;
        let can_advance = |cursor: &&Cursor| {
            let is_next_retained = cursor.next >= self.topics.first(cursor.topic);
            cursor.step == advance.step && cursor.migration.is_none() && is_next_retained
        };
        let Some(cursor) = self.cursors.get(id).filter(can_advance).cloned() else {
            return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
        };

        self.topics.write_pending(&mut self.tables);
        let mut updated = cursor.clone();
        let progress = self.run_events(advance, &cursor, &mut updated.state, payloads)?;

        // The event that blocks the plugin counts as reached, since expiry may unblock it.
        let is_plugin_blocked = progress.stop.is_none() && advance.obstacle.is_some();
        let last_reached = if is_plugin_blocked {
            progress.last_done + 1
        } else {
            progress.last_done
        };
        if last_reached >= cursor.next {
            self.expire_values(&mut updated.state, cursor.topic, id, last_reached)?;
        }

        updated.go_to(cursor.next.max(progress.last_done + 1));
        updated.obstacle = match progress.stop {
            Some(Stop::Refused(refusal)) => Some(to_block_reason(&refusal)),
            Some(Stop::NotDue | Stop::Erased) => None,
            None => advance.obstacle.clone(),
        };
        if updated != cursor || progress.fired > 0 {
            self.set_cursor(id, updated)?;
        }

        let cursor = self.cursors.get(id).expect("the cursor exists").clone();
        let has_timers = advance.events.iter().any(|event| event.fired().is_some());
        Ok(if has_timers {
            Outcome::Fired(cursor, progress.fired)
        } else {
            Outcome::Cursor(cursor)
        })
    }

    /// Removes some of the values that had expired when this event was accepted. Writes remove such
    /// values too, but a full state takes no writes, and would stay full.
    fn expire_values(
        &mut self,
        state: &mut Size,
        topic: TopicId,
        id: SubscriptionId,
        sequence: u64,
    ) -> Result<(), Fault> {
        if state.keys == 0 {
            return Ok(());
        }

        let wanted = EventsWanted::From(sequence);
        let events = self.topics.page(&self.tables, topic, wanted, 1)?.events;
        let Some(until) = events.first().map(|event| event.accepted_at) else {
            return Ok(());
        };

        // A timer that has yet to fire before the event needs the values of its own time.
        let timer = self.timer_page(id, &TimerSelection::Due { until, limit: 1 })?;
        let at = timer.first_due().unwrap_or(until);
        values::expire(&mut self.tables, &mut self.state_gaps, state, at, 0)
    }

    /// Delivers events and fires timers, in order. A timer has the sequence of the event after it.
    fn run_events(
        &mut self,
        advance: &Advance,
        cursor: &Cursor,
        state: &mut Size,
        payloads: &[PayloadRef],
    ) -> Result<Progress, Fault> {
        let topic = cursor.topic;
        let next = cursor.next;

        // Read the events that the step covers, and the delivery records that they already have.
        let last_planned = advance.events.last().map_or(0, |event| event.sequence);
        let count = (last_planned + 1).saturating_sub(next);
        let count = count.min(limit::PAGE_ITEMS_MAX.into()) as usize;
        let from_next = EventsWanted::From(next);
        let retained = self.topics.page(&self.tables, topic, from_next, count)?;
        let records = self.delivery_records(&DeliveryRecordQuery {
            topic,
            subscription: advance.subscription,
            from: next,
            limit: count as u32,
        })?;

        let mut remaining_payloads = payloads;
        let mut decided = Vec::new();
        let newest = self.topics.last(topic);
        let mut progress = Progress {
            last_done: advance.upto.min(newest),
            fired: 0,
            stop: None,
        };
        for event in &advance.events {
            let event_payloads = take_payloads(&mut remaining_payloads, event.payloads)?;
            let offset = event.sequence.checked_sub(next);
            let stored =
                offset.and_then(|offset| retained.events.get(usize::try_from(offset).ok()?));

            if let Some(timer) = event.fired() {
                // A timer fires only if it is due by the time of the event after it. An event that
                // has yet to be published will have at least the group's current time.
                let future_time = (event.sequence == newest + 1).then_some(self.state.time);
                let next_event_at = stored.map(|stored| stored.accepted_at).or(future_time);
                if next_event_at.is_none_or(|at| at < timer.due) {
                    progress.stop = Some(Stop::NotDue);
                } else {
                    let intake = self.intake_for_step(advance.subscription, event_payloads);
                    match self.fire(advance, intake, event, timer, state, event_payloads)? {
                        Ok(()) => progress.fired += 1,
                        Err(refusal) => progress.stop = Some(Stop::Refused(refusal)),
                    }
                }
            } else if stored.is_some_and(RetainedEventRef::is_erased) {
                progress.stop = Some(Stop::Erased);
            } else {
                let stored =
                    stored.ok_or_else(|| Fault::new("apply a plan", NOT_THE_NEXT_EVENT))?;
                let payloads = [&[stored.payload], event_payloads].concat();
                let earlier = records.get(&event.sequence);
                match self.run_event(advance, topic, event, &payloads, earlier)? {
                    Ok(decisions) => {
                        self.write_state(state, &event.writes, stored.accepted_at)?;
                        self.write_timers(advance.subscription, event.timer_writes())?;
                        if !decisions.decisions.is_empty() {
                            decided.push((event.sequence, decisions));
                        }
                    }
                    Err(refusal) => progress.stop = Some(Stop::Refused(refusal)),
                }
            }

            if progress.stop.is_some() {
                progress.last_done = event.sequence - 1;
                break;
            }
        }

        // A replay may have taken events from the head of the parked list.
        if records.values().any(|record| record.parked.is_some()) {
            self.parked.advance(&self.tables, advance.subscription)?;
        }
        self.topics
            .add_decisions(&mut self.tables, topic, self.state.time, decided)?;
        Ok(progress)
    }

    /// Returns how a step's deliveries enter their queues. A replay must not displace messages.
    fn intake_for_step(&self, id: SubscriptionId, payloads: &[PayloadRef]) -> EnqueueReason {
        if self
            .cursors
            .get(id)
            .is_some_and(|cursor| cursor.replay.is_some())
        {
            self.intake_for_repair(payloads)
        } else {
            EnqueueReason::New
        }
    }

    /// Executes the plan of one event, if it fits. `earlier` is the subscription's output for the
    /// event before a replay.
    fn run_event(
        &mut self,
        advance: &Advance,
        topic: TopicId,
        event: &Replanned,
        payloads: &[PayloadRef],
        earlier: Option<&EventOutputs>,
    ) -> Result<Result<Decisions, Refusal>, Fault> {
        let id = advance.subscription;
        let plan = Plan::new(event, advance.revision, &advance.elsewhere);
        let parked = match earlier.and_then(|record| record.parked) {
            Some(sequence) => self.parked_event(id, sequence)?.map(|row| (sequence, row)),
            None => None,
        };
        let intake = self.intake_for_step(id, payloads);
        let retained = Origin {
            topic,
            sequence: event.sequence,
        };

        // An event that still waits in the parked list is delivered from there.
        let result = match parked {
            Some((sequence, parked)) => {
                self.replan_parked(id, sequence, &parked, plan, payloads)?
            }
            None => {
                let split = SplitPlan::new(plan, intake, None, Some(retained));
                self.execute_if_fits(plan, &split, payloads)?
            }
        };

        // An event that was parked without a plugin call comes without a decision. It gets one
        // here, so that a replay can find it in the parked list.
        let needs_decision = event.decisions.is_empty() && self.format.has(Feature::DeliveryRecord);
        let added_decision = match event.parked.first() {
            Some(park) if needs_decision => Some(parked_decision(park)),
            _ => None,
        };
        let new_decisions = match &added_decision {
            Some(decision) => std::slice::from_ref(decision),
            None => &event.decisions[..],
        };

        Ok(result.map(|sequences| {
            let mut decisions = sequences.into_decisions(new_decisions, plan, self.state.revision);
            if let Some(earlier) = earlier {
                decisions.continue_record(earlier);
            }
            decisions
        }))
    }

    /// Moves a cursor back to replay events that the topic still keeps, or forward to skip events.
    pub(crate) fn replay(&mut self, replay: &Replay) -> Result<Outcome, Fault> {
        let Some(mut cursor) = self.cursors.get(replay.subscription).cloned() else {
            return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
        };

        // A replay ends before the event at which the cursor then resumes.
        let resume_at = cursor
            .replay
            .map_or(cursor.next, |replaying| replaying.then);
        let to = replay.to.unwrap_or(u64::MAX).min(resume_at - 1);
        let topic_end = self.topics.last(cursor.topic) + 1;
        let from = replay
            .from
            .clamp(self.topics.first(cursor.topic), topic_end);

        cursor.replay = (from <= to).then_some(Replaying {
            number: cursor.step + 1,
            to,
            then: resume_at,
            has_new_ids: replay.has_new_ids,
        });
        // If `from` is past `to` there is nothing to replay, and the cursor does not go back.
        cursor.next = if from <= to {
            from
        } else {
            from.max(resume_at)
        };
        cursor.obstacle = None;

        self.set_cursor(replay.subscription, cursor)?;
        Ok(self.cursor_outcome(replay.subscription))
    }

    /// Moves cursors forward past the events that these topics have dropped.
    pub(crate) fn skip_dropped_events(&mut self, topics: &[TopicId]) -> Result<(), Fault> {
        for topic in topics {
            if self.topic_moves.arrival(*topic).is_some() {
                continue;
            }
            for id in self.topics.overtaken_cursors(*topic) {
                let cursor = self.cursors.get(id);
                let mut cursor = cursor.expect("a topic knows its cursors").clone();
                cursor.miss(self.topics.first(*topic));
                self.set_cursor(id, cursor)?;
            }
        }
        Ok(())
    }

    /// Returns the cursors in this group, each with the last sequence of its topic.
    pub fn cursors(&self) -> impl Iterator<Item = (SubscriptionId, &Cursor, u64)> {
        let cursors = self.cursors.iter();
        let cursors = cursors.filter(|(id, _)| !self.topic_moves.is_arriving(*id));
        cursors.map(|(id, cursor)| (id, cursor, self.topics.last(cursor.topic)))
    }
}

fn parked_decision(park: &Park) -> Decision {
    Decision {
        subscription: park.subscription,
        outcome: Verdict::Parked,
        deliveries: 0,
        topics: Vec::new(),
        fuel: 0,
        edited: None,
        reason: Some(Decision::reason(&format!("{}: {}", park.code, park.detail))),
    }
}
