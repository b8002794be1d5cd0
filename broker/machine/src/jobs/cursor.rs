//! The cursors of asynchronous subscriptions: their positions in the retained events of a topic,
//! and the commands that move them.

use millrace_model::jobs::cursor::{Cursor, Obstacle, Replaying, Start};
use millrace_model::log::command::{Advance, Replanned, Replay};
use millrace_model::log::query::{EventsWanted, MadeWanted};
use millrace_model::messaging::decision::{EventOutputs, Verdict};
use millrace_model::messaging::intake::Intake;
use millrace_model::messaging::state::Size;
use millrace_model::messaging::timer::TimerSelection;
use millrace_model::{
    Decision, Decisions, Fault, Feature, Outcome, PayloadRef, Refusal, SubscriptionId, Tables,
    TopicId, limit,
};

use crate::Machine;
use crate::messaging::parked::EventRef;
use crate::messaging::payloads::take_payloads;
use crate::messaging::plan::Plan;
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
            return Some("it needs less than its next event");
        }
        let is_over = |it: Replaying| self.next > it.to || it.to >= it.then;
        let is_over = self.replay.is_some_and(is_over);
        is_over.then_some("its replay is over, or has no end")
    }
}

/// How much of a step was applied.
struct Progress {
    /// The last finished event.
    done: u64,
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
        let (first, end) = (self.topics.first(topic), self.topics.last(topic) + 1);
        let next = match start {
            None => end,
            Some(Start {
                sequence: Some(sequence),
                ..
            }) => sequence.clamp(first, end),
            Some(Start { time, .. }) => {
                let since = EventsWanted::Since(time.unwrap_or_default());
                let found = self.topics.page(&self.tables, topic, since, 1)?.events;
                found.first().map_or(end, |event| event.sequence)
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
        *self.cursors.touch(id) = cursor;
        Ok(())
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
        let cursor = self.cursors.get(id).filter(|it| it.step == advance.step);
        let cursor =
            cursor.filter(|it| it.migration.is_none() && it.next >= self.topics.first(it.topic));
        let Some(cursor) = cursor.cloned() else {
            return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
        };
        self.topics.write_pending(&mut self.tables);
        let mut now = cursor.clone();
        let Progress { done, fired, stop } =
            self.run_events(advance, &cursor, &mut now.state, payloads)?;
        let is_stuck = stop.is_none() && advance.obstacle.is_some();
        let reached = done + u64::from(is_stuck);
        if reached >= cursor.next {
            self.expire_values(&mut now.state, cursor.topic, id, reached)?;
        }
        now.go_to(cursor.next.max(done + 1));
        now.obstacle = match stop {
            Some(Stop::Refused(refusal)) => Some(Obstacle {
                code: refusal.code().to_owned(),
                detail: refusal.to_string(),
                plugin: None,
            }),
            Some(Stop::NotDue) => None,
            None => advance.obstacle.clone(),
        };
        if now != cursor || fired > 0 {
            self.set_cursor(id, now)?;
        }
        let cursor = self.cursors.get(id).expect("the cursor exists").clone();
        Ok(if advance.events.iter().any(|it| it.fired().is_some()) {
            Outcome::Fired(cursor, fired)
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
        let found = self.topics.page(&self.tables, topic, wanted, 1)?.events;
        let Some(until) = found.first().map(|event| event.accepted_at) else {
            return Ok(());
        };
        // A timer that has yet to fire before the event needs the values of its own time.
        let timer = self.timer_page(id, &TimerSelection::Due { until, limit: 1 })?;
        let at = timer.first_due().unwrap_or(until);
        values::expire(&mut self.tables, &mut self.state_gaps, state, at, 0)
    }

    /// Delivers events and fires timers, in order.
    fn run_events(
        &mut self,
        advance: &Advance,
        cursor: &Cursor,
        state: &mut Size,
        payloads: &[PayloadRef],
    ) -> Result<Progress, Fault> {
        let (topic, next) = (cursor.topic, cursor.next);
        let last = advance.events.last().map_or(0, |event| event.sequence);
        let count = (last + 1).saturating_sub(next);
        let count = count.min(limit::PAGE_ITEMS_MAX.into()) as u32;
        let wanted = EventsWanted::From(next);
        let retained = self
            .topics
            .page(&self.tables, topic, wanted, count as usize)?;
        let records = self.delivery_records(&MadeWanted {
            topic,
            subscription: advance.subscription,
            from: next,
            limit: count,
        })?;
        let (mut rest, mut decided) = (payloads, Vec::new());
        let end = self.topics.last(topic);
        let (mut done, mut fired, mut stop) = (advance.upto.min(end), 0, None);
        for event in &advance.events {
            let own_payloads = take_payloads(&mut rest, event.payloads)?;
            let offset = event.sequence.checked_sub(next);
            let stored = offset.and_then(|it| retained.events.get(usize::try_from(it).ok()?));
            // The group's time never goes back, so no later event can be accepted before it.
            let now = (event.sequence == end + 1).then_some(self.state.at);
            let at = stored.map(|it| it.accepted_at).or(now);
            stop = match (event.fired(), stored) {
                (Some(timer), _) if at.is_none_or(|at| at < timer.due) => Some(Stop::NotDue),
                (Some(timer), _) => {
                    let intake = self.step_intake(advance.subscription, own_payloads);
                    let result = self.fire(advance, intake, event, timer, state, own_payloads)?;
                    fired += u64::from(result.is_ok());
                    result.err().map(Stop::Refused)
                }
                (None, Some(stored)) => {
                    let payloads = [&[stored.payload], own_payloads].concat();
                    let earlier = records.get(&event.sequence);
                    let result = self.run_event(advance, topic, event, &payloads, earlier)?;
                    if result.is_ok() {
                        self.write_state(state, &event.writes, stored.accepted_at)?;
                        self.write_timers(advance.subscription, event.timer_writes())?;
                    }
                    let record =
                        result.map(|it| (!it.made.is_empty()).then_some((event.sequence, it)));
                    record.map(|it| decided.extend(it)).err().map(Stop::Refused)
                }
                (None, None) => {
                    let reason = "it names an event that is not the next one";
                    return Err(Fault::new("apply a plan", reason));
                }
            };
            if stop.is_some() {
                done = event.sequence - 1;
                break;
            }
        }
        if records.values().any(|made| made.parked.is_some()) {
            self.parked.advance(&self.tables, advance.subscription)?;
        }
        self.topics
            .add_decisions(&mut self.tables, topic, self.state.at, decided)?;
        Ok(Progress { done, fired, stop })
    }

    fn step_intake(&self, id: SubscriptionId, payloads: &[PayloadRef]) -> Intake {
        if self.cursors.get(id).is_some_and(|it| it.replay.is_some()) {
            self.repair_intake(payloads)
        } else {
            Intake::New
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
        let parked_sequence = earlier.and_then(|made| made.parked);
        let parked = parked_sequence.map(|it| self.parked.event(&self.tables, id, it));
        let intake = self.step_intake(id, payloads);
        let retained = EventRef {
            topic,
            sequence: event.sequence,
        };
        let placed = match parked_sequence.zip(parked.transpose()?.flatten()) {
            Some((sequence, parked)) => {
                self.replan_parked(id, sequence, &parked, plan, payloads)?
            }
            None => self.execute_if_fits(plan, payloads, Some(retained), intake)?,
        };
        let needs_decision = event.decisions.is_empty() && self.format.has(Feature::DeliveryRecord);
        let park = event.parked.first().filter(|_| needs_decision);
        // An event that no plugin parked comes without a decision, and a replay must find it too.
        let park = park.map(|park| Decision {
            subscription: park.subscription,
            outcome: Verdict::Parked,
            deliveries: 0,
            topics: Vec::new(),
            fuel: 0,
            edited: None,
            reason: Some(Decision::reason(&format!("{}: {}", park.code, park.detail))),
        });
        let made = park
            .as_ref()
            .map_or(&event.decisions[..], std::slice::from_ref);
        Ok(placed.map(|placed| {
            let mut decisions = placed.into_decisions(made, plan, self.state.revision);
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
        let then = cursor.replay.map_or(cursor.next, |it| it.then);
        let to = replay.to.map_or(then - 1, |to| to.min(then - 1));
        let (first, last) = (
            self.topics.first(cursor.topic),
            self.topics.last(cursor.topic),
        );
        let from = replay.from.clamp(first, last + 1);
        cursor.replay = (from <= to).then_some(Replaying {
            number: cursor.step + 1,
            to,
            then,
            has_new_ids: replay.has_new_ids,
        });
        // If `from` is past `to` there is nothing to replay, and the cursor does not go back.
        cursor.next = if from <= to { from } else { from.max(then) };
        cursor.obstacle = None;
        self.set_cursor(replay.subscription, cursor)?;
        let cursor = self.cursors.get(replay.subscription);
        Ok(Outcome::Cursor(
            cursor.expect("the cursor was stored").clone(),
        ))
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
        let cursors = self
            .cursors
            .iter()
            .filter(|(id, _)| !self.topic_moves.is_arriving(*id));
        cursors.map(|(id, cursor)| (id, cursor, self.topics.last(cursor.topic)))
    }
}
