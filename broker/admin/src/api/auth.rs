//! Accounts, users, policies, sessions and the audit log.

mod account;
pub(crate) mod audit;
pub(crate) mod policy;
pub(crate) mod resource_policy;
pub(crate) mod session;
pub(crate) mod user;
