//! Commands about redos.

use serde::{Deserialize, Serialize};

use super::{Elsewhere, Replanned};
use crate::base::encoding::{self, json_text};
use crate::base::id::{QueueId, Revision, SubscriptionId, TopicId};
use crate::config::pipeline::Pipeline;
use crate::jobs::cursor::Obstacle;
use crate::rollout::redo::Corrected;
use crate::rollout::redo::RedoMode;

/// Begins a redo. One of a subscription runs at a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartRedo {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// Its topic.
    pub topic: TopicId,
    /// The plugins that are to decide, under their full names.
    #[serde(with = "json_text")]
    pub pipeline: Pipeline,
    /// What it does with what it finds.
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
    /// Why it cannot go on; `None` when somebody cancels it.
    pub failure: Option<Obstacle>,
}

/// Advances a redo: the new deliveries of the next events replace the old ones, atomically with the
/// new position of the redo. The changed forms are the proposal's payloads, those of one event
/// after those of the one before; a dry redo has none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redo {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// The number of the redo.
    pub id: u64,
    /// Its next event when the plans were made.
    pub next: u64,
    /// The last event that is done then.
    pub upto: u64,
    /// The revision of the catalog that the plans were made against.
    pub revision: Revision,
    /// The last revision that changed what the plans follow.
    pub since: Revision,
    /// What the plans name of other groups.
    pub elsewhere: Elsewhere,
    /// The events that may be wrong, by their sequence in the topic. One that the subscription
    /// would park is one that the plugin fails on.
    #[serde(with = "encoding::list")]
    pub events: Vec<Replanned>,
    /// Those of them whose wrong messages in other groups were taken back, by their sequence. The
    /// redo comes back to all others that have such messages: the topic has to know first that
    /// these are wrong.
    pub settled: Vec<u64>,
    /// The results of these messages.
    pub away: Vec<(QueueId, Corrected)>,
    /// Why the event behind them is not done yet, if it was tried.
    pub obstacle: Option<Obstacle>,
    /// Set from [`Feature::DeliveryRecord`](crate::Feature) on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub details: Option<RedoDetails>,
}

/// What the node that runs a redo adds to a step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedoDetails {
    /// The digest of the plugin's configuration.
    pub config_digest: Option<String>,
    /// The wrong messages that were found waiting, ordered by event.
    pub located: Vec<Located>,
}

/// Where a wrong message waits. A dead letter, or one that was redriven or rewound, is not at the
/// place that its topic recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Located {
    /// The sequence of its event.
    pub event: u64,
    /// The queue, sequence and form that the topic recorded.
    pub recorded: (QueueId, u64, u64),
    /// The queue that has it.
    pub queue: QueueId,
    /// Its sequence there.
    pub sequence: u64,
}
