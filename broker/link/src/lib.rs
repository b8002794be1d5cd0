//! Runs links: sends the events of topics to other clusters, and pulls messages from queues of
//! Millrace, SQS and CMQ. `docs/internals/link-protocol.md` has the design.

mod budget;
mod client;
mod failure;
mod inbound;
mod outbound;
mod runner;
mod source;
mod status;
mod worker;

pub use client::{ResponseBody, Transport};
pub use runner::Links;
