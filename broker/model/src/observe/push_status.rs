//! The status of the endpoints that a node pushes to. Kept in memory, and not replicated.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Weak;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::config::link::Activities;
use crate::{QueueId, Timestamp, limit};

/// One request to an endpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushAttempt {
    /// When it ended.
    pub at: Timestamp,
    /// How long it took, in microseconds.
    pub micros: u64,
    /// The sequence and receive count of its first message; `None` if it failed before any.
    pub message: Option<(u64, u32)>,
    /// The HTTP status, if there was a response.
    pub status: Option<u16>,
    /// The start of an error response, or the reason why there was no response.
    pub text: String,
    /// The id of the first message's event. Peers get it beside the history, which cannot grow.
    #[serde(skip)]
    pub event_id: Option<String>,
}

impl PushAttempt {
    /// Whether the endpoint accepted the request.
    #[must_use]
    pub fn is_success(&self) -> bool {
        matches!(self.status, Some(200..300))
    }
}

/// The last attempts of a queue. Failures have their own list, so that successes cannot evict them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushHistory {
    /// Newest first.
    pub successes: VecDeque<PushAttempt>,
    /// Newest first.
    pub failures: VecDeque<PushAttempt>,
    /// The first failure after the last success.
    pub failing_since: Option<Timestamp>,
}

impl PushHistory {
    fn add(&mut self, attempt: PushAttempt) {
        let list = if attempt.is_success() {
            self.failing_since = None;
            &mut self.successes
        } else {
            self.failing_since.get_or_insert(attempt.at);
            &mut self.failures
        };
        list.truncate(limit::PUSH_ATTEMPTS_KEPT_MAX - 1);
        list.push_front(attempt);
    }

    /// The event id of each attempt, for [`Self::with_event_ids`].
    #[must_use]
    pub fn event_ids(&self) -> Vec<Option<String>> {
        let attempts = self.successes.iter().chain(&self.failures);
        attempts.map(|attempt| attempt.event_id.clone()).collect()
    }

    /// Puts the event ids back into a history that came from a peer.
    #[must_use]
    pub fn with_event_ids(mut self, ids: Vec<Option<String>>) -> Self {
        let attempts = self.successes.iter_mut().chain(&mut self.failures);
        for (attempt, id) in attempts.zip(ids) {
            attempt.event_id = id;
        }
        self
    }

    /// Combines the histories of the nodes that have pushed a queue.
    #[must_use]
    pub fn merge(nodes: impl IntoIterator<Item = Self>) -> Self {
        let mut attempts = Vec::new();
        let mut failure_starts = Vec::new();
        for node in nodes {
            failure_starts.extend(node.failing_since);
            attempts.extend(node.successes.into_iter().chain(node.failures).rev());
        }

        // Replay all attempts in the order of time.
        attempts.sort_by_key(|attempt| attempt.at);
        let mut merged = Self::default();
        for attempt in attempts {
            merged.add(attempt);
        }

        // A node may have begun to fail before the oldest failure that it has kept. That start
        // counts unless any node has succeeded since.
        let last_success = merged.successes.front().map(|attempt| attempt.at);
        failure_starts.retain(|start| Some(*start) >= last_success);
        merged.failing_since = failure_starts.into_iter().chain(merged.failing_since).min();
        merged
    }

    /// When the newest attempt ended.
    fn last_attempt_at(&self) -> Option<Timestamp> {
        let attempts = self.successes.iter().chain(&self.failures);
        attempts.map(|attempt| attempt.at).max()
    }
}

/// The task that pushes a queue.
pub trait ResumePush: Send + Sync {
    /// Ends the task's pauses, because an operator wants the endpoint to be tried now.
    fn resume(&self);
}

/// The state of all endpoints of a node.
#[derive(Debug, Default)]
pub struct PushStatus {
    /// The links that the node runs.
    pub links: Activities,
    failing: Mutex<BTreeSet<QueueId>>,
    histories: Mutex<BTreeMap<QueueId, PushHistory>>,
    tasks: Mutex<BTreeMap<QueueId, Weak<dyn ResumePush>>>,
}

impl PushStatus {
    /// Records the task that now pushes a queue.
    pub fn register(&self, queue: QueueId, task: Weak<dyn ResumePush>) {
        self.tasks.lock().insert(queue, task);
    }

    /// Forgets the task of a queue, unless a newer one has replaced it.
    pub fn unregister(&self, queue: QueueId, task: &Weak<dyn ResumePush>) {
        let mut tasks = self.tasks.lock();
        if tasks
            .get(&queue)
            .is_some_and(|registered| registered.ptr_eq(task))
        {
            tasks.remove(&queue);
        }
    }

    /// Ends the pauses of a queue, if this node pushes it.
    pub fn resume(&self, queue: QueueId) {
        let task = self.tasks.lock().get(&queue).and_then(Weak::upgrade);
        if let Some(task) = task {
            task.resume();
        }
    }

    /// Records whether the endpoint of a queue is considered down.
    pub fn set_failing(&self, queue: QueueId, is_failing: bool) {
        if is_failing {
            self.failing.lock().insert(queue);
        } else {
            self.failing.lock().remove(&queue);
        }
    }

    /// The queues whose endpoints are considered down.
    #[must_use]
    pub fn failing(&self) -> BTreeSet<QueueId> {
        self.failing.lock().clone()
    }

    /// Records an attempt. At the limit of queues, the less recently active half is evicted.
    pub fn record(&self, queue: QueueId, attempt: PushAttempt) {
        let mut histories = self.histories.lock();
        histories.entry(queue).or_default().add(attempt);

        if histories.len() > limit::PUSH_HISTORIES_MAX {
            let oldest_first: BTreeSet<_> = histories
                .iter()
                .map(|(id, history)| (history.last_attempt_at(), *id))
                .collect();
            for (_, id) in oldest_first.iter().take(limit::PUSH_HISTORIES_MAX / 2) {
                histories.remove(id);
            }
        }
    }

    /// The attempts that this node has made for a queue.
    #[must_use]
    pub fn history(&self, queue: QueueId) -> PushHistory {
        self.histories
            .lock()
            .get(&queue)
            .cloned()
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(at: u64, status: u16) -> PushAttempt {
        PushAttempt {
            at: Timestamp(at),
            status: Some(status),
            ..PushAttempt::default()
        }
    }

    #[test]
    fn an_outage_keeps_its_start_until_any_node_succeeds() {
        let (mut old, mut new) = (PushHistory::default(), PushHistory::default());
        (1..50).for_each(|at| old.add(attempt(at, 503)));
        new.add(attempt(60, 503));
        assert_eq!(
            PushHistory::merge([new.clone(), old.clone()]).failing_since,
            Some(Timestamp(1))
        );
        (70..99).for_each(|at| new.add(attempt(at, 204)));
        let merged = PushHistory::merge([new, old]);
        assert_eq!(
            (merged.failing_since, merged.failures[0].at),
            (None, Timestamp(60))
        );
        assert_eq!(merged.failures.len(), limit::PUSH_ATTEMPTS_KEPT_MAX);
    }

    #[test]
    fn idle_queues_are_forgotten_first() {
        let status = PushStatus::default();
        for id in 0..=limit::PUSH_HISTORIES_MAX as u32 {
            status.record(QueueId(0), attempt(id.into(), 500));
            status.record(QueueId(id), attempt(id.into(), 500));
        }
        assert_eq!(status.history(QueueId(0)).failing_since, Some(Timestamp(0)));
        assert_eq!(status.history(QueueId(1)), PushHistory::default());
    }
}
