//! The path of an event: publish, send, receive and settle, and access to stored events.
//!
//! - A request is checked and planned on the node that received it, and takes effect only through a
//!   command that its group commits. The group refuses a stale plan, and the service plans again.
//! - A retry with an idempotency key gets the first attempt's results, even if the request would be
//!   refused now.
//! - Leased messages that cannot be handed to the client are returned to their queue.
//!
//! The files follow an event, and each adds its methods to [`Messaging`]:
//!
//! - Intake: `publish` routes events through a topic, and `send` stores them in one queue. Both use
//!   `event` for its checks, and `retries` for idempotency keys. `webhook`, `split`, `ordered`,
//!   `transactions`, `feed`, `link` and `import` are the other ways in.
//! - Planning: `partitions` and `cross_group` place the deliveries of a plan. `replan` plans stored
//!   events again, and `plugin_state` gives a stateful plugin its state.
//! - Consumption: `receive` and `stream` lease messages, `attempt` lets a receive be repeated, and
//!   `settle` ends the leases.
//! - Inspection: `peek`, `retained` and `exits` read stored data. `search` filters it with `scan`.
//! - Repair: `dead_letters`, `repair`, `parked`, `rewind` and `retry_now` send messages again or
//!   delete them, and `erase` removes events with everything that was made from them.

pub(crate) mod attempt;
pub(crate) mod cross_group;
pub(crate) mod dead_letters;
mod erase;
pub(crate) mod event;
pub(crate) mod exits;
pub(crate) mod feed;
pub(crate) mod import;
pub(crate) mod link;
pub(crate) mod metrics;
mod ordered;
pub(crate) mod parked;
mod partitions;
pub(crate) mod peek;
pub(crate) mod plugin_lines;
pub(crate) mod plugin_state;
pub(crate) mod publish;
pub(crate) mod receive;
pub(crate) mod repair;
pub(crate) mod replan;
pub(crate) mod retained;
mod retries;
mod retry_now;
pub(crate) mod rewind;
pub(crate) mod scan;
pub(crate) mod search;
pub(crate) mod send;
pub(crate) mod settle;
pub(crate) mod split;
pub(crate) mod storage_quota;
pub(crate) mod stream;
pub(crate) mod transactions;
mod transfer;
mod webhook;

use std::sync::Arc;

use millrace_lane::Lane;
use millrace_model::catalog::Changes;
use millrace_model::{NodeReports, Watch, limit};
use tokio::sync::{Semaphore, broadcast};

use crate::auth::AuthState;
use crate::limits::rates::{Limited, Rates};
use crate::schema::Schemas;
use crate::{Auth, Options, ServiceError, ServiceHandle, SplitStep};
use metrics::Metrics;
use storage_quota::StorageUsage;

/// Publishing, sending, receiving and settling; access to stored events.
pub type Messaging<'a> = ServiceHandle<'a, MessagingState>;

/// The state of [`Messaging`], and the handles that it uses.
pub struct MessagingState {
    auth: Arc<AuthState>,
    metrics: Arc<Metrics>,
    reports: Arc<dyn NodeReports>,
    watch: Arc<dyn Watch>,
    schemas: Schemas,
    rates: Rates,
    recent_keys: retries::RecentKeys,
    unfinished_splits: split::UnfinishedSplits,
    early_lookups: publish::EarlyLookups,
    comparisons: publish::Comparisons,
    named_polls: receive::named::NamedPolls,
    partitions: partitions::Partitions,
    storage: StorageUsage,
    scans: Lane,
    /// The stream and the new position of each link batch that this node has committed.
    link_positions: broadcast::Sender<(u64, u64)>,
    /// Limits the open message streams.
    streams: Arc<Semaphore>,
}

impl MessagingState {
    pub(crate) fn new(
        auth: &Arc<AuthState>,
        metrics: &Arc<Metrics>,
        reports: &Arc<dyn NodeReports>,
        watch: &Arc<dyn Watch>,
    ) -> Arc<Self> {
        Arc::new(Self {
            auth: Arc::clone(auth),
            metrics: Arc::clone(metrics),
            reports: Arc::clone(reports),
            watch: Arc::clone(watch),
            schemas: Schemas::default(),
            named_polls: receive::named::NamedPolls::default(),
            rates: Rates::default(),
            recent_keys: retries::RecentKeys::default(),
            unfinished_splits: split::UnfinishedSplits::default(),
            early_lookups: publish::EarlyLookups::default(),
            comparisons: publish::Comparisons::default(),
            partitions: partitions::Partitions::default(),
            storage: StorageUsage::default(),
            scans: Lane::default(),
            link_positions: broadcast::Sender::new(256),
            streams: Arc::new(Semaphore::new(limit::STREAMS_MAX)),
        })
    }
}

impl<'a> Messaging<'a> {
    /// Updates the metric of changes.
    pub(crate) fn count_changes(self, changes: &Changes) {
        self.state.metrics.set_changes(changes);
    }

    /// Counts a publish or send against the account's quotas and the rate limit of its target. The
    /// first part of a split pays for all parts, so that no limit refuses a later one.
    fn charge_limits(
        self,
        (limited, per_second): (Limited, Option<u32>),
        options: Options,
        events: usize,
        bytes: usize,
    ) -> Result<(), ServiceError> {
        let rest = match options.split {
            None => split::Rest::default(),
            Some(SplitStep {
                rest: Some(rest), ..
            }) => rest,
            Some(_) => return Ok(()),
        };

        self.check_storage()?;
        self.context.take_bytes([bytes, rest.bytes].into_iter())?;
        self.state
            .rates
            .take(limited, per_second, events + rest.records)
    }

    fn auth(self) -> Auth<'a> {
        ServiceHandle::new(self.context, &self.state.auth)
    }
}
