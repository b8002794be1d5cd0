//! Commands about subscriptions that run over the events which their topic keeps.

use serde::{Deserialize, Serialize};

use super::{Elsewhere, Replanned};
use crate::base::encoding;
use crate::base::id::{Revision, SubscriptionId};
use crate::jobs::cursor::Obstacle;
use crate::messaging::state::Write;

/// Advances a subscription: the deliveries of the next events and the new position of the cursor
/// are one atomic change. The changed forms are the proposal's payloads, those of one event after
/// those of the one before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Advance {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// The step of the cursor that the plans were made for.
    pub step: u64,
    /// The last event that is done then.
    pub upto: u64,
    /// The revision of the catalog that the plans were made against.
    pub revision: Revision,
    /// The last revision that changed what the plans follow.
    pub since: Revision,
    /// What the plans name of other groups.
    pub elsewhere: Elsewhere,
    /// The events that go anywhere, by their sequence in the topic.
    #[serde(with = "encoding::list")]
    pub events: Vec<Replanned>,
    /// Why the event behind them is not done yet, if it was tried.
    pub obstacle: Option<Obstacle>,
}

/// Has a subscription go through a part of the past again, or pass over events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replay {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// The event to go on with.
    pub from: u64,
    /// The last event of the past; all that the subscription had done when `None`.
    pub to: Option<u64>,
    /// Whether the deliveries of the replay get new event ids.
    pub has_new_ids: bool,
}

/// Adds to the state that the next plugin of a subscription makes of the present one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Migrate {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// The step of the cursor that it was made for.
    pub step: u64,
    /// The last key that was handed over; `None` when there are no more.
    pub upto: Option<String>,
    /// What the plugin made of the keys up to there.
    pub writes: Vec<Write>,
}

/// Changes what the plugin of a subscription remembers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetState {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// Whether it forgets everything first.
    pub clears: bool,
    /// What changes.
    pub writes: Vec<Write>,
}
