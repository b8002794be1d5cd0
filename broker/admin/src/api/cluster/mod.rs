//! Cluster administration: members, queue moves and backups.

pub(crate) mod backup;
pub(crate) mod members;
pub(crate) mod moving;
