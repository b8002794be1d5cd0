//! One driver for each broker.

pub mod millrace;
pub mod nats;
pub mod redis;
