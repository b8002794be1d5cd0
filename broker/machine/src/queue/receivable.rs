//! How much receives may take from a queue, given its leases and their limits.

use millrace_model::{Feature, limit};

use super::Queue;

/// What can be received from a queue now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Receivable {
    /// So many entries.
    Entries(u64),
    /// Entries of so many keys, in a FIFO queue or one with a limit for each key: at least one of
    /// each, and a receive may take several of one key.
    Keys(u64),
    /// Nothing, whatever arrives: the queue is paused, or has reached its `max_leased`.
    AtLimit,
}

impl Receivable {
    /// The number of entries or keys.
    #[must_use]
    pub const fn count(self) -> u64 {
        match self {
            Self::Entries(count) | Self::Keys(count) => count,
            Self::AtLimit => 0,
        }
    }
}

impl Queue {
    /// What receives can lease now. This alone wakes receivers, and says how many of them can be
    /// satisfied.
    pub(crate) fn receivable(&self) -> Receivable {
        if self.configured_leases_left() == 0 {
            return Receivable::AtLimit;
        }
        let is_blocked = self.are_lanes_blocked() || self.awake_lanes() == 0;
        let left = if self.rules.kind.has_lanes() && is_blocked {
            0
        } else {
            self.leases_left()
        };
        if self.rules.is_fifo() || self.rules.key_leased_max.is_some() {
            Receivable::Keys(self.awake_lanes().min(left))
        } else {
            Receivable::Entries(self.ready().min(left))
        }
    }

    /// How many more entries may be leased. Leases that are still to come with a move count as
    /// well: nothing can end them before they are here.
    pub(super) fn leases_left(&self) -> u64 {
        let held_max = if self.rules.format.has(Feature::RestingLimit) {
            limit::QUEUE_HELD_MAX
        } else {
            limit::QUEUE_LEASED_MAX
        };
        let held = self.lanes.held() + self.coming().map_or(0, |coming| coming.leased);
        let left = limit::QUEUE_LEASED_MAX.saturating_sub(self.leased());
        left.min(held_max.saturating_sub(held))
            .min(self.configured_leases_left())
    }

    /// Lowering the limit ends no lease, so the queue can be above it.
    fn configured_leases_left(&self) -> u64 {
        let most = self.rules.leased_max.map_or(u64::MAX, u64::from);
        most.saturating_sub(self.leased())
    }

    /// How many entries are leased, with those that are still to come.
    pub(super) fn leased(&self) -> u64 {
        self.leases.len() + self.coming().map_or(0, |coming| coming.leased)
    }
}
