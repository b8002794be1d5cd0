//! The traits through which the crates call each other.
//!
//! | trait | caller | implementation |
//! |---|---|---|
//! | [`ReplicatedLog`], [`ClusterAdmin`], [`NodeReports`] | `service` | `cluster` |
//! | [`router::Router`] | `service` | `plugins/host` |
//! | [`watch::Watch`] | `service` | `watch` |
//! | [`tables::Tables`] | `machine` | `store` |
//!
//! This folder may use every other one.

mod admin;
mod log;
mod reports;
pub mod router;
mod status;
pub mod tables;
pub mod watch;

pub use admin::{ChangeError, ClusterAdmin, MemberChange, Pieces};
pub use log::{CatalogCopy, LeasedEvent, Relay, ReplicatedLog, Unavailable};
pub use reports::{ByNode, LocalPlugins, NodeReports};
pub use status::{ClusterStatus, GroupStatus, MemberStatus, NodeFormats};
