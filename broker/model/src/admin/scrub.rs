//! Scrubs, which remove deleted bytes from the files of the nodes: the setting, the orders, and what
//! each node has achieved. Group 0 stores all of it, so it is known for a node that is down too.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::health::{Condition, Health};
use crate::time::Timestamp;

/// The values of [`Deadline::seconds`]: up to a year.
pub const DEADLINE_SECONDS: RangeInclusive<u64> = 10..=365 * 86_400;

/// How long a node has the turn to copy, unless it renews it.
pub const TURN_MS: u64 = 30_000;

/// The scrubs of a cluster. Needs [`crate::Feature::Scrubs`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scrubs {
    /// Set while scrubs repeat.
    pub deadline: Option<Deadline>,
    /// The last scrub that was ordered, unless it was cancelled.
    pub cut: Option<Cut>,
    /// The number of scrubs that were ever ordered.
    pub cut_count: u64,
    /// The one node that may copy.
    pub turn: Option<Turn>,
    /// What the nodes have reported.
    pub nodes: BTreeMap<u64, NodeRecord>,
}

/// The longest time that deleted bytes may stay on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deadline {
    /// That time.
    pub seconds: u64,
    /// When it was set. No node is overdue before it has passed once.
    pub since: Timestamp,
}

/// The order to remove everything that was deleted before some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Cut {
    /// Counts from 1.
    pub number: u64,
    /// That time, as a time of day.
    pub at: Timestamp,
    /// When nodes begin to copy. Events that are deleted by then need no copy.
    pub copy_at: Timestamp,
}

/// A node's permission to copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Turn {
    /// The node.
    pub node: u64,
    /// When it ends, in the time of group 0.
    pub until: Timestamp,
}

/// What a node has reported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// Identifies the data directory, since a replaced node keeps its number.
    pub incarnation: String,
    /// The last cut that holds for all its files.
    pub clean: Option<Cut>,
    /// The version of the layout that last gave it another replica.
    pub assigned_at: u64,
    /// What keeps its scrub from going on.
    pub obstacle: Option<String>,
}

/// A change of [`Scrubs`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScrubCommand {
    /// Orders a scrub that copies at once.
    Start {
        /// The time of day.
        at: Timestamp,
    },
    /// Makes scrubs repeat.
    SetDeadline(Deadline),
    /// Removes the deadline, and cancels the scrub in progress.
    Stop,
    /// Orders the next of the repeated scrubs, if it is due.
    Repeat {
        /// The time of day.
        at: Timestamp,
    },
    /// Records a node's obstacle, and takes, renews or returns its turn. Refused if it wants the
    /// turn of another node.
    Report {
        /// The node.
        node: u64,
        /// Its data directory.
        incarnation: String,
        /// What keeps it from going on.
        obstacle: Option<String>,
        /// Whether it wants to copy.
        wants_turn: bool,
    },
    /// Records that a node has carried out a cut, unless it has got another replica meanwhile.
    Finish {
        /// The node.
        node: u64,
        /// Its data directory.
        incarnation: String,
        /// The cut.
        cut: Cut,
        /// The version of the layout when it began.
        layout_version: u64,
        /// The members of the cluster. The records of former members are dropped.
        members: BTreeSet<u64>,
    },
}

/// What a node is doing about the last cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, utoipa::ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ScrubState {
    /// It has nothing to do.
    Idle,
    /// It waits for the time to copy, or for its turn.
    Waiting,
    /// It is replacing its files.
    Copying,
    /// An obstacle keeps it from going on.
    Blocked,
    /// It does not respond.
    Down,
}

/// The state of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeScrub {
    /// What it is doing.
    pub state: ScrubState,
    /// None of its files has bytes that were deleted before this time.
    pub clean_as_of: Option<Timestamp>,
    /// Whether it has missed the deadline.
    pub is_overdue: bool,
    /// Why it is blocked.
    pub obstacle: Option<String>,
}

impl Deadline {
    /// The same time in milliseconds.
    #[must_use]
    pub fn ms(self) -> u64 {
        self.seconds.saturating_mul(1_000)
    }
}

impl Scrubs {
    /// Whether the deadline calls for another cut. Cuts are half of it apart, which leaves a quarter
    /// to wait and a quarter to copy.
    #[must_use]
    pub fn is_cut_due(&self, now: Timestamp) -> bool {
        let Some(deadline) = self.deadline else {
            return false;
        };
        // A cut in the future was made by a wrong clock.
        self.cut
            .is_none_or(|cut| now.0.abs_diff(cut.at.0) >= deadline.ms() / 2)
    }

    /// The record of a node, unless it is about an earlier data directory.
    #[must_use]
    pub fn record(&self, node: u64, incarnation: &str) -> Option<&NodeRecord> {
        let record = self.nodes.get(&node)?;
        (record.incarnation == incarnation).then_some(record)
    }

    /// The cut that a node has yet to carry out.
    #[must_use]
    pub fn pending_cut(&self, node: u64, incarnation: &str) -> Option<Cut> {
        let clean = self
            .record(node, incarnation)
            .and_then(|record| record.clean);
        self.cut.filter(|cut| Some(*cut) > clean)
    }

    /// Whether `node` may take the turn, at the time `now` of group 0.
    #[must_use]
    pub fn is_turn_free(&self, node: u64, now: Timestamp) -> bool {
        self.turn
            .is_none_or(|turn| turn.node == node || turn.until <= now)
    }

    /// The state of a member, at the time of day `now`.
    #[must_use]
    pub fn of_node(
        &self,
        node: u64,
        incarnation: &str,
        health: &Health,
        now: Timestamp,
    ) -> NodeScrub {
        let mut record = self.record(node, incarnation).cloned().unwrap_or_default();
        if health.node(node).has(Condition::RolledBack) {
            record.clean = None;
            record.obstacle = Some("its data directory is an older copy".to_owned());
        }

        let state = if health.node(node).has(Condition::Silent) {
            ScrubState::Down
        } else if record.obstacle.is_some() {
            ScrubState::Blocked
        } else if self.pending_cut(node, incarnation).is_none() {
            ScrubState::Idle
        } else if self.turn.is_some_and(|turn| turn.node == node) {
            ScrubState::Copying
        } else {
            ScrubState::Waiting
        };

        let clean_as_of = record.clean.map(|cut| cut.at);
        let is_overdue = self.deadline.is_some_and(|deadline| {
            let counted_from = clean_as_of.unwrap_or_default().max(deadline.since);
            now.since(counted_from) > deadline.ms()
        });
        NodeScrub {
            state,
            clean_as_of,
            is_overdue,
            obstacle: record.obstacle,
        }
    }
}

impl NodeScrub {
    /// Says why `node` is not clean yet, for an alarm.
    #[must_use]
    pub fn describe_delay(&self, node: u64) -> String {
        match (self.state, &self.obstacle) {
            (ScrubState::Down, _) => format!("node {node} is down"),
            (_, Some(obstacle)) => format!("node {node} is blocked: {obstacle}"),
            (ScrubState::Copying, _) => format!("node {node} is still copying"),
            (ScrubState::Waiting, _) => format!("node {node} waits for its turn to copy"),
            _ => format!("node {node} waits for the next scrub"),
        }
    }
}
