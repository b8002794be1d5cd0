//! The target's side of a topic move: applies each part once.

use millrace_model::base::row;
use millrace_model::jobs::cursor::Cursor;
use millrace_model::log::command::{TopicMovePart, TopicStage};
use millrace_model::messaging::state::{Size, Write};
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
    /// Applies a part if the move is at its stage. Returns the stage that this group needs next.
    pub(crate) fn apply_topic_move(
        &mut self,
        part: TopicMovePart,
        payloads: &[PayloadRef],
    ) -> Result<Outcome, Fault> {
        if part.min_revision > self.state.revision {
            return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
        }

        let id = part.topic;
        if let TopicStage::Prepare(subscriptions) = &part.stage {
            let is_ready = self.is_topic_swept(id, subscriptions);
            let next_stage = if is_ready { part.next } else { part.stage };
            return Ok(Outcome::TopicTaken(next_stage));
        }

        let (moving, arrival) = match (self.topic_moves.get(id), self.topic_moves.arrival(id)) {
            (Some(moving), Some(arrival)) if moving.revision == part.revision => (moving, arrival),
            _ => return Ok(Outcome::TopicTaken(TopicStage::Done)),
        };
        let must_wait =
            part.stage == TopicStage::Begin && !self.is_topic_swept(id, &moving.subscriptions);
        if arrival.stage == part.stage && !must_wait {
            self.apply_topic_part(arrival.clone(), part, payloads)?;
        }

        let arrival = self.topic_moves.arrival(id);
        let next_stage = arrival.map_or(TopicStage::Done, |arrival| arrival.stage.clone());
        Ok(Outcome::TopicTaken(next_stage))
    }

    /// Whether the topic's rows from an earlier time in this group are all deleted. Events keep
    /// their sequences, so their keys would collide.
    fn is_topic_swept(&self, id: TopicId, subscriptions: &[SubscriptionId]) -> bool {
        let is_empty = |kind, id| self.sweeps.unswept_range(kind, id).is_none();
        is_empty(keys::RETAINED, id.0)
            && subscriptions
                .iter()
                .all(|subscription| is_empty(keys::PARKED, subscription.0))
    }

    fn apply_topic_part(
        &mut self,
        mut arrival: IncomingTopic,
        part: TopicMovePart,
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

        // The first part brings the topic's own row, so some deferred changes can apply now.
        let mut changes = Vec::new();
        if part.stage == TopicStage::Begin {
            arrival.began_at = self.state.time;
            changes.append(&mut arrival.deferred);
        }
        self.topic_moves
            .set_phase(&mut self.tables, part.topic, Phase::Arriving(arrival));
        for change in changes {
            self.change_moving_topic(part.topic, change)?;
        }
        Ok(())
    }

    /// Stores one row of the source group, and takes its payloads from the front of `payloads`.
    fn apply_row(
        &mut self,
        topic: TopicId,
        arrival: &mut IncomingTopic,
        (key, value): &Row,
        payloads: &mut &[PayloadRef],
    ) -> Result<(), Fault> {
        let number = || keys::number(key).ok_or_else(|| damaged(ROW_NAME));
        let id = || number().map(SubscriptionId);
        let sequence = || keys::sequence(key).ok_or_else(|| damaged(ROW_NAME));

        match TopicRow::of(key).ok_or_else(|| damaged(ROW_NAME))? {
            TopicRow::Header => self.topics.continue_topic(topic, value)?,
            TopicRow::ParkedList => self.parked.continue_list(id()?, value)?,
            TopicRow::Cursor => self.apply_cursor(arrival, id()?, row::decode(ROW_NAME, value)?),
            TopicRow::Timers => {
                let set: TimerSet = row::decode(ROW_NAME, value)?;
                arrival.timer_spaces.insert(set.size.state_id, id()?);
                self.apply_moved_timers(id()?, set);
            }
            TopicRow::Value => self.apply_value(arrival, key, value)?,
            TopicRow::Redo => *self.redos.edit(id()?) = row::decode(ROW_NAME, value)?,
            TopicRow::Results => {
                let record = row::decode(ROW_NAME, value)?;
                let scope = KeyScope::Topic(topic);
                self.deduplications
                    .upsert(&mut self.tables, &self.state, scope, &record)?;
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
                let row_payloads = take_payloads(payloads, row.payloads().count() as u32)?;
                let tables = &mut self.tables;
                let last = sequence()?;
                let is_retained =
                    self.topics
                        .prepend(tables, topic, last, row, row_payloads, arrival.began_at);
                if !is_retained {
                    // Retention would drop all older events too.
                    arrival.stage = TopicStage::Finish;
                }
            }
            // `apply_value` rebuilds these, so the source sends none.
            TopicRow::ValueExpiry => return Err(damaged(ROW_NAME)),
        }
        Ok(())
    }

    /// Stores a cursor. A plugin's state lives in a *space*, a key range numbered per group. So
    /// each state gets a new, empty space, which fills as its values arrive.
    fn apply_cursor(
        &mut self,
        arrival: &mut IncomingTopic,
        id: SubscriptionId,
        mut cursor: Cursor,
    ) {
        if let Some(migration) = &mut cursor.migration
            && let Some(source_space) = self.replace_space(&mut migration.size)
        {
            arrival.spaces.insert(source_space, (id, true));
        }
        if let Some(source_space) = self.replace_space(&mut cursor.state) {
            arrival.spaces.insert(source_space, (id, false));
        }

        self.topics.pin(cursor.topic, id, Some(cursor.needs));
        *self.cursors.edit(id) = cursor;
    }

    /// Empties a state. If it had a space in the source, gives it a new one, and returns the old.
    fn replace_space(&mut self, size: &mut Size) -> Option<u32> {
        let source_space = std::mem::take(size).state_id;
        if source_space == 0 {
            return None;
        }

        self.state.last_space += 1;
        size.state_id = self.state.last_space;
        Some(source_space)
    }

    /// Writes a plugin's value or timer to the local space that replaces its space in the source.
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
        let owner = arrival.spaces.get(&space);
        let &(id, is_migration) = owner.ok_or_else(|| damaged(ROW_NAME))?;
        let cursor = self.cursors.edit(id);
        let size = match &mut cursor.migration {
            Some(migration) if is_migration => &mut migration.size,
            _ => &mut cursor.state,
        };
        values::write(&mut self.tables, &mut self.state_gaps, size, &[write])
    }
}
