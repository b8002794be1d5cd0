//! Stores the parts of a topic that moves here, each once.

use millrace_model::base::row;
use millrace_model::jobs::cursor::Cursor;
use millrace_model::log::command::{TakeTopic, TopicStage};
use millrace_model::messaging::state::Write;
use millrace_model::tables::Row;
use millrace_model::{
    Fault, KeyScope, Outcome, PayloadRef, Refusal, SubscriptionId, Tables, TopicId,
};

use super::{Arrival, Phase};
use crate::Machine;
use crate::messaging::parked::Parked;
use crate::messaging::payloads::take_payloads;
use crate::plugin_state::timers::TimerSet;
use crate::plugin_state::values;
use crate::storage::keys::{self, TopicRow};
use crate::storage::scan::damaged;
use crate::topic::Kept;

const WHAT: &str = "a moving topic";

impl Machine<dyn Tables> {
    pub(crate) fn take_topic(
        &mut self,
        part: TakeTopic,
        places: &[PayloadRef],
    ) -> Result<Outcome, Fault> {
        if part.needs > self.state.revision {
            return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
        }
        let id = part.topic;
        if let TopicStage::Ask(subscriptions) = &part.stage {
            let is_ready = self.is_topic_swept(id, subscriptions);
            return Ok(Outcome::TopicTaken(if is_ready {
                part.next
            } else {
                part.stage
            }));
        }
        let moving = self
            .topic_moves
            .get(id)
            .filter(|it| it.revision == part.revision);
        let Some((moving, arrival)) = moving.zip(self.topic_moves.arrival(id)) else {
            return Ok(Outcome::TopicTaken(TopicStage::Done));
        };
        let must_wait =
            part.stage == TopicStage::Begin && !self.is_topic_swept(id, &moving.subscriptions);
        if arrival.stage == part.stage && !must_wait {
            self.take_part(arrival.clone(), part, places)?;
        }
        Ok(Outcome::TopicTaken(
            self.topic_moves
                .arrival(id)
                .map_or(TopicStage::Done, |it| it.stage.clone()),
        ))
    }

    /// Events keep their row keys, so nothing may be left of an earlier stay.
    fn is_topic_swept(&self, id: TopicId, subscriptions: &[SubscriptionId]) -> bool {
        self.sweeps.dead(keys::KEPT, id.0).is_none()
            && subscriptions
                .iter()
                .all(|it| self.sweeps.dead(keys::PARKED, it.0).is_none())
    }

    fn take_part(
        &mut self,
        mut arrival: Arrival,
        part: TakeTopic,
        mut places: &[PayloadRef],
    ) -> Result<(), Fault> {
        self.topics.write_fresh(&mut self.tables);
        if part.stage == TopicStage::Finish {
            return self.end_topic_move(part.topic);
        }
        arrival.stage = part.next;
        for row in &part.rows {
            self.take_row(part.topic, &mut arrival, row, &mut places)?;
        }
        let mut changes = Vec::new();
        if part.stage == TopicStage::Begin {
            arrival.began_at = self.state.at;
            changes.append(&mut arrival.deferred);
        }
        self.topic_moves
            .set_phase(&mut self.tables, part.topic, Phase::Arriving(arrival));
        changes
            .into_iter()
            .try_for_each(|it| self.change_moving_topic(part.topic, it))
    }

    fn take_row(
        &mut self,
        topic: TopicId,
        arrival: &mut Arrival,
        (key, value): &Row,
        places: &mut &[PayloadRef],
    ) -> Result<(), Fault> {
        let id = || {
            keys::number(key)
                .map(SubscriptionId)
                .ok_or_else(|| damaged(WHAT))
        };
        let sequence = || keys::sequence(key).ok_or_else(|| damaged(WHAT));
        match TopicRow::of(key).ok_or_else(|| damaged(WHAT))? {
            TopicRow::Header => self.topics.continue_topic(topic, value)?,
            TopicRow::ParkedList => self.parked.continue_list(id()?, value)?,
            TopicRow::Cursor => self.take_cursor(arrival, id()?, row::decode(WHAT, value)?),
            TopicRow::Timers => {
                let set: TimerSet = row::decode(WHAT, value)?;
                arrival.timer_spaces.insert(set.size.space, id()?);
                self.take_timers(id()?, set);
            }
            TopicRow::Value => self.take_value(arrival, key, value)?,
            TopicRow::Redo => *self.redos.touch(id()?) = row::decode(WHAT, value)?,
            TopicRow::Results => {
                let kept = row::decode(WHAT, value)?;
                self.deduplications.keep(
                    &mut self.tables,
                    &self.state,
                    KeyScope::Topic(topic),
                    &kept,
                )?;
            }
            TopicRow::Parked => {
                let parked = Parked {
                    payload: take_payloads(places, 1)?[0],
                    ..Parked::decode(value)?
                };
                self.parked
                    .take_over(&mut self.tables, id()?, sequence()?, &parked);
            }
            TopicRow::Events => {
                let row = Kept::decode(value)?;
                let own = take_payloads(places, row.payloads().len() as u32)?;
                if !self.topics.prepend(
                    &mut self.tables,
                    (topic, sequence()?),
                    (row, own),
                    arrival.began_at,
                ) {
                    arrival.stage = TopicStage::Finish;
                }
            }
            // `take_value` rebuilds these, so the source sends none.
            TopicRow::ValueExpiry => return Err(damaged(WHAT)),
        }
        Ok(())
    }

    /// Spaces are numbered per group, so the state gets a new one, which fills as values arrive.
    fn take_cursor(&mut self, arrival: &mut Arrival, id: SubscriptionId, mut cursor: Cursor) {
        let next = cursor.migration.iter_mut().map(|it| (&mut it.size, true));
        for (size, is_next) in next.chain([(&mut cursor.state, false)]) {
            let old = std::mem::take(size).space;
            if old > 0 {
                self.state.space += 1;
                size.space = self.state.space;
                arrival.spaces.insert(old, (id, is_next));
            }
        }
        self.topics.need(cursor.topic, id, Some(cursor.needs));
        *self.cursors.touch(id) = cursor;
    }

    fn take_value(&mut self, arrival: &Arrival, key: &[u8], value: &[u8]) -> Result<(), Fault> {
        let place = keys::number(key).zip(keys::value_key(key));
        let (space, key) = place.ok_or_else(|| damaged(WHAT))?;
        let write = Write {
            key: key.to_owned(),
            value: Some(row::decode(WHAT, value)?),
        };
        if let Some(id) = arrival.timer_spaces.get(&space) {
            return self.write_timers(*id, &[write]);
        }
        let &(id, is_next) = arrival.spaces.get(&space).ok_or_else(|| damaged(WHAT))?;
        let cursor = self.cursors.touch(id);
        let size = match &mut cursor.migration {
            Some(migration) if is_next => &mut migration.size,
            _ => &mut cursor.state,
        };
        values::write(&mut self.tables, &mut self.state_gaps, size, &[write])
    }
}
