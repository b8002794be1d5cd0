//! The plugin host: runs filters and plugins on events, and plans where each event goes.
//!
//! [`Host`] implements [`millrace_model::Router`]. A plugin is a WebAssembly component for one of
//! the worlds of `sdk-wit/wit/plugin.wit`. It can only compute, write to its log and, if stateful,
//! use its state. WASI interfaces can be imported, but reach nothing outside the sandbox.
//!
//! Each folder uses only folders that stand above it in this table:
//!
//! | folder | purpose |
//! |---|---|
//! | `observe` | counters, scores, fuel accounts and plugin logs |
//! | `runtime` | wasmtime instances, host interfaces, the limits of a call |
//! | `compile` | the compiler process; caches on disk and in memory |
//! | `call` | calls one configured plugin on batches of events |
//! | `output` | validates outputs, and turns them into events and deliveries |
//! | `pipeline` | runs the stages of a version; compares two versions |
//! | `plan` | follows events through topics, filters and pipelines |
//! | `rollout` | trials and state migrations |
//!
//! `admission` runs a topic's admission plugin, before anything is planned. `runtime` and `call`
//! describe what bounds a plugin, and `plan` what bounds a plan.
//!
//! This crate holds no durable state, knows nothing of Raft, and exposes no wasmtime types.

mod admission;
mod call;
mod compile;
mod host;
mod limits;
mod observe;
mod output;
mod piece_id;
mod pipeline;
mod plan;
mod rollout;
mod runtime;

pub use compile::child::compile_plugin;
pub use compile::components::Components;
pub use compile::process::{Compilation, Sharing};
pub use host::Host;
pub use limits::Limits;
pub use observe::log_ring::LogRing;
pub use observe::score::ScoreBoard;
