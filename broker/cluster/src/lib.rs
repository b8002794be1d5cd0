//! Consensus: all Raft groups of this node, built on openraft.
//!
//! [`Cluster`] implements [`millrace_model::ReplicatedLog`]. A group's batcher puts each command
//! into a log entry. Once a majority has stored the entry, the group's apply lane applies it and
//! returns the outcome. Waiting receivers cost nothing, and only the leader proposes timed work.
//!
//! Each folder uses only `options` and the folders above it in this table:
//!
//! | folder | purpose |
//! |---|---|
//! | `platform` | time, randomness and blocking threads, real or simulated |
//! | `waiting` | receivers that wait for messages; commands that wait for a batch |
//! | `raft` | openraft adapters: types, log, state machine, snapshots, leadership |
//! | `membership` | the node's identity, members, format versions, the handshake |
//! | `peer` | connections and Raft messages to other nodes |
//! | `group` | one replica: batching, membership changes, log purges |
//! | `routing` | the leader of each group; forwarded requests and commands |
//! | `node` | all groups of this node; runs each request at the group's leader |
//! | `admin` | cluster formation, members, the format version, the hold |
//! | `observe` | metrics, stats and node reports |
//! | `transfer` | deliveries between groups; queue and topic moves |
//! | `backup` | backup, restore, salvage, the offline check |
//! | `hosting` | starts and deletes replicas, and runs their background tasks |
//! | `placement` | assigns replicas and leaders to nodes; admits new nodes |
//! | `cluster` | [`Cluster`], and the port that serves other nodes |
//!
//! The rules of queues and topics are in `millrace-machine`, and storage is in `millrace-store`. No
//! openraft type leaves this crate.

// The nested futures of a membership change exceed the default depth in optimized builds.
#![recursion_limit = "256"]

mod admin;
mod backup;
mod cluster;
mod group;
mod hosting;
mod membership;
mod node;
mod observe;
mod options;
mod peer;
mod placement;
mod platform;
mod raft;
mod routing;
mod transfer;
mod waiting;

pub use backup::offline::{GroupReport, check, is_in_use};
pub use backup::{
    BackupError, BackupWriter, GroupBackup, Manifest, Restored, SalvageReport, SalvagedGroup,
    restore, salvage, verify,
};
pub use cluster::Cluster;
pub use membership::identity::check_format;
pub use options::{ClusterOptions, JoinCredentials, SharedSettings};
pub use placement::join::{Applicant, Enrolment, enrol, must_join};
pub use raft::bad_entry::BadEntry;

#[cfg(test)]
mod tests;
