//! Audits the moves of queues and topics.

use millrace_model::base::row;
use millrace_model::{Fault, Tables};

use crate::Machine;
use crate::moves::queue::{AwaitedQueue, DepartedRow, Moves};
use crate::moves::topic::TopicMoves;
use crate::storage::keys;
use crate::storage::scan::{damaged, each_tagged};

impl Machine<dyn Tables> {
    /// Checks that the moves in memory match their rows, and that no queue is both local and
    /// moving.
    pub(crate) fn audit_moves(&self, violations: &mut Vec<String>) -> Result<(), Fault> {
        let rows = Moves::open(&self.tables)?;
        let notes = |moves: &Moves| -> Vec<(_, DepartedRow)> {
            let departed = moves.departed().iter();
            departed
                .map(|(id, departed)| (*id, departed.record.clone()))
                .collect()
        };
        let awaited = |moves: &Moves| -> Vec<(_, AwaitedQueue)> {
            let awaited = moves.awaited().iter();
            awaited.map(|(id, it)| (*id, it.clone())).collect()
        };
        if notes(&rows) != notes(&self.moves) || awaited(&rows) != awaited(&self.moves) {
            let moves = &self.moves;
            violations.push(format!("moves are {moves:?}, their rows {rows:?}"));
        }
        for (id, departed) in self.moves.departed() {
            let is_awaited = self.moves.awaited().contains_key(id) && departed.frozen.is_some();
            let is_local = self.queues.get(*id).is_some() || is_awaited;
            if is_local || departed.record.to == self.group {
                violations.push(format!("queue {id} is away and here"));
            }
            if let Some(frozen) = &departed.frozen {
                let dead = self.sweeps.dead(keys::ENTRY, id.0);
                violations.extend(frozen.audit(&self.tables, dead.as_ref(), false)?);
            }
        }
        for (id, awaited) in self.moves.awaited() {
            let is_local = self.queues.get(*id).is_some();
            let has_row = self.tables.get(&keys::numbered(keys::QUEUE, id.0))?;
            if is_local || has_row.is_some() || awaited.from == self.group {
                violations.push(format!("queue {id} is awaited and here"));
            }
        }
        if TopicMoves::open(&self.tables)? != self.topic_moves {
            violations.push("the moves of topics differ from their rows".to_owned());
        }
        self.audit_incoming(violations)
    }

    /// Checks that the rows of incoming queues match the queues in memory.
    fn audit_incoming(&self, violations: &mut Vec<String>) -> Result<(), Fault> {
        let mut rows = 0;
        each_tagged(&self.tables, keys::INCOMING, |key, value| {
            let id = keys::number(key).ok_or_else(|| damaged("a queue that comes"))?;
            let queue = self.queues.get(millrace_model::QueueId(id));
            let incoming = row::decode("a queue that comes", value)?;
            rows += 1;
            if queue.is_none_or(|queue| queue.incoming() != Some(&incoming)) {
                violations.push(format!("incoming queue {id} differs from its row"));
            }
            Ok(())
        })?;
        let incoming = self.queues.iter().filter(|(_, it)| it.incoming().is_some());
        if incoming.count() != rows {
            violations.push("an incoming queue has no row".to_owned());
        }
        Ok(())
    }
}
