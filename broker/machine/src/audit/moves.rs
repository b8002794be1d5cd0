//! Audits the moves of queues and topics between groups.
//!
//! In its source, a moving queue is *departed*, and *frozen* until its rows are copied. In its
//! target, it is *awaited* until the copy begins, and then *incoming*.

use millrace_model::base::row;
use millrace_model::{Fault, QueueId, Tables};

use crate::Machine;
use crate::moves::queue::{Moves, OutgoingMoveRow};
use crate::moves::topic::TopicMoves;
use crate::storage::keys;
use crate::storage::scan::{damaged, each_tagged};

impl Machine<dyn Tables> {
    /// Checks that the moves in memory match their rows, and that no queue is both local and
    /// moving.
    pub(crate) fn audit_moves(&self, violations: &mut Vec<String>) -> Result<(), Fault> {
        let moves = &self.moves;
        let stored = Moves::open(&self.tables)?;
        let departed_rows = |moves: &Moves| -> Vec<(QueueId, OutgoingMoveRow)> {
            let departed = moves.outgoing().iter();
            departed
                .map(|(id, outgoing)| (*id, outgoing.record.clone()))
                .collect()
        };
        if departed_rows(&stored) != departed_rows(moves) || stored.awaited() != moves.awaited() {
            violations.push(format!("moves are {moves:?}, but their rows {stored:?}"));
        }

        for (id, departed) in self.moves.outgoing() {
            // A queue may be awaited back, but not while its old copy is still frozen here.
            let returns_early = moves.awaited().contains_key(id) && departed.frozen.is_some();
            let is_local = self.queues.get(*id).is_some() || returns_early;
            if is_local || departed.record.to == self.group {
                violations.push(format!("queue {id} has departed, but is in this group"));
            }
            if let Some(frozen) = &departed.frozen {
                let dead = self.sweeps.unswept_range(keys::ENTRY, id.0);
                violations.extend(frozen.audit(&self.tables, dead.as_ref(), false)?);
            }
        }

        for (id, awaited) in self.moves.awaited() {
            let is_local = self.queues.get(*id).is_some();
            let has_row = self
                .tables
                .get(&keys::numbered(keys::QUEUE, id.0))?
                .is_some();
            if is_local || has_row || awaited.from == self.group {
                violations.push(format!("queue {id} is awaited, but is in this group"));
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
            let id = keys::number(key).ok_or_else(|| damaged("an incoming queue"))?;
            let queue = self.queues.get(QueueId(id));
            let incoming = row::decode("an incoming queue", value)?;
            rows += 1;
            if queue.is_none_or(|queue| queue.incoming() != Some(&incoming)) {
                violations.push(format!("incoming queue {id} differs from its row"));
            }
            Ok(())
        })?;

        let incoming = self
            .queues
            .iter()
            .filter(|(_, queue)| queue.incoming().is_some());
        if incoming.count() != rows {
            violations.push("an incoming queue has no row".to_owned());
        }
        Ok(())
    }
}
