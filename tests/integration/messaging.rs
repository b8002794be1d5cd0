//! Publishing, receiving and settling events, and the rules of queues.

pub(crate) mod acking;
pub(crate) mod batches;
pub(crate) mod deletions;
pub(crate) mod erasure;
pub(crate) mod events;
pub(crate) mod fidelity;
pub(crate) mod filter_upgrades;
pub(crate) mod filters;
pub(crate) mod flow_control;
pub(crate) mod follow;
pub(crate) mod idempotency;
mod incoming_webhooks;
pub(crate) mod intake;
pub(crate) mod kinds;
pub(crate) mod leader_hint;
pub(crate) mod life;
pub(crate) mod ordering;
mod overflow;
pub(crate) mod pauses;
pub(crate) mod queue_edges;
pub(crate) mod queues;
pub(crate) mod redaction;
pub(crate) mod retention;
pub(crate) mod retries;
mod split;
pub(crate) mod streams;
pub(crate) mod transactions;
