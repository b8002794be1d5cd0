//! Cursors: the positions of asynchronous subscriptions in the retained events of their topic.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::id::TopicId;
use crate::messaging::state;
use crate::problem::Problem;
use crate::time::Timestamp;

/// When a subscription runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Run {
    /// During the publish: the subscription has handled the event when the publisher gets its
    /// response.
    #[default]
    AtPublish,
    /// Asynchronously, over the topic's retained events, in order and from any position.
    FromEvents,
}

impl Run {
    /// Whether the subscription runs while events are published.
    #[must_use]
    pub fn is_at_publish(&self) -> bool {
        *self == Self::AtPublish
    }
}

/// The first event of a subscription, by sequence or by time. If that event is no longer retained,
/// the oldest retained event is used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Start {
    /// The event with this sequence.
    #[serde(
        deserialize_with = "crate::whole::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(minimum = 0)]
    pub sequence: Option<u64>,
    /// The first event that was accepted at this time or later.
    #[serde(
        with = "crate::time::text::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(value_type = Option<String>, format = DateTime)]
    pub time: Option<Timestamp>,
}

impl Start {
    /// Validates the start position, which is at `pointer` in the request.
    #[must_use]
    pub fn problem(&self, pointer: &str) -> Option<Problem> {
        let detail = "specify either `sequence` or `time`";
        let is_one = self.sequence.is_some() != self.time.is_some();
        (!is_one).then(|| Problem::new(pointer, "invalid_value", detail))
    }
}

/// The position of a subscription in the events of its topic.
///
/// Invariants: `needs <= next`; during a replay, `next <= to < then`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// The topic.
    pub topic: TopicId,
    /// The sequence of the next event.
    pub next: u64,
    /// The first event that the topic must retain: the first in the row that holds `next`.
    pub needs: u64,
    /// Counts the changes of the cursor. A plan for an earlier step is refused.
    pub step: u64,
    /// Events that the topic dropped before the subscription reached them.
    pub missed: u64,
    /// The replay in progress.
    pub replay: Option<Replaying>,
    /// Why the next event has not been processed yet.
    pub obstacle: Option<BlockReason>,
    /// The size of its plugin's state.
    pub state: state::Size,
    /// The migration of that state to the next plugin. Until it completes, the subscription is
    /// suspended and the state does not change.
    pub migration: Option<state::Migration>,
}

/// A range of past events that a subscription processes again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replaying {
    /// The cursor's step when the replay began.
    pub number: u64,
    /// The last event to replay.
    pub to: u64,
    /// The event at which the subscription resumes after the replay.
    pub then: u64,
    /// Whether the deliveries of the replay get new event ids.
    pub has_new_ids: bool,
}

/// The reason why a subscription is blocked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockReason {
    /// Stable code.
    pub code: String,
    /// A human-readable message.
    pub detail: String,
    /// The plugin version that failed, as `name@version`.
    pub plugin: Option<String>,
}

impl BlockReason {
    /// The code of a subscription whose plugins are slow.
    pub const SLOW: &str = "plugin_slow";

    /// Whether the cursor continues without a pause in spite of it.
    #[must_use]
    pub fn is_advisory(&self) -> bool {
        self.code == Self::SLOW && self.plugin.is_none()
    }
}

impl Cursor {
    /// Whether a replay of the events `from` to `to` would pass over an event that is still to be
    /// processed, in the replay in progress or after it.
    #[must_use]
    pub fn is_skipped_by(&self, from: u64, to: Option<u64>) -> bool {
        let cuts_replay = self
            .replay
            .zip(to)
            .is_some_and(|(replay, to)| to < replay.to);
        from > self.next || cuts_replay
    }

    /// The number of events left to process, if `last` is the topic's last event.
    #[must_use]
    pub fn lag(&self, last: u64) -> u64 {
        let (past, next) = match &self.replay {
            Some(replay) => (replay.to + 1 - self.next, replay.then),
            None => (0, self.next),
        };
        past + (last + 1).saturating_sub(next)
    }

    /// Moves the cursor to `next`. If that ends a replay, the cursor resumes at the replay's
    /// `then`, or at `next` if that is later.
    pub fn go_to(&mut self, next: u64) {
        self.next = next;
        if let Some(replay) = self.replay.filter(|replay| replay.to < next) {
            self.next = next.max(replay.then);
            self.replay = None;
        }
    }

    /// Skips the events before `first`, which the topic has dropped, and counts them as missed.
    pub fn miss(&mut self, first: u64) {
        let end = self.replay.map_or(first, |replay| first.min(replay.to + 1));
        self.missed += end.saturating_sub(self.next);
        if let Some(replay) = &mut self.replay {
            self.missed += first.saturating_sub(replay.then);
            replay.then = replay.then.max(first);
        }
        self.go_to(first.max(self.next));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;

    fn replaying(next: u64, to: u64, then: u64) -> Cursor {
        let replay = Replaying {
            number: 1,
            to,
            then,
            has_new_ids: false,
        };
        Cursor {
            next,
            replay: Some(replay),
            ..Cursor::default()
        }
    }

    #[test]
    fn a_replay_ends_behind_its_past() {
        let mut cursor = replaying(3, 5, 11);
        assert_eq!(cursor.lag(12), 3 + 2);
        cursor.go_to(5);
        assert_eq!((cursor.next, cursor.lag(12)), (5, 1 + 2));
        cursor.go_to(6);
        assert_eq!((cursor.next, cursor.replay, cursor.lag(12)), (11, None, 2));
    }

    #[test]
    fn only_events_that_were_to_come_are_missed() {
        for (first, missed, next) in [(3, 0, 3), (5, 2, 5), (6, 3, 11), (9, 3, 11), (13, 5, 13)] {
            let mut cursor = replaying(3, 5, 11);
            cursor.miss(first);
            assert_eq!((cursor.missed, cursor.next), (missed, next), "{first}");
        }
        let mut live = Cursor {
            next: 4,
            ..Cursor::default()
        };
        live.miss(3);
        assert_eq!((live.missed, live.next), (0, 4));
        live.miss(7);
        assert_eq!((live.missed, live.next), (3, 7));
    }

    #[test]
    fn a_beginning_is_a_sequence_or_a_time() {
        let read = |start: Value| serde_json::from_value::<Start>(start);
        let time = read(json!({"time": "1970-01-01T00:00:01Z"})).unwrap();
        assert_eq!(time.time, Some(Timestamp(1_000)));
        let text = serde_json::to_value(time).unwrap();
        assert_eq!(text, json!({"time": "1970-01-01T00:00:01.000Z"}));
        assert_eq!(time.problem("/start"), None);
        assert!(read(json!({})).unwrap().problem("/start").is_some());
        let both = json!({"sequence": 1, "time": "1970-01-01T00:00:01Z"});
        assert!(read(both).unwrap().problem("/start").is_some());
        assert!(read(json!({"time": "tomorrow"})).is_err());
    }
}
