//! The target's side of a topic move: applies each part once.

use millrace_model::base::row;
use millrace_model::jobs::cursor::Cursor;
use millrace_model::log::command::{TakeTopic, TopicStage};
use millrace_model::messaging::state::Write;
use millrace_model::tables::Row;
use millrace_model::{
    Fault, KeyScope, Outcome, PayloadRef, Refusal, SubscriptionId, Tables, TopicId,
};

use super::{IncomingTopic, Phase};
use crate::Machine;
use crate::messaging::parked::ParkedRow;
use crate::messaging::payloads::take_payloads;
use crate::plugin_state::timers::TimerSet;
use crate::plugin_state::values;
use crate::storage::keys::{self, TopicRow};
use crate::storage::scan::damaged;
use crate::topic::EventRow;

const ROW_NAME: &str = "a moving topic";

impl Machine<dyn Tables> {
    pub(crate) fn apply_topic_move(
        &mut self,
        part: TakeTopic,
        payloads: &[PayloadRef],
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
            self.apply_topic_part(arrival.clone(), part, payloads)?;
        }
        Ok(Outcome::TopicTaken(
            self.topic_moves
                .arrival(id)
                .map_or(TopicStage::Done, |it| it.stage.clone()),
        ))
    }

    /// Whether no rows of an earlier stay remain. Events keep their sequences, so keys would
    /// collide.
    fn is_topic_swept(&self, id: TopicId, subscriptions: &[SubscriptionId]) -> bool {
        self.sweeps.dead(keys::RETAINED, id.0).is_none()
            && subscriptions
                .iter()
                .all(|it| self.sweeps.dead(keys::PARKED, it.0).is_none())
    }

    fn apply_topic_part(
        &mut self,
        mut arrival: IncomingTopic,
        part: TakeTopic,
        mut payloads: &[PayloadRef],
    ) -> Result<(), Fault> {
        self.topics.write_pending(&mut self.tables);
        if part.stage == TopicStage::Finish {
            return self.end_topic_move(part.topic);
        }
        arrival.stage = part.next;
        for row in &part.rows {
            self.apply_row(part.topic, &mut arrival, row, &mut payloads)?;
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

    fn apply_row(
        &mut self,
        topic: TopicId,
        arrival: &mut IncomingTopic,
        (key, value): &Row,
        payloads: &mut &[PayloadRef],
    ) -> Result<(), Fault> {
        let id = || {
            keys::number(key)
                .map(SubscriptionId)
                .ok_or_else(|| damaged(ROW_NAME))
        };
        let sequence = || keys::sequence(key).ok_or_else(|| damaged(ROW_NAME));
        match TopicRow::of(key).ok_or_else(|| damaged(ROW_NAME))? {
            TopicRow::Header => self.topics.continue_topic(topic, value)?,
            TopicRow::ParkedList => self.parked.continue_list(id()?, value)?,
            TopicRow::Cursor => self.apply_cursor(arrival, id()?, row::decode(ROW_NAME, value)?),
            TopicRow::Timers => {
                let set: TimerSet = row::decode(ROW_NAME, value)?;
                arrival.timer_spaces.insert(set.size.space, id()?);
                self.apply_moved_timers(id()?, set);
            }
            TopicRow::Value => self.apply_value(arrival, key, value)?,
            TopicRow::Redo => *self.redos.touch(id()?) = row::decode(ROW_NAME, value)?,
            TopicRow::Results => {
                let record = row::decode(ROW_NAME, value)?;
                self.deduplications.upsert(
                    &mut self.tables,
                    &self.state,
                    KeyScope::Topic(topic),
                    &record,
                )?;
            }
            TopicRow::Parked => {
                let parked = ParkedRow {
                    payload: take_payloads(payloads, 1)?[0],
                    ..ParkedRow::decode(value)?
                };
                self.parked
                    .insert_moved(&mut self.tables, id()?, sequence()?, &parked);
            }
            TopicRow::Events => {
                let row = EventRow::decode(value)?;
                let own_payloads = take_payloads(payloads, row.payloads().len() as u32)?;
                if !self.topics.prepend(
                    &mut self.tables,
                    topic,
                    sequence()?,
                    row,
                    own_payloads,
                    arrival.began_at,
                ) {
                    arrival.stage = TopicStage::Finish;
                }
            }
            // `apply_value` rebuilds these, so the source sends none.
            TopicRow::ValueExpiry => return Err(damaged(ROW_NAME)),
        }
        Ok(())
    }

    /// Spaces are numbered per group, so the state gets a new one, which fills as values arrive.
    fn apply_cursor(
        &mut self,
        arrival: &mut IncomingTopic,
        id: SubscriptionId,
        mut cursor: Cursor,
    ) {
        let next = cursor.migration.iter_mut().map(|it| (&mut it.size, true));
        for (size, is_migration) in next.chain([(&mut cursor.state, false)]) {
            let old = std::mem::take(size).space;
            if old > 0 {
                self.state.space += 1;
                size.space = self.state.space;
                arrival.spaces.insert(old, (id, is_migration));
            }
        }
        self.topics.pin(cursor.topic, id, Some(cursor.needs));
        *self.cursors.touch(id) = cursor;
    }

    fn apply_value(
        &mut self,
        arrival: &IncomingTopic,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), Fault> {
        let parts = keys::number(key).zip(keys::value_key(key));
        let (space, key) = parts.ok_or_else(|| damaged(ROW_NAME))?;
        let write = Write {
            key: key.to_owned(),
            value: Some(row::decode(ROW_NAME, value)?),
        };
        if let Some(id) = arrival.timer_spaces.get(&space) {
            return self.write_timers(*id, &[write]);
        }
        let &(id, is_migration) = arrival
            .spaces
            .get(&space)
            .ok_or_else(|| damaged(ROW_NAME))?;
        let cursor = self.cursors.touch(id);
        let size = match &mut cursor.migration {
            Some(migration) if is_migration => &mut migration.size,
            _ => &mut cursor.state,
        };
        values::write(&mut self.tables, &mut self.state_gaps, size, &[write])
    }
}
