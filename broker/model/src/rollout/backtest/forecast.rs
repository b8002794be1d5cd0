//! The part of a backtest's report that predicts a redo.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What a redo of the same events with the candidate version would do now. It compares with what
/// was delivered, which an earlier version or an earlier redo may have decided.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RedoForecast {
    /// Events whose outcome would change.
    pub changed: u64,
    /// Events that would leave the parked list.
    pub unparked: u64,
    /// Events on which the candidate fails; they would be left unchanged.
    pub failed: u64,
    /// Events that would be left unchanged because they are routed to a topic or have more than
    /// 1,000 deliveries.
    pub passed_over: u64,
    /// Messages by the name of their queue.
    pub queues: BTreeMap<String, QueueForecast>,
}

/// The effect that a redo would have on one queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct QueueForecast {
    /// Incorrect messages that are still waiting and would be retracted.
    pub recalled: u64,
    /// Incorrect messages that a consumer has already received.
    pub consumed: u64,
    /// Missing messages that would be sent.
    pub sent: u64,
}
