//! Keeps a replica that returns to a node apart from the one that the node deleted.
//!
//! Both have the same node number, but the new one has lost the old one's log and votes. A member
//! that missed the removal could count it as the old voter, and win an election without committed
//! entries.

use serde::{Deserialize, Serialize};

use crate::raft::codec;
use crate::raft::types::Position;

/// A committed log position at which this node was not a member of the group. A log that reaches
/// it contains the removal, so its owner cannot mean the old replica. The default blocks nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Fence {
    term: u64,
    index: u64,
}

impl Fence {
    pub(crate) fn at(position: &Position) -> Self {
        let id = codec::to_log(position);
        Self {
            term: id.term,
            index: id.index,
        }
    }

    /// Whether a log that ends at `last` contains the removal.
    pub(crate) fn is_reached_by(self, last: Option<&Position>) -> bool {
        last.map(Self::at).unwrap_or_default() >= self
    }

    /// Whether the leader of `term` knows of the removal.
    pub(crate) fn admits_leader(self, term: u64) -> bool {
        term >= self.term
    }
}

/// The durable record that this node has deleted a replica, or has begun to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Dropped {
    pub(crate) fence: Fence,
    /// Whether the group's data on this node belongs to a new replica.
    pub(crate) has_returned: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::position;

    #[test]
    fn only_logs_and_leaders_that_know_of_the_removal_pass() {
        let fence = Fence::at(&position(3, 10));
        let logs = [(2, 99), (3, 9), (3, 10), (4, 11)];
        assert_eq!(
            logs.map(|(term, index)| fence.is_reached_by(Some(&position(term, index)))),
            [false, false, true, true]
        );
        assert_eq!([2, 3].map(|term| fence.admits_leader(term)), [false, true]);
        assert!(!fence.is_reached_by(None) && Fence::default().is_reached_by(None));
    }
}
