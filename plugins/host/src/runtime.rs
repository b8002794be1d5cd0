//! One instance of a component: the wasmtime engine, the host interfaces, and the limits of a call.
//!
//! A plugin is bounded in memory, tables and core instances (`guest`), instructions (fuel), bytes
//! returned, lines logged, and running time. After a slice of about a millisecond, a call yields
//! the thread and continues in a slow lane (`clock`, `slow_lane`). The node also bounds the memory
//! of all instances (`memory_budget`), and keeps as many as fit (`idle`, `footprint`).
//!
//! This folder knows nothing of subscriptions or plans. It may use `observe`.

pub(crate) mod allowance;
pub(crate) mod clock;
pub(crate) mod compiled;
pub(crate) mod configured;
pub(crate) mod contract;
pub(crate) mod engine;
pub(crate) mod failure;
mod footprint;
pub(crate) mod guest;
pub(crate) mod idle;
pub(crate) mod instance;
pub(crate) mod line_buffer;
mod lookups;
pub(crate) mod memory_budget;
pub(crate) mod output_tail;
pub(crate) mod random;
pub(crate) mod sandbox;
pub(crate) mod slow_lane;
pub(crate) mod state;
mod stopwatch;
mod timers;
pub(crate) mod wasi;
