//! An append that only announces the commit index waits a moment, since the next append with
//! entries announces it too.

use std::pin::Pin;
use std::time::Duration;

use openraft::raft::AppendEntriesRequest;
use tokio::time::{Instant, Sleep, sleep_until};

use crate::raft::types::TypeConfig;

/// The longest delay of an append without entries. Followers apply a batch that much later.
const HOLD: Duration = Duration::from_millis(5);

type Append = AppendEntriesRequest<TypeConfig>;

/// Holds back an append without entries.
///
/// Openraft sends each new commit index to the followers at once. In a busy group, the next entries
/// carry it a moment later, so that round trip is wasted. A group is busy while entries follow each
/// other within [`HOLD`]; otherwise nothing is held back.
pub(super) struct DeferredAppends {
    append: Option<Append>,
    /// When entries were last sent.
    entries_at: Option<Instant>,
    is_busy: bool,
    /// One timer for all held appends: resetting it is cheaper than creating one for each batch.
    alarm: Pin<Box<Sleep>>,
}

impl DeferredAppends {
    pub(super) fn new() -> Self {
        Self {
            append: None,
            entries_at: None,
            is_busy: false,
            alarm: Box::pin(sleep_until(Instant::now())),
        }
    }

    /// Takes the next append of a stream, or `None` at its end. Returns the append to send now.
    pub(super) fn pass(&mut self, next: Option<Append>) -> Option<Append> {
        let Some(append) = next else {
            return self.append.take();
        };
        let now = Instant::now();
        if !append.entries.is_empty() {
            self.is_busy = self.entries_at.is_some_and(|before| now < before + HOLD);
            self.entries_at = Some(now);
            self.append = None;
            return Some(append);
        }
        if !self.is_busy {
            return Some(append);
        }
        if self.append.replace(append).is_none() {
            self.alarm.as_mut().reset(now + HOLD);
        }
        None
    }

    /// Whether an append is held back.
    pub(super) fn waits(&self) -> bool {
        self.append.is_some()
    }

    /// Returns the held append once its delay is over.
    pub(super) async fn due(&mut self) -> Option<Append> {
        self.alarm.as_mut().await;
        self.append.take()
    }
}

#[cfg(test)]
mod tests {
    use openraft::{Entry, EntryPayload};
    use tokio::time::advance;

    use super::*;
    use crate::raft::types::{Vote, position};

    const STEP: Duration = Duration::from_millis(1);

    /// An append after entry `previous`, with one entry or none.
    fn append(previous: u64, has_entry: bool) -> Append {
        let entry = Entry {
            log_id: position(1, previous + 1),
            payload: EntryPayload::Blank,
        };
        AppendEntriesRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(position(1, previous)),
            leader_commit: Some(position(1, previous)),
            entries: has_entry.then_some(entry).into_iter().collect(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_quiet_group_holds_nothing_back() {
        let mut held = DeferredAppends::new();
        for index in 1..4 {
            assert!(held.pass(Some(append(index, true))).is_some());
            assert!(held.pass(Some(append(index + 1, false))).is_some());
            advance(HOLD).await;
        }
        assert!(held.pass(None).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn the_commit_index_goes_with_the_next_entries_or_alone_after_a_delay() {
        let mut held = DeferredAppends::new();
        for index in 1..20 {
            assert!(held.pass(Some(append(index, true))).is_some());
            advance(STEP).await;
            if index > 1 {
                assert!(held.pass(Some(append(index + 1, false))).is_none());
            }
        }
        let began = Instant::now();
        advance(STEP).await;
        assert!(held.pass(Some(append(21, false))).is_none(), "the newest");
        let sent = held.due().await.expect("it waits");
        assert_eq!(sent.leader_commit, Some(position(1, 21)));
        assert!((HOLD..HOLD + 2 * STEP).contains(&began.elapsed()));
        assert!(!held.waits());
    }

    #[tokio::test(start_paused = true)]
    async fn the_end_of_a_stream_sends_what_waits() {
        let mut held = DeferredAppends::new();
        for index in 1..3 {
            held.pass(Some(append(index, true)));
        }
        assert!(held.pass(Some(append(3, false))).is_none());
        assert!(held.pass(None).is_some());
        assert!(!held.waits());
    }
}
