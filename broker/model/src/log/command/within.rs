//! Applies the limits of queues in other groups to a command.

use serde::{Deserialize, Serialize};

use super::Command;
use crate::base::id::QueueId;
use crate::messaging::intake::FreeCapacity;

/// Runs a command that delivers to queues of other groups, as if their vacancies were known here.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WithRemoteQueues {
    /// The queues or partitions with their names, as their own groups have just reported them.
    pub vacancies: Vec<(QueueId, String, FreeCapacity)>,
    /// The command. The outcome is its outcome.
    pub command: Box<Command>,
}
