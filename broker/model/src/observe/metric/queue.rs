//! The series of queues.

use super::Encoding::{Millionths, Since, Whole};
use super::Kind::{State, Total};
use super::Unit::{Bytes, Flag, Messages, Ratio, Requests, Seconds};
use super::{Metric, ReceiverStats, Stats};
use crate::messaging::totals::{QueueTotals, numbers, sums};

numbers! {
    /// The gauges of a queue.
    QueueState {
        /// Entries that are neither leased nor delayed.
        ready,
        /// Entries under a lease.
        leased,
        /// Delayed entries.
        delayed,
        /// Acked entries that a rewind can restore.
        rewindable,
        /// Bytes of all entries.
        bytes,
        /// The share of the entry or byte limit in use, in millionths; 0 without a limit.
        fill,
        /// When the first ready entry was accepted, in seconds since 1970; 0 without one.
        oldest,
    }
}

/// All stats of a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueStats {
    /// The gauges. Part of the replicated state.
    pub state: QueueState,
    /// Totals since the queue was created. Part of the replicated state.
    pub totals: QueueTotals,
    /// The stats of its consumers. Not replicated: the nodes exchange them in reports.
    pub receivers: ReceiverStats,
}

impl QueueStats {
    /// Since when messages have been ready without a receive, in seconds since 1970; 0 if any is
    /// leased or none is ready.
    fn unattended(&self) -> u64 {
        if self.state.ready == 0 || self.state.leased > 0 {
            return 0;
        }
        self.state.oldest.max(self.receivers.received_at)
    }
}

type Row = Metric<QueueStats>;

