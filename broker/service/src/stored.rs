//! How many bytes an account holds, where that has a limit.
//!
//! Each node adds up the figures that it has anyway, once a second. So no event waits for a count,
//! and those of one second can go past the limit.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use millrace_model::Account;
use millrace_model::board::Thing;
use millrace_model::metric::{Figures, QueueFigures, TopicFigures};
use tokio::time::Instant;

use crate::{Denied, Service};

/// How long a count is good.
const COUNT_EVERY: Duration = Duration::from_secs(1);

/// When the bytes of accounts were counted last, and how many there were.
#[derive(Debug, Default)]
pub(crate) struct Stored(Mutex<BTreeMap<Account, (Instant, u64)>>);

impl Service {
    /// Refuses events for an account that holds as many bytes as it may.
    ///
    /// # Errors
    /// `account_full`.
    pub(crate) fn check_stored(&self) -> Result<(), Denied> {
        let (whole, account) = (self.whole(), self.account());
        let config = whole.account(account);
        let Some(most) = config.and_then(|it| it.limits.stored_bytes) else {
            return Ok(());
        };
        let counts = &self.stored().0;
        // A count is added or removed as a whole.
        let mut counts = counts.lock().unwrap_or_else(PoisonError::into_inner);
        counts.retain(|_, (at, _)| at.elapsed() < COUNT_EVERY);
        let count = || (Instant::now(), self.stored_bytes());
        let (_, held) = *counts.entry(account).or_insert_with(count);
        if held < most {
            return Ok(());
        }
        let detail = format!(
            "the queues and topics of account {account} hold {held} bytes, and may hold {most}"
        );
        Err(Denied::problem("", "account_full", detail))
    }

    /// The bytes of all messages in queues of the account, and of all events that its topics keep.
    fn stored_bytes(&self) -> u64 {
        let topology = self.ledger().topology();
        let queues = topology.queues.values();
        let queues = queues.filter_map(|it| self.present::<QueueFigures>(Thing::Queue(it.id)));
        let topics = topology.topics.values();
        let topics =
            topics.filter_map(|it| self.present::<TopicFigures>(Thing::Topic(it.topic.id)));
        let queued: u64 = queues.map(|it| it.state.bytes).sum();
        let kept: u64 = topics.map(|it| it.state.retained_bytes).sum();
        queued + kept
    }

    fn present<F: Figures>(&self, thing: Thing) -> Option<F> {
        F::read(&self.watch().now(thing)?)
    }
}
