//! Moves data between groups: relays deliveries from outboxes, and moves queues and topics.
//!
//! It may use `node`, `routing`, `group`, `peer`, `membership`, `raft` and `waiting`.

pub(crate) mod delivery_wait;
pub(crate) mod outbox_relay;
pub(crate) mod queue_mover;
pub(crate) mod reservation;
pub(crate) mod topic_mover;
