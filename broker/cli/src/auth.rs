//! Commands for identities and access: accounts, users, teams, keys, policies, logins and the audit
//! log.
//!
//! May use `resource`, `input` and `client`, but no other commands.

pub(crate) mod account;
pub(crate) mod audit;
pub(crate) mod collaborator;
pub(crate) mod key;
mod limits;
pub(crate) mod login;
pub(crate) mod policy;
pub(crate) mod resource_policy;
pub(crate) mod team;
pub(crate) mod user;
