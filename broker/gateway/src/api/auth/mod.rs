//! Accounts, users, policies, sessions and the audit log.

pub(crate) mod account;
pub(crate) mod audit;
pub(crate) mod collaborator;
pub(crate) mod policy;
pub(crate) mod resource_policy;
pub(crate) mod session;
pub(crate) mod team;
pub(crate) mod user;
