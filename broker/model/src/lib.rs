//! The types that the broker's crates share: names, configuration, commands, outcomes and limits,
//! and the traits through which the crates call each other ([`ports`]).
//!
//! This crate has no IO, clock, randomness or async runtime. The rules of topics and queues are in
//! `millrace-machine`. Events, filters and JSON helpers are re-exported from `millrace-event`.

pub mod access;
pub mod account;
pub mod alarm;
pub mod backtest;
pub mod batch;
pub mod board;
mod candidate;
pub mod catalog;
pub mod command;
pub mod config_digest;
pub mod cursor;
pub mod decision;
pub mod delivered;
pub mod deployment;
pub mod digest;
mod encoding;
pub mod fault;
pub mod finding;
mod future;
pub mod histogram;
pub mod id;
pub mod intake;
pub mod job;
pub mod kind;
pub mod labels;
pub mod layout;
pub mod letter;
pub mod limit;
pub mod link;
pub mod memory;
pub mod metric;
pub mod name;
pub mod notification;
pub mod outcome;
pub mod output;
pub mod partition;
pub mod pipeline;
pub mod plugin;
pub mod plugin_log;
pub mod ports;
pub mod push;
pub mod push_status;
pub mod query;
pub mod queue;
pub mod receipt;
pub mod recovery;
pub mod redo;
pub mod redrive;
pub mod refusal;
pub mod report;
pub mod row;
pub mod schedule;
pub mod score;
pub mod space;
mod stamp;
pub mod state;
pub mod subscription;
pub mod topic;
pub mod totals;
pub mod trace;
pub mod trail;
pub mod transaction;
pub mod trial;
pub mod user;
pub mod version;

pub use account::Account;
pub use batch::{Batch, Item, Proposal};
pub use catalog::{Catalog, Versioned};
pub use command::Command;
pub use decision::{Decision, Decisions};
pub use event::{Data, Event};
pub use fault::Fault;
pub use filter::Filter;
pub use future::BoxFuture;
pub use id::{
    DeduplicationKey, GroupId, KeyScope, Lane, PayloadRef, QueueId, Revision, SubscriptionId,
    TopicId,
};
pub use kind::{Marks, QueueKind};
pub use labels::Labels;
pub use millrace_event::json::{decimal, depth, document, exact, whole};
pub use millrace_event::{event, filter, problem, time};
pub use name::Name;
pub use notification::Notification;
pub use outcome::Outcome;
pub use pipeline::Pipeline;
pub use plugin::PluginVersion;
pub use ports::{ClusterAdmin, NodeReports, ReplicatedLog, Unavailable, router, tables, watch};
pub use problem::Problem;
pub use push::Push;
pub use query::{Answer, Query};
pub use queue::QueueConfig;
pub use receipt::Receipt;
pub use refusal::{Declined, Refusal, WhichQueue};
pub use router::{Plan, PlanRequest, Router};
pub use stamp::Stamp;
pub use subscription::SubscriptionConfig;
pub use tables::Tables;
pub use time::Timestamp;
pub use topic::TopicConfig;
pub use version::{Feature, FormatVersion};
pub use watch::Watch;
