//! What is known of those who receive from a queue.

use crate::messaging::totals::{numbers, sums};

numbers! {
    /// What nodes know of those who receive from a queue. Each counts in memory what it answers,
    /// and adds up what all of them tell: so no log entry is written for a receive that gets
    /// nothing.
    ReceiverFigures {
        /// Requests for messages.
        receives,
        /// Those of them that wanted several.
        batch_receives,
        /// Requests that got nothing.
        empty_receives,
        /// Those of them that wanted several.
        batch_empty_receives,
        /// Requests that wait for a message.
        waiting,
        /// 1 while somebody waits beside messages that could be received.
        stuck,
        /// 1 while the endpoint of the queue takes nothing.
        push_fails,
        /// Which part of the last received messages had been received before, in millionths.
        again,
        /// When somebody got a message last, in seconds since 1970.
        received_at,
    }
}

impl ReceiverFigures {
    /// The figures of two queues, or of one queue at two nodes.
    #[must_use]
    pub fn with(self, other: Self) -> Self {
        Self {
            stuck: self.stuck.max(other.stuck),
            push_fails: self.push_fails.max(other.push_fails),
            again: self.again.max(other.again),
            received_at: self.received_at.max(other.received_at),
            ..sums(self.values(), other.values()).into()
        }
    }

    /// The counts, without the figures of the present state.
    #[must_use]
    pub fn past(self) -> Self {
        Self {
            waiting: 0,
            stuck: 0,
            push_fails: 0,
            again: 0,
            ..self
        }
    }

    /// The increase since a node reported `before`, with the present state. If a receive got a
    /// message meanwhile, `received_at` is `at`, in seconds since 1970.
    #[must_use]
    pub fn news(self, before: Option<Self>, at: u64) -> Self {
        let more = self.since(&before.unwrap_or_default());
        Self {
            waiting: self.waiting,
            stuck: self.stuck,
            push_fails: self.push_fails,
            again: 0,
            received_at: if more.receives > more.empty_receives {
                at
            } else {
                0
            },
            ..more
        }
    }
}
