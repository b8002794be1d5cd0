//! The timers of subscriptions. Each has a space of its own, like a state, whose index of expiries
//! gives the order of firing.

use millrace_model::messaging::state::Size;
use millrace_model::{SubscriptionId, Timestamp};
use serde::{Deserialize, Serialize};

use crate::keys;
use crate::records::{Record, Records};

/// The subscriptions that have set timers.
pub(crate) type Timers = Records<TimerSet>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TimerSet {
    pub(crate) size: Size,
    /// The latest due time of a timer that has fired. No event may be accepted before it.
    pub(crate) fired_at: Timestamp,
}

impl Record for TimerSet {
    type Id = SubscriptionId;
    const TAG: u8 = keys::TIMERS;
    const NAME: &str = "the timers of a subscription";

    fn violation(&self) -> Option<&'static str> {
        (self.size.space == 0).then_some("they have no space")
    }
}
