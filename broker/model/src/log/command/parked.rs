//! Commands about parked events.

use serde::{Deserialize, Serialize};

use super::{Delivery, Park, RemoteTargets};
use crate::base::encoding;
use crate::base::id::{Revision, SubscriptionId};
use crate::messaging::decision::Decision;
use crate::messaging::state::Write;
use crate::messaging::timer::TimerId;

/// Delivers parked events of one subscription by a new plan, atomically. The proposal's payloads
/// are the changed forms, in event order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedriveParked {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// The revision of the catalog that the plans were made against.
    pub revision: Revision,
    /// The last revision that affects the plans.
    pub since: Revision,
    /// The plans' destinations in other groups.
    pub elsewhere: RemoteTargets,
    /// The events, by their sequence in the parked list.
    #[serde(with = "encoding::list")]
    pub events: Vec<Replanned>,
    /// The cursor step that the plans were made for, if the subscription's plugin is stateful.
    pub step: Option<u64>,
}

/// One stored event with a new plan. A delivery's payload 0 is the event as it is, 1 is the first
/// of its own `payloads`, and so on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replanned {
    /// Its sequence, in the parked list or the topic.
    pub sequence: u64,
    /// How many payloads of the proposal are this event's.
    pub payloads: u32,
    /// Where it goes; empty when the new plan drops it.
    #[serde(with = "encoding::list")]
    pub deliveries: Vec<Delivery>,
    /// Where it is parked again. An event that its own subscription parks again keeps its place,
    /// with the new reason.
    #[serde(with = "encoding::list")]
    pub parked: Vec<Park>,
    /// The new decisions of subscriptions, which its topic stores.
    pub decisions: Vec<Decision>,
    /// Its changes to the subscription's plugin state.
    pub writes: Vec<Write>,
    /// Its changes to the subscription's timers. Needs [`crate::Feature::Timers`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timers: Option<Box<TimerChanges>>,
}

/// The effect of a plan on timers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimerChanges {
    /// Set if the plan is that of a timer, which fires before the event [`Replanned::sequence`].
    /// Its payloads are then all its own, and are numbered from 0.
    pub fired: Option<TimerId>,
    /// The timers that the plugin set or cancelled.
    pub writes: Vec<Write>,
}

impl Replanned {
    /// The timer that fires with this plan.
    #[must_use]
    pub fn fired(&self) -> Option<&TimerId> {
        self.timers.as_ref()?.fired.as_ref()
    }

    /// The timers that the plugin set or cancelled.
    #[must_use]
    pub fn timer_writes(&self) -> &[Write] {
        self.timers.as_ref().map_or(&[], |timers| &timers.writes)
    }
}

/// Permanently drops parked events of one subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Discard {
    /// The subscription.
    pub subscription: SubscriptionId,
    /// The event's sequence in the parked list; `None` drops all of them.
    pub sequence: Option<u64>,
}
