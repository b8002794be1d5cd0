//! Commands about redos.

use serde::{Deserialize, Serialize};

use super::{RemoteTargets, Replanned};
use crate::base::encoding::{self, json_text};
use crate::base::id::{QueueId, Revision, SubscriptionId, TopicId};
use crate::config::pipeline::Pipeline;
use crate::jobs::cursor::BlockReason;
use crate::rollout::redo::Corrected;
use crate::rollout::redo::RedoMode;

/// Starts a redo. A subscription runs one at a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartRedo {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// Its topic.
    pub topic: TopicId,
    /// The plugins that are to decide, under their full names.
    #[serde(with = "json_text")]
    pub pipeline: Pipeline,
    /// The mode.
    pub mode: RedoMode,
    /// The first event.
    pub from: u64,
    /// The last event.
    pub to: u64,
}

/// Ends a redo. One that has ended stays as it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopRedo {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// Only the redo with this number.
    pub id: Option<u64>,
    /// Why it cannot continue; `None` if it is cancelled.
    pub failure: Option<BlockReason>,
}

/// Advances a redo: atomically replaces the deliveries of the next events and moves its position.
/// The proposal's payloads are the changed forms, in event order; a dry redo has none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redo {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// The number of the redo.
    pub id: u64,
    /// Its next event when the plans were made.
    pub next: u64,
    /// The last event that this step completes.
    pub upto: u64,
    /// The revision of the catalog that the plans were made against.
    pub revision: Revision,
    /// The last revision that affects the plans.
    pub since: Revision,
    /// The plans' destinations in other groups.
    pub elsewhere: RemoteTargets,
    /// The events that may be wrong, by their sequence in the topic. An event that the subscription
    /// would park counts as a plugin failure.
    #[serde(with = "encoding::list")]
    pub events: Vec<Replanned>,
    /// The sequences of the events whose wrong messages in other groups were retracted. The redo
    /// revisits all other events with such messages, because the topic must first mark them wrong.
    pub settled: Vec<u64>,
    /// The results of these messages.
    pub away: Vec<(QueueId, Corrected)>,
    /// Why the next event is blocked, if it was tried.
    pub obstacle: Option<BlockReason>,
    /// Set from [`Feature::DeliveryRecord`](crate::Feature) on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub details: Option<RedoDetails>,
}

/// The details that the node running a redo adds to a step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedoDetails {
    /// The digest of the plugin's configuration.
    pub config_digest: Option<String>,
    /// The wrong messages that were found waiting, ordered by event.
    pub located: Vec<MessageLocation>,
}

/// Where a wrong message waits. A dead letter, or one that was redriven or rewound, is not at the
/// place that its topic recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageLocation {
    /// The sequence of its event.
    pub event: u64,
    /// The queue, sequence and form that the topic recorded.
    pub recorded: (QueueId, u64, u64),
    /// The queue that has it.
    pub queue: QueueId,
    /// Its sequence there.
    pub sequence: u64,
}
