//! Requests to move topics and queues between groups. Every move starts with one.

use super::Movable;
use crate::base::id::GroupId;

/// The reason for a move, which determines the objections that can block it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveCause {
    /// An operator, who accepts that consumers wait.
    Operator,
    /// A request that needs its resources in one group, and can be refused.
    Request,
    /// Transactions or queue limits that are already in effect.
    Ties,
    /// The controller, for load or to empty a group.
    Placement,
}

/// A request to place resources in one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveRequest {
    /// The resources, by their full names.
    pub resources: Vec<Movable>,
    /// The target; `None` selects the one of their groups that requires the least copying.
    pub to: Option<GroupId>,
    /// The reason for the move.
    pub cause: MoveCause,
}
