//! Moves data between groups: deliveries through outboxes, and queues and topics that change their
//! group.
//!
//! It may use `node` and the folders below that.

pub(crate) mod delivery_wait;
pub(crate) mod outbox_relay;
pub(crate) mod queue_mover;
pub(crate) mod reservation;
pub(crate) mod topic_mover;
