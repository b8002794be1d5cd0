//! Cluster administration: members, placement, queue moves, backups and scrubs.

pub(crate) mod backup;
pub(crate) mod members;
pub(crate) mod moving;
pub(crate) mod placement;
pub(crate) mod scrub;
