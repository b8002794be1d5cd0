//! HTTP: reads requests, calls the service, writes answers.
//!
//! A request goes `serve` (connections) → `request` (id, admission, panics, counts) → `paths` and
//! `routes` (one line a route) → a handler. The handler reads with `body`, `json` and `intake`,
//! calls one verb of [`millrace_service::Service`], and writes what comes of it. All that says "no"
//! is a `problem::Failure`, whose status follows from its code (`problem/codes.rs`).
//!
//! Nothing is decided here: what can be asked is in `millrace-service`, the rules are in
//! `millrace-machine`.

mod accept;
mod acceptor;
mod account;
mod alarm;
mod backtest;
mod backup;
mod body;
mod call;
mod certificate;
mod collaborator;
mod config;
mod connection;
mod console;
mod cookie;
mod cursor;
mod deployment;
mod docs;
mod dry_run;
mod encoding;
mod etag;
mod events;
mod exchange;
mod explained;
mod files;
mod foreign;
mod front;
mod gateway;
mod history;
mod host;
mod import;
mod intake;
mod json;
mod live;
mod local;
mod members;
mod metrics;
mod moving;
mod named;
mod openapi;
mod opening;
mod operations;
mod options;
mod page;
mod params;
mod parked;
mod paths;
mod picture;
mod plugin;
mod plugin_log;
mod plugin_state;
mod policy;
mod problem;
mod progress;
mod provider;
mod publish;
mod query;
mod queue;
mod recognition;
mod redo;
mod request;
mod resource_policy;
mod response;
pub mod rfc3339;
mod route;
mod routes;
mod schedule;
mod serve;
mod session;
mod shape;
mod signed;
mod span;
mod strangers;
mod streaming;
mod subscription;
mod team;
#[cfg(test)]
mod tests;
mod token;
mod topic;
mod trail;
mod trial;
mod usage;
mod user;
mod view;
mod visit;

pub use acceptor::listen;
pub use config::{GatewayConfig, HeaderEncoding};
pub use docs::{Docs, DocsFile};
pub use gateway::Gateway;
pub use picture::Picture;
pub use problem::codes::{CODES, Code, REASONS};
pub use provider::Providers;
pub use queue::seal_push_headers;
pub use serve::serve;
pub use visit::{Answer, Door, Visit, status};
