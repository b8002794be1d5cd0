//! The host through its public API: hostile guests, planning, and the plugins that ship.
#![allow(clippy::unwrap_used, clippy::panic)]

mod admission;
mod backtesting;
mod batches;
mod budget;
mod compiling;
mod function_cache;
mod guests;
mod hostile;
mod inspecting;
mod languages;
mod notifications;
mod planning;
mod random;
mod setup;
mod slow_compiler;
mod stateful;
mod support;
mod tenants;
