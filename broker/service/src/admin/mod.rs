//! Cluster administration: readiness, membership and backups.

pub(crate) mod backup;
pub(crate) mod members;
