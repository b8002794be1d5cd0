//! Commands for subscriptions that process their topic's retained events.

use serde::{Deserialize, Serialize};

use super::{RemoteTargets, Replanned};
use crate::base::encoding;
use crate::base::id::{Revision, SubscriptionId};
use crate::jobs::cursor::BlockReason;
use crate::messaging::state::{ImportPart, Write};

/// Advances a subscription: delivers the next events and moves the cursor atomically. The
/// proposal's payloads are the changed forms, in event order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Advance {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// The step of the cursor that the plans were made for.
    pub step: u64,
    /// The last event that this step completes.
    pub upto: u64,
    /// The revision of the catalog that the plans were made against.
    pub revision: Revision,
    /// The last revision that affects the plans.
    pub since: Revision,
    /// The plans' destinations in other groups.
    pub elsewhere: RemoteTargets,
    /// The events that have a destination, by their sequence in the topic, and the timers that fire
    /// between them.
    #[serde(with = "encoding::list")]
    pub events: Vec<Replanned>,
    /// Why the next event is blocked, if it was tried.
    pub obstacle: Option<BlockReason>,
}

/// Makes a subscription reprocess a range of past events, or skip events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replay {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// The event to continue with.
    pub from: u64,
    /// The last event to replay; `None` for all that the subscription had processed.
    pub to: Option<u64>,
    /// Whether the deliveries of the replay get new event ids.
    pub has_new_ids: bool,
}

/// Adds to the state that a subscription's next plugin builds from the current state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Migrate {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// The step of the cursor that it was made for.
    pub step: u64,
    /// The last key that was handed over; `None` when there are no more.
    pub upto: Option<String>,
    /// The writes that the plugin produced for the keys up to `upto`.
    pub writes: Vec<Write>,
}

/// Changes the plugin state of a subscription.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetState {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// Whether to clear the state and the timers first.
    pub clears: bool,
    /// The changes.
    pub writes: Vec<Write>,
    /// Timers to set or cancel. Needs [`crate::Feature::Timers`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub timers: Vec<Write>,
}

/// Adds a part to an import of a plugin's state. The last part replaces the state and the timers
/// with those of all parts. Needs [`crate::Feature::StagedImports`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageState {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// The place of this part.
    pub part: ImportPart,
    /// Whether a state that is not empty may be replaced.
    pub clears: bool,
    /// The values.
    pub writes: Vec<Write>,
    /// The timers.
    pub timers: Vec<Write>,
}
