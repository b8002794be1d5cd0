//! The context of a request: its account scope, and its access to the replicated log.

pub(crate) mod commit;
pub(crate) mod fifo_order;
pub(crate) mod idempotency;
pub(crate) mod locate;
pub(crate) mod scope;
