//! Enforces an account's limit on stored bytes.
//!
//! Each node sums its existing stats at most once per second. So no event waits for a count, and
//! one second's worth of events can exceed the limit.

use std::collections::BTreeMap;
use std::time::Duration;

use millrace_model::catalog::Queue;
use millrace_model::jobs::cursor::BlockReason;
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::{QueueStats, Stats, TopicStats};
use millrace_model::{Account, Name};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{Messaging, ServiceError};

/// How long a count is cached.
const COUNT_INTERVAL: Duration = Duration::from_secs(1);

const ACCOUNT_FULL: &str = "account_full";

/// The last count of each account, with its time.
#[derive(Debug, Default)]
pub(crate) struct StorageUsage(Mutex<BTreeMap<Account, (Instant, Usage)>>);

/// The bytes that an account stores.
#[derive(Clone, Copy, Debug)]
struct Usage {
    /// The bytes of the messages in the account's queues.
    queued: u64,
    /// `queued`, plus the bytes of the events that the account's topics retain.
    total: u64,
}

impl Messaging<'_> {
    /// Refuses events if the request's account has reached its limit.
    ///
    /// # Errors
    /// `account_full`.
    pub(crate) fn check_storage(self) -> Result<(), ServiceError> {
        self.check_storage_in(self.context.account())
    }

    /// As [`Self::check_storage`], for background jobs, whose context has no account.
    pub(crate) fn check_storage_in(self, account: Account) -> Result<(), ServiceError> {
        self.check_storage_without(account, || 0)
    }

    /// As [`Self::check_storage_in`], for the push of a queue. Its own backlog does not count,
    /// since only the publish can drain it.
    pub(crate) fn check_storage_besides(self, queue: &Queue) -> Result<(), ServiceError> {
        let backlog_bytes = || {
            let stats = self.current_stats::<QueueStats>(StatsKey::Queue(queue.id));
            stats.map_or(0, |stats| stats.state.bytes)
        };
        self.check_storage_without(queue.name.account().unwrap_or_default(), backlog_bytes)
    }

    fn check_storage_without(
        self,
        account: Account,
        exempt_bytes: impl FnOnce() -> u64,
    ) -> Result<(), ServiceError> {
        let Some(max) = self.stored_bytes_max(account) else {
            return Ok(());
        };
        let total = self.cached_usage(account).total;
        if total < max || total.saturating_sub(exempt_bytes()) < max {
            return Ok(());
        }
        let detail = format!(
            "the queues and topics of account {account} hold {total} bytes, and the limit is \
             {max}"
        );
        Err(ServiceError::problem("", ACCOUNT_FULL, detail))
    }

    /// Returns why a job that delivers events of `topic` (a full name) is blocked, if the account
    /// is full.
    ///
    /// Only queues count for the first delivery of an event, since their consumers can drain them.
    /// If retained events counted too, they could block their own delivery.
    pub(crate) fn storage_obstacle(self, topic: &Name, is_replay: bool) -> Option<BlockReason> {
        let account = topic.account()?;
        let max = self.stored_bytes_max(account)?;
        let usage = self.cached_usage(account);
        let held = if is_replay { usage.total } else { usage.queued };
        (held >= max).then(|| BlockReason {
            code: ACCOUNT_FULL.to_owned(),
            detail: format!("account {account} has reached its limit of {max} stored bytes"),
            plugin: None,
        })
    }

    /// Returns the bytes that an account stores and its limit, if it has one.
    pub(crate) fn storage_use(self, account: Account) -> Option<(u64, u64)> {
        let max = self.stored_bytes_max(account)?;
        Some((self.cached_usage(account).total, max))
    }

    fn stored_bytes_max(self, account: Account) -> Option<u64> {
        self.context
            .full_catalog()
            .account(account)?
            .limits
            .stored_bytes
    }

    fn cached_usage(self, account: Account) -> Usage {
        let counts = &self.state.storage.0;
        let mut counts = counts.lock();
        counts.retain(|_, (counted_at, _)| counted_at.elapsed() < COUNT_INTERVAL);

        let count = || {
            (
                Instant::now(),
                self.with(&self.context.within(account)).stored_bytes(),
            )
        };
        let (_, usage) = *counts.entry(account).or_insert_with(count);
        usage
    }

    fn stored_bytes(self) -> Usage {
        let catalog = self.context.log().catalog();
        let queues = catalog.queues.values();
        let queues =
            queues.filter_map(|queue| self.current_stats::<QueueStats>(StatsKey::Queue(queue.id)));

        let topics = catalog.topics.values();
        let topics = topics
            .filter_map(|route| self.current_stats::<TopicStats>(StatsKey::Topic(route.topic.id)));
        let queued: u64 = queues.map(|stats| stats.state.bytes).sum();
        let retained: u64 = topics.map(|stats| stats.state.retained_bytes).sum();
        let total = queued + retained;
        Usage { queued, total }
    }

    fn current_stats<F: Stats>(self, key: StatsKey) -> Option<F> {
        F::read(&self.state.watch.now(key)?)
    }
}
