//! The harness of the tests of the whole: a real `millrace serve` process on a free port or a
//! cluster of them, a client for it, raw HTTP for what no client would send, network namespaces and
//! small file systems whose faults can be chosen, and the checker of a run's history.
//!
//! It knows the broker by its public contract alone and links none of its rooms.
#![allow(
    clippy::panic,
    clippy::unwrap_used,
    reason = "a harness fails its test by panicking"
)]

mod binary;
mod broker;
mod certificates;
mod cgroup;
mod cli;
mod client;
mod closed;
mod cluster;
mod endpoint;
mod environment;
pub mod faketime;
mod history;
mod hosts;
mod intercept;
mod line;
mod load;
mod machine;
mod mail_server;
mod memory;
mod mount;
pub mod raw;
mod rot;
pub mod scene;
mod script;
mod shuffle;
mod slow_syncs;
mod terminal;
mod text;
mod wait;
mod watch;

pub use binary::{millrace, repository};
pub use broker::{Broker, Groups};
pub use certificates::Certificates;
pub use cgroup::MemoryLimit;
pub use cli::{Cli, Finished, cli};
pub use client::{Client, TestResponse};
pub use closed::closed_address;
pub use cluster::{Cluster, GroupView, Setting};
pub use endpoint::{Endpoint, Posted};
pub use environment::{IDEAL_DISK, command};
pub use history::{Fact, Figures, History, Outcome, Violation};
pub use hosts::Hosts;
pub use line::Line;
pub use load::{Load, Stall, counter};
pub use machine::{HostLoadMonitor, parts as machine_parts};
pub use mail_server::{Mail, MailServer};
pub use memory::fast_temp_dir;
pub use mount::{LoopDisk, SlowDisk, TmpDisk};
pub use rot::{flip_bit, flip_bits_in_rows, flip_journal_bit};
pub use script::{Session, differences};
pub use slow_syncs::SlowSyncs;
pub use terminal::Terminal;
pub use text::{assert_contains, assert_contains_all};
pub use wait::{Wait, awaited, eventually};
pub use watch::Watch;
