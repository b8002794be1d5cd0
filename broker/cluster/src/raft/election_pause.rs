//! Stretches the election timeout on slow disks.
//!
//! An election syncs three votes in a row: the candidate's, a voter's, and the winner's. Openraft's
//! timeouts are fixed, so on slow disks each election would be overtaken by the next. But each
//! begins with a pre-vote. A replica therefore neither asks for one nor grants one while the last
//! election may still be under way, judged by how long its own vote took to sync. The first
//! election after the loss of a leader is not delayed.

use std::time::Duration;

use millrace_model::admin::health::TOLERATED_SYNC;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The syncs until the next step of an election. Another node may have to finish one before it
/// begins that of its vote, and its disk may be twice as slow.
const SYNCS_PER_STEP: u32 = 4;

/// The longest wait for the next step of an election.
pub(crate) const STEP_MAX: Duration = TOLERATED_SYNC.saturating_mul(SYNCS_PER_STEP);

/// Once a leader is elected, its heartbeats need only this long to get through.
const FIRST_HEARTBEAT_MAX: Duration = Duration::from_secs(1);

/// How long a leader that has resigned leaves the election to the others. It is enough for two
/// attempts, and limited because no other node may be able to win.
const ABSTENTION: Duration = Duration::from_secs(6);

/// The times in which one replica takes no part in pre-votes.
#[derive(Debug, Default)]
pub(crate) struct ElectionPause {
    step_ends_at: Mutex<Option<Instant>>,
    abstains_until: Mutex<Option<Instant>>,
}

impl ElectionPause {
    /// Notes that an election is under way among disks that take `sync_time` for a vote.
    pub(crate) fn note_election(&self, sync_time: Duration) {
        let step = STEP_MAX.min(sync_time * SYNCS_PER_STEP);
        *self.step_ends_at.lock() = Some(Instant::now() + step);
    }

    /// Notes that the election has a winner, which took `sync_time` to record.
    pub(crate) fn note_winner(&self, sync_time: Duration) {
        *self.step_ends_at.lock() = Some(Instant::now() + sync_time.min(FIRST_HEARTBEAT_MAX));
    }

    /// Keeps a leader that resigns from being elected again, which its longer log would favour.
    pub(crate) fn abstain(&self) {
        *self.abstains_until.lock() = Some(Instant::now() + ABSTENTION);
    }

    /// Whether the replica may support a new election.
    pub(crate) fn may_grant(&self) -> bool {
        has_passed(*self.step_ends_at.lock())
    }

    /// Whether the replica may begin an election.
    pub(crate) fn may_stand(&self) -> bool {
        self.may_grant() && has_passed(*self.abstains_until.lock())
    }
}

fn has_passed(time: Option<Instant>) -> bool {
    time.is_none_or(|time| time <= Instant::now())
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// The whole seconds until the replica may stand for election.
    async fn seconds_of(pause: &ElectionPause) -> u32 {
        let mut seconds = 0;
        while !pause.may_stand() {
            advance(Duration::from_secs(1)).await;
            seconds += 1;
        }
        seconds
    }

    #[tokio::test(start_paused = true)]
    async fn the_pause_follows_the_sync_time_up_to_a_limit_and_ends_with_the_election() {
        let pause = ElectionPause::default();
        for (sync_ms, seconds) in [(0, 0), (500, 2), (2_000, 8), (60_000, 8)] {
            pause.note_election(Duration::from_millis(sync_ms));
            assert_eq!(seconds_of(&pause).await, seconds);
        }

        pause.note_election(TOLERATED_SYNC);
        pause.note_winner(TOLERATED_SYNC);
        assert_eq!(seconds_of(&pause).await, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_has_resigned_supports_the_others_and_stands_again_later() {
        let pause = ElectionPause::default();
        pause.abstain();
        assert!(pause.may_grant());
        assert_eq!(seconds_of(&pause).await, 6);
    }
}
