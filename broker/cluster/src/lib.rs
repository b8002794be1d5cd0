//! Consensus: every Raft group of this node, on openraft.
//!
//! One [`Cluster`] is the node's [`millrace_model::ReplicatedLog`]. A command goes to its group's
//! batcher, becomes part of one log entry, is made durable by the log and a majority, is applied in
//! the group's apply lane, and comes back as an outcome. Receivers wait here and cost nothing while
//! they wait; what falls due is proposed by the leader alone.
//!
//! What it is not: it decides nothing about queues and topics (that is `machine`) and nothing about
//! disks (that is `store`). No type of openraft leaves this crate.

mod apply;
mod arrivals;
mod backlog;
mod backup;
mod bad_entry;
mod balance;
mod batcher;
mod catalog;
mod change;
mod clock;
mod cluster;
mod codec;
mod confirmations;
mod controller;
mod exchange;
mod fence;
mod formation;
mod forward;
mod group;
mod hold;
mod hosting;
mod identity;
mod join;
mod leaders;
mod leadership;
mod log_store;
mod members;
mod membership;
mod metrics;
mod mirror;
mod mover;
mod node;
mod node_reports;
mod offline;
mod options;
mod outbox_relay;
mod peer;
mod peer_port;
mod piggyback;
mod platform;
mod position;
mod purge;
mod receiving;
mod reconcile;
mod relay;
mod relayed;
mod removed;
mod request;
mod reservation;
mod returns;
mod room;
mod route;
mod snapshot;
mod spill;
mod state_machine;
mod succession;
mod ticker;
mod topic_mover;
mod types;
mod version;
mod waiters;

pub use backup::{
    BackupError, BackupWriter, GroupBackup, Manifest, Restored, SalvageReport, SalvagedGroup,
    restore, salvage, verify,
};
pub use bad_entry::BadEntry;
pub use cluster::Cluster;
pub use identity::check_format;
pub use join::{Applicant, Enrolment, enrol, must_join};
pub use offline::{GroupReport, check, is_in_use};
pub use options::{ClusterOptions, JoinCredentials, SharedSettings};

#[cfg(test)]
mod tests;
