//! Tokens, users, accounts, policies, certificates and secrets.

pub(crate) mod accounts;
pub(crate) mod certificates;
pub(crate) mod client_certificates;
pub(crate) mod effects;
pub(crate) mod expiring_keys;
pub(crate) mod hidden_resources;
pub(crate) mod login;
pub(crate) mod providers;
pub(crate) mod reloads;
pub(crate) mod rights;
pub(crate) mod secrets;
pub(crate) mod tls;
pub(crate) mod tokens;
pub(crate) mod users;
