//! Consensus: every Raft group of this node, on openraft.
//!
//! One [`Cluster`] is the node's [`millrace_model::ReplicatedLog`]. A command goes to its group's
//! batcher, becomes part of one log entry, is made durable by the log and a majority, is applied in
//! the group's apply lane, and comes back as an outcome. Receivers wait here and cost nothing while
//! they wait; what falls due is proposed by the leader alone.
//!
//! What it is not: it decides nothing about queues and topics (that is `machine`) and nothing about
//! disks (that is `store`). No type of openraft leaves this crate.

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
