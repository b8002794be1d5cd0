//! Computes how much can be received from a queue, given its leases and their limits.

use millrace_model::{Feature, Timestamp, limit};

use super::Queue;

/// What can be received from a queue now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Receivable {
    /// This many entries.
    Entries(u64),
    /// At least one entry for each of this many keys, in a FIFO queue or one with a limit per key.
    /// A receive may take several entries of one key.
    Keys(u64),
    /// Nothing, whatever arrives: the queue is paused, or has reached its `max_leased`.
    AtLimit,
}

impl Receivable {
    /// Returns the number of entries or keys.
    #[must_use]
    pub const fn count(self) -> u64 {
        match self {
            Self::Entries(count) | Self::Keys(count) => count,
            Self::AtLimit => 0,
        }
    }
}

impl Queue {
    /// Returns how much can be leased now. This alone decides how many waiting receivers wake up.
    pub(crate) fn receivable(&self) -> Receivable {
        if self.configured_leases_left() == 0 {
            return Receivable::AtLimit;
        }
        let is_blocked = self.are_lanes_blocked() || self.awake_lanes() == 0;
        let leases_left = if self.rules.kind.has_lanes() && is_blocked {
            0
        } else {
            self.leases_left()
        };
        if self.rules.is_fifo() || self.rules.key_leased_max.is_some() {
            Receivable::Keys(self.awake_lanes().min(leases_left))
        } else {
            Receivable::Entries(self.ready().min(leases_left))
        }
    }

    /// Returns how many more entries may be leased. Leases in transit count too, because nothing
    /// can end them before they arrive.
    pub(super) fn leases_left(&self) -> u64 {
        // A FIFO entry is *held* while it is leased or in its retry delay, and then takes memory.
        let held_max = if self.rules.format.has(Feature::RestingLimit) {
            limit::QUEUE_HELD_MAX
        } else {
            limit::QUEUE_LEASED_MAX
        };
        let held = self.lanes.held + self.incoming().map_or(0, |incoming| incoming.leased);
        let holds_left = held_max.saturating_sub(held);
        let leases_left = limit::QUEUE_LEASED_MAX.saturating_sub(self.leased());
        leases_left
            .min(holds_left)
            .min(self.configured_leases_left())
    }

    /// Returns the leases left under `max_leased`. A lowered limit can be exceeded, which gives 0.
    fn configured_leases_left(&self) -> u64 {
        if self.row.timers.withheld_until.is_some() {
            return 0;
        }
        let max = self.rules.leased_max.map_or(u64::MAX, u64::from);
        max.saturating_sub(self.leased())
    }

    /// Stops new leases until a time, or allows them again.
    pub(crate) fn withhold(&mut self, until: Option<Timestamp>) {
        self.row.timers.withheld_until = until;
    }

    /// Counts the leases, including those in transit.
    pub(super) fn leased(&self) -> u64 {
        self.leases.len() + self.incoming().map_or(0, |incoming| incoming.leased)
    }
}
