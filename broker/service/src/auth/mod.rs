//! Authentication, authorization and the audit log, with users, accounts and policies.

pub(crate) mod access;
pub(crate) mod accounts;
pub(crate) mod audit;
pub(crate) mod logins;
pub(crate) mod redact;
pub(crate) mod resource_policies;
pub(crate) mod users;
