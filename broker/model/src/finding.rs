//! What there is to say of a queue: why it grows, or why nothing leaves it.

use serde::Serialize;
use utoipa::ToSchema;

/// A finding of a diagnosis.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub struct Finding {
    /// The code of the finding.
    pub code: Cause,
    /// The severity of the finding.
    pub severity: Severity,
    /// A short description.
    pub text: String,
    /// The measurements that support the finding.
    pub evidence: Evidence,
    /// The recommended action; absent if none is needed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fix: Option<String>,
}

/// The possible findings, in the order in which a diagnosis lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The group of the queue has no leader.
    NoLeader,
    /// All pushes to the queue's endpoint fail.
    PushFails,
    /// The queue rejects new events.
    Full,
    /// Each new event deletes the oldest message.
    DropsOldest,
    /// Messages are ready, but no consumer is receiving.
    NoReceivers,
    /// The limit of leased messages is reached.
    LeasedLimit,
    /// Pushing is paused.
    PushPaused,
    /// A subscription that delivers to the queue is blocked or throttled.
    FeedStalled,
    /// The queue holds dead letters from other queues.
    DeadLetters,
    /// The endpoint accepts some pushes, but many need retries.
    PushRetries,
    /// Many messages are redelivered repeatedly.
    LeasesEndTooSoon,
    /// One message is redelivered repeatedly.
    Poison,
    /// Messages become dead letters.
    DeadLettersGrow,
    /// Messages arrive faster than they are acked.
    ReceiversSlower,
    /// A subscription delivers much more than before.
    FeedJumped,
    /// The queue is nearly full.
    NearlyFull,
    /// The queue is moving to another group.
    Moving,
    /// No message is ready yet.
    AllDelayed,
    /// The queue is growing, and the cause is not known yet.
    Grows,
    /// The queue is draining.
    Drains,
    /// The queue has no messages.
    Empty,
    /// The queue's size is stable.
    Steady,
}

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Messages are lost or stuck.
    Bad,
    /// Needs attention.
    Warn,
    /// Informational.
    Info,
    /// Healthy.
    Good,
}

/// The measurements that support a finding.
#[derive(Clone, Debug, Default, PartialEq, Serialize, ToSchema)]
pub struct Evidence {
    /// Number of affected messages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub messages: Option<u64>,
    /// Duration, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seconds: Option<u64>,
    /// Growth of the queue in messages per second; negative if it shrinks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub per_second: Option<f64>,
    /// A share, from 0 to 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ratio: Option<f64>,
    /// The status or connection error of the last push.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// The queues, topics, subscriptions or groups involved.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub names: Vec<String>,
}
