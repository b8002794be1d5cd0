//! Judges whether a drop has freed space on the disk that lacked it.

use std::time::Duration;

/// After this time, a drop has freed all that it will.
pub(super) const SETTLED_AFTER: Duration = Duration::from_secs(60);

/// The state of a disk at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    pub(super) lacking_bytes: u64,
    /// The bytes that the log has written since its start.
    pub(super) written_bytes: u64,
}

impl Reading {
    /// The shortfall without new events. It falls when files are freed, and rises when something
    /// else takes space.
    fn balance(self) -> i128 {
        i128::from(self.lacking_bytes) - i128::from(self.written_bytes)
    }
}

/// The effect of one drop.
#[derive(Debug)]
pub(super) struct Effect {
    /// The bytes that all groups on the disk were to drop.
    planned_bytes: u64,
    /// This group's part.
    own_bytes: u64,
    /// Gains count from here, so that space which was taken earlier does not hide them.
    worst_balance: i128,
}

impl Effect {
    pub(super) fn new(planned_bytes: u64, own_bytes: u64, before: Reading) -> Self {
        Self {
            planned_bytes,
            own_bytes,
            worst_balance: before.balance(),
        }
    }

    /// Takes a reading from `elapsed` after the drop, and returns whether the drop shows in it.
    pub(super) fn shows_in(&mut self, reading: Reading, elapsed: Duration) -> bool {
        self.worst_balance = self.worst_balance.max(reading.balance());
        let freed_bytes = self.worst_balance - reading.balance();

        // The file at the end of the dropped range can stay. Until the rest has had its time, a
        // further drop would cover the same shortfall again.
        let expected_bytes = if elapsed < SETTLED_AFTER {
            self.planned_bytes / 4 * 3
        } else {
            self.own_bytes.div_ceil(4)
        };
        reading.lacking_bytes == 0 || freed_bytes >= i128::from(expected_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOON: Duration = Duration::from_secs(5);
    const NEXT_DAY: Duration = Duration::from_secs(86_400);

    fn reading(lacking_bytes: u64, written_bytes: u64) -> Reading {
        Reading {
            lacking_bytes,
            written_bytes,
        }
    }

    fn drop_of_400() -> Effect {
        Effect::new(400, 400, reading(400, 0))
    }

    #[test]
    fn a_drop_that_frees_nothing_never_shows() {
        assert!(!drop_of_400().shows_in(reading(400, 0), NEXT_DAY));
        assert!(!drop_of_400().shows_in(reading(900, 500), NEXT_DAY));
    }

    #[test]
    fn a_drop_shows_although_new_events_have_used_its_space() {
        assert!(drop_of_400().shows_in(reading(500, 500), SOON));
    }

    #[test]
    fn a_part_of_a_drop_counts_only_when_the_rest_is_overdue() {
        assert!(!drop_of_400().shows_in(reading(250, 0), SOON));
        assert!(drop_of_400().shows_in(reading(250, 0), SETTLED_AFTER));
    }

    #[test]
    fn space_that_another_program_took_before_does_not_hide_a_drop() {
        let mut effect = drop_of_400();
        assert!(!effect.shows_in(reading(1_000, 0), SOON));
        assert!(effect.shows_in(reading(600, 0), SOON));
    }
}
