//! What a whole change does to retained events.

use serde::Serialize;
use utoipa::ToSchema;

use crate::base::unknown::Unknowns;
use crate::observe::printout::Printed;
use crate::time::Timestamp;

/// The outcomes of retained events under the old and the new routing.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
pub struct ChangeImpact {
    /// The events that were compared.
    pub events: u64,
    /// Those that reach a member of the change.
    pub reached: u64,
    /// Those that were added to the sample for their rare type. No percentage includes them.
    pub rare: u64,
    /// Those whose outcome differs.
    pub changed: u64,
    /// When the oldest was accepted.
    #[serde(with = "crate::time::text::optional")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = DateTime)]
    pub since: Option<Timestamp>,
    /// The final queues that the change can affect.
    pub queues: Vec<QueueImpact>,
    /// The subscriptions that fail on accepted events.
    pub failing: Vec<ImpactCount>,
    /// The topics that refuse events.
    pub refused: Vec<ImpactCount>,
    /// The events that reached a queue, and now reach none, without a failure or refusal.
    pub nowhere: u64,
    /// The paths that gain or lose messages.
    pub paths: Vec<PathImpact>,
    /// What the figures leave out.
    pub unknown: Unknowns,
    /// What the new side of the members has printed, for those whose topic the caller may peek.
    #[serde(skip_serializing_if = "Printed::is_empty")]
    #[schema(required = false)]
    pub printed: Printed,
}

/// The messages that the compared events put into one queue.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
pub struct QueueImpact {
    /// The queue.
    pub queue: String,
    /// Under the old routing.
    pub before: u64,
    /// Under the new routing.
    pub after: u64,
    /// Only under the new routing.
    pub gained: u64,
    /// Only under the old routing.
    pub lost: u64,
    /// Under both, with another content or delay.
    pub edited: u64,
}

/// The failures at a subscription, or the refusals at a topic.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
pub struct ImpactCount {
    /// `TOPIC/SUBSCRIPTION`, or the topic.
    pub name: String,
    /// Under the old routing.
    pub before: u64,
    /// Under the new routing.
    pub after: u64,
}

/// The messages that one subscription sends to one destination.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct PathImpact {
    /// `TOPIC/SUBSCRIPTION`.
    pub subscription: String,
    /// The queue or topic.
    pub to: String,
    /// Only under the new routing.
    pub gained: u64,
    /// Only under the old routing.
    pub lost: u64,
}