#[rustfmt::skip]
impl Stats for QueueStats {
    const COUNT: usize = QueueState::COUNT + QueueTotals::COUNT + ReceiverStats::COUNT;
    const KIND: &'static str = "queue";
    const FAMILIES: &'static [(&'static str, &'static str)] = &[
        ("entries", "Messages in the queue, by state."),
        ("bytes", "Bytes of the messages in the queue."),
        ("fill_ratio", "Share of the queue's message or byte limit in use; 0 without a limit."),
        ("oldest_seconds", "Age of the message that a consumer would receive next."),
        ("in", "Messages added to the queue, by origin."),
        ("in_bytes", "Bytes of the added messages; batch shows whether they were sent in a batch."),
        ("sends", "Send requests; batch shows whether they had several messages."),
        ("received", "Messages received by consumers; again shows whether they were redeliveries."),
        ("received_bytes", "Bytes of the received messages."),
        ("out", "Messages removed from the queue, by cause."),
        ("acks", "Ack requests; batch shows whether they had several receipts."),
        ("receives", "Receive requests; batch shows whether they asked for several messages."),
        ("empty_receives", "Receive requests that returned no message; batch shows whether they asked for several."),
        ("waiting_receives", "Receive requests waiting for a message."),
        ("unattended_seconds", "Time for which messages have been ready without any being received."),
    ];
    const TABLE: &'static [Row] = &[
        Row::new("ready", State, Messages, Whole, |stats| stats.state.ready, "Messages that are neither leased nor delayed").export("entries", "state", "ready"),
        Row::new("leased", State, Messages, Whole, |stats| stats.state.leased, "Leased messages").export("entries", "state", "leased"),
        Row::new("delayed", State, Messages, Whole, |stats| stats.state.delayed, "Delayed messages").export("entries", "state", "delayed"),
        Row::new("rewindable", State, Messages, Whole, |stats| stats.state.rewindable, "Acked messages that a rewind can restore").export("entries", "state", "rewindable"),
        Row::new("bytes", State, Bytes, Whole, |stats| stats.state.bytes, "Bytes of all messages that are not acked").export("bytes", "", ""),
        Row::new("fill_ratio", State, Ratio, Millionths, |stats| stats.state.fill, "Share of the queue's message or byte limit in use; 0 without a limit").export("fill_ratio", "", ""),
        Row::new("oldest_seconds", State, Seconds, Since, |stats| stats.state.oldest, "How long the oldest ready message has been ready; 0 when none is ready").export("oldest_seconds", "", ""),

        Row::new("in", Total, Messages, Whole, |stats| stats.totals.entered(), "Messages added, from all origins"),
        Row::new("sent", Total, Messages, Whole, |stats| stats.totals.sent, "Messages that were sent to the queue").export("in", "how", "sent"),
        Row::new("delivered", Total, Messages, Whole, |stats| stats.totals.delivered, "Messages that subscriptions delivered").export("in", "how", "delivered"),
        Row::new("redriven", Total, Messages, Whole, |stats| stats.totals.redriven, "Messages redriven from dead-letter queues").export("in", "how", "redriven"),
        Row::new("rewound", Total, Messages, Whole, |stats| stats.totals.rewound, "Acked messages restored by a rewind").export("in", "how", "rewound"),
        Row::new("dead_letters", Total, Messages, Whole, |stats| stats.totals.dead_letters, "Dead letters added from other queues").export("in", "how", "dead_letter"),
        Row::new("in_bytes", Total, Bytes, Whole, |stats| stats.totals.in_bytes, "Bytes of the added messages"),
        Row::unnamed(Total, Bytes, |stats| stats.totals.in_bytes.saturating_sub(stats.totals.batch_in_bytes)).export("in_bytes", "batch", "false"),
        Row::new("batch_in_bytes", Total, Bytes, Whole, |stats| stats.totals.batch_in_bytes, "Bytes of the messages sent in batches").export("in_bytes", "batch", "true"),
        Row::new("sends", Total, Requests, Whole, |stats| stats.totals.sends, "Send requests"),
        Row::unnamed(Total, Requests, |stats| stats.totals.sends.saturating_sub(stats.totals.batch_sends)).export("sends", "batch", "false"),
        Row::new("batch_sends", Total, Requests, Whole, |stats| stats.totals.batch_sends, "Send requests with several messages").export("sends", "batch", "true"),

        Row::new("received", Total, Messages, Whole, |stats| stats.totals.received, "Messages received by consumers, including redeliveries"),
        Row::unnamed(Total, Messages, |stats| stats.totals.received.saturating_sub(stats.totals.redelivered)).export("received", "again", "false"),
        Row::new("redelivered", Total, Messages, Whole, |stats| stats.totals.redelivered, "Redelivered messages").export("received", "again", "true"),
        Row::new("received_bytes", Total, Bytes, Whole, |stats| stats.totals.received_bytes, "Bytes of the received messages").export("received_bytes", "", ""),

        Row::new("acked", Total, Messages, Whole, |stats| stats.totals.acked, "Messages that consumers acked").export("out", "how", "acked"),
        Row::new("expired", Total, Messages, Whole, |stats| stats.totals.expired, "Expired messages").export("out", "how", "expired"),
        Row::new("purged", Total, Messages, Whole, |stats| stats.totals.purged, "Messages that were purged").export("out", "how", "purged"),
        Row::new("dead_lettered", Total, Messages, Whole, |stats| stats.totals.dead_lettered, "Messages that became dead letters").export("out", "how", "dead_lettered"),
        Row::new("deleted", Total, Messages, Whole, |stats| stats.totals.deleted, "Messages deleted individually, and completed transactions").export("out", "how", "deleted"),
        Row::new("dropped", Total, Messages, Whole, |stats| stats.totals.dropped, "Messages dropped from a full queue in favour of newer ones").export("out", "how", "dropped"),
        Row::new("moved_on", Total, Messages, Whole, |stats| stats.totals.moved_on, "Messages that were redriven into other queues").export("out", "how", "redriven"),
        Row::new("acks", Total, Requests, Whole, |stats| stats.totals.acks, "Ack requests"),
        Row::unnamed(Total, Requests, |stats| stats.totals.acks.saturating_sub(stats.totals.batch_acks)).export("acks", "batch", "false"),
        Row::new("batch_acks", Total, Requests, Whole, |stats| stats.totals.batch_acks, "Ack requests with several receipts").export("acks", "batch", "true"),

        Row::new("receives", Total, Requests, Whole, |stats| stats.receivers.receives, "Receive requests"),
        Row::unnamed(Total, Requests, |stats| stats.receivers.receives.saturating_sub(stats.receivers.batch_receives)).export("receives", "batch", "false"),
        Row::new("batch_receives", Total, Requests, Whole, |stats| stats.receivers.batch_receives, "Receive requests for several messages").export("receives", "batch", "true"),
        Row::new("empty_receives", Total, Requests, Whole, |stats| stats.receivers.empty_receives, "Receive requests that returned no message"),
        Row::unnamed(Total, Requests, |stats| stats.receivers.empty_receives.saturating_sub(stats.receivers.batch_empty_receives)).export("empty_receives", "batch", "false"),
        Row::new("batch_empty_receives", Total, Requests, Whole, |stats| stats.receivers.batch_empty_receives, "Receive requests for several messages that returned none").export("empty_receives", "batch", "true"),
        Row::new("waiting", State, Requests, Whole, |stats| stats.receivers.waiting, "Receive requests waiting for a message").export("waiting_receives", "", ""),
        Row::new("unattended_seconds", State, Seconds, Since, Self::unattended, "Time for which messages have been ready without any being received; 0 while consumers receive").export("unattended_seconds", "", ""),
        Row::new("redelivery_ratio", State, Ratio, Millionths, |stats| stats.receivers.again, "Share of redeliveries among the messages received in the last 5 to 10 minutes; 0 if fewer than 10 were received"),
        Row::new("stuck", State, Flag, Whole, |stats| stats.receivers.stuck, "1 if a consumer is waiting although messages are available to it, otherwise 0. Indicates a broker bug"),
        Row::new("push_fails", State, Flag, Whole, |stats| stats.receivers.push_fails, "1 if all pushes to the endpoint are failing, otherwise 0"),
    ];

    fn write(&self, values: &mut [u64]) {
        let (state, rest) = values.split_at_mut(QueueState::COUNT);
        let (totals, receivers) = rest.split_at_mut(QueueTotals::COUNT);
        state.copy_from_slice(&self.state.values());
        totals.copy_from_slice(&self.totals.values());
        receivers.copy_from_slice(&self.receivers.values());
    }

    fn read(values: &[u64]) -> Option<Self> {
        let (state, rest) = values.split_at_checked(QueueState::COUNT)?;
        let (totals, receivers) = rest.split_at_checked(QueueTotals::COUNT)?;
        Some(Self {
            state: <[u64; QueueState::COUNT]>::try_from(state).ok()?.into(),
            totals: <[u64; QueueTotals::COUNT]>::try_from(totals).ok()?.into(),
            receivers: <[u64; ReceiverStats::COUNT]>::try_from(receivers).ok()?.into(),
        })
    }

    fn ended(self) -> Self {
        let receivers = self.receivers.past();
        Self { state: QueueState::default(), receivers, ..self }
    }

    fn combine(self, other: Self) -> Self {
        // The gauges add up, except that the fullest queue and the oldest message count. A time of
        // 0 means that a queue has no ready message.
        let times = [self.state.oldest, other.state.oldest];
        let state = QueueState {
            fill: self.state.fill.max(other.state.fill),
            oldest: times.into_iter().filter(|time| *time > 0).min().unwrap_or(0),
            ..QueueState::from(sums(self.state.values(), other.state.values()))
        };

        let totals = sums(self.totals.values(), other.totals.values()).into();
        let receivers = self.receivers.combine(other.receivers);
        Self { state, totals, receivers }
    }
}
