//! Validates the configuration of a queue.

use super::{Overflow, QueueConfig};
use crate::config::push::Push;
use crate::limit;
use crate::messaging::kind::QueueKind;
use crate::messaging::transaction::Transactions;
use crate::problem::{Problem, out_of_range};

impl QueueConfig {
    /// Validates the configuration.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        out_of_range(self.ranges().into_iter().chain(self.flow_ranges()))
            .chain(self.too_many())
            .chain(self.conflict())
            .chain(self.flow_conflict())
            .chain(out_of_range(self.partition_ranges()))
            .chain(self.partition_conflict())
            .chain(self.endless())
            .chain(self.overflow_conflict())
            .chain(self.rejection_conflict())
            .chain(self.transactions.iter().flat_map(Transactions::problems))
            .chain(self.push.as_deref().into_iter().flat_map(Push::problems))
            .chain(self.labels.problems())
            .collect()
    }

    /// The range checks: JSON Pointer, value, minimum and maximum.
    fn ranges(&self) -> [(&'static str, u64, u64, u64); 12] {
        let longest = limit::DURATION_SECONDS_MAX;
        let retention = self.retention_seconds.unwrap_or(longest);
        let receives = self
            .dead_letter
            .as_ref()
            .map_or(1, |dead| u64::from(dead.max_receives));

        [
            (
                "/visibility_seconds",
                u64::from(self.visibility_seconds),
                0,
                u64::from(limit::VISIBILITY_SECONDS_MAX),
            ),
            (
                "/retention_seconds",
                retention,
                limit::RETENTION_SECONDS_MIN,
                longest,
            ),
            // With a longer delay, every message would expire before it is ready.
            (
                "/delay_seconds",
                self.delay_seconds,
                0,
                retention.clamp(1, longest) - 1,
            ),
            (
                "/wait_seconds",
                u64::from(self.wait_seconds),
                0,
                u64::from(limit::WAIT_SECONDS_MAX),
            ),
            (
                "/max_message_bytes",
                self.max_message_bytes.unwrap_or(1),
                1,
                limit::EVENT_BYTES_MAX as u64,
            ),
            (
                "/rewind_seconds",
                self.rewind_seconds,
                0,
                retention.min(longest),
            ),
            ("/max_entries", self.max_entries.unwrap_or(1), 1, u64::MAX),
            ("/max_bytes", self.max_bytes.unwrap_or(1), 1, u64::MAX),
            ("/ttl_seconds", self.ttl_seconds.unwrap_or(1), 1, longest),
            (
                "/deduplication_seconds",
                self.deduplication_seconds,
                0,
                limit::DEDUPLICATION_SECONDS_MAX,
            ),
            (
                "/dead_letter/max_receives",
                receives,
                1,
                u64::from(limit::DEAD_LETTER_RECEIVES_MAX),
            ),
            (
                "/retry_seconds",
                self.retry_seconds.iter().copied().max().unwrap_or_default(),
                0,
                longest,
            ),
        ]
    }

    /// As `ranges`, for the limits on rates and leases, and the idle time.
    fn flow_ranges(&self) -> [(&'static str, u64, u64, u64); 5] {
        let longest = limit::DURATION_SECONDS_MAX;
        let rate = |setting: Option<u32>| u64::from(setting.unwrap_or(1));
        let rate_max = u64::from(limit::EVENTS_PER_SECOND_MAX);

        [
            (
                "/max_sent_per_second",
                rate(self.max_sent_per_second),
                1,
                rate_max,
            ),
            (
                "/max_received_per_second",
                rate(self.max_received_per_second),
                1,
                rate_max,
            ),
            (
                "/max_leased",
                self.max_leased.map_or(1, u64::from),
                1,
                limit::QUEUE_LEASED_MAX,
            ),
            (
                "/max_leased_per_key",
                self.max_leased_per_key.map_or(1, u64::from),
                1,
                limit::KEY_LEASED_MAX.into(),
            ),
            (
                "/idle_seconds",
                self.idle_seconds.unwrap_or(longest),
                limit::IDLE_SECONDS_MIN,
                longest,
            ),
        ]
    }

    /// A setting that a transaction queue cannot have. Each of its messages is a transaction, whose
    /// outcome only the transaction rules may decide.
    fn conflict(&self) -> Option<Problem> {
        self.transactions?;
        let push = self.push.as_deref();
        let settings = [
            ("/kind", self.kind != QueueKind::Standard),
            ("/dead_letter", self.dead_letter.is_some()),
            ("/content_deduplication", self.content_deduplication),
            ("/overflow", self.overflow != Overflow::Refuse),
            ("/ttl_seconds", self.ttl_seconds.is_some()),
            ("/push/topic", push.is_some_and(|push| push.topic.is_some())),
            ("/push/reply", push.is_some_and(|push| push.reply.is_some())),
        ];
        let (pointer, _) = settings.into_iter().find(|(_, is_set)| *is_set)?;
        let detail = "a queue with `transactions` cannot have this setting: use two queues";
        Some(Problem::new(pointer, "conflicting_settings", detail))
    }

    /// A flow control setting that does not suit the queue's kind or its push.
    fn flow_conflict(&self) -> Option<Problem> {
        let (pointer, detail) = match self.flow_control()? {
            pointer if self.push.is_some() => (
                pointer,
                "a queue with `push` cannot have this setting: use `push.paused` and \
                 `push.max_in_flight`",
            ),
            _ if self.max_leased_per_key.is_some() && self.kind != QueueKind::Fair => {
                ("/max_leased_per_key", "requires a queue of kind `fair`")
            }
            _ => return None,
        };
        Some(Problem::new(pointer, "conflicting_settings", detail))
    }

    /// The problem of a queue with `drop_oldest` and no size limit.
    fn endless(&self) -> Option<Problem> {
        let has_limit = self.max_entries.or(self.max_bytes).is_some();
        let detail = "`drop_oldest` requires a limit: also set `max_entries` or `max_bytes`";
        let is_endless = self.overflow == Overflow::DropOldest && !has_limit;
        is_endless.then(|| Problem::new("/overflow", "conflicting_settings", detail))
    }

    /// The first requirement of `overflow: dead_letter` that the queue does not meet.
    fn overflow_conflict(&self) -> Option<Problem> {
        if self.overflow != Overflow::DeadLetter {
            return None;
        }

        let requirement = if self.kind == QueueKind::Fifo {
            "would break the order of a FIFO queue: use `refuse`"
        } else if self.partitions_max() > 1 {
            "is not available for a partitioned queue: use `refuse`"
        } else if self.max_entries.or(self.max_bytes).is_none() {
            "requires a limit: also set `max_entries` or `max_bytes`"
        } else if self.dead_letter.is_none() {
            "requires a dead-letter queue: also set `dead_letter`"
        } else {
            return None;
        };
        let detail = format!("`overflow: dead_letter` {requirement}");
        Some(Problem::new("/overflow", "conflicting_settings", detail))
    }

    /// Without a dead-letter queue, an endpoint's bug would delete messages for good.
    fn rejection_conflict(&self) -> Option<Problem> {
        let push = self.push.as_deref()?;
        if push.reject_statuses.is_empty() || self.dead_letter.is_some() || push.topic.is_some() {
            return None;
        }

        let detail =
            "requires a dead-letter queue for the rejected messages: also set `dead_letter`";
        Some(Problem::new(
            "/push/reject_statuses",
            "conflicting_settings",
            detail,
        ))
    }

    /// Lists that are too long.
    fn too_many(&self) -> impl Iterator<Item = Problem> {
        let sources = self.dead_letter_sources.as_ref().map_or(0, Vec::len);
        let lists = [
            (
                "/retry_seconds",
                self.retry_seconds.len(),
                limit::RETRIES_MAX,
            ),
            (
                "/dead_letter_sources",
                sources,
                limit::DEAD_LETTER_SOURCES_MAX,
            ),
        ];
        let long = lists.into_iter().filter(|(_, count, most)| count > most);
        long.map(|(pointer, count, most)| {
            let detail = format!("must have at most {most} items, got {count}");
            Problem::new(pointer, "out_of_range", detail)
        })
    }

    fn partition_ranges(&self) -> [(&'static str, u64, u64, u64); 2] {
        let count = u64::from(self.partitions.unwrap_or(1));
        let count_max = u64::from(limit::PARTITIONS_MAX);
        [
            ("/partitions", count, 1, count_max),
            (
                "/max_partitions",
                self.max_partitions.map_or(count_max, u64::from),
                count.clamp(1, count_max),
                count_max,
            ),
        ]
    }

    /// A setting whose guarantee does not hold across several partitions.
    fn partition_conflict(&self) -> Option<Problem> {
        let is_fifo = self.kind == QueueKind::Fifo;
        let may_grow = self.max_partitions > self.partitions.or(Some(1));

        let conflicts = [
            (
                "/kind",
                self.kind == QueueKind::Priority,
                "cannot have priorities",
            ),
            (
                "/transactions",
                self.transactions.is_some(),
                "cannot have `transactions`",
            ),
            (
                "/idle_seconds",
                self.idle_seconds.is_some(),
                "cannot have `idle_seconds`",
            ),
            (
                "/max_leased",
                self.max_leased.is_some(),
                "cannot have `max_leased`",
            ),
            (
                "/max_leased_per_key",
                self.max_leased_per_key.is_some(),
                "cannot have `max_leased_per_key`",
            ),
            (
                "/overflow",
                self.overflow == Overflow::DropOldest,
                "cannot have `drop_oldest`",
            ),
            (
                "/deduplication_by_key",
                is_fifo && self.deduplication_seconds > 0 && !self.deduplication_by_key,
                "of kind `fifo` requires `deduplication_by_key`",
            ),
            (
                "/max_partitions",
                may_grow && self.max_entries.or(self.max_bytes).is_some(),
                "with `max_entries` or `max_bytes` cannot grow automatically",
            ),
            (
                "/max_partitions",
                may_grow && is_fifo && self.rewind_seconds > 0,
                "of kind `fifo` with `rewind_seconds` cannot grow",
            ),
        ];

        let (pointer, _, rule) = conflicts
            .into_iter()
            .find(|(_, is_set, _)| *is_set && self.partitions_max() > 1)?;
        Some(Problem::new(
            pointer,
            "conflicting_settings",
            format!("a partitioned queue {rule}"),
        ))
    }
}
