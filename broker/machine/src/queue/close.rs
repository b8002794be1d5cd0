//! Closes a queue while the catalog deletes it on a condition.

use millrace_model::log::command::CloseIf;
use millrace_model::{Timestamp, limit};

use super::Queue;

impl Queue {
    /// Closes the queue if `condition` holds, and returns the deadline for deleting it.
    pub(crate) fn close(&mut self, at: Timestamp, condition: CloseIf) -> Option<Timestamp> {
        let is_met = match condition {
            CloseIf::Empty => self.row.entries + self.in_transit_count() == 0,
            CloseIf::IdleFor(ms) => self.row.used_at.plus_ms(ms) <= at,
        };
        if !is_met {
            return None;
        }
        // Stay closed for twice the deadline, since the catalog's leader has a different clock.
        let until = at.plus_ms(2 * limit::CLOSED_DELETE_MS);
        self.row.timers.closed = Some((condition, until));
        Some(at.plus_ms(limit::CLOSED_DELETE_MS))
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.row.timers.closed.is_some()
    }

    /// Whether the queue must stay empty.
    pub(crate) fn is_closed_to_entries(&self) -> bool {
        matches!(self.row.timers.closed, Some((CloseIf::Empty, _)))
    }

    /// Whether the queue must stay idle.
    pub(crate) fn is_closed_to_receives(&self) -> bool {
        matches!(self.row.timers.closed, Some((CloseIf::IdleFor(_), _)))
    }

    /// Reopens a queue that was not deleted in time.
    pub(super) fn reopen(&mut self, at: Timestamp) {
        self.row.timers.closed.take_if(|(_, until)| *until <= at);
    }
}
