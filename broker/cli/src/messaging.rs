//! Commands that move events: publish, send, receive, settle, and redrive parked events.
//!
//! May use `observe`, which prints how an event was routed.

mod event;
mod header;
pub(crate) mod parked;
pub(crate) mod publish;
pub(crate) mod receive;
pub(crate) mod settle;
