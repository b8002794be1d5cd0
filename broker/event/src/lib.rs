//! CloudEvents and the filters that select them, with the JSON handling that both need.
//!
//! This is the lowest crate of the broker. It knows nothing of topics, queues or accounts, and has
//! no IO, clock or randomness. The other crates use it through the re-exports of `millrace-model`.

pub mod event;
pub mod filter;
pub mod json;
pub mod limit;
pub mod problem;
pub mod time;
