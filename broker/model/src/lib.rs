//! The types that the broker's crates share: names, configuration, commands, outcomes and limits,
//! and the traits through which the crates call each other ([`ports`]).
//!
//! This crate has no IO, clock, randomness or async runtime. The rules of topics and queues are in
//! `millrace-machine`. Events, filters and JSON helpers are re-exported from `millrace-event`.
//!
//! Each folder uses only folders that stand above it in this table:
//!
//! | folder | contents |
//! |---|---|
//! | [`limit`] | every limit of the broker |
//! | [`base`] | names, ids, encodings, format versions, errors |
//! | [`admin`] | the cluster's layout, restores and holds |
//! | [`auth`] | users, policies, the audit log |
//! | [`messaging`] | receipts, dead letters, decisions, plugin state |
//! | [`jobs`] | cursors, redrives, the state of long jobs |
//! | [`config`] | the configuration of resources, and its validation |
//! | [`observe`] | stats, reports, alarms, findings, logs |
//! | [`rollout`] | trials, backtests, deployments, redos |
//! | [`catalog`] | the [`Catalog`] of all resources |
//! | [`log`] | commands, batches, outcomes, queries |
//! | [`scope`] | one account's view of the catalog |
//! | [`ports`] | the traits between the crates |

pub mod admin;
pub mod auth;
pub mod base;
pub mod catalog;
pub mod config;
pub mod jobs;
pub mod limit;
pub mod log;
pub mod messaging;
pub mod observe;
pub mod ports;
pub mod rollout;
pub mod scope;

pub use base::account::Account;
pub use base::advice::{Advice, CliCommand};
pub use base::fault::Fault;
pub use base::future::{BoxFuture, repolling};
pub use base::id::{
    DeduplicationKey, GroupId, KeyScope, Lane, PayloadRef, QueueId, Revision, SubscriptionId,
    TopicId,
};
pub use base::labels::Labels;
pub use base::name::Name;
pub use base::refusal::{EarlyRejection, Refusal, WhichQueue};
pub use base::version::{Feature, FormatVersion};
pub use catalog::{Catalog, Versioned};
pub use config::pipeline::Pipeline;
pub use config::plugin::PluginVersion;
pub use config::push::Push;
pub use config::queue::QueueConfig;
pub use config::subscription::SubscriptionConfig;
pub use config::topic::TopicConfig;
pub use event::{Data, Event};
pub use filter::Filter;
pub use log::batch::{Batch, Item, Proposal};
pub use log::command::Command;
pub use log::named::NamedConfig;
pub use log::outcome::Outcome;
pub use log::query::{Query, QueryResponse};
pub use messaging::decision::{Decision, Decisions};
pub use messaging::kind::{EntryMetadata, QueueKind};
pub use messaging::notification::Notification;
pub use messaging::origin::Origin;
pub use messaging::receipt::Receipt;
pub use messaging::stamp::Stamp;
pub use millrace_event::json::{decimal, depth, document, exact, whole};
pub use millrace_event::{event, filter, problem, time};
pub use ports::{ClusterAdmin, NodeReports, ReplicatedLog, Unavailable, router, tables, watch};
pub use problem::Problem;
pub use router::{Plan, PlanRequest, Router};
pub use tables::Tables;
pub use time::Timestamp;
pub use watch::Watch;
