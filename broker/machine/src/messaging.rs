//! The commands that publish, send, receive and settle events, and deliveries between groups. Owns
//! the parked lists, the outboxes and the inboxes.
//!
//! An event is accepted with all of its deliveries, or not at all. Each entry, parked event and
//! outbox row holds one reference to its payload. A delivery to another group is applied there
//! exactly once, in order.
//!
//! Uses `queue` and `deduplication`.

mod close;
mod consume;
mod dead_letter;
mod erase;
pub(crate) mod inbox;
pub(crate) mod outbox;
pub(crate) mod parked;
mod partitions;
pub(crate) mod payloads;
pub(crate) mod plan;
pub(crate) mod publish;
mod split;
mod transaction;
mod vacancy;
