//! The stats of a queue's consumers.

use crate::messaging::totals::{numbers, sums};

numbers! {
    /// The stats of a queue's consumers. Each node counts the receives that it serves in memory,
    /// and adds the counts that all nodes report. So an empty receive needs no log entry.
    ReceiverStats {
        /// Receive requests.
        receives,
        /// Receive requests for several messages.
        batch_receives,
        /// Receive requests that returned no message.
        empty_receives,
        /// Receive requests for several messages that returned none.
        batch_empty_receives,
        /// Requests that wait for a message.
        waiting,
        /// 1 while a consumer waits although messages are available to it.
        stuck,
        /// 1 while all pushes to the queue's endpoint fail.
        push_fails,
        /// The share of redeliveries among recently received messages, in millionths.
        again,
        /// When a message was last received, in seconds since 1970.
        received_at,
    }
}

impl ReceiverStats {
    /// Combines the stats of two queues, or of one queue at two nodes.
    #[must_use]
    pub fn combine(self, other: Self) -> Self {
        Self {
            stuck: self.stuck.max(other.stuck),
            push_fails: self.push_fails.max(other.push_fails),
            again: self.again.max(other.again),
            received_at: self.received_at.max(other.received_at),
            ..sums(self.values(), other.values()).into()
        }
    }

    /// The counters, with the gauges set to zero.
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
