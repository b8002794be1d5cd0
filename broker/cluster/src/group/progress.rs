//! Whether a replica keeps up with its leader, judged from the appends that it gets.
//!
//! The measure is time, since a count of entries says nothing about their size. The replica takes a
//! commit index that its leader announces as a goal, and the next one when it has applied that.

use std::time::Duration;

use millrace_model::admin::health::ReplicaProblem;
use parking_lot::Mutex;
use tokio::time::Instant;

/// A replica has caught up if it applies an announced commit index within this time.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(2);

/// It then stays current until a goal takes this long, so that load does not make it flap.
const BEHIND_AFTER: Duration = Duration::from_secs(10);

/// Many heartbeats, and more than an election takes.
const SILENT_AFTER: Duration = Duration::from_secs(5);

/// The progress of one replica.
#[derive(Debug)]
pub(crate) struct Progress(Mutex<State>);

#[derive(Debug)]
struct State {
    /// The last append, or the last time at which none could be expected.
    heard_at: Instant,
    /// The highest commit index that was announced.
    announced: Option<u64>,
    goal: Option<(u64, Instant)>,
    is_current: bool,
}

impl State {
    fn update(&mut self, applied: u64, now: Instant) {
        if self.is_silent(now) {
            self.is_current = false;
            self.goal = None;
        }

        let Some((goal, since)) = self.goal else {
            return;
        };

        let took = now - since;
        if took > BEHIND_AFTER {
            self.is_current = false;
        }
        if applied >= goal {
            if took <= CAUGHT_UP_WITHIN {
                self.is_current = true;
            }
            self.goal = None;
        }
    }

    fn is_silent(&self, now: Instant) -> bool {
        now - self.heard_at > SILENT_AFTER
    }
}

impl Progress {
    /// A replica that starts now.
    pub(crate) fn new(now: Instant) -> Self {
        Self(Mutex::new(State {
            heard_at: now,
            announced: None,
            goal: None,
            is_current: false,
        }))
    }

    /// Notes an append or a heartbeat, and its commit index if that is from the leader's own term.
    pub(crate) fn note_append(&self, committed: Option<u64>, applied: u64, now: Instant) {
        let mut state = self.0.lock();
        state.update(applied, now);
        state.heard_at = now;
        state.announced = state.announced.max(committed);

        if state.goal.is_none() {
            state.goal = committed.and(state.announced).map(|goal| (goal, now));
            state.update(applied, now);
        }
    }

    /// Notes that the leader's log no longer reaches back to this replica.
    pub(crate) fn note_snapshot(&self) {
        self.0.lock().is_current = false;
    }

    /// Notes that the group has no leader, so that neither silence nor a stall is this replica's.
    pub(crate) fn note_leaderless(&self, now: Instant) {
        let mut state = self.0.lock();
        state.heard_at = now;
        state.goal = None;
    }

    /// Notes that the replica leads, or is a learner, which votes only when it has caught up.
    pub(crate) fn note_exempt(&self, now: Instant) {
        let mut state = self.0.lock();
        state.heard_at = now;
        state.goal = None;
        state.is_current = true;
    }

    /// What is wrong with a follower that has applied the entry `applied`.
    pub(crate) fn problem(&self, applied: u64, now: Instant) -> Option<ReplicaProblem> {
        let mut state = self.0.lock();
        state.update(applied, now);
        if state.is_silent(now) {
            return Some(ReplicaProblem::NoAppends);
        }
        if state.is_current {
            return None;
        }

        let lag = state
            .announced
            .and_then(|announced| announced.checked_sub(applied));
        Some(ReplicaProblem::Behind(lag.filter(|entries| *entries > 0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A replica that gets a heartbeat each second.
    struct Follower {
        progress: Progress,
        now: Instant,
    }

    impl Follower {
        fn new() -> Self {
            let now = Instant::now();
            let progress = Progress::new(now);
            Self { progress, now }
        }

        fn second(&mut self, committed: u64, applied: u64) -> Option<ReplicaProblem> {
            self.now += Duration::from_secs(1);
            self.progress
                .note_append(Some(committed), applied, self.now);
            self.progress.problem(applied, self.now)
        }

        fn after(&mut self, seconds: u64, applied: u64) -> Option<ReplicaProblem> {
            self.now += Duration::from_secs(seconds);
            self.progress.problem(applied, self.now)
        }
    }

    #[test]
    fn a_replica_is_current_once_it_reaches_a_goal_quickly() {
        let mut it = Follower::new();
        assert_eq!(it.after(0, 3), Some(ReplicaProblem::Behind(None)));
        for _ in 0..5 {
            assert_eq!(it.second(333, 3), Some(ReplicaProblem::Behind(Some(330))));
        }
        // The first goal took too long, and the log has grown meanwhile.
        assert_eq!(it.second(400, 333), Some(ReplicaProblem::Behind(Some(67))));
        assert_eq!(it.second(410, 400), None);
    }

    #[test]
    fn a_replica_that_trails_under_load_stays_current_until_it_is_far_behind() {
        let mut it = Follower::new();
        assert_eq!(it.second(0, 0), None);
        for second in 1..100_u64 {
            let applied = second.saturating_sub(5) * 50_000;
            assert_eq!(it.second(second * 50_000, applied), None);
        }
        let stalled = (0..12).map(|_| it.second(5_000_000, 4_000_000));
        assert_eq!(
            stalled.last(),
            Some(Some(ReplicaProblem::Behind(Some(1_000_000))))
        );
    }

    #[test]
    fn after_a_silence_or_a_snapshot_it_must_catch_up_again() {
        let mut it = Follower::new();
        assert_eq!(it.second(5, 5), None);
        assert_eq!(it.after(6, 5), Some(ReplicaProblem::NoAppends));
        assert_eq!(it.second(9, 5), Some(ReplicaProblem::Behind(Some(4))));
        assert_eq!(it.second(9, 9), None);
        assert_eq!(it.second(900, 9), None);
        it.progress.note_snapshot();
        assert_eq!(it.after(0, 9), Some(ReplicaProblem::Behind(Some(891))));
    }

    #[test]
    fn a_time_without_a_leader_does_not_count() {
        let mut it = Follower::new();
        assert_eq!(it.second(5, 5), None);
        for _ in 0..60 {
            it.now += Duration::from_secs(1);
            it.progress.note_leaderless(it.now);
        }
        assert_eq!(it.after(1, 5), None);
        assert_eq!(it.second(6, 5), None);
    }

    #[test]
    fn a_leader_that_has_not_committed_yet_proves_nothing() {
        let it = Follower::new();
        it.progress.note_append(None, 3, it.now);
        assert_eq!(
            it.progress.problem(3, it.now),
            Some(ReplicaProblem::Behind(None))
        );
    }
}
