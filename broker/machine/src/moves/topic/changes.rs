//! Applies the catalog updates that move a topic.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::jobs::cursor::Start;
use millrace_model::log::command::{Change, TopicStage};
use millrace_model::{Fault, GroupId, Revision, SubscriptionId, Tables, TopicId};

use super::{IncomingTopic, Phase, TopicMove};
use crate::Machine;

impl Machine<dyn Tables> {
    /// Freezes a topic in the source group, or prepares for its arrival if this group is `to`.
    pub(crate) fn begin_topic_move(
        &mut self,
        id: TopicId,
        subscriptions: Vec<SubscriptionId>,
        to: GroupId,
        revision: Revision,
    ) {
        if let Some(earlier) = self.topic_moves.remove(&mut self.tables, id) {
            let current: BTreeSet<_> = subscriptions.iter().collect();
            for subscription in &earlier.subscriptions {
                if !current.contains(subscription) {
                    self.drop_parked(*subscription);
                }
            }
        }
        let phase = if to == self.group {
            Phase::Arriving(IncomingTopic {
                stage: TopicStage::Begin,
                began_at: self.state.time,
                spaces: BTreeMap::new(),
                timer_spaces: BTreeMap::new(),
                deferred: Vec::new(),
            })
        } else {
            Phase::Leaving(to)
        };
        let topic_move = TopicMove {
            revision,
            subscriptions,
            phase,
        };
        self.topic_moves.put(&mut self.tables, id, topic_move);
    }

    /// Deletes the rows of a frozen topic. Its idempotency keys expire by themselves.
    pub(crate) fn finish_topic_departure(&mut self, id: TopicId) {
        let Some(TopicMove {
            subscriptions,
            phase: Phase::Leaving(to),
            ..
        }) = self.topic_moves.get(id).cloned()
        else {
            return;
        };
        for subscription in subscriptions {
            self.drop_cursor(subscription);
            self.redos.remove(&mut self.tables, subscription);
            if let Some(sequences) = self.parked.delete(&mut self.tables, subscription) {
                self.sweeps
                    .add_parked(&mut self.tables, subscription, sequences);
            }
        }
        let sequences = self.topics.remove(&mut self.tables, id);
        self.sweeps.add_retained(&mut self.tables, id, sequences);
        self.topic_moves
            .set_phase(&mut self.tables, id, Phase::Left(to));
    }

    /// Applies a change now if the rows that it needs are here, and otherwise when they are.
    pub(crate) fn change_moving_topic(
        &mut self,
        id: TopicId,
        mut change: Change,
    ) -> Result<(), Fault> {
        let Some(mut arrival) = self.topic_moves.arrival(id).cloned() else {
            return self.change(change);
        };
        match &mut change {
            // The topic's own row has not arrived, so every change must wait.
            _ if arrival.stage == TopicStage::Begin => {}
            Change::TopicKeeps { .. } => return self.change(change),
            // The cursor must see all events published from now on, however late it is created.
            Change::SubscriptionFollows { start, .. }
                if start.is_none_or(|it| it.sequence.is_some()) =>
            {
                let end = self.topics.last(id) + 1;
                let requested = start.and_then(|it| it.sequence);
                let sequence = requested.unwrap_or(end).min(end);
                *start = Some(Start {
                    sequence: Some(sequence),
                    time: None,
                });
            }
            _ => {}
        }
        arrival.deferred.push(change);
        self.topic_moves
            .set_phase(&mut self.tables, id, Phase::Arriving(arrival));
        Ok(())
    }

    /// Removes the move record of a topic that has arrived or is being deleted.
    pub(crate) fn end_topic_move(&mut self, id: TopicId) -> Result<(), Fault> {
        self.finish_topic_departure(id);
        let Some(topic_move) = self.topic_moves.remove(&mut self.tables, id) else {
            return Ok(());
        };
        let Phase::Arriving(arrival) = topic_move.phase else {
            for subscription in topic_move.subscriptions {
                self.drop_parked(subscription);
            }
            return Ok(());
        };
        self.skip_dropped_events(&[id])?;
        for change in arrival.deferred {
            self.change(change)?;
        }
        Ok(())
    }
}
