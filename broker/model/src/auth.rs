//! Users, policies and the audit log.
//!
//! It may use `base` and `limit`.

pub mod access;
pub mod audit;
pub mod user;
