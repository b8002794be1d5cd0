//! A queue's stored settings, and the rules that the machine derives from them.

use millrace_model::admin::recovery::Recovery;
use millrace_model::admin::time_sync::TimeSync;
use millrace_model::base::row;
use millrace_model::config::queue::Overflow;
use millrace_model::messaging::partition::Partition;
use millrace_model::messaging::transaction::Transactions;
use millrace_model::{
    Fault, Feature, FormatVersion, Name, QueueConfig, QueueId, QueueKind, Tables,
};
use serde::{Deserialize, Serialize};

use crate::group::{GroupState, recovery};

/// The receive whose nack starts the default backoff. Most dead-letter limits are lower.
const BACKOFF_FROM_RECEIVE: u32 = 5;
const BACKOFF_FIRST_MS: u64 = 1_000;
/// Short, so that messages return soon after an outage of the consumer's dependencies.
const BACKOFF_MAX_MS: u64 = 60_000;

/// The configuration row of a queue: JSON, so that configuration stays extensible.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) name: Name,
    pub(crate) config: QueueConfig,
    pub(crate) dead_letter: Option<QueueId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) partition: Option<Box<Partition>>,
}

impl Settings {
    pub(crate) fn decode(value: &[u8]) -> Result<Self, Fault> {
        row::decode_json("a queue's configuration", value)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        row::encode_json(self)
    }
}

/// The state of a group on which the rules of all its queues depend.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Conditions {
    pub(crate) format: FormatVersion,
    pub(crate) recovery: Recovery,
    pub(crate) sync: TimeSync,
}

impl Conditions {
    pub(crate) fn open(tables: &dyn Tables, format: FormatVersion) -> Result<Self, Fault> {
        let recovery = recovery::open(tables)?.at(format);
        let sync = GroupState::open(tables)?.sync;
        Ok(Self {
            format,
            recovery,
            sync,
        })
    }
}

/// [`Settings`] in the units of the machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rules {
    /// The format that the group has adopted, which selects among versions of a rule.
    pub(crate) format: FormatVersion,
    /// Whether nothing expires, because the cluster is on hold.
    pub(crate) is_held: bool,
    /// Converts the times that events name into the group's time.
    pub(crate) sync: TimeSync,
    /// See [`Recovery::first_transaction`].
    pub(crate) first_transaction: u64,
    pub(crate) name: Name,
    pub(crate) kind: QueueKind,
    pub(crate) visibility_ms: u64,
    pub(crate) delay_ms: u64,
    pub(crate) retention_ms: Option<u64>,
    pub(crate) entries_max: Option<u64>,
    pub(crate) bytes_max: Option<u64>,
    /// Whether a full queue drops its oldest entries instead of refusing new ones.
    pub(crate) drops_oldest: bool,
    /// Whether a full queue passes new deliveries to its dead-letter queue.
    pub(crate) overflows: bool,
    /// The lifetime of an entry that has no expiry time of its own.
    pub(crate) ttl_ms: Option<u64>,
    pub(crate) retry_ms: Vec<u64>,
    pub(crate) is_pushed: bool,
    /// The configured limit on leases; 0 while the queue is paused.
    pub(crate) leased_max: Option<u32>,
    /// The limit on the leases of each key of a fair queue.
    pub(crate) key_leased_max: Option<u32>,
    /// Whether the queue is deleted when it is idle.
    pub(crate) is_temporary: bool,
    pub(crate) dead_letter: Option<DeadLetterRule>,
    pub(crate) transactions: Option<Transactions>,
    /// How long acked entries are kept, counted from their acceptance.
    pub(crate) rewind_ms: u64,
    pub(crate) has_history: bool,
    pub(crate) partition: Option<Box<Partition>>,
}

/// When entries become dead letters, and their target queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DeadLetterRule {
    pub(crate) queue: QueueId,
    pub(crate) receives_max: u32,
    /// Whether expired entries are moved as well.
    pub(crate) takes_expired: bool,
}

impl Rules {
    pub(crate) fn set_conditions(&mut self, conditions: Conditions) {
        self.format = conditions.format;
        self.is_held = conditions.recovery.is_held();
        self.sync = conditions.sync;
        self.first_transaction = conditions.recovery.first_transaction();
    }

