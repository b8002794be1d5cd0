//! Leaves room for publishes in bounded queues and accounts.
//!
//! A redo keeps a fifth of each limit free, unless nobody uses the queue or account.

use std::collections::{BTreeMap, VecDeque};

use millrace_model::catalog::Queue;
use millrace_model::config::queue::QueueCounters;
use millrace_model::log::query::States;
use millrace_model::messaging::intake::FreeCapacity;
use millrace_model::messaging::output;
use millrace_model::{Account, Query, QueueId, Timestamp};

use super::position::Skipped;
use crate::{Rollout, ServiceError};

/// A limit divided by this stays free.
const RESERVE_DIVISOR: u64 = 5;

/// How long a queue must have had no publish or receive until a redo fills it, in milliseconds.
const UNUSED_MS: u64 = 30_000;

/// The maximum delay until an account's usage includes new messages, in milliseconds.
const USAGE_LAG_MS: u64 = 5_000;

impl Skipped {
    pub(super) fn is_unused(&self, now: Timestamp) -> bool {
        now.since(self.unused_since) >= UNUSED_MS
    }
}

/// The messages and bytes that a correction adds to each partition.
pub(super) type Growth = BTreeMap<QueueId, (i64, i64)>;

/// What a redo may still add to one bounded queue or partition.
#[derive(Clone, Copy)]
pub(super) struct Room {
    entries: u64,
    bytes: u64,
    is_empty: bool,
    /// Whether publishes would be refused too.
    pub(super) is_full: bool,
}

impl Room {
    pub(super) fn takes(&self, (entries, bytes): (i64, i64)) -> bool {
        // A message that is larger than the share of a redo must fit some time.
        let has_bytes = self.is_empty || bytes <= self.bytes.min(i64::MAX as u64) as i64;
        entries <= 0 || (entries.unsigned_abs() <= self.entries && has_bytes)
    }

    pub(super) fn fill(&mut self, (entries, bytes): (i64, i64)) {
        self.entries = self.entries.saturating_add_signed(-entries);
        self.bytes = self.bytes.saturating_add_signed(-bytes);
        self.is_empty &= entries <= 0;
    }
}

/// What a redo knows of the stored bytes of its account.
#[derive(Default)]
pub(super) struct AccountRoom {
    /// The bytes that it has added lately, oldest first.
    added: VecDeque<(Timestamp, u64)>,
    added_bytes: u64,
    /// The usage at which it has begun to wait, and when.
    waiting: Option<(u64, Timestamp)>,
}

impl AccountRoom {
    /// Reserves room for a correction, or says why it must wait.
    pub(super) fn take(
        &mut self,
        rollout: Rollout<'_>,
        account: Account,
        bytes: i64,
    ) -> Result<(), String> {
        let Ok(bytes @ 1..) = u64::try_from(bytes) else {
            return Ok(());
        };
        let Some((used, limit)) = rollout.messaging().storage_use(account) else {
            return Ok(());
        };

        let now = rollout.context.clock().now();
        let is_counted = |(at, _): &mut (Timestamp, u64)| now.since(*at) >= USAGE_LAG_MS;
        while let Some((_, counted)) = self.added.pop_front_if(is_counted) {
            self.added_bytes -= counted;
        }

        let waiting = self.waiting.take().filter(|(seen, _)| *seen == used);
        let is_unused = waiting.is_some_and(|(_, since)| now.since(since) >= UNUSED_MS);
        let reserve = if is_unused {
            0
        } else {
            limit / RESERVE_DIVISOR
        };
        if used + self.added_bytes + bytes + reserve > limit {
            self.waiting = waiting.or(Some((used, now)));
            return Err(format!(
                "account {account} is full, but for the fifth of `stored_bytes` that stays free \
                 while it is in use: consume, or raise its limit"
            ));
        }

        self.waiting = waiting;
        self.added.push_back((now, bytes));
        self.added_bytes += bytes;
        Ok(())
    }
}

/// Says why the redo waits for a queue. The usual advice includes a purge, which would delete the
/// corrections.
pub(super) fn describe_full(name: &str, is_full: bool) -> String {
    let state = if is_full {
        "is full"
    } else {
        "is full, but for the fifth that stays free while it is in use"
    };
    format!("queue {name:?} {state}: consume, or raise its limits")
}

impl Rollout<'_> {
    /// Returns the room in one partition of `whole`; `None` if it has no limit.
    pub(super) async fn room(
        self,
        whole: &Queue,
        partition: &Queue,
        is_unused: bool,
    ) -> Result<Option<Room>, ServiceError> {
        let config = &whole.settings.config;
        if config.max_entries.is_none() && config.max_bytes.is_none() {
            return Ok(None);
        }

        let query = Query::FreeCapacity(partition.id);
        let free: FreeCapacity = self.context.read(partition.group, query).await??;
        let reserve = |limit: Option<u64>| match limit {
            Some(limit) if !is_unused => {
                limit.div_ceil(whole.partition_count().into()) / RESERVE_DIVISOR
            }
            _ => 0,
        };
        Ok(Some(Room {
            entries: free.entries.saturating_sub(reserve(config.max_entries)),
            bytes: free.bytes.saturating_sub(reserve(config.max_bytes)),
            is_empty: free.is_empty,
            is_full: is_unused || free.entries == 0 || free.bytes == 0,
        }))
    }

    /// Returns a digest that a publish or a receive changes.
    pub(super) async fn usage_digest(self, whole: &Queue) -> Result<u64, ServiceError> {
        let mut numbers = Vec::new();
        for partition in whole.partitions() {
            let query = Query::Counters(partition.id);
            let counters: QueueCounters = self.context.read(partition.group, query).await??;
            let waiting = counters.ready + counters.delayed;
            numbers.extend([waiting, counters.leased, counters.bytes]);

            // The counts can be the same after both, but then the first message is not.
            let (_, first) = self.entries(partition, States::ALL, 0, 1).await?;
            for entry in first {
                numbers.extend([entry.sequence, entry.receive_count.into()]);
            }
        }

        let bytes = numbers.into_iter().flat_map(u64::to_le_bytes);
        Ok(output::byte_hash(&Vec::from_iter(bytes)))
    }
}
