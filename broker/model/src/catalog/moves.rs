//! Requests to move topics and queues, for the decision that starts every move.

use super::Movable;
use crate::base::id::GroupId;

/// Who wants a move. That decides which objections count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveCause {
    /// An operator, who accepts that consumers wait.
    Operator,
    /// A request that needs its resources in one group, and can be refused.
    Request,
    /// Transactions or queue limits that are in force already.
    Ties,
    /// The controller, for load or to empty a group.
    Placement,
}

/// Resources that are to be in one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveRequest {
    /// The resources, by their full names.
    pub resources: Vec<Movable>,
    /// The group; `None` for the one of theirs to which the least must be copied.
    pub to: Option<GroupId>,
    /// Who asks.
    pub cause: MoveCause,
}
