//! The APIs of AWS and CMQ. The tests with their SDKs are in `tests/compat`.

pub(crate) mod by_hand;
pub(crate) mod sns;
pub(crate) mod used_queues;
