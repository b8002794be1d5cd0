//! Applies the catalog updates that move a topic from one data group to another.
//!
//! Both groups keep a record of the move, a [`TopicMove`]. In the source group its phase is
//! `Leaving` while the topic is frozen, and `Left` once its rows are deleted. In the target group
//! it is `Arriving`, and holds the updates that must wait for the topic's rows.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::jobs::cursor::Start;
use millrace_model::log::command::{CatalogUpdate, TopicStage};
use millrace_model::{Fault, GroupId, Revision, SubscriptionId, Tables, TopicId};

use super::{IncomingTopic, Phase, TopicMove};
use crate::Machine;

impl Machine<dyn Tables> {
    /// Records the start of a move: this group prepares for the topic's arrival if it is `to`, and
    /// otherwise freezes the topic.
    pub(crate) fn begin_topic_move(
        &mut self,
        id: TopicId,
        subscriptions: Vec<SubscriptionId>,
        to: GroupId,
        revision: Revision,
    ) {
        // The record of an earlier move is replaced. It may list subscriptions that are gone.
        if let Some(earlier_move) = self.topic_moves.remove(&mut self.tables, id) {
            let current_subscriptions: BTreeSet<_> = subscriptions.iter().collect();
            for subscription in &earlier_move.subscriptions {
                if !current_subscriptions.contains(subscription) {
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

    /// In the source group, deletes the rows of a frozen topic and of its subscriptions, and notes
    /// that it has left. Does nothing in any other phase. Idempotency keys expire by themselves.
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

    /// Applies a catalog update of a topic that may be arriving in this group. If the update needs
    /// rows that may not be here yet, it is deferred until [`Self::end_topic_move`].
    pub(crate) fn change_moving_topic(
        &mut self,
        id: TopicId,
        mut change: CatalogUpdate,
    ) -> Result<(), Fault> {
        let Some(mut arrival) = self.topic_moves.arrival(id).cloned() else {
            return self.change(change);
        };

        match &mut change {
            // The topic's own row has not arrived, so every change must wait.
            _ if arrival.stage == TopicStage::Begin => {}
            // A change of the retention needs only that row.
            CatalogUpdate::SetTopicRetention { .. } => return self.change(change),
            // A cursor must see all events published from now on, however late it is created. So
            // unless it starts at a time, its start is fixed here, at the next event at the latest.
            CatalogUpdate::CreateCursor { start, .. }
                if start.is_none_or(|start| start.sequence.is_some()) =>
            {
                let next_sequence = self.topics.last(id) + 1;
                let requested = start.and_then(|start| start.sequence);
                let sequence = requested.unwrap_or(next_sequence).min(next_sequence);
                *start = Some(Start {
                    sequence: Some(sequence),
                    time: None,
                });
            }
            // All other changes wait as they are.
            _ => {}
        }

        arrival.deferred.push(change);
        self.topic_moves
            .set_phase(&mut self.tables, id, Phase::Arriving(arrival));
        Ok(())
    }

    /// Removes the move record of a topic that has arrived or is being deleted, and completes what
    /// the move had left open in this group.
    pub(crate) fn end_topic_move(&mut self, id: TopicId) -> Result<(), Fault> {
        self.finish_topic_departure(id);

        let Some(topic_move) = self.topic_moves.remove(&mut self.tables, id) else {
            return Ok(());
        };

        // The source group has only the parked lists left to clean up.
        let Phase::Arriving(arrival) = topic_move.phase else {
            for subscription in topic_move.subscriptions {
                self.drop_parked(subscription);
            }
            return Ok(());
        };

        // The target group has all rows, so the deferred changes can be applied, in their order.
        self.skip_dropped_events(&[id])?;
        for change in arrival.deferred {
            self.change(change)?;
        }
        Ok(())
    }
}
