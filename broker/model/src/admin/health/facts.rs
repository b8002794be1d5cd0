//! The input of [`assess`](super::assess).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::divergence::Divergence;
use crate::GroupId;
use crate::time::Timestamp;

/// What a node reports about itself. Nodes exchange it as JSON, so fields can be added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Vitals {
    /// What keeps the whole node from working, if anything.
    pub phase: Phase,
    /// Its wall clock. A node of a release up to 0.5.0 reports none.
    pub time_of_day: Option<Timestamp>,
    /// What the voters' clocks say about its own.
    pub clock: ClockVerdict,
    /// Whether its disk refuses events.
    pub is_full: bool,
    /// The free space that its disk lacks.
    pub shortfall: Shortfall,
    /// The median latency of its recent syncs.
    pub sync_time: Duration,
    /// The duration of its latest syncs, if it has had any.
    pub last_sync: Option<Duration>,
    /// How long the current write has taken so far.
    pub writing_for: Duration,
    /// The members to which it has no connection, and for how long.
    pub unreached: BTreeMap<u64, Duration>,
    /// Those of the `unreached` members that send it requests, and for how long they have.
    pub callers: BTreeMap<u64, Duration>,
    /// The members with which it can exchange small packets, but no large ones.
    pub lossy_peers: BTreeSet<u64>,
    /// The age of its oldest connection to or from a member.
    pub connected_for: Duration,
    /// Whether it recently gave up a group in which it committed nothing.
    pub has_resigned: bool,
    /// The members that recently failed to take over a group from it.
    pub failed_transfers: BTreeSet<u64>,
    /// How often it has repaired damage since its start.
    pub repairs: u32,
    /// How many plugin instances a minute it drops for lack of memory.
    pub plugin_evictions: u64,
    /// Its replicas. A node of an older release lists none.
    pub replicas: BTreeMap<GroupId, ReplicaVitals>,
    /// Its replicas that differ from others, even if they have since left their groups.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub divergences: BTreeMap<GroupId, Divergence>,
}

/// What the voters' clocks say about that of one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClockVerdict {
    /// Too few voters have reported their clocks.
    #[default]
    Unknown,
    /// A majority agrees with it.
    Confirmed,
    /// A majority agrees on another time.
    Outvoted {
        /// How far the node's clock is ahead of that time; negative if it is behind.
        offset_ms: i64,
    },
    /// No majority agrees on any time.
    InDoubt {
        /// The difference between the earliest and the latest clock.
        spread_ms: u64,
    },
}

/// The time of a group on one of its replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupTime {
    /// The time that the replica would propose.
    pub now: Timestamp,
    /// How far that is ahead of real time; negative if it is behind.
    pub offset_ms: i64,
    /// The part of the offset that the group has not recorded, and so cannot allow for.
    pub unsynced_ms: i64,
}

/// The state of a node as a whole.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// It works.
    #[default]
    Serving,
    /// It is compiling plugins after its start.
    Loading,
    /// It is about to exit.
    Stopping,
    /// It runs on an older copy of its data, and takes no part in its groups.
    RolledBack,
}

/// The bytes that must be freed on a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shortfall {
    /// To absorb a burst of events.
    pub to_target: u64,
    /// To keep accepting events at all.
    pub to_minimum: u64,
}

/// What a node reports about one of its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicaVitals {
    /// The group's time, once the replica keeps it.
    pub time: Option<GroupTime>,
    /// Why it does not keep up with its leader.
    pub lapse: Option<ReplicaProblem>,
    /// The damage in files that it still needs.
    pub damage: Option<String>,
    /// Why the last attempt to repair that damage failed.
    pub repair_failure: Option<String>,
    /// Whether it has stopped at a bad log entry, or at damaged rows that it cannot restore.
    pub is_halted: bool,
}

/// Why a replica could not stand in for another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaProblem {
    /// Its leader does not reach it.
    NoAppends,
    /// It lacks so many entries, if that is known.
    Behind(Option<u64>),
}

/// What is known about a member of the cluster.
#[derive(Clone, Debug, Default)]
pub struct NodeFacts {
    /// Its peer address.
    pub address: String,
    /// Its latest report; `None` if it missed the last poll.
    pub vitals: Option<Vitals>,
    /// For how long it has missed polls.
    pub silent_for: Duration,
    /// How often it recently stopped responding, and then went on without a restart.
    pub gaps: usize,
    /// Whether it had trouble a short time ago.
    pub is_on_probation: bool,
}

/// What is known about a group.
#[derive(Clone, Debug, Default)]
pub struct GroupFacts {
    /// Its leader.
    pub leader: Option<u64>,
    /// The number of voters that it should have.
    pub wanted_voters: usize,
    /// The nodes that have a replica, or are about to get one.
    pub members: BTreeMap<u64, MemberFacts>,
}

/// A member of a group, as its leader sees it.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemberFacts {
    /// Whether it votes.
    pub role: Role,
    /// Whether it acknowledges heartbeats; `None` if the leader was not asked.
    pub is_heard: Option<bool>,
    /// The entries that it lacks; `None` while it awaits a snapshot, or the leader was not asked.
    pub lag: Option<u64>,
}

/// The part that a member has in its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// It votes.
    Voter,
    /// It will vote once it has the group's data.
    #[default]
    Learner,
    /// It follows group 0, and is not meant to vote.
    Observer,
}
