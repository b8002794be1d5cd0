//! Enforces an account's limit on stored bytes.
//!
//! Each node sums its existing stats at most once per second. So no event waits for a count, and
//! one second's worth of events can exceed the limit.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use millrace_model::jobs::cursor::Obstacle;
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::{Figures, QueueFigures, TopicFigures};
use millrace_model::{Account, Name};
use tokio::time::Instant;

use crate::{Messaging, ServiceError};

/// How long a count is good.
const COUNT_EVERY: Duration = Duration::from_secs(1);

/// The code of the refusal.
const FULL: &str = "account_full";

/// When the bytes of accounts were counted last, and how many there were.
#[derive(Debug, Default)]
pub(crate) struct StorageUsage(Mutex<BTreeMap<Account, (Instant, Usage)>>);

/// The bytes that an account stores.
#[derive(Clone, Copy, Debug)]
struct Usage {
    /// In the messages of its queues.
    queued: u64,
    /// In these, and in the events that its topics keep.
    total: u64,
}

impl Messaging<'_> {
    /// Refuses events for an account that holds as many bytes as it may.
    ///
    /// # Errors
    /// `account_full`.
    pub(crate) fn check_storage(self) -> Result<(), ServiceError> {
        self.check_storage_in(self.context.account())
    }

    /// The same for any account: the broker's own jobs run in none.
    pub(crate) fn check_storage_in(self, account: Account) -> Result<(), ServiceError> {
        let Some((Usage { total, .. }, most)) = self.usage_and_limit(account) else {
            return Ok(());
        };
        if total < most {
            return Ok(());
        }
        let detail = format!(
            "the queues and topics of account {account} hold {total} bytes, and the limit is \
             {most}"
        );
        Err(ServiceError::problem("", FULL, detail))
    }

    /// Why a job must wait before it delivers more events of the topic with this full name.
    ///
    /// Only queues count for the first delivery of an event, since their consumers can drain them.
    /// If the events that the topic keeps counted too, they could block their own delivery.
    pub(crate) fn storage_obstacle(self, topic: &Name, is_replay: bool) -> Option<Obstacle> {
        let account = topic.account()?;
        let (usage, most) = self.usage_and_limit(account)?;
        let held = if is_replay { usage.total } else { usage.queued };
        (held >= most).then(|| Obstacle {
            code: FULL.to_owned(),
            detail: format!("account {account} has reached its limit of {most} stored bytes"),
            plugin: None,
        })
    }

    /// `None` for an account without a limit.
    fn usage_and_limit(self, account: Account) -> Option<(Usage, u64)> {
        let most = self
            .context
            .full_catalog()
            .account(account)?
            .limits
            .stored_bytes?;
        let counts = &self.state.storage.0;
        // A count is added or removed as a whole.
        let mut counts = counts.lock().unwrap_or_else(PoisonError::into_inner);
        counts.retain(|_, (at, _)| at.elapsed() < COUNT_EVERY);
        let count = || {
            (
                Instant::now(),
                self.with(&self.context.within(account)).stored_bytes(),
            )
        };
        let (_, usage) = *counts.entry(account).or_insert_with(count);
        Some((usage, most))
    }

    fn stored_bytes(self) -> Usage {
        let catalog = self.context.log().catalog();
        let queues = catalog.queues.values();
        let queues = queues.filter_map(|it| self.present::<QueueFigures>(StatsKey::Queue(it.id)));
        let topics = catalog.topics.values();
        let topics =
            topics.filter_map(|it| self.present::<TopicFigures>(StatsKey::Topic(it.topic.id)));
        let queued: u64 = queues.map(|it| it.state.bytes).sum();
        let kept: u64 = topics.map(|it| it.state.retained_bytes).sum();
        let total = queued + kept;
        Usage { queued, total }
    }

    fn present<F: Figures>(self, thing: StatsKey) -> Option<F> {
        F::read(&self.state.watch.now(thing)?)
    }
}