    pub(crate) fn records_exits(&self) -> bool {
        self.has_history && self.format.has(Feature::History)
    }

    pub(crate) fn is_fifo(&self) -> bool {
        self.kind == QueueKind::Fifo
    }

    /// Whether spending all first attempts at once brings no dead letter any closer. Keys take
    /// turns, so there the first attempts are all that holds the second ones back.
    pub(crate) fn can_spare_attempt(&self) -> bool {
        let has_keys = matches!(self.kind, QueueKind::Fifo | QueueKind::Fair);
        let attempts_min = if has_keys { 3 } else { 2 };
        let dead_letter = self.dead_letter.map(|rule| rule.receives_max);
        let queries = self.transactions.map(|rule| rule.max_queries);
        dead_letter
            .or(queries)
            .is_none_or(|max| max >= attempts_min)
    }

    pub(crate) fn dead_letters_expired(&self) -> bool {
        self.dead_letter.is_some_and(|rule| rule.takes_expired)
    }

    /// Whether entries that keep failing let others pass. A push queue's sender rotates them
    /// itself.
    pub(crate) fn reorders_failing(&self) -> bool {
        self.format.has(Feature::FailingMessages) && !self.is_fifo() && !self.is_pushed
    }

    /// Returns the backoff for a nack without a delay, unless the queue has `retry_seconds`.
    pub(crate) fn backoff_ms(&self, receive_count: u32) -> Option<u64> {
        if !self.retry_ms.is_empty() || !self.format.has(Feature::FailingMessages) {
            return None;
        }
        let doublings = receive_count.checked_sub(BACKOFF_FROM_RECEIVE)?;
        let ms = BACKOFF_FIRST_MS.saturating_mul(2_u64.saturating_pow(doublings));
        Some(ms.min(BACKOFF_MAX_MS))
    }

    /// Returns the configured retry delay after `receive_count` receives.
    pub(crate) fn retry_delay_ms(&self, receive_count: u32) -> u64 {
        let index = (receive_count as usize).saturating_sub(1);
        let delay = self.retry_ms.get(index).or(self.retry_ms.last());
        delay.copied().unwrap_or(0)
    }

    pub(crate) fn new(settings: &Settings, conditions: Conditions) -> Self {
        let ms = |seconds: u64| seconds.saturating_mul(1_000);
        let config = &settings.config;
        let partitions = settings
            .partition
            .as_ref()
            .map_or(1, |partition| partition.count());
        let per_partition = |limit: u64| limit.div_ceil(partitions.into());
        let dead_letter = config.dead_letter.as_ref().zip(settings.dead_letter);

        Self {
            format: conditions.format,
            is_held: conditions.recovery.is_held(),
            sync: conditions.sync,
            first_transaction: conditions.recovery.first_transaction(),
            name: settings.name.clone(),
            transactions: config.transactions,
            rewind_ms: ms(config.rewind_seconds),
            has_history: config.history,
            kind: config.kind,
            visibility_ms: ms(u64::from(config.visibility_seconds)),
            delay_ms: ms(config.delay_seconds),
            retention_ms: config.retention_seconds.map(ms),
            partition: settings.partition.clone(),
            entries_max: config.max_entries.map(per_partition),
            bytes_max: config.max_bytes.map(per_partition),
            drops_oldest: config.overflow == Overflow::DropOldest,
            overflows: config.overflow == Overflow::DeadLetter && dead_letter.is_some(),
            ttl_ms: config.ttl_seconds.map(ms),
            is_temporary: config.idle_seconds.is_some(),
            retry_ms: config.retry_seconds.iter().copied().map(ms).collect(),
            is_pushed: config.push.is_some(),
            leased_max: if config.paused {
                Some(0)
            } else {
                config.max_leased
            },
            key_leased_max: config.max_leased_per_key,
            dead_letter: dead_letter.map(|(config, queue)| DeadLetterRule {
                queue,
                receives_max: config.max_receives,
                takes_expired: config.expired,
            }),
        }
    }
}
