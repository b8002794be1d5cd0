//! Cluster administration: members, placement, queue moves and backups.

pub(crate) mod backup;
pub(crate) mod members;
pub(crate) mod moving;
pub(crate) mod placement;
